//! What a request says in its path, query, headers and body, and where it comes from.

pub(crate) mod body;
pub(crate) mod caller;
pub(crate) mod cursor;
pub(crate) mod id;
pub(crate) mod key_path;
pub(crate) mod operator;
pub(crate) mod pages;
pub(crate) mod query;
pub(crate) mod range;
