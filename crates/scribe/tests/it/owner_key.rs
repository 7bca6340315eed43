//! The vkey and the policy of the first day verify the ledger after replacements, rotations and losses, unless the
//! cluster has become smaller than the policy requires.

use std::fs;
use std::path::Path;
use std::process::Command;

use scribe_client::Client;
use scribe_node::cluster::files::ClusterFiles;
use scribe_rig::Server;

use crate::files::copy_dir;
use crate::processes::{
    NodeProcess, Processes, command, eventually_by_command, impatient, lasting_address, ok,
    outcome, ready,
};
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

/// The first day's policy of two of three rejects all that a recovered node signs, until its user lowers the threshold.
fn only_an_updated_policy_accepts_one_node(user: &User<'_>) {
    user.ok("put log/recovered {} --vkey vkey --pin vkey.pin");
    user.ok("prove log/recovered --out recovered.proof");
    user.ok("query log/ --out recovered.evidence");
    let lines = [
        "verify recovered.proof --policy",
        "verify recovered.evidence --policy",
        "get log/recovered --policy",
        "query log/ --out again.evidence --policy",
        "checkpoint --policy",
        "audit --policy",
        "policy check",
    ];
    for line in lines {
        user.says(
            3,
            &format!("{line} policy"),
            "the owner's list names 1 node, and your policy requires 2",
        );
    }
    assert!(!user.dir.join("again.evidence").exists());
    // A signed result needs the nodes' majority even if the quorum does not.
    let policy = fs::read_to_string(user.dir.join("policy")).unwrap();
    fs::write(user.dir.join("no-quorum"), policy.replace("quorum node-majority", "quorum none"))
        .unwrap();
    user.ok("verify recovered.proof --policy no-quorum");
    user.says(
        3,
        "verify recovered.evidence --policy no-quorum",
        "1 more than the owner's list names",
    );

    user.says(
        3,
        "checkpoint --policy policy",
        "`scribe policy update --policy POLICY --out POLICY`",
    );
    user.says(1, "policy update --policy policy --out updated", "must cosign from 2 to 1");
    assert!(!user.dir.join("updated").exists());
    user.says(0, "policy update --policy policy --out updated --yes", "- witness node-1 ");
    for line in lines {
        user.ok(&format!("{line} updated"));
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
    eventually_by_command("the learner has caught up", async || user.run(&line).0 == 0).await;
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
        eventually_by_command("the new voter has announced its key", async || {
            user.run("cluster status").2.contains("the owner's list lacks")
        })
        .await;
        user.says(0, "query log/ --out unlisted.evidence", "the owner's list lacks");
        user.says(0, "cluster status", "the owner's list lacks");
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
    user.says(1, &format!("{repair} --new-keys --owner-key stolen/ledger.key"), "does not sign");
    for _repeated in 0..2 {
        user.ok(&format!("{repair} --new-keys --owner-key owner"));
    }
    survivor.start(&[]);
    ready(&survivor.url()).await;
    user.url = survivor.url();
    only_an_updated_policy_accepts_one_node(&user);
    user.ok("verify recovered.evidence --vkey vkey");
    let retried = user.ok("put once 1 --idempotency-key retried");
    assert_eq!(retried.split_whitespace().nth(1), index.split_whitespace().nth(1));
    user.says(3, "verify recovered.proof --vkey signing", "not signed");
    for key in ["first", "without-2", "without-3", "rotated"] {
        user.verifies(key);
    }
    user.says(0, "audit --policy updated --checkpoint first.checkpoint", "after a recovery at");
    user.says(0, "policy check updated", "cosigned by");
    // An updated policy no longer accepts the stolen keys.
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
    eventually_by_command("the witness cosigns", async || {
        user.run("checkpoint --policy policy").0 == 0
    })
    .await;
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
    for trust in ["--vkey vkey", "--policy policy"] {
        user.says(0, &format!("verify after.evidence {trust}"), "it was last recovered on 20");
        assert!(!user.ok(&format!("verify kept.evidence {trust}")).contains("recovered"));
    }
    user.verifies("kept");
}

/// Takes the owner key of a new cluster, and saves its vkey and policy.
fn first_day<'a>(cluster: &Processes, dir: &'a Path) -> User<'a> {
    let user = User { dir, url: cluster.node(1).url() };
    fs::rename(cluster.node(1).home.with_file_name("owner.key"), dir.join("owner")).unwrap();
    user.save("vkey", "vkey");
    user.save("policy", "policy show");
    user
}

