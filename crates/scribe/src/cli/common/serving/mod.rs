//! For the commands that run a node, or open its directories.

pub(crate) mod archive;
pub(crate) mod certificates;
pub(crate) mod metrics;
pub(crate) mod node;
pub(crate) mod signals;
