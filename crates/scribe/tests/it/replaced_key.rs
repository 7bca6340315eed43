//! Verifiers who still rely on a rotated key are warned while it still signs.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_node::node::Node;
use scribe_proof::field::show_time;
use scribe_proof::rotation::ROTATION_OVERLAP_MS;
use scribe_rig::Server;
use scribe_store::world::{SystemEntropy, World};

use crate::audit::grow;
use crate::clocks::Later;
use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_cluster::eventually;
use crate::test_ledger::{options, policy};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_key_causes_a_warning_and_later_an_alert_unless_the_policy_has_its_successor() {
    let (clock, directory) = (Arc::new(Later::default()), tempfile::tempdir().unwrap());
    let (dir, mut options) = (directory.path(), options(directory.path()));
    options.world = World::new(clock.clone(), Arc::new(SystemEntropy));
    let node = Node::start(options).await.unwrap();
    let server = TestServer::over(&node).await;
    let url = format!("http://{}", server.addr);
    let run = |line: &str| {
        let mut command = command(dir, &Vec::from_iter(line.split(' ')));
        let (code, stdout, stderr) = outcome(command.env("SCRIBE_SERVER", &url));
        assert_eq!(code, 0, "{line}: {stdout}{stderr}");
        (stdout, stderr)
    };
    fs::write(dir.join("kept"), grow(&node, "first", 3).await.to_text()).unwrap();
    fs::write(dir.join("old"), policy(&node).to_text()).unwrap();
    let rotated = node.components().rotation.rotate_ledger_key().await.unwrap();
    grow(&node, "second", 3).await;
    fs::write(dir.join("new"), run("policy show").0).unwrap();
    fs::write(dir.join("former"), run("policy show --former-keys").0).unwrap();
    run("export --tiles tiles --policy new");
    let entry = node.base().read_entry(rotated.index).await.unwrap().unwrap();
    let end = show_time(entry.parsed().unwrap().timestamp_ms + ROTATION_OVERLAP_MS);

    for (line, level) in [
        ("policy check", "warning"),
        ("audit --policy", "warning"),
        ("audit --since kept --policy", "warning"),
        ("audit tiles --policy", "note"),
        (&format!("monitor {url} --once --policy"), "warning"),
    ] {
        for (policy, expected) in [("old", 1), ("new", 0), ("former", 0)] {
            let (stdout, stderr) = run(&format!("{line} {policy}"));
            let said = stdout + &stderr;
            let found = Vec::from_iter(said.lines().filter(|line| line.contains("policy sign")));
            assert_eq!(found.len(), expected, "{line} {policy}: {said}");
            assert!(found.iter().all(|it| it.starts_with(level) && it.contains(&end)), "{said}");
        }
    }

    let _monitors = ["old", "former"].map(|policy| {
        let exec = format!("printf '%s\\n' \"$SCRIBE_ALERT_JSON\" >> {policy}.mail");
        let flags = ["--policy", policy, "--state", &format!("{policy}.state"), "--exec", &exec];
        let mut monitor = Server::new(dir.join(format!("{policy}.said")));
        let mut command = command(dir, &["monitor", &url, "--interval", "50ms"]);
        monitor.start_as_typed(command.args(flags)).unwrap();
        monitor
    });
    let mails = |policy: &str| -> Vec<String> {
        let text = fs::read_to_string(dir.join(format!("{policy}.mail"))).unwrap_or_default();
        let events = text.lines().flat_map(serde_json::from_str::<serde_json::Value>);
        events.map(|event| format!("{} {}", event["kind"], event["severity"])).collect()
    };
    let has_accepted = |policy: &str, size: u64| {
        let state = fs::read_to_string(dir.join(format!("{policy}.state")));
        state.is_ok_and(|state| state.lines().nth(1).unwrap().parse::<u64>().unwrap() >= size)
    };
    // Several rounds pass, and only the first one sends the warning.
    for name in ["third", "fourth", "fifth"] {
        let size = grow(&node, name, 1).await.checkpoint().size.get();
        eventually("the monitor follows", async || has_accepted("old", size)).await;
    }
    assert_eq!(mails("old"), [r#""policy" "warning""#]);
    clock.0.store(ROTATION_OVERLAP_MS + 60_000, Ordering::Relaxed);
    let size = grow(&node, "last", 3).await.checkpoint().size.get();
    eventually("both monitors have seen the old key's end", async || {
        mails("old").len() > 1 && has_accepted("former", size)
    })
    .await;
    assert_eq!(mails("old"), [r#""policy" "warning""#, r#""policy" "alert""#]);
    assert!(mails("former").is_empty(), "{:?}", mails("former"));
    node.shutdown().await;
}
