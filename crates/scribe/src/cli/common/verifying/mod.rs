//! For the commands that verify a proof.

pub(crate) mod evidence;
pub(crate) mod proved;
pub(crate) mod signed;
pub(crate) mod signers;
pub(crate) mod trust;
