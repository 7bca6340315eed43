//! Programs that check a ledger from outside and trust no node: audit, monitor, witness.

pub mod audit;
pub mod later;
pub mod monitor;
pub mod replaced_key;
pub mod source;
mod states;
mod unmet;
pub mod witness;
