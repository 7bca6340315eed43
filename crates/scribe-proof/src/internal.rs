//! What the ledger's store needs to answer queries from columns, and the web page to show events. No release promises these names.

pub use crate::json::decode as decode_string;
pub use crate::query::column_name::{ColumnName, TokenKind, each_token};
pub use crate::query::judge::columns::{
    ByteSet, Clues, ColumnJudge, Reach, RowShape, RowTimes, Token,
};
