//! A known row must not become new because a program has rewritten its key.
//!
//! Two rewritings have an exact rule: a whole number gains or loses `.0`, and a long number is rounded. Reformatted dates
//! and stripped zeros have none.

use super::error::Error;
use super::file_keys::FileKeys;
use super::matching::{Fate, RowMatches};
use super::row_keys::KeyHash;
use super::source::Source;

const HINT: &str = "send the vendor's original file, and not one that a spreadsheet or script has saved; to store these rows anyway, pipe them to the command without --source";

impl Source<'_> {
    /// # Errors
    /// A new row has a rounded key, or one that is known in another spelling. It may be a stored row, or an erased one.
    pub(super) fn expect_original_keys(
        &self,
        keys: &FileKeys,
        matches: &RowMatches,
    ) -> Result<(), Error> {
        if keys.rounded.iter().any(|row| matches.fates[*row] == Fate::New) {
            let rule = format!(
                "it has a --row-key that a spreadsheet has rounded, {} in row {}",
                keys.first_rounded,
                keys.rounded[0] + 1
            );
            return Err(Error::unfit(rule, HINT));
        }
        let is_known = |key: &KeyHash| self.keys.place_of(key).is_some();
        keys.first_respelled(is_known)?.map_or(Ok(()), |row| {
            let rule = format!(
                "the --row-key of row {} differs from one that was already sent only in a final `.0`",
                row + 1
            );
            Err(Error::unfit(rule, HINT))
        })
    }
}
