//! Rules of the source tree. These tests only read files, so they need no other crate.

#![cfg(test)]

mod arrows;
mod layers;
mod one_place;
mod tidy;
