//! The vkey and the policy of the first day verify the ledger after replacements, rotations and losses.

use std::fs;
use std::path::Path;

use scribe_node::cluster::files::ClusterFiles;
use scribe_rig::Server;

use crate::files::copy_dir;
use crate::processes::{NodeProcess, Processes, command, lasting_address, outcome, ready};
use crate::test_cluster::eventually;

/// Runs the commands of a user who has a directory and a node's address.
struct User<'a> {
    dir: &'a Path,
    url: String,
}

impl User<'_> {
    fn run(&self, line: &str) -> (i32, String, String) {
        let mut command = command(self.dir, &Vec::from_iter(line.split(' ')));
        outcome(command.env("SCRIBE_SERVER", &self.url))
    }

    fn ok(&self, line: &str) -> String {
        let (code, stdout, stderr) = self.run(line);
        assert_eq!(code, 0, "{line}: {stdout}{stderr}");
        stdout
    }

    fn says(&self, expected: i32, line: &str, text: &str) {
        let (code, stdout, stderr) = self.run(line);
        let said = stdout + &stderr;
        assert!(code == expected && said.contains(text), "{line}: exit {code}: {said}");
    }

    fn save(&self, name: &str, line: &str) -> String {
        let text = self.ok(line);
        fs::write(self.dir.join(name), &text).unwrap();
        text
    }

    /// Writes under both kinds of trust with their pins, and verifies a receipt and a signed result offline.
    fn writes_and_verifies(&self, key: &str) {
        for (trust, pin) in [("--vkey vkey", "vkey.pin"), ("--policy policy", "policy.pin")] {
            self.ok(&format!("put log/{key} {{}} {trust} --pin {pin}"));
        }
        self.ok(&format!("prove log/{key} --out {key}.proof"));
        self.ok(&format!("query log/ --out {key}.evidence"));
        self.verifies(key);
    }

    fn verifies(&self, key: &str) {
        for trust in ["--vkey vkey", "--policy policy"] {
            self.ok(&format!("verify {key}.proof {trust}"));
            self.ok(&format!("verify {key}.evidence {trust}"));
        }
    }
}

