//! The fuzz target for reading a file as a kind.

use scribe_convert::rows;
use scribe_events::input::{self, InputFormat};
use scribe_events::vendor::{Inspection, Vendor as _};

use super::KINDS;

/// Reads the bytes as each kind, also as a table. A file that is accepted has no event that its kind calls foreign.
pub fn kind_input(data: &[u8]) {
    for kind in KINDS.iter().filter(|kind| !kind.is_connector()) {
        let _ = kind.expect_events([data]).map_err(|mismatch| mismatch.hint());
        for csv in [None, Some(rows::Options::default())] {
            let mut format = InputFormat { csv, ..InputFormat::default() };
            kind.complete(&mut format);
            let mut events = Vec::new();
            if input::read(data, &format, true, &mut |event| events.push(event), &mut drop).is_ok()
            {
                let is_foreign =
                    |event: &[u8]| matches!(kind.inspect(event), Inspection::Foreign { .. });
                // The reader changes the line ends of an event that is not valid JSON.
                let mut valid = events.iter().filter(|event| input::is_element(event));
                assert!(!valid.any(|event| is_foreign(event)), "{}", kind.name);
            }
        }
    }
}
