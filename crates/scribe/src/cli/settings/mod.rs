//! Settings: flag > `SCRIBE_*` > `scribe.toml` > default.
//!
//! [`SETTINGS`] lists every setting. The flags, the variables, the check of `scribe.toml` and `scribe check-config`
//! are made from it. [`resolve`] turns the four sources into one [`Config`]; no other code reads the environment or
//! the file.

pub(crate) mod all;
mod error;
mod setting;
#[cfg(test)]
mod tests;
pub(crate) mod units;
mod values;

use std::collections::BTreeMap;
use std::path::Path;

use self::values::Values;
use crate::store::log::test_segments::TestSegments;
use scribe_store::ledger::level::FormatLevel;

pub(crate) use self::all::{Config, SETTINGS};
pub(crate) use self::error::ConfigError;
pub(crate) use self::setting::{Kind, Setting};
pub(crate) use self::values::{Resolved, ValueOrigin};

/// Settings file that is read from the working directory without `--config`.
pub(crate) const FILE_NAME: &str = "scribe.toml";

/// Longest settings file in bytes. The sample has 7 KiB.
const FILE_LENGTH_MAX: u64 = 1 << 20;

/// Variables that are no settings of a node.
const OTHER_VARIABLES: [&str; 11] = [
    "SCRIBE_SERVER",
    "SCRIBE_POLICY",
    "SCRIBE_VKEY",
    "SCRIBE_CACERT",
    "SCRIBE_OUTPUT",
    "SCRIBE_CONFIG",
    "SCRIBE_TOKEN",
    "SCRIBE_TOKEN_FILE",
    "SCRIBE_PRINCIPAL",
    "SCRIBE_DATABASE",
    "SCRIBE_UI_DIR",
];

/// Hidden settings: they have no flag, no key in the file and no line in `scribe check-config`.
const TEST_SEGMENT_BYTES: &str = "SCRIBE_TEST_SEGMENT_BYTES";
/// If set, a new ledger begins at level 2, so that tests can take it through every raise.
const TEST_LEVEL_2: &str = "SCRIBE_TEST_LEVEL_2";

/// Values given on the command line, by setting name.
pub(crate) type Flags = BTreeMap<&'static str, String>;

/// Loads the settings from flags, the environment, and `file` or else `./scribe.toml` if it exists.
///
/// # Errors
/// An unknown key, a value that breaks its rule, or an unreadable file.
pub(crate) fn load(flags: &Flags, file: Option<&Path>) -> Result<Config, ConfigError> {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("SCRIBE_"))
        .collect();
    let named = file.map(Path::to_path_buf);
    let default = Path::new(FILE_NAME);
    match named.or_else(|| default.exists().then(|| default.to_path_buf())) {
        Some(path) => {
            let text = read_file(&path)?;
            resolve(flags, &variables, Some((&path, &text)))
        }
        None => resolve(flags, &variables, None),
    }
}

fn read_file(path: &Path) -> Result<String, ConfigError> {
    crate::world::files::read_text(path, FILE_LENGTH_MAX)
        .map_err(|error| ConfigError::Read { path: path.to_path_buf(), error })
}

/// The pure part of [`load`]: `variables` has the `SCRIBE_*` variables, `file` a path and its text.
///
/// # Errors
/// As [`load`].
pub(crate) fn resolve(
    flags: &Flags,
    variables: &BTreeMap<String, String>,
    file: Option<(&Path, &str)>,
) -> Result<Config, ConfigError> {
    let from_file =
        file.map(|(path, text)| parse_file(path, text)).transpose()?.unwrap_or_default();
    let mut resolved = Vec::with_capacity(SETTINGS.len());
    for setting in SETTINGS {
        let (value, source) = if let Some(value) = flags.get(setting.name) {
            (value.clone(), ValueOrigin::Flag)
        } else if let Some(value) = variables.get(&setting.variable()) {
            (value.clone(), ValueOrigin::Environment)
        } else if let (Some(value), Some((path, _))) = (from_file.get(setting.name), file) {
            (value.clone(), ValueOrigin::File(path.to_path_buf()))
        } else {
            (setting.default.to_owned(), ValueOrigin::Default)
        };
        resolved.push(Resolved { name: setting.name, value, source });
    }
    let mut config = Config::read(Values { settings: SETTINGS, resolved })?;
    config.test_segments = test_segments(variables)?;
    if variables.contains_key(TEST_LEVEL_2) {
        config.first_level = FormatLevel::BASE;
    }
    config.file = file.map(|(path, _)| path.to_path_buf());
    config.warnings = unknown_variables(variables);
    Ok(config)
}

impl Config {
    /// Refuses an HTTP address that other machines can reach without encryption, unless a setting allows it: tokens and
    /// values would be readable on the way.
    ///
    /// # Errors
    /// [`ConfigError::Exposed`].
    pub(crate) fn check_exposure(&self) -> Result<(), ConfigError> {
        let encrypted = self.http_tls.is_some() || self.http_tls_auto;
        if self.http_addr.ip().is_loopback() || encrypted || self.http_plaintext || self.insecure {
            return Ok(());
        }
        Err(ConfigError::Exposed { found: self.http_addr })
    }
}