async fn replace(cluster: &mut Processes, user: &User<'_>, old: u64) {
    let mut node = cluster.new_node(&format!("for-{old}"));
    fs::write(node.home.join("token"), user.ok("cluster token")).unwrap();
    node.start(&["--join", "token", "--learner"]);
    let files = || ClusterFiles::load(&node.key_dir()).unwrap();
    eventually("the node has joined", async || files().is_some()).await;
    let id = files().unwrap().node_id;
    cluster.nodes.insert(id, node);
    cluster.all_ready().await;
    let line = format!("cluster replace {old} --by {id}");
    eventually("the learner has caught up", async || user.run(&line).0 == 0).await;
    cluster.nodes.remove(&old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_vkey_and_policy_outlast_every_machine_and_key_of_a_cluster() {
    let (mut cluster, home) = (Processes::start().await, tempfile::tempdir().unwrap());
    let mut user = User { dir: home.path(), url: cluster.node(1).url() };
    fs::rename(cluster.node(1).home.with_file_name("owner.key"), user.dir.join("owner")).unwrap();
    assert_ne!(user.save("vkey", "vkey"), user.save("signing", "vkey --signing"));
    let policy = user.save("policy", "policy show");
    fs::write(user.dir.join("ownerless"), policy.split_once('\n').unwrap().1).unwrap();
    user.writes_and_verifies("first");
    user.save("first.checkpoint", "checkpoint");
    user.says(0, "policy sign --owner-key owner", "up to date");

    for old in [2, 3] {
        replace(&mut cluster, &user, old).await;
        eventually("the alert is raised", async || {
            cluster.node(1).metric("scribe_signer_list_outdated") == 1
        })
        .await;
        user.ok("put log/unlisted {} --vkey vkey --pin vkey.pin");
        user.says(1, "policy sign --owner-key owner", &format!("- node {old} "));
        user.ok("policy sign --owner-key owner --yes");
        user.writes_and_verifies(&format!("without-{old}"));
        assert_eq!(cluster.node(1).metric("scribe_signer_list_outdated"), 0);
    }
    user.says(3, "verify without-3.proof --policy ownerless", "not met");
    user.ok("cluster rotate-key");
    user.says(0, "policy sign --owner-key owner --yes", "+ ledger key");
    user.writes_and_verifies("rotated");
    let index = user.ok("put once 1 --idempotency-key retried --vkey vkey --pin vkey.pin");

    // A thief takes one disk, and only one other machine is left.
    let mut survivor = cluster.nodes.remove(&1).unwrap();
    survivor.terminate().await;
    cluster.nodes.clear();
    let (data, keys) = (survivor.data_dir(), survivor.key_dir());
    let repair = format!("repair --data-dir {} --key-dir {}", data.display(), keys.display());
    user.says(0, &format!("{repair} --check"), "the log ends in term");
    user.says(1, &format!("{repair} --new-keys --owner-key owner"), "empty --key-dir");
    fs::rename(&keys, user.dir.join("stolen")).unwrap();
    user.says(1, &format!("{repair} --new-keys"), "add --owner-key");
    fs::remove_dir_all(&keys).unwrap();
    user.says(1, &format!("{repair} --new-keys --owner-key stolen/ledger.key"), "does not sign");
    for _repeated in 0..2 {
        user.ok(&format!("{repair} --new-keys --owner-key owner"));
    }
    survivor.start(&[]);
    ready(&survivor.url()).await;
    user.url = survivor.url();
    user.writes_and_verifies("recovered");
    let retried = user.ok("put once 1 --idempotency-key retried");
    assert_eq!(retried.split_whitespace().nth(1), index.split_whitespace().nth(1));
    user.says(3, "verify recovered.proof --vkey signing", "not signed");
    for key in ["first", "without-2", "without-3", "rotated"] {
        user.verifies(key);
    }
    user.says(0, "audit --policy policy --checkpoint first.checkpoint", "after a recovery at");
    user.says(0, "policy check policy", "cosigned by");
    // An updated policy no longer accepts the stolen keys.
    user.says(0, "policy update --policy policy --out updated --yes", "- witness node-1 ");
    user.ok("verify recovered.proof --policy updated");
    user.says(3, "verify rotated.proof --policy updated", "not signed");

    // With only a token, a current owner must sign.
    user.save("token", &format!("access add shop --read log/ --key-dir {}", keys.display()));
    let origin = policy.split([' ', '+']).nth(2).unwrap();
    user.save("second.vkey", &format!("keygen --origin {origin} --out second"));
    user.says(1, "policy sign --owner-key owner --owner-key second --yes", "no token");
    user.says(1, "policy sign --owner-key second --yes --token-file token", "no current owner");
    user.ok("policy sign --owner-key owner --owner-key second --yes --token-file token");
    for vkey in ["vkey", "second.vkey"] {
        user.ok(&format!("checkpoint --vkey {vkey} --token-file token"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_total_loss_verifiers_go_on_from_what_was_archived() {
    let home = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(home.path().join("node"));
    let user = User { dir: home.path(), url: node.url() };
    let archive = format!("file://{}/archive", user.dir.display());
    for dir in ["archive", "node/keys"] {
        fs::create_dir(user.dir.join(dir)).unwrap();
    }
    // As in a ledger from before owner keys, its first key is the vkey.
    let vkey = user.save("vkey", "keygen --origin example.com/ledger --out node/keys/ledger.key");
    fs::copy(node.key_dir().join("ledger.key"), user.dir.join("owner")).unwrap();
    let (address, mut witness) = (lasting_address(), Server::new(user.dir.join("witness.said")));
    let key = user.ok("keygen --cosigner --origin witness.example/w --out witness.key");
    let flags = ["witness", "--key-dir", ".", "--log", vkey.trim(), "--http-addr", &address];
    witness.start_as_typed(&mut command(user.dir, &flags)).unwrap();
    let witnessed = format!("log {vkey}witness w {key}quorum w\n");
    fs::write(user.dir.join("policy"), format!("# scribe-owner {} 0\n{witnessed}", vkey.trim()))
        .unwrap();
    let witness_flag = format!("{} http://{address}", key.trim());
    let flags = ["--archive", &archive, "--archive-interval", "1h", "--witness", &witness_flag];
    let monitor = format!("monitor {} --vkey vkey --state state --once", user.url);

    node.start(&flags);
    ready(&user.url).await;
    eventually("the witness cosigns", async || user.run("checkpoint --policy policy").0 == 0).await;
    user.writes_and_verifies("kept");
    user.ok("get log/kept --included --vkey vkey --pin vkey.pin");
    user.ok(&monitor);
    node.terminate().await;
    // The machine is lost with what it acknowledges now.
    copy_dir(&user.dir.join("archive"), &user.dir.join("bucket"));
    node.start(&flags[..4]);
    ready(&user.url).await;
    let archived = ["vkey.pin.archived", "state.archived"].map(|name| user.dir.join(name));
    let kept = archived.clone().map(|path| fs::read(path).unwrap());
    for number in 0..9 {
        user.ok(&format!("put lost {number} --vkey vkey --pin vkey.pin"));
    }
    user.ok(&monitor);
    node.terminate().await;
    for dir in ["archive", "node/keys", "node/data"] {
        fs::remove_dir_all(user.dir.join(dir)).unwrap();
    }
    fs::rename(user.dir.join("bucket"), user.dir.join("archive")).unwrap();

    user.ok(&format!("restore {archive} --data-dir node/data --key-dir node/keys"));
    user.ok("repair --new-keys --owner-key owner --data-dir node/data --key-dir node/keys");
    node.start(&flags);
    ready(&user.url).await;
    assert_eq!(user.ok("vkey"), vkey);
    user.says(3, "put after 1 --vkey vkey --pin vkey.pin", "was recovered at");
    // An owner who calls the loss of archived entries a recovery has rewritten the ledger.
    fs::copy(user.dir.join("state"), &archived[1]).unwrap();
    user.says(3, &monitor, "FORK");
    for (path, note) in archived.iter().zip(kept) {
        fs::write(path, note).unwrap();
    }
    user.says(3, &monitor, "it goes on from the");
    user.ok(&monitor);
    fs::copy(&archived[0], user.dir.join("vkey.pin")).unwrap();
    // The witness has followed the list without any change of its settings.
    user.writes_and_verifies("after");
    user.verifies("kept");
}
