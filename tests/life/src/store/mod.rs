//! The object store of one life, and what can go wrong with it.

pub mod objects;
mod proxy;
pub mod weed;

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use scribe_oracle::compressed;

use self::objects::{BUCKET, Objects};
use self::proxy::Proxy;

/// A fault that passes, and leaves the objects as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// One request in five fails: 503, 429, 500, or a lost response.
    Flaky,
    Refusing,
    Silent,
    Expired,
    /// The directory is gone, as an unmounted share is.
    Unmounted,
}

/// Objects that were lost or changed.
pub struct Damage {
    /// Their names and right bytes, as the bucket's versions would have them.
    pub saved: Vec<(String, Vec<u8>)>,
    /// Name and wrong bytes of an object that was changed.
    pub changed: Option<(String, Vec<u8>)>,
    /// Whether the first entries can still be restored.
    pub start_is_whole: bool,
    /// Whether the newest piece is gone.
    pub lost_end: bool,
}

pub struct Store {
    dir: PathBuf,
    /// Begins the name of each place: lives share a real server's bucket.
    name: String,
    places: u32,
    server: Option<SocketAddr>,
    proxy: Option<Proxy>,
    outage: Option<Outage>,
    pub damage: Option<Damage>,
    pub is_encrypted: bool,
}

impl Store {
    /// A directory in `dir`, or an S3 endpoint. The endpoint keeps its objects in `server`, if there is one.
    pub fn open(dir: &Path, s3: bool, server: Option<SocketAddr>) -> io::Result<Self> {
        let name = dir.file_name().unwrap_or_default().display().to_string();
        let (dir, server) = (dir.to_owned(), server.filter(|_| s3));
        let mut store = Self {
            dir,
            name,
            places: 0,
            server,
            proxy: None,
            outage: None,
            damage: None,
            is_encrypted: false,
        };
        store.proxy = s3.then(|| Proxy::start(store.objects())).transpose()?;
        store.new_place()?;
        Ok(store)
    }

    pub fn objects(&self) -> Objects {
        let directory = if self.outage == Some(Outage::Unmounted) { "unmounted" } else { "share" };
        self.server.map_or(Objects::Directory(self.dir.join(directory)), Objects::Server)
    }

    /// What the names of the archive's objects begin with.
    pub fn place(&self) -> String {
        format!("{}-{}", self.name, self.places)
    }

    pub fn url(&self) -> String {
        self.url_of(&self.place())
    }

    fn url_of(&self, place: &str) -> String {
        match self.proxy {
            Some(_) => format!("s3://{BUCKET}/{place}"),
            None => format!("file://{}/share/{place}", self.dir.display()),
        }
    }

    /// Prepares the place that [`Self::new_place`] moves on to.
    pub fn next_url(&self) -> io::Result<String> {
        let place = format!("{}-{}", self.name, self.places + 1);
        fs::create_dir_all(self.dir.join("share").join(&place))?;
        Ok(self.url_of(&place))
    }

    /// Deletes what an abandoned restore has copied to [`Self::next_url`].
    pub fn empty_next_place(&self) -> io::Result<()> {
        let (objects, prefix) = (self.objects(), format!("{}-{}/", self.name, self.places + 1));
        objects.list(&prefix)?.iter().try_for_each(|(name, _)| objects.delete(name))
    }

    pub fn endpoint(&self) -> Option<String> {
        self.proxy.as_ref().map(|proxy| format!("http://{}", proxy.address))
    }

    /// Moves on to an empty place. The store must be reachable.
    pub fn new_place(&mut self) -> io::Result<()> {
        self.next_url()?;
        (self.places, self.damage) = (self.places + 1, None);
        Ok(())
    }

    /// Copies `ledger` and the log from the place before this one.
    pub fn copy_earlier_place(&self) -> io::Result<()> {
        let (objects, earlier) = (self.objects(), format!("{}-{}", self.name, self.places - 1));
        for (name, _) in objects.list(&format!("{earlier}/l"))? {
            objects.put(&name.replacen(&earlier, &self.place(), 1), &objects.get(&name)?)?;
        }
        Ok(())
    }

    pub fn outage(&self) -> Option<Outage> {
        self.outage
    }

    pub fn is_away(&self) -> bool {
        self.outage.is_some_and(|outage| outage != Outage::Flaky)
    }

    /// Whether requests succeed in the end, and find every object.
    pub fn is_whole(&self) -> bool {
        !self.is_away() && self.damage.is_none()
    }

    pub fn set(&mut self, outage: Option<Outage>) -> io::Result<()> {
        let (share, unmounted) = (self.dir.join("share"), self.dir.join("unmounted"));
        if self.outage == Some(Outage::Unmounted) {
            // The mount hides what a node has written below it meanwhile.
            let _ = fs::remove_dir_all(&share);
            fs::rename(&unmounted, &share)?;
        }
        if outage == Some(Outage::Unmounted) {
            fs::rename(&share, &unmounted)?;
        }
        self.outage = outage;
        if let Some(proxy) = &self.proxy {
            proxy.set(outage);
        }
        Ok(())
    }

    /// Names of the objects whose name within the place begins with `prefix`.
    pub fn names(&self, prefix: &str) -> io::Result<Vec<String>> {
        let found = self.objects().list(&format!("{}/{prefix}", self.place()))?;
        Ok(found.into_iter().map(|(name, _)| name).collect())
    }

    /// Deletes a changed object, so that a leader can create it again.
    pub fn remove_changed(&self, damage: &Damage) -> io::Result<()> {
        let objects = self.objects();
        match &damage.changed {
            Some((name, wrong)) if objects.get(name).is_ok_and(|found| found == *wrong) => {
                objects.delete(name)
            }
            _ => Ok(()),
        }
    }

    /// An encrypted piece has a head of 84 bytes, and a tag for each chunk.
    fn decrypted_length(&self, length: usize) -> usize {
        let chunks = length.saturating_sub(84);
        if self.is_encrypted {
            chunks.saturating_sub(16 * (chunks / (16 * 1_024 + 16) + 1))
        } else {
            length
        }
    }

    /// In an encrypted piece, only the padding shows it.
    pub fn is_compressed(&self, piece: &[u8]) -> bool {
        match self.is_encrypted {
            true => self.decrypted_length(piece.len()).is_multiple_of(4_096),
            false => compressed::is_compressed(piece),
        }
    }

    /// `None` if the cipher hides it.
    fn plain_length(&self, piece: &[u8]) -> Option<usize> {
        match self.is_encrypted {
            true => (!self.is_compressed(piece)).then(|| self.decrypted_length(piece.len())),
            false => Some(compressed::plain(piece)?.len()),
        }
    }

    /// Brings the saved objects back, as the removal of delete markers does. They may overlap those that a leader has sent
    /// since. An object of the same name remains, unless it is known to be shorter.
    pub fn put_back(&self, saved: &[(String, Vec<u8>)]) -> io::Result<()> {
        let objects = self.objects();
        for (name, bytes) in saved {
            let found = objects.get(name).unwrap_or_default();
            let lengths = self.plain_length(&found).zip(self.plain_length(bytes));
            if found.is_empty() || lengths.is_some_and(|(found, saved)| found < saved) {
                objects.put(name, bytes)?;
            }
        }
        Ok(())
    }
}
