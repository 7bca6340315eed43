//! How a source splits its files, and which row key and kind it has.

pub(super) mod format;
mod kind_rules;