impl Config {
    /// Whether `archive` is `none`, and not merely missing.
    pub(crate) fn ends_archive(&self) -> bool {
        self.resolved.iter().any(|it| it.name == "archive" && it.value == values::NO_ARCHIVE)
    }

    /// Refuses a key directory without a ledger key. A node would make new keys, which do not belong to the ledger.
    ///
    /// # Errors
    /// [`ConfigError::NoKeys`].
    pub(crate) fn expect_keys(&self) -> Result<(), ConfigError> {
        if self.key_dir.join(crate::keys::names::LEDGER_KEY_FILE).exists() {
            return Ok(());
        }
        Err(ConfigError::NoKeys { path: self.key_dir.clone() })
    }
}

fn test_segments(
    variables: &BTreeMap<String, String>,
) -> Result<Option<TestSegments>, ConfigError> {
    let Some(text) = variables.get(TEST_SEGMENT_BYTES) else { return Ok(None) };
    let segments = units::parse_bytes(text).ok().and_then(TestSegments::new);
    segments.map(Some).ok_or_else(|| ConfigError::Invalid {
        name: "test_segment_bytes",
        from: TEST_SEGMENT_BYTES.to_owned(),
        value: text.clone(),
        rule: TestSegments::RULE.to_owned(),
    })
}

fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

fn parse_file(path: &Path, text: &str) -> Result<BTreeMap<&'static str, String>, ConfigError> {
    let table: toml::Table =
        text.parse().map_err(|error: toml::de::Error| ConfigError::Syntax {
            path: path.to_path_buf(),
            message: error.to_string().trim_end().to_owned(),
        })?;
    let mut values = BTreeMap::new();
    for (key, value) in table {
        // No setting is a table. `[http] addr` becomes `http.addr`, whose closest setting is `http_addr`.
        let key = match value.as_table().and_then(|inner| inner.keys().next()) {
            Some(inner) => format!("{key}.{inner}"),
            None => key,
        };
        let setting = find(&key).ok_or_else(|| ConfigError::UnknownKey {
            path: path.to_path_buf(),
            closest: closest(&key, SETTINGS.iter().map(|setting| setting.name)),
            key: key.clone(),
        })?;
        let text = match value {
            toml::Value::String(text) => text,
            toml::Value::Integer(number) => number.to_string(),
            toml::Value::Boolean(flag) => flag.to_string(),
            toml::Value::Array(texts_found) if setting.kind == Kind::List => {
                // Lines separate the texts of a list.
                let texts: Option<Vec<&str>> = texts_found
                    .iter()
                    .map(toml::Value::as_str)
                    .map(|text| text.filter(|text| !text.contains('\n')))
                    .collect();
                match texts {
                    Some(texts) => texts.join("\n"),
                    None => {
                        return Err(ConfigError::Invalid {
                            name: setting.name,
                            from: path.display().to_string(),
                            value: toml::Value::Array(texts_found).to_string(),
                            rule: "it is an array of single-line strings".to_owned(),
                        });
                    }
                }
            }
            other => {
                return Err(ConfigError::Invalid {
                    name: setting.name,
                    from: path.display().to_string(),
                    value: other.to_string(),
                    rule: "a setting must be a string, an integer, true or false".to_owned(),
                });
            }
        };
        values.insert(setting.name, text);
    }
    Ok(values)
}

/// Only a warning: other programs set `SCRIBE_*` too, such as Kubernetes for a service named `scribe`.
fn unknown_variables(variables: &BTreeMap<String, String>) -> Vec<String> {
    let known: Vec<String> = SETTINGS.iter().map(Setting::variable).collect();
    let mut warnings = Vec::new();
    for name in variables.keys().filter(|name| name.starts_with("SCRIBE_")) {
        if known.contains(name)
            || [TEST_SEGMENT_BYTES, TEST_LEVEL_2].contains(&name.as_str())
            || OTHER_VARIABLES.contains(&name.as_str())
        {
            continue;
        }
        let nearest = closest(name, known.iter().map(String::as_str).chain(OTHER_VARIABLES));
        warnings.push(format!("variable `{name}` means nothing to scribe; closest is `{nearest}`"));
    }
    warnings
}

fn closest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> &'a str {
    // Limits the time for a very long key.
    let word: String = word.chars().take(128).collect();
    candidates.min_by_key(|candidate| edit_distance(&word, candidate)).unwrap_or_default()
}

/// Levenshtein distance, ignoring ASCII case.
fn edit_distance(left: &str, right: &str) -> usize {
    strsim::levenshtein(&left.to_ascii_lowercase(), &right.to_ascii_lowercase())
}
