//! A node's own disk: an ext4 image on a loop device, which can lose power and run full.
//!
//! A power cut is ext4's shutdown request without a flush of the journal. After it every access fails. The next mount
//! finds what was synced, and of the rest only what the kernel has happened to write. Not simulated: a volatile cache
//! in the disk, torn sectors, and reordered writes below the file system.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::host::{must, run, text, which};
use crate::trouble::{Result, Trouble, harness};

/// Longest wait for a file system after its processes were killed.
const UNMOUNT_PATIENCE: Duration = Duration::from_secs(20);
/// Takes all free space.
const FILLER: &str = "filler";
/// Written before each power cut and never synced. It must be gone afterwards, or there was no cut.
const UNSYNCED: &str = "never-synced";

/// A mounted image. Dropping it unmounts the image and keeps the file for inspection, unless [`Disk::throw_away`] was
/// called.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    at: PathBuf,
    mounted: bool,
    /// Whether to delete the image when this is dropped.
    unwanted: bool,
}

impl Disk {
    /// Makes an image of this size and mounts it. The image takes only the space that is written.
    pub fn new(directory: &Path, name: &str, size_mib: u64) -> Result<Disk> {
        let image = directory.join(format!("{name}.ext4"));
        let at = directory.join(name);
        std::fs::create_dir_all(&at)?;
        let file = std::fs::File::create(&image)?;
        file.set_len(size_mib << 20)?;
        // Initializes all tables now. Otherwise a kernel thread would do it under the load.
        must(&["mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^resize_inode", text(&image)])?;
        let mut disk = Disk { image, at, mounted: false, unwanted: false };
        disk.mount()?;
        Ok(disk)
    }

    pub fn path(&self) -> &Path {
        &self.at
    }

    pub fn mount(&mut self) -> Result<()> {
        must(&["mount", "-o", "loop,noatime", text(&self.image), text(&self.at)])?;
        self.mounted = true;
        Ok(())
    }

    /// Unmounts the image. No process may use it.
    pub fn unmount(&mut self) -> Result<()> {
        let began = Instant::now();
        while let Err(why) = run(&["umount", text(&self.at)], "") {
            if began.elapsed() > UNMOUNT_PATIENCE {
                return Err(Trouble::Harness(why));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        self.mounted = false;
        Ok(())
    }

    /// Writes all of the file system's cached data to the image.
    pub fn sync(&self) -> Result<()> {
        must(&["sync", "--file-system", text(&self.at)]).map(drop)
    }

    /// Writes the file that the next power cut must lose.
    pub fn leave_unsynced(&self) -> Result<()> {
        std::fs::write(self.at.join(UNSYNCED), "gone when the power is")?;
        Ok(())
    }

    /// Whether the power cut has lost that file. Removes its rest.
    pub fn lost_what_was_unsynced(&self) -> Result<bool> {
        let path = self.at.join(UNSYNCED);
        // The kernel may have written the name without the bytes.
        let left = std::fs::read(&path).unwrap_or_default();
        let _ = std::fs::remove_file(&path);
        Ok(left.is_empty())
    }

    pub fn free_bytes(&self) -> Result<u64> {
        let stat = rustix::fs::statvfs(&self.at).map_err(std::io::Error::from)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    pub fn fill(&self) -> Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        let mut file =
            std::fs::File::options().create(true).append(true).open(self.at.join(FILLER))?;
        let mut length = file.metadata()?.len();
        let mut step = self.free_bytes()?.max(1 << 20);
        while step >= 4_096 {
            match fallocate(&file, FallocateFlags::empty(), length, step) {
                Ok(()) => length += step,
                Err(_) => step /= 2,
            }
        }
        while file.write_all(&[b'x'; 512]).is_ok() {}
        match self.free_bytes()? {
            0..16_384 => Ok(()),
            left => {
                harness(format!("{} has {left} bytes free after it was filled", self.at.display()))
            }
        }
    }

    /// Deletes the image when this is dropped.
    pub fn throw_away(&mut self) {
        self.unwanted = true;
    }

    /// Frees the space that [`Disk::fill`] took.
    pub fn free(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.at.join(FILLER))?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.mounted {
            // Lazily: files may still be open after a failure.
            let _ = run(&["umount", "-l", text(&self.at)], "");
        }
        if self.unwanted {
            let _ = std::fs::remove_file(&self.image);
        }
    }
}

/// Cuts the power. It is Python because the ioctl needs `unsafe`, which is forbidden here.
///
/// It opens all file systems before it shuts down the first, so that they lose power within microseconds.
const HELPER: &str = r#"
import fcntl, os, struct, sys
EXT4_IOC_SHUTDOWN = 0x8004587d
NOLOGFLUSH = struct.pack("I", 2)
for line in sys.stdin:
    try:
        opened = [os.open(path, os.O_RDONLY) for path in line.rstrip("\n").split("\t")]
        for fd in opened:
            fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, NOLOGFLUSH)
        for fd in opened:
            os.close(fd)
        print("cut", flush=True)
    except OSError as error:
        print(error, flush=True)
"#;

#[derive(Debug)]
pub struct Power {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Power {
    pub fn new() -> Result<Power> {
        // A version manager's wrapper would take a quarter of a second.
        let system = PathBuf::from("/usr/bin/python3");
        let python = match system.exists() {
            true => system,
            false => which("python3").ok_or(Trouble::Harness("python3 is not installed".into()))?,
        };
        let mut child = Command::new(python)
            .args(["-u", "-c", HELPER])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return harness("python3 has no stdin or stdout");
        };
        Ok(Power { child, stdin, stdout: BufReader::new(stdout) })
    }

    pub fn cut(&mut self, disks: &[&Path]) -> Result<()> {
        let line: Vec<&str> = disks.iter().map(|path| text(path)).collect();
        writeln!(self.stdin, "{}", line.join("\t"))?;
        self.stdin.flush()?;
        let mut answer = String::new();
        self.stdout.read_line(&mut answer)?;
        match answer.trim() {
            "cut" => Ok(()),
            why => harness(format!("the ext4 shutdown ioctl failed: {why}")),
        }
    }
}

impl Drop for Power {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
