//! Programs that check a ledger from outside and trust no node: audit, monitor, witness.

pub mod audit;
mod bundle;
pub mod later;
pub mod monitor;
mod states;
pub mod witness;
