//! Compares the erased versions of a signed result with the files of erasure orders.

use alloc::collections::BTreeSet;

use super::verdict::SignedResult;
use crate::filter::{Content, Field, Version};
use crate::order_file::{ErasedPut, OrderVerdict};
use crate::query::{Evaluator, Outcome};

impl SignedResult {
    /// How many of the versions that this result counts as erased on request are proved erased by these orders. If that is
    /// all of [`ErasedCounts::by_order`](super::ErasedCounts::by_order), the reader can accept them.
    ///
    /// The result has only their number. So a version counts only if this question must have counted it: otherwise, an order
    /// about other events would explain an erasure that the reader knows nothing about.
    pub fn accounted_for_by(&self, orders: &[OrderVerdict]) -> u64 {
        let (asked, tree) = (&self.asked, self.checkpoint.checkpoint());
        // An erase entry does not name the version's author.
        if asked.query.filter.fields().contains(&Field::Author) {
            return 0;
        }
        let (keys, leaves) = (asked.keys(), asked.leaves());
        let mut evaluator = Evaluator::new(&asked.query);
        let mut is_counted = |index: u64, put: &ErasedPut| {
            // A question selects one interval of the ledger's time, so the two ends decide.
            let is_selected = |ms: u64| {
                let version = Version::new(&put.key, b"", ms, Content::Erased).at(index);
                asked.appended_since_ms <= Some(ms)
                    && evaluator.evaluate(&version).outcome != Outcome::LeftOut
            };
            keys.has(&put.key)
                && leaves.contains(&index)
                && tree.size.contains(put.by)
                && [*put.appended_ms.start(), *put.appended_ms.end()].into_iter().all(is_selected)
        };
        let of_ledger = orders.iter().filter(|order| order.origin == tree.origin);
        let versions = of_ledger.flat_map(|order| &order.versions);
        let counted = versions.filter(|(index, put)| is_counted(**index, put));
        (BTreeSet::from_iter(counted.map(|(index, _)| index)).len() as u64)
            .min(self.erased.by_order)
    }
}
