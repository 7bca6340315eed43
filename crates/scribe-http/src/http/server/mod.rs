//! Connections of clients: accepting, TLS, deadlines, counters.

pub(crate) mod connection;
pub mod counters;
pub mod operators;
pub mod own_ca;
pub mod tls;
