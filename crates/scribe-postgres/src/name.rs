//! The name of a connector, and the names that come from it.

use std::fmt;
use std::str::FromStr;

use crate::error::Error;

/// With its additions, a name must fit into the 63 bytes of a slot's name.
const LENGTH_MAX: usize = 32;

/// What `--name` says. Keys are under `NAME/`; slot and publication are called `scribe_NAME`.
#[derive(Clone, Debug)]
pub struct Name(String);

impl Name {
    pub(crate) fn slot(&self) -> String {
        format!("scribe_{self}")
    }

    /// How the temporary slots of `compare` or of a copy begin.
    pub(crate) fn temporary_slots(&self, purpose: &str) -> String {
        format!("scribe_{self}_{purpose}_")
    }

    pub(crate) fn key(&self, rest: &str) -> String {
        format!("{self}/{rest}")
    }
}

impl FromStr for Name {
    type Err = Error;

    fn from_str(text: &str) -> Result<Name, Error> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
        match (1..=LENGTH_MAX).contains(&text.len()) && text.bytes().all(is_allowed) {
            true => Ok(Name(text.to_owned())),
            false => Err(Error::input(format!(
                "a name has 1 to {LENGTH_MAX} characters of a-z, 0-9 and _"
            ))),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