fn repair_of(node: &NodeProcess) -> String {
    let (data, keys) = (node.data_dir(), node.key_dir());
    format!(
        "repair --new-keys --owner-key owner --data-dir {} --key-dir {}",
        data.display(),
        keys.display()
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_of_unknown_outcome_is_stored_once_if_it_is_retried_after_a_recovery() {
    let (mut cluster, home) = (Processes::start().await, tempfile::tempdir().unwrap());
    let mut user = first_day(&cluster, home.path());
    let leader = cluster.leader().await;
    let mut survivor = cluster.nodes.remove(&leader).unwrap();
    let client = Client::builder(survivor.url()).retry(impatient()).build().unwrap();
    cluster.nodes.clear();
    client.put("order", "paid").idempotency_key("retried").send().await.unwrap_err();
    survivor.kill();
    fs::remove_dir_all(survivor.key_dir()).unwrap();
    user.ok(&repair_of(&survivor));
    survivor.start(&[]);
    ready(&survivor.url()).await;
    user.url = survivor.url();
    user.ok("put order paid --idempotency-key retried --vkey vkey");
    assert_eq!(user.ok("history order --output json").lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_outranks_a_lost_list_and_the_old_majority_convinces_no_pin_and_no_archive() {
    let (mut cluster, home) = (Processes::start().await, tempfile::tempdir().unwrap());
    let mut user = first_day(&cluster, home.path());
    fs::create_dir(user.dir.join("archive")).unwrap();
    let archive = format!("file://{}/archive", user.dir.display());
    let flags = ["--archive", &archive, "--archive-interval", "1h"];
    for node in cluster.nodes.values_mut() {
        node.kill();
        node.start(&flags);
    }
    cluster.all_ready().await;
    user.ok("put kept 1 --wait archived");
    cluster.same_everywhere().await;
    let mut survivor = cluster.nodes.remove(&3).unwrap();
    survivor.kill();

    let origin = fs::read_to_string(user.dir.join("vkey")).unwrap();
    user.ok(&format!("keygen --origin {} --out second", origin.split('+').next().unwrap()));
    let sign = "policy sign --owner-key owner --owner-key second --yes --output json";
    let lost: serde_json::Value = serde_json::from_str(&user.ok(sign)).unwrap();
    user.ok("put lost 1 --vkey vkey --pin lost.pin");
    user.says(0, "policy update --policy policy --out policy --yes", &lost["serial"].to_string());
    cluster.nodes.values_mut().for_each(|node| node.kill());
    let now_s = || std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    eventually("a second has passed", async || Some(now_s()) > lost["serial"].as_u64()).await;

    fs::remove_dir_all(survivor.key_dir()).unwrap();
    user.says(0, &repair_of(&survivor), "not compared with an archive");
    survivor.start(&flags);
    ready(&survivor.url()).await;
    user.url = survivor.url();
    let stated = "the owner states that the ledger was recovered";
    user.says(3, "put after 1 --vkey vkey --pin lost.pin", "was recovered at");
    user.says(3, "policy update --policy policy --out new --pin lost.pin", stated);
    user.ok("policy update --policy policy --out policy --yes");
    user.writes_and_verifies("recovered");
    user.says(3, "audit --policy policy --checkpoint lost.pin", stated);
    user.save("recovered.checkpoint", "checkpoint");

    cluster.nodes.values_mut().for_each(|node| node.start(&flags));
    let old = User { dir: user.dir, url: cluster.node(1).url() };
    eventually("the old leader finds more in the archive than it has", async || {
        cluster.nodes.values().any(|node| node.said_since_start().contains("from an older copy"))
    })
    .await;
    let rival = Client::builder(&old.url).retry(impatient()).build().unwrap();
    rival.put("rival", "1").send().await.unwrap_err();
    for trust in ["--vkey vkey --pin vkey.pin", "--policy policy --pin policy.pin"] {
        assert_ne!(old.run(&format!("get kept --proved {trust}")).0, 0);
    }
    user.ok("put last 1 --wait archived");
    user.ok(&format!("restore {archive} --data-dir copy --key-dir none"));
    user.ok("audit copy --policy policy --checkpoint recovered.checkpoint");
    user.says(1, "repair --new-keys --data-dir copy --key-dir none", "has an owner key");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn repair_that_is_killed_at_any_write_is_repeated() {
    let (mut cluster, home) = (Processes::start().await, tempfile::tempdir().unwrap());
    let mut user = first_day(&cluster, home.path());
    user.writes_and_verifies("first");
    user.save("first.checkpoint", "checkpoint");
    cluster.same_everywhere().await;
    let mut survivor = cluster.nodes.remove(&1).unwrap();
    survivor.kill();
    cluster.nodes.clear();
    let mut kills = 0;
    for call in
        ["write", "pwrite64", "fsync", "fdatasync", "/^rename", "/^unlink", "/^mkdir", "/^link"]
    {
        for number in 1.. {
            let mut node = NodeProcess::new(user.dir.join("node"));
            ok(Command::new("cp").arg("-a").arg(survivor.data_dir()).arg(node.data_dir()));
            let (repair, inject) =
                (repair_of(&node), format!("inject={call}:signal=KILL:when={number}"));
            let mut traced = Command::new("strace");
            traced.args(["-f", "-o", "/dev/null", "-e", &inject]).arg(crate::processes::binary());
            let ended = traced.args(repair.split(' ')).current_dir(user.dir).output().unwrap();
            let was_killed = ended.status.code().is_none();
            assert!(was_killed || ended.status.success(), "{inject}: {ended:?}");
            let (code, _, said) = user.run(&repair);
            assert_eq!(code, 0, "{inject}: {said}");
            node.start(&[]);
            ready(&node.url()).await;
            user.url = node.url();
            user.ok("put after 1 --vkey vkey");
            user.says(0, "audit --vkey vkey --checkpoint first.checkpoint", "after a recovery at");
            node.kill();
            fs::remove_dir_all(&node.home).unwrap();
            if !was_killed {
                break;
            }
            kills += 1;
        }
    }
    println!("{kills} kills");
    assert!(kills > 20, "{kills}");
}
