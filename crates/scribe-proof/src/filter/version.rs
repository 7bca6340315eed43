//! What a filter looks at: a version, and its fields.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;

use super::doubts::of_plain;
use super::error::FilterError;
use super::paths::{Paths, each_text, is_blank};
use crate::commitment::Metadata;
use crate::field::PATH_LENGTH_MAX;
use crate::json::{Scanner, Token, decode, push_string};
use crate::leaf::Leaf;

/// One version of a key.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Version<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// Who wrote it; empty if unknown.
    pub author: &'a [u8],
    /// When it was appended.
    pub timestamp_ms: u64,
    /// What it holds.
    pub content: Content<'a>,
    /// Its leaf index, if known. Only a version with one can confirm a session.
    pub index: Option<u64>,
}

/// What a version holds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Content<'a> {
    /// A put with its value and metadata.
    Value(&'a [u8], &'a Metadata),
    /// A delete.
    Delete,
    /// A put whose value was erased on purpose.
    Erased,
    /// A put whose value is recorded as lost.
    Lost,
}

impl<'a> Version<'a> {
    /// A version from its parts.
    pub fn new(key: &'a [u8], author: &'a [u8], timestamp_ms: u64, content: Content<'a>) -> Self {
        Version { key, author, timestamp_ms, content, index: None }
    }

    /// The same version with its leaf index.
    #[must_use]
    pub fn at(self, index: u64) -> Self {
        Version { index: Some(index), ..self }
    }

    /// The version of a leaf.
    pub fn of(leaf: &Leaf<'a>, content: Content<'a>) -> Self {
        Version::new(leaf.key, leaf.author, leaf.timestamp_ms, content)
    }

    /// The value, unless it is one piece of a long event. Pieces are never joined.
    pub(crate) fn whole_value(&self) -> Option<&'a [u8]> {
        match self.content {
            Content::Value(value, metadata) if metadata.get("piece").is_none() => Some(value),
            _ => None,
        }
    }

    /// Calls `visit` with each text of the metadata and of the value, and says whether it is of the metadata. A path has
    /// no positions. If this returns `false`, the value is not readable, and the calls for it mean nothing.
    pub fn each_text(&self, scratch: &mut String, visit: &mut dyn FnMut(bool, &str, &str)) -> bool {
        self.each_text_within(scratch, false, visit)
    }

    /// As [`Self::each_text`]. With `enters_strings`, a string that contains JSON is replaced by its parts.
    pub(crate) fn each_text_within(
        &self,
        scratch: &mut String,
        enters_strings: bool,
        visit: &mut dyn FnMut(bool, &str, &str),
    ) -> bool {
        if let Content::Value(_, metadata) = self.content {
            metadata.pairs.iter().for_each(|(name, text)| visit(true, name, text));
        }
        let read = |value| {
            each_text(value, scratch, enters_strings, &mut |path, text| visit(false, path, text))
        };
        self.whole_value().and_then(read).is_some()
    }
}

/// A field of the value, or a part of the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Field {
    /// Names with dots between them.
    Path(String),
    /// `@meta.NAME`
    Metadata(String),
    /// `@key`
    Key,
    /// `@author`
    Author,
    /// `@kind`: `put` or `delete`.
    Kind,
    /// In a described query, `@who`, `@what` or `@object`: the fields that a version's description gives that role.
    Role(Role),
    /// In a described query, `@time`: the time field of a version's description.
    Time,
}

/// What a field says about an event, according to a [description](crate::description).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// Who acted.
    Who,
    /// What was done.
    What,
    /// To which object.
    Object,
}

impl Role {
    /// All roles, in the order of a table's columns.
    pub const ALL: &'static [Role] = &[Role::Who, Role::What, Role::Object];

    /// Its name in JSON, without `@`.
    pub const fn name(self) -> &'static str {
        match self {
            Role::Who => "who",
            Role::What => "what",
            Role::Object => "object",
        }
    }
}

