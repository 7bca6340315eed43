//! What several commands share. No command imports another command.

pub(super) mod advice;
pub(super) mod archive;
pub(super) mod certificates;
pub(super) mod covers;
mod deleted;
pub(super) mod draft;
pub(super) mod erasing;
pub(super) mod erasures;
pub(super) mod evidence;
pub(super) mod files;
pub(super) mod filter;
pub(super) mod in_order;
pub(super) mod later;
pub(super) mod members;
pub(super) mod node;
pub(super) mod proved;
pub(super) mod rebuilt;
pub(super) mod rules;
pub(super) mod search;
pub(super) mod signals;
pub(super) mod summary;
pub(super) mod table;
pub(super) mod trust;
pub(super) mod writes;
