//! What the crate `scribe-ledger` needs from this one, and does not re-export. No release promises these names.

pub use crate::observers::audit::signed::{SignedFile, compare_signed};
pub use crate::observers::audit::since::{SinceReport, audit_since};
pub use crate::observers::replaced_key::replaced_key_warning;