impl Field {
    /// As [`Self::parse`], for a described query: `@who`, `@what`, `@object` and `@time` need quotes to name JSON fields.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_described(text: &str) -> Result<Field, FilterError> {
        Field::of_description(text).map_or_else(|| Field::parse(text), Ok)
    }

    /// The role or the time that this name stands for in a described query.
    pub(crate) fn of_description(name: &str) -> Option<Field> {
        let name = name.strip_prefix('@')?;
        let role = Role::ALL.iter().copied().find(|role| role.name() == name);
        role.map(Field::Role).or((name == "time").then_some(Field::Time))
    }

    /// Reads a name that stands alone, as in `--time`. Only a path that looks like a part of the entry needs quotes.
    ///
    /// # Errors
    /// The name is empty or too long, or has a control character.
    pub fn parse(text: &str) -> Result<Field, FilterError> {
        let quoted =
            Scanner::new(text.as_bytes()).and_then(|mut scanner| match scanner.skip()? {
                Token::Text(raw) if scanner.is_at_end() => Some(decode(raw)),
                _ => None,
            });
        Field::named(quoted.as_deref().unwrap_or(text), quoted.is_some(), 0..text.len())
    }

    pub(crate) fn named(
        name: &str,
        is_quoted: bool,
        at: core::ops::Range<usize>,
    ) -> Result<Field, FilterError> {
        let hint = "a name is like user.name, or @meta.source for the entry's metadata";
        if !(1..=PATH_LENGTH_MAX).contains(&name.len()) {
            let rule =
                alloc::format!("a name has 1 to {PATH_LENGTH_MAX} bytes, found {}", name.len());
            return Err(FilterError::new(at, rule, hint));
        }
        if name.chars().any(char::is_control) {
            return Err(FilterError::new(at, "a name has no control character, found one", hint));
        }
        Ok(match (name, name.strip_prefix("@meta.")) {
            _ if is_quoted => Field::Path(name.into()),
            ("@key", _) => Field::Key,
            ("@author", _) => Field::Author,
            ("@kind", _) => Field::Kind,
            (_, Some("")) => {
                return Err(FilterError::new(at, "a name must follow `@meta.`, found none", hint));
            }
            (_, Some(name)) => Field::Metadata(name.into()),
            _ => Field::Path(name.into()),
        })
    }

    /// Its texts in a version, in their order. An unreadable value has none.
    pub fn texts(&self, version: &Version<'_>) -> Vec<String> {
        self.scalars(version, false, false)
    }

    /// As [`Self::texts`]. With `enters_strings`, a path continues into JSON inside a string. That of a role also
    /// does if it ends at the string.
    pub(crate) fn scalars(
        &self,
        version: &Version<'_>,
        enters_strings: bool,
        is_role: bool,
    ) -> Vec<String> {
        let Field::Path(path) = self else {
            let text = self.of_entry(version).filter(|text| !(is_role && is_blank(text)));
            return text.map(|text| String::from_utf8_lossy(text).into()).into_iter().collect();
        };
        let mut paths = Paths::new([(0, &path[..])].into_iter(), enters_strings);
        paths.roles = is_role.into();
        let mut texts = Vec::new();
        let read =
            |value| paths.read(value, false, &mut |_, text| texts.push(text.text.to_string()));
        if version.whole_value().and_then(read).is_some() { texts } else { Vec::new() }
    }

    pub(crate) fn path(&self) -> Option<&str> {
        match self {
            Field::Path(path) => Some(path),
            _ => None,
        }
    }

    /// Its one text, if it is no field of the value.
    pub(crate) fn of_entry<'a>(&self, version: &Version<'a>) -> Option<&'a [u8]> {
        match (self, version.content) {
            (Field::Key, _) => Some(version.key),
            (Field::Author, _) => Some(version.author).filter(|author| !author.is_empty()),
            (Field::Kind, Content::Delete) => Some(b"delete"),
            (Field::Kind, _) => Some(b"put"),
            (Field::Metadata(name), Content::Value(_, all)) => all.get(name).map(str::as_bytes),
            _ => None,
        }
    }
}

/// Whether a name or a text may have this byte without quotes.
pub(crate) fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.-@/+".contains(&byte)
}

/// A text as a filter must have it: in quotes, unless it is plain.
pub fn quoted(text: &str) -> String {
    let is_special =
        ["null", "and", "or", "not"].iter().any(|word| text.eq_ignore_ascii_case(word));
    if !text.is_empty()
        && text.bytes().all(is_plain)
        && !text.starts_with('-')
        && !is_special
        && of_plain(text).is_none()
    {
        return text.into();
    }
    let mut out = String::new();
    push_string(&mut out, text);
    // `\n` would be a doubt.
    Vec::from_iter(out.split("\\\\").map(|part| part.replace("\\n", "\\u000a"))).join("\\\\")
}

/// One text as [`quoted`] writes it, or several as a list.
pub(crate) fn listed(texts: &[impl AsRef<str>]) -> Option<String> {
    match &Vec::from_iter(texts.iter().map(|it| quoted(it.as_ref())))[..] {
        [] => None,
        [only] => Some(only.clone()),
        several => Some(alloc::format!("({})", several.join(" OR "))),
    }
}

/// As a filter has it.
impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Field::Path(path) if Field::named(path, false, 0..0).as_ref() != Ok(self) => {
                let mut out = String::new();
                push_string(&mut out, path);
                f.write_str(&out)
            }
            Field::Path(path) => f.write_str(&quoted(path)),
            Field::Metadata(name) => write!(f, "@meta.{name}"),
            Field::Key => f.write_str("@key"),
            Field::Author => f.write_str("@author"),
            Field::Kind => f.write_str("@kind"),
            Field::Role(role) => write!(f, "@{}", role.name()),
            Field::Time => f.write_str("@time"),
        }
    }
}
