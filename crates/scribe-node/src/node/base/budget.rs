//! Memory that all clients together can make the node use. One principal gets half of it at most.

use std::collections::HashMap;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits;

/// Shares out memory. Short data is free; longer data waits for its share.
#[derive(Debug, Clone)]
pub struct Budget {
    units: Arc<Semaphore>,
    all: usize,
    what: &'static str,
    waiting: Arc<AtomicUsize>,
    /// What is left of the half of each principal that holds memory or waits for it.
    halves: Arc<Mutex<HashMap<u64, Arc<Semaphore>>>>,
}

/// Bytes of one unit; data up to this length is free.
pub const BUDGET_UNIT: usize = 64 * 1_024;

impl Budget {
    /// A budget of this many bytes for all of `what`.
    pub fn new(bytes: usize, what: &'static str) -> Budget {
        let all = bytes / BUDGET_UNIT;
        Budget {
            units: Arc::new(Semaphore::new(all)),
            all,
            what,
            waiting: Arc::default(),
            halves: Arc::default(),
        }
    }

    /// The budget as this principal uses it. Operators and clients without a token have no limit of their own.
    pub fn of(&self, principal: Option<u64>) -> Account<'_> {
        Account { budget: self, principal }
    }

    /// Whether a request waits for a share.
    pub fn is_wanted(&self) -> bool {
        self.waiting.load(Relaxed) > 0
    }

    /// Data longer than the whole budget takes all of it.
    fn units_of(&self, length: usize) -> u32 {
        u32::try_from(length.div_ceil(BUDGET_UNIT).min(self.all)).unwrap_or(u32::MAX)
    }

    /// A share for this many bytes, if there is one now.
    pub fn reserve_now(&self, length: usize) -> Option<Option<OwnedSemaphorePermit>> {
        if length <= BUDGET_UNIT {
            return Some(None);
        }
        let units = Arc::clone(&self.units);
        units.try_acquire_many_owned(self.units_of(length)).ok().map(Some)
    }

    /// Waits for a share for this many bytes.
    ///
    /// # Errors
    /// No share within [`limits::HTTP_MEMORY_WAIT_MS`].
    pub async fn reserve(&self, length: usize) -> Result<Option<OwnedSemaphorePermit>, NoMemory> {
        if let Some(share) = self.reserve_now(length) {
            return Ok(share);
        }
        // A waiting request counts until it has a share or gives up.
        self.waiting.fetch_add(1, Relaxed);
        let _waiting = DropGuard::new((), |()| _ = self.waiting.fetch_sub(1, Relaxed));
        let wait = Duration::from_millis(limits::HTTP_MEMORY_WAIT_MS);
        let share = Arc::clone(&self.units).acquire_many_owned(self.units_of(length));
        match tokio::time::timeout(wait, share).await {
            Ok(Ok(share)) => Ok(Some(share)),
            _ => Err(NoMemory(format!("all memory for large {} is taken", self.what))),
        }
    }
}

/// One client's way to a [`Budget`].
#[derive(Debug, Clone, Copy)]
pub struct Account<'a> {
    /// The whole budget.
    pub budget: &'a Budget,
    principal: Option<u64>,
}

impl Account<'_> {
    /// The principal's half, and the units that this many bytes take of it. Longer data takes the whole half.
    fn half(self, length: usize) -> Option<(Arc<Semaphore>, u32)> {
        let principal = self.principal.filter(|_| length > BUDGET_UNIT)?;
        let units = self.budget.all.div_ceil(2);
        let mut halves = self.budget.halves.lock();
        // Each permit and each waiting request has a reference.
        halves.retain(|_, half| Arc::strong_count(half) > 1);
        let half = halves.entry(principal).or_insert_with(|| Arc::new(Semaphore::new(units)));
        Some((Arc::clone(half), self.budget.units_of(length.min(units * BUDGET_UNIT))))
    }

    /// As [`Budget::reserve_now`].
    pub fn reserve_now(self, length: usize) -> Option<Portion> {
        let own = match self.half(length) {
            Some((half, units)) => Some(half.try_acquire_many_owned(units).ok()?),
            None => None,
        };
        Some(self.budget.reserve_now(length)?.map(|of_all| Permits::new(of_all, own)))
    }

    /// As [`Budget::reserve`]. A request waits for its own half first, so that it keeps no other principal waiting.
    ///
    /// # Errors
    /// No memory within [`limits::HTTP_MEMORY_WAIT_MS`].
    pub async fn reserve(self, length: usize) -> Result<Portion, NoMemory> {
        if let Some(portion) = self.reserve_now(length) {
            return Ok(portion);
        }
        let both = async {
            let own = match self.half(length) {
                // The semaphore is never closed.
                Some((half, units)) => half.acquire_many_owned(units).await.ok(),
                None => None,
            };
            let of_all = self.budget.reserve(length).await?;
            Ok(of_all.map(|of_all| Permits::new(of_all, own)))
        };
        let wait = Duration::from_millis(limits::HTTP_MEMORY_WAIT_MS);
        Box::pin(tokio::time::timeout(wait, both)).await.unwrap_or_else(|_| {
            let what = self.budget.what;
            Err(NoMemory(format!("all memory for large {what} is taken, or this principal's half")))
        })
    }
}

/// A share of a budget and of a principal's half, returned when dropped; `None` for short data, which is free.
pub type Portion = Option<Permits>;

/// Memory of a budget, and the same memory of a principal's half.
#[derive(Debug)]
pub struct Permits {
    of_all: OwnedSemaphorePermit,
    of_own: Option<OwnedSemaphorePermit>,
}

impl Permits {
    /// Joins the two.
    pub fn new(of_all: OwnedSemaphorePermit, of_own: Option<OwnedSemaphorePermit>) -> Permits {
        Permits { of_all, of_own }
    }

    /// Returns all but so many units to the budget.
    fn keep(&mut self, units: usize) {
        for permit in std::iter::once(&mut self.of_all).chain(&mut self.of_own) {
            drop(permit.split(permit.num_permits().saturating_sub(units)));
        }
    }
}

/// No memory became free in time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoMemory(String);

/// Gives back what a portion has beyond this many bytes.
pub fn shrink(portion: &mut Portion, length: usize) {
    if let Some(permits) = portion {
        permits.keep(length.div_ceil(BUDGET_UNIT));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_principal_takes_half_and_waits_behind_its_own_requests() {
        let budget = Budget::new(8 * BUDGET_UNIT, "answers");
        let (one, other) = (budget.of(Some(1)), budget.of(Some(2)));
        let held = one.reserve(3 * BUDGET_UNIT).await.unwrap();
        let mut next = Box::pin(one.reserve(2 * BUDGET_UNIT));
        assert!(futures::poll!(&mut next).is_pending());
        assert!(!budget.is_wanted());
        assert!(other.reserve_now(4 * BUDGET_UNIT).is_some());
        drop(held);
        drop(next.await.unwrap());
        // Data longer than a half passes alone.
        let _long = one.reserve_now(6 * BUDGET_UNIT).unwrap();
        assert_eq!(budget.halves.lock().len(), 1);
    }
}
