//! The exit code and the hint for each error of an import.

use std::io;

use scribe_audit::import_files::ImportFileError;
use scribe_convert::IMPORT_PREFIX;
use scribe_convert::input::hint;
use scribe_ship::importing::ImportError;

use crate::cli::output::{Failure, show_time};

const GAPS_HINT: &str = "import the file of `scribe export --past-gaps` into a new, running ledger: --server URL --partial";
const FORMAT_HINT: &str =
    "nothing was written; --format names another format, and `scribe convert` reads CSV and logs";
const PARTIAL_HINT: &str =
    "nothing was written; export again, or append the entries that are there with --partial";
const OLDER_HINT: &str = "nothing was written; import older records under another --prefix, or append them anyway with --older";
const ERASED_HINT: &str = "nothing was written; remove the erased records from the source, or append them anyway with --allow-erased";
const CHANGED_HINT: &str = "nothing was written; if the source has these values again, convert it with a new --source NAME";

pub(super) fn copy_failed(error: io::Error) -> Failure {
    Failure::unexpected(format!("cannot copy the input to a temporary file: {error}"))
        .hint("nothing was written; TMPDIR names a directory with room for the input")
}

impl From<ImportFileError> for Failure {
    fn from(error: ImportFileError) -> Failure {
        let message = error.to_string();
        match error {
            ImportFileError::Read(_, error) => {
                Failure::io(message, &error).maybe_hint(hint(&error))
            }
            ImportFileError::LineTooLong(_) | ImportFileError::Malformed(..) => {
                Failure::user(message)
            }
            ImportFileError::NotText(_, fault) => Failure::user(message).hint(fault.hint),
            ImportFileError::NotAnExport(..) => Failure::user(message).hint(FORMAT_HINT),
            ImportFileError::MalformedEnd(..) => Failure::user(message)
                .hint("nothing was written: the last line shows that the file may be cut off"),
            ImportFileError::NewerLevel(_) => Failure::needs_newer(message),
            ImportFileError::Incomplete(_) => Failure::user(message).hint(PARTIAL_HINT),
            ImportFileError::ListedGaps(_) => Failure::user(message).hint(GAPS_HINT),
            ImportFileError::Gap(..) => Failure::verification(message).hint(GAPS_HINT),
            ImportFileError::Mismatch(_) => Failure::verification(message),
            ImportFileError::MissingValues(_) => {
                Failure::verification(message).hint("nothing was written; export again")
            }
            ImportFileError::Temporary(error) => copy_failed(error),
        }
    }
}

impl From<ImportError> for Failure {
    fn from(error: ImportError) -> Failure {
        match error {
            ImportError::Client(error) => error.into(),
            ImportError::OpeningEntry(error) => Failure::from(error)
                .hint(format!("this import reads and writes keys under {IMPORT_PREFIX}")),
            ImportError::Forbidden { .. } => Failure::user(error)
                .hint("nothing was written; use a token that may also read these keys"),
            ImportError::Expired { started_ms, index } => {
                let started = show_time(started_ms);
                Failure::user(format!("{error}, but this one started at {started}, index {index}"))
                    .hint("nothing was written; docs/importing.md shows how to append the rest")
            }
            ImportError::LaterRecord { .. } | ImportError::LaterVersions { .. } => {
                Failure::user(error).hint(OLDER_HINT)
            }
            ImportError::MayBeErased { .. } => Failure::user(error).hint(ERASED_HINT),
            ImportError::ChangedKey { .. } => Failure::user(error).hint(CHANGED_HINT),
            ImportError::Temporary(error) => copy_failed(error),
            ImportError::Unexpected(message) => Failure::unexpected(message),
        }
    }
}
