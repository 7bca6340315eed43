//! What a setting is.

/// What a setting's text means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A directory, relative to the working directory.
    Path,
    /// A file, relative to the working directory.
    File,
    /// An address `host:port`.
    Address,
    /// Any text.
    Text,
    /// A join token, or the path of a file with one.
    Token,
    /// `true` or `false`.
    Flag,
    /// A size such as `64MiB`, and the smallest and largest allowed.
    Bytes(u64, u64),
    /// A duration such as `50ms`, and the shortest and longest allowed, in milliseconds.
    Duration(u64, u64),
    /// A whole number, and the smallest and largest allowed.
    Count(u64, u64),
    /// Several texts: an array in the file, a flag for each, lines in a variable.
    List,
}

/// One setting.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    /// Key in `scribe.toml`, such as `data_dir`.
    pub name: &'static str,
    /// What its text means.
    pub kind: Kind,
    /// The default, as a user would write it. It is empty if the setting has no default.
    pub default: &'static str,
    /// The help text. It begins in lower case.
    pub help: &'static str,
    /// Whether few users change it. Then only the long help shows it.
    pub is_tuning: bool,
}

impl Setting {
    /// The environment variable that sets it: `SCRIBE_DATA_DIR` for `data_dir`.
    pub(crate) fn variable(&self) -> String {
        variable_of(self.name)
    }
}

pub(super) fn flag_of(name: &str) -> String {
    format!("--{}", name.replace('_', "-"))
}

pub(super) fn variable_of(name: &str) -> String {
    format!("SCRIBE_{}", name.to_ascii_uppercase())
}
