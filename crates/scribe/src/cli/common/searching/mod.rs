//! For the commands that search or query, and show their results.

pub(crate) mod advice;
pub(crate) mod described;
pub(crate) mod filter;
pub(crate) mod in_order;
pub(crate) mod rows;
pub(crate) mod search;
pub(crate) mod summary;
pub(crate) mod table;
