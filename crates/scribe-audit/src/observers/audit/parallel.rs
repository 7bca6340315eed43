//! Work on all processors, with the results taken in order.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::{panic, thread};

use parking_lot::{Condvar, Mutex};

use super::AuditError;

/// Calls `make` for 0 to `count` - 1 on as many threads as there are processors, and `take` with each result on this
/// thread, in order. Threads run only a few numbers ahead, at most `ahead_max`, so that memory stays bounded.
///
/// # Errors
/// The first error in order, of `make` or of `take`. `take` is not called after it.
pub(crate) fn in_order<T: Send>(
    count: u64,
    ahead_max: u64,
    make: impl Fn(u64) -> Result<T, AuditError> + Sync,
    mut take: impl FnMut(u64, T) -> Result<(), AuditError>,
) -> Result<(), AuditError> {
    let workers = thread::available_parallelism().map_or(1, usize::from) as u64;
    let ahead = ahead_max.min(2 * workers);
    let (next, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    // How many results `take` has had.
    let (taken, changed) = (Mutex::new(0), Condvar::new());
    thread::scope(|scope| {
        let (sender, made) = mpsc::channel();
        for _ in 0..workers.min(count).min(ahead + 1) {
            let sender = sender.clone();
            scope.spawn({
                let (next, stop, taken, changed, make) = (&next, &stop, &taken, &changed, &make);
                move || {
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        if number >= count {
                            return;
                        }
                        let mut done = taken.lock();
                        while number > *done + ahead && !stop.load(Ordering::Acquire) {
                            changed.wait(&mut done);
                        }
                        drop(done);
                        if stop.load(Ordering::Acquire) {
                            return;
                        }
                        // Without a result for each number, `take` would wait for ever.
                        let piece = panic::catch_unwind(AssertUnwindSafe(|| make(number)));
                        let piece = piece.unwrap_or_else(|_| {
                            Err(AuditError::Unexpected("a thread of the audit panicked".into()))
                        });
                        if sender.send((number, piece)).is_err() {
                            return;
                        }
                    }
                }
            });
        }
        drop(sender);
        let mut early = BTreeMap::new();
        let mut take_all = || {
            for at in 0..count {
                let piece = loop {
                    if let Some(piece) = early.remove(&at) {
                        break piece;
                    }
                    let Ok((number, piece)) = made.recv() else {
                        return Err(AuditError::Unexpected("a thread of the audit stopped".into()));
                    };
                    early.insert(number, piece);
                };
                take(at, piece?)?;
                *taken.lock() += 1;
                changed.notify_all();
            }
            Ok(())
        };
        let outcome = take_all();
        stop.store(true, Ordering::Release);
        // Under the lock: a worker that has just read `stop` must not miss the wake-up.
        drop(taken.lock());
        changed.notify_all();
        outcome
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observers::audit::Finding;

    #[test]
    fn results_come_in_order_up_to_the_first_error() {
        let mut seen = Vec::new();
        in_order(1_000, 3, Ok, |at, piece| {
            assert_eq!(at, piece);
            seen.push(piece);
            Ok(())
        })
        .unwrap();
        assert_eq!(seen, (0..1_000).collect::<Vec<_>>());

        let bad = |at: u64| match at {
            // A later number fails sooner; the first in order counts.
            40..=60 => Err(Finding::new("x", at.to_string()).into()),
            _ => Ok(at),
        };
        let mut last = 0;
        let error = in_order(1_000, 3, bad, |at, _| {
            last = at;
            Ok(())
        })
        .unwrap_err();
        assert_eq!((error.to_string().as_str(), last), ("x: 40", 39));
        in_order(0, 3, Ok, |_, _: u64| Ok(())).unwrap();
    }

    #[test]
    fn panic_in_a_thread_ends_the_audit() {
        let make = |at: u64| if at == 3 { panic!("piece {at}") } else { Ok(at) };
        let error = in_order(1_000, 3, make, |_, _| Ok(())).unwrap_err();
        assert!(matches!(error, AuditError::Unexpected(_)), "{error}");
    }
}
