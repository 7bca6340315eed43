//! Orders that forget a person (decision 46). An order is all erase entries and requests with one reference and the ground
//! *request*, so the ledger itself says how far it is, and a rerun finishes it. In an older copy, its entries have the ground *again*.

pub mod caller;
mod doubts;
pub mod file;
mod held;
pub(crate) mod open_orders;
mod planning;
mod row_history;
mod rows;
pub mod selection;
mod split_lines;
mod status;
mod tables;
pub mod writing;
