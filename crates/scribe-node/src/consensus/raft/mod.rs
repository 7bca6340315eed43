//! What openraft asks for: log, state machine, network, types.

pub(crate) mod acknowledged;
mod alone;
pub(crate) mod chain;
pub(crate) mod log_store;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod pipeline;
pub(crate) mod state_machine;
pub(crate) mod type_config;

pub use alone::only_member;
mod voter_logs;
