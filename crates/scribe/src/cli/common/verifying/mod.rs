//! For the commands that verify a proof.

pub(crate) mod evidence;
pub(crate) mod proved;
pub(crate) mod trust;
