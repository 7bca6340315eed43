//! SeaweedFS on loopback, with one bucket that all lives share.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use super::objects::{BUCKET, Objects, WAIT};
use crate::http::{Message, own_host};

/// The proxy forwards requests without their signatures.
const PERMISSIONS: &str =
    r#"{"identities":[{"name":"anonymous","actions":["Admin","Read","List","Write"]}]}"#;

pub struct Weed {
    pub address: SocketAddr,
    process: Child,
}

impl Weed {
    pub fn start(program: &Path, dir: &Path) -> io::Result<Self> {
        fs::create_dir(dir)?;
        fs::write(dir.join("s3.json"), PERMISSIONS)?;
        let (host, log) = (own_host(), File::create(dir.join("log"))?);
        let process = Command::new(program)
            .args(["server", "-filer", "-s3", "-master.telemetry=false", "-s3.port.iceberg=0"])
            .args(["-master.volumeSizeLimitMB=256", "-volume.max=0", "-s3.config=s3.json"])
            .args([
                format!("-dir={}", dir.display()),
                format!("-ip={host}"),
                format!("-ip.bind={host}"),
            ])
            .current_dir(dir)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let weed = Self { address: (host, 8333).into(), process };
        let (objects, began) = (Objects::Server(weed.address), Instant::now());
        // The server's second write takes 20 s, once.
        while let Err(error) =
            (0..3).try_for_each(|count| objects.put(&format!("warm/{count}"), b"warm"))
        {
            if began.elapsed() > 2 * WAIT {
                return Err(io::Error::other(format!("SeaweedFS does not start: {error}")));
            }
            std::thread::sleep(Duration::from_millis(500));
            Message::new(format!("PUT /{BUCKET}")).with_body([]).send(weed.address, WAIT);
        }
        Ok(weed)
    }
}

impl Drop for Weed {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
