//! Lets a read find out that it needs the archive, before it waits for it.

use std::cell::Cell;
use std::mem::DropGuard;

thread_local! {
    /// While this thread must not wait: whether it has asked for the archive.
    static HAS_ASKED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Runs a read on this thread as if the archive were unreachable. Returns `None` if the read has asked for it.
pub fn without_archive<T>(read: impl FnOnce() -> T) -> Option<T> {
    // Ends the rule for this thread, also after a panic.
    let _local = DropGuard::new((), |()| HAS_ASKED.set(None));
    HAS_ASKED.set(Some(false));
    let found = read();
    (HAS_ASKED.get() == Some(false)).then_some(found)
}

/// Whether this thread may wait for the archive now.
pub(super) fn may_wait() -> bool {
    HAS_ASKED.replace(HAS_ASKED.get().map(|_| true)).is_none()
}
