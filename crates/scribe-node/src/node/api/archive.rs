//! The archive, and the read replica that follows one.

use std::time::Duration;

use crate::node::Node;
use crate::node::archiving::scrub::ScrubArchive;

#[doc(hidden)]
impl Node {
    /// Makes this node read and check the whole archive once in each `period`, until it stops. Damage shows in
    /// [`Node::archive_status`]. Call it once. Without an archive, it does nothing.
    pub fn scrub_archive(&self, period: Duration) {
        if !period.is_zero() && self.inner.archiving.evicted().is_some() {
            self.start_in(|node| &node.inner.archiving, ScrubArchive::new(period));
        }
    }
}
