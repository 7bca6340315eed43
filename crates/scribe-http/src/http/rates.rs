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

/// One customer gets at most this part of the places.
const CUSTOMER_SHARE: usize = 64;

/// In whose name a request takes a place or a turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Claimant {
    /// All customers have the same one. Operators and clients without a token have none, and no limit of their own.
    pub(crate) principal: Option<u64>,
    pub(crate) customer: Option<u64>,
}

impl Claimant {
    /// Those whose limits count: the customer, then the principal.
    fn levels(self) -> impl Iterator<Item = Claimant> {
        let principal = self.principal.map(|_| Claimant { customer: None, ..self });
        self.customer.map(|_| self).into_iter().chain(principal)
    }
}

/// Places for requests that last, such as watches. One principal gets at most half of them.
#[derive(Debug)]
pub(crate) struct Places {
    most: usize,
    free: Arc<Semaphore>,
    taken: Mutex<HashMap<Claimant, usize>>,
}

/// A taken place, given back when this is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    claimant: Claimant,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, free: Arc::new(Semaphore::new(most)), taken: Mutex::default() })
    }

    /// Takes a place. `None`: all places are taken, or the claimant has its part.
    pub(crate) fn take(self: &Arc<Self>, claimant: Claimant) -> Option<Place> {
        let permit = Arc::clone(&self.free).try_acquire_owned().ok()?;
        let mut taken = self.taken.lock();
        let most =
            |level: Claimant| self.most.div_ceil(level.customer.map_or(2, |_| CUSTOMER_SHARE));
        if claimant.levels().any(|level| taken.get(&level).is_some_and(|own| *own >= most(level))) {
            return None;
        }
        claimant.levels().for_each(|level| *taken.entry(level).or_default() += 1);
        Some(Place { places: Arc::clone(self), claimant, _permit: permit })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock();
        for level in self.claimant.levels() {
            if let Some(own @ 2..) = taken.remove(&level) {
                taken.insert(level, own - 1);
            }
        }
    }
}

/// A queue for work that takes a whole core. One principal has one turn at a time, so its many requests delay only itself.
/// All customers share one turn, and each has one request in the queue for it.
#[derive(Debug)]
pub(crate) struct Turns {
    all: Arc<Semaphore>,
    wait: Duration,
    /// Of those that work or wait.
    own: Mutex<HashMap<Claimant, Weak<Semaphore>>>,
}

/// A turn, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    _permits: Vec<OwnedSemaphorePermit>,
}

impl Turns {
    pub(crate) fn new(most: usize, wait_ms: u64) -> Self {
        let (all, wait) = (Arc::new(Semaphore::new(most)), Duration::from_millis(wait_ms));
        Self { all, wait, own: Mutex::default() }
    }

    /// Waits for a turn. `None` if that takes too long.
    pub(crate) async fn take(&self, claimant: Claimant) -> Option<Turn> {
        let queue_of = |level| {
            let mut known = self.own.lock();
            known.retain(|_, queue| queue.strong_count() > 0);
            let queue = known.get(&level).and_then(Weak::upgrade);
            let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            known.insert(level, Arc::downgrade(&queue));
            queue
        };
        let queues = Vec::from_iter(claimant.levels().map(queue_of).chain([Arc::clone(&self.all)]));
        let turn = async {
            let mut permits = Vec::new();
            for queue in queues {
                permits.push(queue.acquire_owned().await.ok()?);
            }
            Some(Turn { _permits: permits })
        };
        tokio::time::timeout(self.wait, turn).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn principal(id: u64) -> Claimant {
        Claimant { principal: Some(id), customer: None }
    }

    fn customer(number: u64) -> Claimant {
        Claimant { principal: Some(0), customer: Some(number) }
    }

    #[tokio::test]
    async fn principal_waits_for_its_own_turn_and_holds_up_no_other() {
        let turns = Turns::new(2, 10);
        let first = turns.take(principal(7)).await.unwrap();
        assert!(turns.take(principal(7)).await.is_none());
        let _other = turns.take(principal(8)).await.unwrap();
        assert!(turns.take(Claimant::default()).await.is_none());
        drop(first);
        assert!(turns.take(principal(7)).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn customers_share_one_turn_fairly_and_leave_the_other_to_staff() {
        let turns = Turns::new(2, 1_000);
        let first = turns.take(customer(1)).await.unwrap();
        let (mut again, mut other) =
            (Box::pin(turns.take(customer(1))), Box::pin(turns.take(customer(2))));
        assert!(futures::poll!(&mut again).is_pending() && futures::poll!(&mut other).is_pending());
        let _staff = turns.take(principal(7)).await.unwrap();
        drop(first);
        assert!(futures::poll!(&mut again).is_pending(), "it asked earlier, but has had a turn");
        drop(other.await.unwrap());
        assert!(again.await.is_some());
    }

    #[test]
    fn one_principal_takes_at_most_half_of_the_places() {
        let places = Places::new(4);
        let own: Vec<_> = (0..4).filter_map(|_| places.take(principal(7))).collect();
        assert_eq!(own.len(), 2);
        let _others =
            (places.take(principal(8)).unwrap(), places.take(Claimant::default()).unwrap());
        assert!(places.take(Claimant::default()).is_none());
        drop(own);
        assert!(places.take(principal(7)).is_some());
        assert!(places.taken.lock().get(&principal(7)).is_none());
    }

    #[test]
    fn one_customer_takes_a_small_part_and_all_together_half() {
        let places = Places::new(128);
        let own: Vec<_> = (0..9).filter_map(|_| places.take(customer(1))).collect();
        let others: Vec<_> = (2..200).filter_map(|number| places.take(customer(number))).collect();
        assert_eq!((own.len(), others.len()), (2, 62));
        assert!(places.take(principal(7)).is_some());
    }
}
