//! What other members ask for, and what is asked of them.

mod answer;
mod committed;
mod divergence;
pub(crate) mod fetch;
pub(super) mod floors;
mod handler;
pub mod messages;
pub(crate) mod repair;
pub(crate) mod resync;
pub(crate) mod validator;
