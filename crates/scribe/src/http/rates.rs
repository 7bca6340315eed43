//! What one client may take of this node: requests a second, and places for long requests.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::access::rate::Bucket;

/// Clients remembered at once. One more, and all are forgotten: a flood must not fill the memory.
const CLIENTS_MAX: usize = 10_000;

/// Pages of queries that a node reads at once. Each takes a core, and up to 64 MiB.
pub(crate) const SCANS_MAX: usize = 2;
/// How long such a page waits for its turn.
pub(crate) const SCAN_WAIT_MS: u64 = 5_000;

/// How many requests each client sent lately.
#[derive(Debug)]
pub(crate) struct Rates<K> {
    started: Instant,
    clients: Mutex<HashMap<K, Bucket>>,
}

impl<K: Eq + Hash> Rates<K> {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), clients: Mutex::default() }
    }

    /// Counts a request of a client that may send `per_second`; else returns how long it must wait, in milliseconds.
    pub(crate) fn take(&self, client: K, per_second: u64) -> Result<(), u64> {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut clients = self.clients.lock();
        if clients.len() >= CLIENTS_MAX && !clients.contains_key(&client) {
            clients.clear();
        }
        // Two seconds' worth at once, so that a client with a steady load is not refused for a short burst.
        clients.entry(client).or_default().take(1, per_second * 2, 2_000, now_ms)
    }
}

/// Places for requests that last, such as watches. One principal gets at most half of them.
#[derive(Debug)]
pub(crate) struct Places {
    most: usize,
    free: Arc<Semaphore>,
    taken: Mutex<HashMap<u64, usize>>,
}

/// A taken place, given back when this is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    principal: Option<u64>,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, free: Arc::new(Semaphore::new(most)), taken: Mutex::default() })
    }

    /// Takes a place. `None`: all places are taken, or the principal has its half. Clients without a token have no limit of
    /// their own.
    pub(crate) fn take(self: &Arc<Self>, principal: Option<u64>) -> Option<Place> {
        let permit = Arc::clone(&self.free).try_acquire_owned().ok()?;
        if let Some(principal) = principal {
            let mut taken = self.taken.lock();
            let own = taken.entry(principal).or_default();
            if *own >= self.most / 2 {
                return None;
            }
            *own += 1;
        }
        Some(Place { places: Arc::clone(self), principal, _permit: permit })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let Some(principal) = self.principal else { return };
        let mut taken = self.places.taken.lock();
        if let Some(own) = taken.get_mut(&principal) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&principal);
            }
        }
    }
}

/// A queue for work that takes a whole core. One principal has one turn at a time, so its many requests delay only itself.
#[derive(Debug)]
pub(crate) struct Turns {
    all: Arc<Semaphore>,
    wait: Duration,
    /// Of the principals that work or wait.
    own: Mutex<HashMap<u64, Weak<Semaphore>>>,
}

/// A turn, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    _permits: (Option<OwnedSemaphorePermit>, OwnedSemaphorePermit),
}

impl Turns {
    pub(crate) fn new(most: usize, wait_ms: u64) -> Self {
        let (all, wait) = (Arc::new(Semaphore::new(most)), Duration::from_millis(wait_ms));
        Self { all, wait, own: Mutex::default() }
    }

    /// Waits for a turn. `None` if that takes too long.
    pub(crate) async fn take(&self, principal: Option<u64>) -> Option<Turn> {
        let own = principal.map(|principal| {
            let mut known = self.own.lock();
            known.retain(|_, queue| queue.strong_count() > 0);
            let queue = known.get(&principal).and_then(Weak::upgrade);
            let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            known.insert(principal, Arc::downgrade(&queue));
            queue
        });
        let turn = async {
            let own = match own {
                Some(queue) => Some(queue.acquire_owned().await.ok()?),
                None => None,
            };
            Some(Turn { _permits: (own, Arc::clone(&self.all).acquire_owned().await.ok()?) })
        };
        tokio::time::timeout(self.wait, turn).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn principal_waits_for_its_own_turn_and_holds_up_no_other() {
        let turns = Turns::new(2, 10);
        let first = turns.take(Some(7)).await.unwrap();
        assert!(turns.take(Some(7)).await.is_none());
        let _other = turns.take(Some(8)).await.unwrap();
        assert!(turns.take(None).await.is_none());
        drop(first);
        assert!(turns.take(Some(7)).await.is_some());
    }

    #[test]
    fn one_principal_takes_at_most_half_of_the_places() {
        let places = Places::new(4);
        let own: Vec<_> = (0..4).filter_map(|_| places.take(Some(7))).collect();
        assert_eq!(own.len(), 2);
        let _others = (places.take(Some(8)).unwrap(), places.take(None).unwrap());
        assert!(places.take(None).is_none());
        drop(own);
        assert!(places.take(Some(7)).is_some());
        assert!(places.taken.lock().get(&7).is_none());
    }
}
