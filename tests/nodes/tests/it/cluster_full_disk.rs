//! A follower on a full file system reports it and stops. The others run on, and it returns when there is space.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use crate::namespaces::skipped;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{check_log, put};

/// Enough for the index and some segments.
const SIZE: &str = "size=48m";
const SMALL: u64 = 3;

/// A tmpfs, mounted until it is dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(at: &Path) -> Result<Self, String> {
        std::fs::create_dir_all(at).unwrap();
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", SIZE, "tmpfs"])
            .arg(at)
            .output()
            .map_err(|error| format!("mount: {error}"))?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
        }
        Ok(Self(at.to_owned()))
    }

    fn fill(&self) -> PathBuf {
        let path = self.0.join("somebody-elses-file");
        let mut file = std::fs::File::create(&path).unwrap();
        for length in [64 * 1_024, 1_024, 1] {
            while file.write_all(&vec![b'x'; length]).is_ok() {}
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazy: a failed test may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_with_a_full_disk_returns_when_there_is_space() {
    let trial = tempfile::tempdir().unwrap();
    if let Err(reason) = SmallDisk::mount(trial.path()) {
        skipped("a follower with a full disk", &reason);
        return;
    }
    // Unmount before the cluster's directory is deleted.
    let mounted: Arc<Mutex<Option<SmallDisk>>> = Arc::default();
    let mounting = Arc::clone(&mounted);
    let mut cluster = TestCluster::with(3, move |options| {
        if options.data_dir.to_string_lossy().contains("node-3") {
            *mounting.lock().unwrap() = Some(SmallDisk::mount(&options.data_dir).unwrap());
        }
    })
    .await;
    let disk = mounted.lock().unwrap().take().unwrap();
    let leader = 1;
    cluster.make_leader(leader).await;
    cluster.node(leader).append(put("before", "it")).await.unwrap();
    let filler = disk.fill();

    let mut written = 0;
    eventually("the node on the full disk says so", async || {
        let key = format!("key {written}");
        let appended = cluster.node(leader).append(put(&key, &"x".repeat(4_096)));
        appended.await.unwrap();
        written += 1;
        cluster.node(SMALL).ready().is_err_and(|reason| {
            let reason = reason.to_lowercase();
            reason.contains("no space") || reason.contains("full")
        })
    })
    .await;
    for number in 0..5 {
        let write = put(&format!("later {number}"), &"x".repeat(4_096));
        cluster.node(leader).append(write).await.unwrap();
    }
    let refused = cluster.node(SMALL).append(put("through it", "v")).await;
    refused.unwrap_err();

    cluster.stop(SMALL).await;
    std::fs::remove_file(filler).unwrap();
    cluster.start(SMALL).await;
    let (size, _) = cluster.same_everywhere().await;
    assert!(size.get() > 5 + written);
    check_log(cluster.node(SMALL), size.get()).await;
    drop(cluster);
    drop(disk);
}
