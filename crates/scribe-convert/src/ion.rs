//! Amazon Ion text as programs write it, and its hash (<https://amazon-ion.github.io/ion-hash/docs/spec.html>).
//!
//! Refused: binary Ion, symbol ids, comments, long strings, and integers that are not decimal.

mod reader;
mod scalar;
mod value;

pub(crate) use reader::Reader;
pub(crate) use value::Value;
