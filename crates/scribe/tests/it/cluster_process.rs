//! Clusters of real processes: kills of the leader, rolling restarts, removed and joining nodes.
//!
//! Longer by hand, with a release build: `just failover`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use rand::RngExt as _;
use scribe_client::wire::{BulkLine, BulkReply, MemberRole};
use scribe_client::{Client, Wait};
use scribe_scale::scaled;

use crate::process_load::{Load, Record};
use crate::processes::{
    Processes, command, distribution, eventually_by_command, impatient, metrics, number, ok,
    patient, signal, timed,
};
use crate::test_cluster::eventually;

/// Limit for the first write through every survivor after a kill.
const FAILOVER_MAX: Duration = Duration::from_secs(5);
/// Sealed segments to compare after the kills. Filling real ones costs more than the kills, so only a full run does.
const SEALED_MIN: u64 = 2;

/// Time from `since` until a write through this node is acknowledged.
async fn acknowledged_after(
    url: String,
    name: String,
    since: Instant,
    record: Arc<Record>,
) -> Duration {
    let client = Client::builder(url).retry(impatient()).build().unwrap();
    eventually("a write through a survivor is acknowledged", async || {
        record.put(&client, &name, b"after the kill".to_vec()).await.is_ok()
    })
    .await;
    since.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_is_replaced_soon_and_no_write_is_lost() {
    let rounds = number("SCRIBE_FAILOVER_ROUNDS", scaled(1, 3));
    let has_small_segments = scaled(true, false);
    let mut cluster = match has_small_segments {
        true => Processes::start_with_small_segments().await,
        false => Processes::start().await,
    };
    let record = Arc::new(Record::default());
    let load = Load::through_each(&cluster, scaled(6, 24), &record);
    let (mut first, mut every, mut back) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        let leader = cluster.leader().await;
        // The random moment is the test.
        let moment = record.count() + rand::rng().random_range(1..scaled(150, 1_500));
        eventually("the load is acknowledged", async || record.count() >= moment).await;
        cluster.node_mut(leader).kill();
        let killed = Instant::now();
        let survivors = cluster.all_but(leader);
        let probes = survivors.iter().map(|id| {
            let name = format!("probe/{round}/{id}");
            let (url, record) = (cluster.node(*id).url(), Arc::clone(&record));
            acknowledged_after(url, name, killed, record)
        });
        let times = futures::future::join_all(probes).await;
        let next = cluster.leader().await;
        assert_ne!(next, leader, "a dead node leads");
        cluster.node_mut(leader).start(&[]);
        let ((), ready) = timed(cluster.all_ready()).await;
        println!(
            "round {round}: node {leader} killed, writes through {survivors:?} after {times:.2?}, node {next} leads; \
             all ready {ready:.2?} after the start, {} acknowledged",
            record.count()
        );
        first.push(times[0].min(times[1]));
        every.push(times[0].max(times[1]));
        back.push(ready);
    }
    load.stop().await;
    fill_segments(&cluster, &record).await;

    let seen = cluster.same_everywhere().await;
    let leader = cluster.leader().await;
    let size = record.verify(&cluster.client(leader)).await;
    assert_eq!(seen.members[0].tree_size, Some(size));
    let mut sealed = 0;
    eventually("all have sealed the same", async || {
        let counts = cluster.nodes.values();
        let counts: Vec<u64> = counts.map(|node| node.metric("scribe_sealed_segments")).collect();
        sealed = counts[0];
        counts.iter().all(|count| *count == sealed)
    })
    .await;
    cluster.stop_and_check().await;
    let of_first = cluster.segments(1, sealed as usize);
    assert!(sealed >= SEALED_MIN, "{sealed}");
    assert_eq!(of_first.len() as u64, sealed);
    for id in cluster.all_but(1) {
        assert_eq!(of_first, cluster.segments(id, sealed as usize), "node {id}");
    }
    println!(
        "{rounds} rounds, {} acknowledged, all present once in a ledger of {size}; {sealed} sealed segments identical\n\
         kill to acknowledged through one survivor: {}\n\
         kill to acknowledged through both:         {}\n\
         start to ready:                            {}",
        record.count(),
        distribution(&first),
        distribution(&every),
        distribution(&back),
    );
    assert!(every.iter().all(|time| *time < FAILOVER_MAX), "{every:.2?}");
}

