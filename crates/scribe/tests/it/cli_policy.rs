//! `scribe policy` and `scribe cluster rotate-key`, as an auditor and an operator use them.

use std::path::{Path, PathBuf};

use scribe_client::{Client, Wait};
use scribe_proof::policy::Policy;
use scribe_proof::{Checkpoint, Hash, SignedCheckpoint, SigningKey, TreeSize};

use crate::processes::{Processes, eventually_by_command, patient};
use crate::test_cluster::eventually;

struct Auditor<'a> {
    cluster: &'a Processes,
    dir: PathBuf,
    url: String,
}

impl Auditor<'_> {
    fn path(&self, name: &str) -> String {
        self.dir.join(name).to_str().unwrap().to_owned()
    }

    fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        self.cluster.run(&[&["policy"][..], arguments, &["--server", &self.url]].concat())
    }

    /// Exit code, and stdout and stderr together.
    fn code(&self, arguments: &[&str]) -> (i32, String) {
        let (code, stdout, stderr) = self.run(arguments);
        (code, stdout + &stderr)
    }

    fn update(&self, old: &str, new: &str, more: &[&str]) -> (i32, String) {
        let (old, new) = (self.path(old), self.path(new));
        let mut all = vec!["update", "--policy", &old, "--out", &new];
        all.extend_from_slice(more);
        self.code(&all)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.join(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.join(name), text).unwrap();
    }
}

async fn publish(client: &Client, key: &str) -> SignedCheckpoint {
    let put = client.put(key, "value").wait(Wait::Published);
    put.send().await.unwrap();
    client.checkpoint().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_update_accepts_only_what_the_owner_has_signed() {
    let cluster = Processes::start().await;
    let client = Client::builder_for(cluster.urls_from(0)).retry(patient()).build().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let auditor =
        Auditor { cluster: &cluster, dir: dir.path().to_owned(), url: cluster.node(1).url() };
    let pinned = publish(&client, "first").await;
    auditor.write("pin", &pinned.to_text());
    let (code, shown, stderr) = auditor.run(&["show"]);
    assert_eq!(code, 0, "{stderr}");
    let without_owner = |policy: &str| policy.split_once('\n').unwrap().1.to_owned();
    auditor.write("ownerless", &without_owner(&shown));
    // The user's own comment and witness must survive an update.
    let witness = SigningKey::cosigner_from_seed("w.example", &[5; 32]).unwrap();
    let own = format!(
        "# mine\nwitness w {}\n{}",
        witness.verifier_key(),
        shown
            .replace("quorum node-majority", "group all-of-it 1 node-majority w\nquorum all-of-it")
    );
    auditor.write("old", &own);
    let (code, said) =
        auditor.code(&["check", &auditor.path("old"), "--checkpoint", &auditor.path("pin")]);
    assert_eq!(code, 0, "{said}");
    assert!(said.contains("cosigned by  node-1") && said.contains("missing      w"), "{said}");

    let token = cluster.ok(&["cluster", "token", "--server", &auditor.url]);
    let mut joined = cluster.new_node("joined");
    joined.start(&["--join", token.trim()]);
    cluster.voters(4).await;
    let printed = cluster.ok(&["cluster", "rotate-key", "--server", &auditor.url]);
    eventually("all four cosign", async || {
        let ledger = client.ledger().await.unwrap();
        let signed = client.checkpoint().await.unwrap();
        let policy = Policy::parse(&without_owner(&ledger.policy)).unwrap();
        let _ = publish(&client, "more").await;
        policy.evaluate(&signed).is_ok_and(|report| report.cosigners.len() == 4)
    })
    .await;
    let ledger = client.ledger().await.unwrap();
    assert_eq!(ledger.verifier_keys[0], printed.trim());
    assert_eq!(ledger.rotations.len(), 1);

    let (code, said) = auditor.update("old", "new", &["--yes"]);
    assert!(code == 0 && said.contains("nothing to change"), "{said}");
    let (code, said) = auditor.update("ownerless", "no", &["--yes"]);
    assert!(code == 1 && said.contains("# scribe-owner VKEY 0"), "{said}");
    std::fs::remove_file(dir.path().join("new")).unwrap();
    let owner = cluster.node(1).home.with_file_name("owner.key");
    let sign = || auditor.code(&["sign", "--yes", "--owner-key", owner.to_str().unwrap()]);
    assert_eq!(sign().0, 0);

    // Without a terminal, the command needs `--yes`.
    let (code, said) = auditor.update("old", "new", &["--pin", &auditor.path("pin")]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("--yes") && !dir.path().join("new").exists(), "{said}");
    let (code, said) = auditor.update("old", "new", &["--yes", "--pin", &auditor.path("pin")]);
    assert_eq!(code, 0, "{said}");
    assert!(said.contains("+ log ") && said.contains("+ group node-majority 3 "), "{said}");
    let new = auditor.read("new");
    assert!(
        new.starts_with("# mine\n")
            && new.contains("\nwitness w ")
            && new.contains("group all-of-it 1 node-majority w\n")
    );
    assert!(new.contains(printed.trim()), "{new}");
    for name in ["old", "new"] {
        let (code, said) = auditor.code(&["check", &auditor.path(name)]);
        assert_eq!(code, 0, "{said}");
    }
    let (code, said) = auditor.update("new", "new", &["--yes"]);
    assert_eq!((code, auditor.read("new")), (0, new.clone()), "{said}");
    assert!(said.contains("nothing to change"), "{said}");

    // The node's answers contradict the user's pin.
    let origin = pinned.checkpoint().origin.clone();
    let forged = |size: u64| {
        let key = SigningKey::from_seed(&origin, &[1; 32]).unwrap();
        let head = Checkpoint::new(origin.clone(), TreeSize::new(size), Hash([1; 32]));
        SignedCheckpoint::sign(head, &[&key]).unwrap().to_text()
    };
    for (pin, expected) in
        [(forged(1), "does not extend the pinned one"), (forged(1 << 40), "entries are missing")]
    {
        auditor.write("other pin", &pin);
        let (code, said) =
            auditor.update("old", "no", &["--yes", "--pin", &auditor.path("other pin")]);
        assert_eq!(code, 3, "{said}");
        assert!(said.contains(expected), "{said}");
    }
    let stranger = SigningKey::from_seed(&origin, &[3; 32]).unwrap();
    let stranger = stranger.verifier_key().to_text();
    let foreign =
        own.replace(&shown_key(&own), &stranger).replace(&ledger.owner_keys[0], &stranger);
    auditor.write("foreign", &foreign);
    let (code, said) = auditor.update("foreign", "no", &["--yes"]);
    assert_eq!(code, 3, "{said}");
    assert!(said.contains("does not satisfy the policy"), "{said}");
    let (code, said) = auditor.code(&["check", &auditor.path("foreign")]);
    assert_eq!(code, 3, "{said}");
    assert!(said.contains("NOT satisfied") && said.contains("cosigned by  node-1"), "{said}");
    assert!(!Path::new(&auditor.path("no")).exists());

    let (_, _, advice) = cluster.run(&["cluster", "remove", "3", "--server", &auditor.url]);
    assert!(advice.contains("`scribe policy sign"), "{advice}");
    eventually_by_command("the owner signs", async || sign().1.contains("- node 3 ")).await;
    let (code, said) = auditor.update("new", "fewer", &["--yes"]);
    assert!(code == 0 && said.contains("- witness node-3 "), "{said}");
}

/// The verifier key in the first `log` line.
fn shown_key(policy: &str) -> String {
    let line = policy.lines().find(|line| line.starts_with("log ")).unwrap();
    line["log ".len()..].to_owned()
}
