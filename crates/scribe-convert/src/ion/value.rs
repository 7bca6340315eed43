//! An Ion value: its parts, its hash, and its form in JSON.

use std::ops::Range;

use sha2::{Digest as _, Sha256};

use super::scalar::{Scalar, Type};
use crate::error::{Error, Result};
use crate::text::{from_base64, json_object, json_string, no_field, shown};

const BEGIN: u8 = 0x0b;
const ESCAPE: u8 = 0x0c;
const END: u8 = 0x0e;

pub(crate) struct Value {
    pub(super) annotations: Vec<String>,
    pub(super) content: Content,
    /// Where the value's text is in its record.
    pub(super) span: Range<usize>,
}

pub(super) enum Content {
    Null(Type),
    Bool(bool),
    Scalar(Scalar),
    Sequence(Type, Vec<Value>),
    Struct(Vec<(String, Value)>),
}

impl Value {
    pub(crate) fn fields(&self) -> &[(String, Value)] {
        match &self.content {
            Content::Struct(fields) => fields,
            _ => &[],
        }
    }

    /// A field, unless it is missing or null.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let (_, value) = self.fields().iter().find(|(field, _)| field == name)?;
        (!matches!(value.content, Content::Null(_))).then_some(value)
    }

    pub(crate) fn field(&self, name: &str) -> Result<&Value> {
        self.get(name).ok_or_else(|| match self.fields() {
            [] => self.unexpected(&format!("the field `{name}`")),
            fields => {
                no_field(name, fields.iter().map(|(name, _)| name).filter(|other| *other != name))
            }
        })
    }

    pub(crate) fn items(&self) -> Result<&[Value]> {
        match &self.content {
            Content::Sequence(_, items) => Ok(items),
            _ => Err(self.unexpected("a list")),
        }
    }

    pub(crate) fn text(&self) -> Result<&str> {
        match &self.content {
            Content::Scalar(scalar) => Ok(&scalar.text),
            _ => Err(self.unexpected("text or a number")),
        }
    }

    pub(crate) fn number(&self) -> Result<u64> {
        self.text()?.parse().map_err(|_| self.unexpected("a whole number"))
    }

    /// The bytes of a blob, or of a string in base64.
    pub(crate) fn bytes(&self) -> Result<Vec<u8>> {
        from_base64(self.text()?)
    }

    pub(crate) fn is_blob(&self) -> bool {
        matches!(self.content, Content::Scalar(Scalar { kind: Type::Blob, .. }))
    }

    fn unexpected(&self, expected: &str) -> Error {
        Error::input(format!("expected {expected}, found {}", shown(&self.to_json())))
    }

    /// JSON without annotations. Numbers keep their digits; types that JSON lacks become strings.
    pub(crate) fn to_json(&self) -> String {
        match &self.content {
            Content::Null(_) => "null".to_owned(),
            Content::Bool(value) => value.to_string(),
            Content::Scalar(scalar) if scalar.is_json_number() => scalar.text.clone(),
            Content::Scalar(scalar) => json_string(&scalar.text),
            Content::Sequence(_, items) => {
                format!("[{}]", items.iter().map(Value::to_json).collect::<Vec<_>>().join(","))
            }
            Content::Struct(fields) => {
                json_object(fields.iter().map(|(name, value)| (name.as_str(), value.to_json())))
            }
        }
    }

    /// The Ion hash with SHA-256.
    pub(crate) fn hash(&self) -> Vec<u8> {
        let mut hasher = Sha256::new();
        self.write(&mut hasher);
        hasher.finalize().to_vec()
    }

    fn write(&self, hasher: &mut Sha256) {
        if !self.annotations.is_empty() {
            hasher.update([BEGIN, Type::Annotated as u8]);
        }
        for annotation in &self.annotations {
            write_escaped(hasher, Type::Symbol, annotation.as_bytes());
        }
        match &self.content {
            Content::Null(kind) => hasher.update([BEGIN, *kind as u8 | 0x0f, END]),
            Content::Bool(value) => {
                hasher.update([BEGIN, Type::Bool as u8 | u8::from(*value), END])
            }
            Content::Scalar(scalar) => write_escaped(hasher, scalar.kind, &scalar.binary),
            Content::Sequence(kind, items) => {
                hasher.update([BEGIN, *kind as u8]);
                items.iter().for_each(|item| item.write(hasher));
                hasher.update([END]);
            }
            Content::Struct(fields) => {
                let hash = |(name, value): &(String, Value)| {
                    let mut hasher = Sha256::new();
                    write_escaped(&mut hasher, Type::Symbol, name.as_bytes());
                    value.write(&mut hasher);
                    hasher.finalize().into()
                };
                let mut hashes: Vec<[u8; 32]> = fields.iter().map(hash).collect();
                hashes.sort_unstable();
                write_escaped(hasher, Type::Struct, hashes.as_flattened());
            }
        }
        if !self.annotations.is_empty() {
            hasher.update([END]);
        }
    }
}

fn write_escaped(hasher: &mut Sha256, kind: Type, bytes: &[u8]) {
    let mut escaped = vec![BEGIN, kind as u8];
    for &byte in bytes {
        if matches!(byte, BEGIN | ESCAPE | END) {
            escaped.push(ESCAPE);
        }
        escaped.push(byte);
    }
    escaped.push(END);
    hasher.update(escaped);
}