async fn fill_segments(cluster: &Processes, record: &Arc<Record>) {
    let client = Client::builder_for(cluster.urls_from(0));
    let client = client.retry(patient()).build().unwrap();
    for batch in 0.. {
        let sealed = cluster.nodes.values();
        let sealed = sealed.map(|node| node.metric("scribe_sealed_segments")).min();
        if sealed >= Some(SEALED_MIN) {
            return;
        }
        let puts = (0..scaled(3, 8)).map(|n| {
            let (record, client) = (Arc::clone(record), client.clone());
            async move {
                let value = vec![b'x'; 1 << 20];
                let name = format!("fill/{batch}/{n}");
                record.put(&client, &name, value).await.unwrap();
            }
        });
        futures::future::join_all(puts).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_under_load_fails_no_call() {
    let cycles = number("SCRIBE_ROLLING_CYCLES", 1);
    let mut cluster = Processes::start().await;
    let record = Arc::new(Record::default());
    let load = Load::through_any(&cluster, scaled(6, 64), &record);
    let (mut stops, mut starts) = (Vec::new(), Vec::new());
    for cycle in 0..cycles {
        for id in cluster.ids() {
            let before = record.count();
            eventually("the load is acknowledged", async || {
                record.count() > before + scaled(30, 500) || load.any_ended()
            })
            .await;
            let led = cluster.leader().await == id;
            let (status, stopped) = timed(cluster.node_mut(id).terminate()).await;
            assert_eq!(status.code(), Some(0), "{}", cluster.node(id).said());
            cluster.node_mut(id).start(&[]);
            let ((), started) = timed(cluster.all_ready()).await;
            println!(
                "cycle {cycle}: node {id}{} stopped in {stopped:.2?}, ready {started:.2?} after its start; {} \
                 acknowledged",
                if led { ", which led," } else { "" },
                record.count() - before
            );
            assert!(!load.any_ended(), "a writer's call failed");
            stops.push(stopped);
            starts.push(started);
        }
    }
    load.stop().await;
    cluster.same_everywhere().await;
    let size = record.verify(&cluster.client(1)).await;
    println!(
        "{cycles} cycles, no call failed, {} acknowledged, all present once in a ledger of {size}\n\
         stop: {}\nstart to ready: {}",
        record.count(),
        distribution(&stops),
        distribution(&starts)
    );
    cluster.stop_and_check().await;
}

/// Writes one half as single puts, the other half as bulk uploads, through all nodes.
async fn write_both_ways(cluster: &Processes, run: &str, writes: usize) {
    let nodes = cluster.ids().len();
    let singles = (0..64).map(|writer| {
        let client = Client::new(&cluster.urls_from(writer)[0]).unwrap();
        let run = run.to_owned();
        async move {
            for n in 0..writes / 2 / 64 {
                let key = format!("{run}/{writer}/{}", n % 100);
                client.put(key, "a value").send().await.unwrap();
            }
        }
    });
    futures::future::join_all(singles).await;
    let uploads = cluster.ids().into_iter().map(|id| {
        let client = cluster.client(id);
        let run = run.to_owned();
        async move {
            let lines = (0..writes / 2 / nodes).map(move |n| {
                let key = format!("{run}/bulk/{id}/{n}");
                BulkLine::put(key.as_bytes(), b"a value").into_owned()
            });
            let lines = futures::stream::iter(lines);
            let mut replies = client.bulk(lines, Wait::Appended).await.unwrap();
            let mut failed = None;
            while let Some(reply) = replies.next().await {
                if let BulkReply::Done(done) = reply.unwrap() {
                    failed = Some(done.failed);
                }
            }
            assert_eq!(failed, Some(0));
        }
    });
    futures::future::join_all(uploads).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn calls_between_nodes_reuse_connections() {
    let writes = number("SCRIBE_POOL_WRITES", 6_000);
    let mut cluster = Processes::start().await;
    // Nodes open connections on first use.
    write_both_ways(&cluster, "warm", 2_000).await;
    let counted = |name: &str| -> BTreeMap<u64, u64> {
        let nodes = cluster.nodes.iter();
        nodes.map(|(id, node)| (*id, node.metric(name))).collect()
    };
    let (opened, accepted, calls) = (
        "scribe_peer_connections_opened_total",
        "scribe_peer_server_connections_accepted_total",
        "scribe_peer_calls_total",
    );
    let before = (counted(opened), counted(accepted), counted(calls));
    let ((), took) = timed(write_both_ways(&cluster, "run", writes)).await;
    let after = (counted(opened), counted(accepted), counted(calls));
    println!(
        "{writes} writes in {took:.2?}, by node:\nopened   {:?} -> {:?}\naccepted {:?} -> {:?}\ncalls    {:?} -> {:?}",
        before.0, after.0, before.1, after.1, before.2, after.2
    );
    assert_eq!(before.0, after.0, "connections were opened");
    assert_eq!(before.1, after.1, "connections were accepted");
    let grown: u64 = after.2.values().sum::<u64>() - before.2.values().sum::<u64>();
    let open: u64 = after.0.values().sum();
    assert!(grown > 5 * open, "{grown} calls on {open} connections say nothing about a pool");
    cluster.stop_and_check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_foreign_data_directory_is_refused() {
    let mut cluster = Processes::start().await;
    let follower = follower(&cluster).await;
    let other = cluster.all_but(follower)[0];
    cluster.node_mut(follower).kill();
    cluster.node_mut(other).kill();
    let node = cluster.node(follower);
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    let (code, said) = node.refused(&[]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("is gone"), "{said}");
    assert!(
        said.contains(&format!(
            "hint: check --data-dir; if the disk is lost, remove node {follower}"
        )),
        "{said}"
    );

    let theirs = cluster.node(other).data_dir();
    std::fs::rename(&theirs, node.data_dir()).unwrap();
    let (code, said) = node.refused(&[]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains(&format!("the data directory is of node {other} of cluster")), "{said}");
    assert!(said.contains("hint: each node keeps its own two directories"), "{said}");
}

async fn follower(cluster: &Processes) -> u64 {
    cluster.all_but(cluster.leader().await)[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_majority_is_not_ready() {
    let mut cluster = Processes::start().await;
    let leader = cluster.leader().await;
    let gone = cluster.all_but(leader);
    for id in &gone {
        cluster.node_mut(*id).kill();
    }
    let client = Client::new(cluster.node(leader).url()).unwrap();
    eventually("the node that is left is not ready", async || {
        client.health().await.unwrap().reason.is_some()
    })
    .await;
    cluster.node_mut(gone[0]).start(&[]);
    cluster.all_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_removed_while_stopped_is_refused_without_an_election() {
    let mut cluster = Processes::start().await;
    let removed = follower(&cluster).await;
    let leader = cluster.leader().await;
    cluster.node_mut(removed).kill();
    let server = cluster.node(leader).url();
    let id = removed.to_string();
    cluster.ok(&["cluster", "remove", &id, "--server", &server]);
    let term = cluster.node(leader).metric("scribe_raft_term");
    // The node does not know that it was removed, and asks for votes.
    cluster.node_mut(removed).start(&[]);
    // Only the leader refuses the connection. A follower may not know the newest members, but refuses its vote.
    eventually("the leader refuses the removed node", async || {
        let refused = "scribe_peer_server_refused_total{reason=\"removed\"}";
        let metrics = metrics(&cluster.node(leader).http_addr);
        metrics.get(refused).is_some_and(|count| *count >= 3.0)
    })
    .await;
    let client = Client::builder(cluster.node(removed).url()).retry(impatient());
    let through = client.build().unwrap().put("k", "v").send().await;
    assert!(through.is_err(), "{through:?}");
    for id in cluster.all_but(removed) {
        cluster.client(id).put("k", "v").send().await.unwrap();
        assert_eq!(cluster.node(id).metric("scribe_raft_term"), term);
        let known = cluster.client(id).leader().await.unwrap();
        assert_eq!(known.node_id, Some(leader));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_removed_while_running_takes_no_writes() {
    let cluster = Processes::start().await;
    let removed = follower(&cluster).await;
    let leader = cluster.leader().await;
    let term = cluster.node(leader).metric("scribe_raft_term");
    let server = cluster.node(removed).url();
    let id = removed.to_string();
    cluster.ok(&["cluster", "remove", &id, "--server", &server]);
    let client = Client::builder(&server).retry(impatient()).build().unwrap();
    eventually("a write through the removed node is refused", async || {
        client.put("k", "v").send().await.is_err()
    })
    .await;
    eventually("the removed node is not ready", async || {
        let health = client.health().await.unwrap();
        health.reason.is_some()
    })
    .await;
    for id in cluster.all_but(removed) {
        cluster.client(id).put("k", "v").send().await.unwrap();
        assert_eq!(cluster.node(id).metric("scribe_raft_term"), term);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_token_admits_one_node_until_it_expires() {
    let cluster = Processes::start().await;
    let server = cluster.node(follower(&cluster).await).url();
    let token = cluster.ok(&["cluster", "token", "--server", &server]);
    let mut joined = cluster.new_node("joined");
    std::fs::write(joined.home.join("token"), &token).unwrap();
    joined.start(&["--join", "token"]);
    let client = cluster.client(1);
    eventually("the node that joined has become a voter", async || {
        let members = client.members().await.unwrap();
        let new = members.iter().find(|member| member.node_id > 3);
        new.is_some_and(|member| member.role == MemberRole::Voter)
    })
    .await;
    let through = Client::builder(joined.url()).retry(patient());
    let appended = through.build().unwrap().put("k", "v").send().await.unwrap();
    assert!(appended.index > 0);

    let again = cluster.new_node("again");
    std::fs::write(again.home.join("token"), &token).unwrap();
    let (code, said) = again.refused(&["--join", "token"]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("used"), "{said}");
    assert!(said.contains("hint: make a new token on a member"), "{said}");
    assert!(!again.data_dir().join("log").exists(), "it got no ledger");

    let soon = cluster.ok(&["cluster", "token", "--expires", "1s", "--server", &server]);
    std::fs::write(again.home.join("token"), soon).unwrap();
    let made = Instant::now();
    eventually("the token has expired", async || made.elapsed() > Duration::from_millis(1_100))
        .await;
    let (code, said) = again.refused(&["--join", "token"]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("expired"), "{said}");
    assert!(said.contains("hint: make a new token on a member"), "{said}");
    let members = client.members().await.unwrap();
    assert_eq!(members.len(), 4, "{members:?}");
}

/// `scribe cluster up`. Killed when dropped; its nodes stop with their standard input.
struct Up {
    child: Child,
    /// HTTP URL and process id of each node.
    nodes: BTreeMap<u64, (String, u32)>,
}

impl Up {
    fn start(dir: &std::path::Path) -> Up {
        let mut child = command(dir, &["cluster", "up", "--nodes", "3", "--any-port"])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut nodes = BTreeMap::new();
        let mut ready = false;
        for line in lines.map(|line| line.unwrap()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let ["node", id, "http", url, "raft", _, "pid", pid] = words[..] {
                let process = (url.to_owned(), pid.parse().unwrap());
                nodes.insert(id.parse().unwrap(), process);
            }
            ready = line == "cluster is ready";
            if ready {
                break;
            }
        }
        let up = Up { child, nodes };
        assert!(ready && up.nodes.len() == 3, "{:?}", up.nodes);
        up
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_up_survives_the_kill_of_its_leader() {
    let directory = tempfile::tempdir().unwrap();
    let mut up = Up::start(directory.path());
    let run = |up: &Up, id: u64, arguments: &[&str]| {
        ok(command(directory.path(), arguments).args(["--server", &up.nodes[&id].0]))
    };
    run(&up, 2, &["put", "greeting", "hello"]);
    assert_eq!(run(&up, 3, &["get", "greeting"]), "hello");
    let leader = Client::new(&up.nodes[&1].0).unwrap().leader().await;
    let leader = leader.unwrap().node_id.unwrap();
    signal(up.nodes[&leader].1, "KILL");
    let survivor = up.nodes.keys().copied().find(|id| *id != leader).unwrap();
    run(&up, survivor, &["put", "greeting", "hello again"]);
    assert_eq!(run(&up, survivor, &["get", "greeting"]), "hello again");

    let stop = |up: &mut Up| {
        signal(up.child.id(), "TERM");
        assert!(up.child.wait().unwrap().success());
    };
    stop(&mut up);
    let mut up = Up::start(directory.path());
    assert_eq!(run(&up, leader, &["get", "greeting"]), "hello again");
    let members = Client::new(&up.nodes[&leader].0).unwrap().cluster().await;
    let members = members.unwrap().members;
    assert!(members.iter().all(|member| member.reachable), "{members:?}");
    stop(&mut up);
}

#[cfg(not(target_os = "linux"))]
fn resident_bytes(pid: u32) -> u64 {
    let mut ps = std::process::Command::new("ps");
    let kilobytes = crate::processes::ok(ps.args(["-o", "rss=", "-p", &pid.to_string()]));
    kilobytes.trim().parse::<u64>().unwrap() * 1_024
}

#[cfg(target_os = "linux")]
fn resident_bytes(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    let kilobytes: u64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kilobytes * 1_024
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_on_the_raft_port_take_little_memory() {
    let cluster = Processes::start().await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.put("before", "value").send().await.unwrap();
    let address = cluster.node(leader).raft_addr.clone();
    let pid = cluster.node(leader).pid();
    let before = resident_bytes(pid);
    let random: Vec<u8> = (0..64 * 1_024).map(|_| rand::rng().random()).collect();
    let openings: [Vec<u8>; 5] = [
        random,
        // Half a TLS record.
        vec![0x16, 3, 1, 2, 0, 1],
        // A TLS record with the largest lengths.
        vec![0x16, 3, 1, 0xff, 0xff, 1, 0xff, 0xff, 0xff],
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        // A plain frame that declares 4 GiB.
        vec![0xff, 0xff, 0xff, 0xff, 1, 1],
    ];
    let mut held = Vec::new();
    for opening in openings.iter().cycle().take(400) {
        let mut stream = tokio::net::TcpStream::connect(&address).await.unwrap();
        // The node may have closed it already.
        let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, opening).await;
        held.push(stream);
        if held.len() % 50 == 0 {
            client.put("meanwhile", "value").send().await.unwrap();
        }
    }
    let grown = resident_bytes(pid).saturating_sub(before);
    assert!(grown < 64 << 20, "{grown} bytes for {} strangers", held.len());
    cluster.all_ready().await;
    assert_eq!(cluster.leader().await, leader, "strangers cause no election");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survivor_exports_its_whole_log_and_can_still_rejoin() {
    let mut cluster = Processes::start().await;
    let leader = cluster.leader().await;
    let [survivor, other] = cluster.all_but(leader)[..] else { unreachable!() };
    cluster.node_mut(other).kill();
    cluster.ok(&["put", "orders/2", "paid-7732", "--server", &cluster.node(leader).url()]);
    cluster.node_mut(survivor).kill();
    cluster.node_mut(leader).kill();
    let node = cluster.node(survivor);
    let [data, keys] = [node.data_dir(), node.key_dir()].map(|path| path.display().to_string());
    let export = ["export", "--data-dir", &data, "--key-dir", &keys, "--out", "-"];
    let (code, _, said) = cluster.run(&export);
    assert!(code == 1 && said.contains("add --stale"), "{said}");
    let (code, lines, said) = cluster.run(&[&export[..], &["--stale"]].concat());
    assert!(code == 0 && lines.contains("paid-7732") && said.contains("highest term"), "{said}");
    assert!(said.contains("not compared with an archive"), "{said}");
    let (code, _, said) = cluster.run(&[
        "repair",
        "--new-keys",
        "--yes",
        "--data-dir",
        &data,
        "--key-dir",
        "new-keys",
    ]);
    assert!(code == 1 && said.contains("a node without peers"), "{said}");
    cluster.nodes.values_mut().for_each(|node| node.start(&[]));
    cluster.all_ready().await;
    cluster.same_everywhere().await;
    cluster.stop_and_check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_of_a_survivor_fails_if_the_archive_has_more() {
    let (mut cluster, directory) = (Processes::start().await, tempfile::tempdir().unwrap());
    let archive = format!("file://{}", directory.path().display());
    cluster.node_mut(3).terminate().await;
    for id in [1, 2] {
        cluster.node_mut(id).terminate().await;
        cluster.node_mut(id).start(&["--archive", &archive]);
    }
    let put = ["put", "payment", "paid", "--wait=archived", "--server", &cluster.node(1).url()];
    eventually_by_command("a write is archived", async || cluster.run(&put).0 == 0).await;
    [1, 2].into_iter().for_each(|id| cluster.node_mut(id).kill());
    let mut other = Processes::start().await;
    let keys = other.node(1).key_dir().display().to_string();
    let export = ["export", "--stale", "--out", "-", "--data-dir", "data", "--key-dir", &keys];
    let (code, lines, said) =
        crate::processes::outcome(&mut crate::processes::command(&cluster.node(1).home, &export));
    assert!(code == 1 && lines.is_empty(), "{said}");
    other.node_mut(1).kill();
    for (node, archive, exit, words) in [
        (cluster.node(3), &archive, 3, "that this log lacks"),
        (cluster.node(1), &archive, 0, "all entries of the archive"),
        (cluster.node(1), &format!("{archive}/away"), 2, "not compared"),
        (other.node(1), &archive, 2, "not this ledger's archive"),
    ] {
        let export = ["export", "--stale", "--out", "-", "--data-dir", "data", "--key-dir", "keys"];
        let mut export = crate::processes::command(&node.home, &export);
        let (code, _, said) = crate::processes::outcome(export.env("SCRIBE_ARCHIVE", archive));
        assert!(code == exit && said.contains(words), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_a_member_are_not_cut_whatever_the_key_directory() {
    let mut cluster = Processes::start().await;
    let leader = cluster.leader().await;
    cluster.ok(&[
        "put",
        "key",
        "value",
        "--wait=published",
        "--server",
        &cluster.node(leader).url(),
    ]);
    cluster.node_mut(leader).terminate().await;
    let data = cluster.node(leader).data_dir().display().to_string();
    let (code, _, said) = cluster.run(&["repair", "--accept-loss", "--data-dir", &data]);
    assert!(code == 1 && said.contains("a node without peers"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_is_replaced_before_its_lease_has_ended() {
    let mut cluster = Processes::start().await;
    // With these timers, no test would live to see an election after a silence.
    let slow = ["--election-timeout-min", "5s", "--election-timeout-max", "1h"];
    for id in cluster.ids() {
        cluster.node_mut(id).terminate().await;
        cluster.node_mut(id).start(&slow);
        cluster.all_ready().await;
    }
    for _ in 0..scaled(1, 2) {
        let leader = cluster.leader().await;
        cluster.node_mut(leader).kill();
        let survivor = cluster.node(cluster.all_but(leader)[0]).url();
        let put = ["put", "key", "value", "--server", &survivor];
        eventually_by_command("a write succeeds", async || cluster.run(&put).0 == 0).await;
        cluster.node_mut(leader).start(&slow);
        cluster.all_ready().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolled_back_member_elects_no_one_and_gets_no_entries() {
    let mut cluster = Processes::start().await;
    let (home, old) = (cluster.node(1).home.clone(), cluster.new_node("snapshot").home);
    cluster.node_mut(1).terminate().await;
    crate::files::copy_dir(&home, &old);
    cluster.node_mut(1).start(&[]);
    cluster.all_ready().await;
    let url = cluster.node(3).url();
    eventually_by_command("node 3 sees a later cosignature of node 1", async || {
        cluster.run(&["put", "order", "placed", "--wait=published", "--server", &url]).0 == 0
            && cluster.ok(&["checkpoint", "--server", &url]).contains("/node/1 ")
    })
    .await;
    cluster.node_mut(3).terminate().await;
    let put = ["put", "payment", "paid", "--wait=published", "--server", &cluster.node(1).url()];
    eventually_by_command("nodes 1 and 2 take a write", async || cluster.run(&put).0 == 0).await;
    // A node that is killed forgets the floors of its last second.
    cluster.node_mut(2).terminate().await;
    cluster.node_mut(1).kill();
    for name in ["data", "keys"] {
        std::fs::remove_dir_all(home.join(name)).unwrap();
        std::fs::rename(old.join(name), home.join(name)).unwrap();
    }
    [1, 3].into_iter().for_each(|id| cluster.node_mut(id).start(&[]));
    let status = || cluster.run(&["cluster", "status", "--server", &url]);
    eventually_by_command("status names the older copy", async || {
        status().2.contains("an older copy")
    })
    .await;
    let (code, _, said) = cluster.run(&["put", "other", "value", "--server", &url]);
    assert_eq!(code, 2, "{said}");
    cluster.node_mut(2).start(&[]);
    let get = ["get", "payment", "--server", &url];
    eventually_by_command("the write is there", async || cluster.run(&get).1.trim() == "paid")
        .await;
    cluster.ok(&["put", "later", "value", "--server", &url]);
    let (_, table, said) = cluster.run(&["cluster", "status", "--server", &url]);
    assert!(
        table.contains("node 3 can commit, sign, serve\n") && table.contains("tolerated: 0"),
        "{table}{said}"
    );
    // Node 2 has the longer log, so it leads. Without it, two of three voters still answer.
    cluster.node_mut(2).kill();
    let status = || cluster.run(&["cluster", "status", "--server", &url]).0;
    eventually_by_command("status says that nothing can be written", async || status() == 2).await;
}
