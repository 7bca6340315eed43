//! Verifies the file of `scribe forget`. The verifier is in `scribe-proof`, so that `verify.html` has it too.

pub use scribe_proof::order_file::{
    LINE_LENGTH_MAX, OrderFileError, OrderVerdict, OrderVerifier, add_place, day_of, format_of,
};

use crate::wire::HeldPart;

impl std::fmt::Display for HeldPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let HeldPart { hold, reference, place, values, until_ms } = self.clone();
        scribe_proof::order_file::Held { hold, reference, place, values, until_ms }.fmt(f)
    }
}
