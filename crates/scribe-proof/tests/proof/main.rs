//! The one integration-test binary.

mod common;
mod corpora;
mod coverage;
mod events;
mod field;
mod forge;
mod leaf;
mod limits;
mod notes;
mod receipts;
mod results;
mod rotation;
mod rules3;
mod shown;
mod tiles;
mod tree;
mod vectors;
mod witness;
