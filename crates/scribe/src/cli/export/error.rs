//! The exit code and the hint for each error of an export.

use scribe_audit::exporting::ExportError;

use crate::cli::common::gaps::PAST_GAPS_HINT;
use crate::cli::output::Failure;

const CONTRADICTION_HINT: &str = "keep both: two checkpoints that contradict each other prove that the ledger, or the maker of the directory, lied";

impl From<ExportError> for Failure {
    fn from(error: ExportError) -> Failure {
        let message = error.to_string();
        match error {
            ExportError::Client(error) => error.into(),
            ExportError::Bucket(error) => error.into(),
            ExportError::Archive(error) => error.into(),
            ExportError::NoArchive { .. } => Failure::user(message).hint("check the URL"),
            ExportError::DamagedEntries(cause) => Failure::from(*cause).hint(PAST_GAPS_HINT),
            ExportError::DamagedStore(_) => Failure::verification(message)
                .hint("`scribe repair` checks the directory of a stopped node"),
            ExportError::Mismatch(_) => Failure::verification(message),
            ExportError::MissingCosignature(quorum) => Failure::missing_cosignature(&quorum),
            ExportError::LaterErasure(_) => Failure::verification(message)
                .hint("if the ledger key was replaced meanwhile, export again"),
            ExportError::TooManyErasures(_) => {
                Failure::unexpected(message).hint("export again when they have ended")
            }
            ExportError::NewerLevel(_) | ExportError::NewerFormat(_) => {
                Failure::needs_newer(message)
            }
            ExportError::Lagging { .. } => Failure::unexpected(message)
                .hint("this node lags: export from another, or again later"),
            ExportError::ChangedHistory { .. } => {
                Failure::verification(message).hint(CONTRADICTION_HINT)
            }
            ExportError::DataDirectory(_) => {
                Failure::user(message).hint("--tiles needs a separate directory")
            }
            ExportError::Locked(_) => Failure::user(message),
            ExportError::DamagedBundle { .. } => Failure::verification(message)
                .hint("erased values may be left in this directory: remove it, and export again"),
            ExportError::Rewrite { error, .. } => Failure::io(message, &error)
                .hint("if the file is damaged, remove it: --values writes it again"),
            ExportError::File { error, .. } => Failure::io(message, &error),
            ExportError::Temporary(_) => Failure::unexpected(message)
                .hint("TMPDIR names a directory with room for the keys of all erased values"),
            ExportError::Unexpected(_) => Failure::unexpected(message),
        }
    }
}
