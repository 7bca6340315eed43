//! What other members ask for, and what is asked of them.

mod answer;
mod committed;
mod divergence;
pub(crate) mod fetch;
mod handler;
pub(super) mod hello_floors;
pub mod messages;
pub(crate) mod repair;
pub(crate) mod resync;
pub(crate) mod validator;
