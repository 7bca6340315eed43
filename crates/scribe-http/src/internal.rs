//! What the crate `scribe-ledger` needs from this one, and does not re-export. No release promises these names.

pub use crate::http::routes::bulk::check_line;
pub use crate::http::routes::exporter::serve_metrics;
pub use crate::http::server::tls::Dates;
