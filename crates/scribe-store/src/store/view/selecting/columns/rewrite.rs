//! Takes erased rows out of a table. Pure.
//!
//! An erased row keeps only what its leaf has. Its metadata and hashes go, and so do the tokens and columns that no other row
//! uses. What remains of it is which columns were thinned or split, and their sets of bytes.

use super::table::{Column, ColumnOrigin, Status, Table, Values};

impl Table {
    /// Erases each row with a value for which `is_erased` holds, given its key and number. Returns whether there was one.
    pub(crate) fn erase(&mut self, mut is_erased: impl FnMut(&[u8], u32) -> bool) -> bool {
        let keys = self.columns.iter().find(|column| matches!(column.source(), ColumnOrigin::Key));
        let Some(Column { rows, values: Values::Whole { dictionary, codes }, .. }) = keys else {
            return false;
        };
        let mut has_changed = false;
        for (row, code) in rows.iter().zip(codes) {
            let status = &mut self.statuses[*row as usize];
            if matches!(status, Status::Json | Status::Opaque | Status::Overflow)
                && is_erased(dictionary.get(*code), *row)
            {
                (*status, has_changed) = (Status::NoValue, true);
            }
        }
        for column in
            self.columns.iter_mut().filter(|column| has_changed && !column.source().is_of_leaf())
        {
            column.keep_rows(|row| self.statuses[row as usize] != Status::NoValue);
        }
        self.columns.retain(|column| !column.rows.is_empty());
        has_changed
    }
}

impl Column {
    fn keep_rows(&mut self, is_kept: impl Fn(u32) -> bool) {
        if self.rows.iter().all(|row| is_kept(*row)) {
            return;
        }
        let mut kept = self.rows.iter().map(|row| is_kept(*row));
        match &mut self.values {
            Values::Thinned { marks, grams, .. } => {
                marks.retain(|_| kept.next() == Some(true));
                // It would show whether a word was among the erased tokens.
                *grams = Default::default();
            }
            Values::Whole { dictionary, codes } => {
                codes.retain(|_| kept.next() == Some(true));
                *dictionary = dictionary.renumbered(codes);
            }
        }
        self.rows.retain(|row| is_kept(*row));
    }
}
