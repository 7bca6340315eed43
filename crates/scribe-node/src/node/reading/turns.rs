//! Divides a node's scans between plain queries and signed results.
//!
//! Pages of signed results are scanned one at a time, because every voter scans each of them, and writers need a majority that
//! has time for them. Plain queries may scan several pages at once, and would take most of the processor. So **while a signed page
//! works or waits, plain pages are scanned one at a time, too.** Neither kind ever waits for a page of the other.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard, watch};

#[derive(Debug, Default)]
pub(crate) struct ScanTurns {
    /// Held by the signed page that works, for this node's clients or for another node.
    signed_queue: Arc<Mutex<()>>,
    /// Held by the plain page that has waited longest.
    plain_queue: Mutex<()>,
    pages: watch::Sender<PageCounts>,
}

#[derive(Debug, Default)]
struct PageCounts {
    /// Those that work.
    plain: usize,
    /// Those that work or wait.
    signed: usize,
}

/// Counts a page until it is dropped.
pub(crate) struct CountedPage {
    pages: watch::Sender<PageCounts>,
    count: fn(&mut PageCounts) -> &mut usize,
}

impl Drop for CountedPage {
    fn drop(&mut self) {
        self.pages.send_modify(|pages| *(self.count)(pages) -= 1);
    }
}

impl ScanTurns {
    /// Waits for the turn of a plain page, which ends when the result is dropped.
    pub(crate) async fn plain(&self) -> CountedPage {
        let _front = self.plain_queue.lock().await;
        // This has the sender, so the wait cannot fail.
        let _ = self.pages.subscribe().wait_for(|it| it.signed == 0 || it.plain == 0).await;
        self.counted(|pages| &mut pages.plain)
    }

    /// Likewise for a signed page.
    pub(crate) async fn signed(&self) -> (CountedPage, OwnedMutexGuard<()>) {
        let counted = self.counted(|pages| &mut pages.signed);
        (counted, Arc::clone(&self.signed_queue).lock_owned().await)
    }

    fn counted(&self, count: fn(&mut PageCounts) -> &mut usize) -> CountedPage {
        self.pages.send_modify(|pages| *count(pages) += 1);
        CountedPage { pages: self.pages.clone(), count }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt as _, poll};

    use super::*;
    use crate::node::{Node, NodeOptions};

    #[tokio::test]
    async fn plain_pages_go_one_at_a_time_while_a_signed_page_works_or_waits() {
        let turns = ScanTurns::default();
        let plain = || turns.plain().now_or_never();
        let (first, second) = (plain().unwrap(), plain().unwrap());
        let signed = turns.signed().now_or_never().expect("it waits for no plain page");
        let mut next_signed = Box::pin(turns.signed());
        let (mut third, mut fourth) = (pin!(turns.plain()), pin!(turns.plain()));
        drop(first);
        assert!(poll!(&mut next_signed).is_pending());
        assert!(poll!(&mut third).is_pending() && poll!(&mut fourth).is_pending());
        drop(signed);
        assert!(poll!(&mut third).is_pending(), "a signed page still waits");

        drop(second);
        assert!(poll!(&mut fourth).is_pending(), "it asked later");
        let _third = third.now_or_never().expect("it waits for no signed page");
        assert!(poll!(&mut fourth).is_pending());
        drop(next_signed);
        assert!(fourth.now_or_never().is_some(), "the signed page has given up");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn second_query_waits_until_the_signed_page_is_done() {
        let directory = tempfile::tempdir().unwrap();
        let options = NodeOptions {
            data_dir: directory.path().join("data"),
            key_dir: directory.path().join("keys"),
            disk_reserve_bytes: 0,
            ..NodeOptions::default()
        };
        let node = Node::start(options).await.unwrap();
        let reading = &node.components().reading;
        let (_first, signed) = (reading.turns.plain().await, reading.turns.signed().await);
        let mut second = Box::pin(reading.in_plain_turn((), |_| ()));
        assert!(poll!(&mut second).is_pending());
        assert!(reading.turns.plain_queue.try_lock().is_err(), "it is in the queue");
        drop(signed);
        second.await.unwrap();
        node.shutdown().await;
    }
}
