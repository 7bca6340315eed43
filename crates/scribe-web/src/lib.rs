//! The verifier of the web page: `scribe-proof` behind a few functions that JavaScript calls.
//!
//! `crates/scribe-web/build-page` compiles it to WebAssembly and puts it into one HTML file with `crates/scribe-web/page/`. It is *not* a second
//! verifier: `scribe-proof` decides, and [`check`] turns the results into JSON. It has no clock, files or network.
//!
//! # How the page calls it
//!
//! JavaScript and WebAssembly share numbers and one memory. [`reserve`] returns the address of a buffer, the page
//! writes the input there, and the next call reads it. The last answer is at [`answer`], [`answer_length`] bytes
//! long, until the next call. Any call may move the buffers, so the page asks for an address each time.
//!
//! # Unsafe code
//!
//! No unsafe code touches memory: each buffer is a `Vec` of this crate, and only JavaScript writes through its address.
//! What counts as unsafe is `no_mangle`, which names the functions for the page: two functions of one name would clash.
//! The module imports nothing, so it has no other names.

#![deny(missing_docs)]
#![warn(clippy::unwrap_used)]

pub mod check;
mod json;

use std::cell::RefCell;

use check::{Input, Session};

thread_local! {
    /// A WebAssembly module has one thread; there is one page.
    static SESSION: RefCell<Session> = RefCell::new(Session::default());
}

fn with<T>(act: impl FnOnce(&mut Session) -> T) -> T {
    SESSION.with_borrow_mut(act)
}

/// Makes a buffer for `length` bytes of an input and returns its address; 0 if the input may not be that long.
///
/// `which`: 0 receipt, 1 ledger key or policy, 2 entry key, 3 piece of the value or evidence file, 4 accepted fields, roles and gaps,
/// 5 accepted erasures, 6 search words, 7 columns. An input stays until the next one.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn reserve(which: u32, length: u32) -> *mut u8 {
    let Some(input) = Input::from_number(which) else {
        return std::ptr::null_mut();
    };
    with(|session| match session.reserve(input, length as usize) {
        Some(place) => place.as_mut_ptr(),
        None => std::ptr::null_mut(),
    })
}

/// Longest input of this kind, in bytes.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn longest(which: u32) -> u32 {
    Input::from_number(which).map_or(0, |input| input.longest() as u32)
}

/// Reads the ledger key or policy that the user trusts, and answers what it says.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn read_trust() {
    with(Session::read_trust);
}

/// Verifies the receipt, after [`read_trust`], and answers what it proves. `has_key` 1 also checks the entry key.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn verify(has_key: u32) {
    with(|session| session.verify(has_key != 0));
}

/// Starts a value of `length` bytes (a whole number below 2^53), after [`verify`].
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn value_begin(length: f64) {
    // Another number is rounded or clamped. Then the pieces have another length, and the value does not match.
    with(|session| session.value_begin(length as u64));
}

/// Hashes the next piece of the value.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn value_piece() {
    with(Session::value_piece);
}

/// Ends the value, and answers whether the entry commits to it.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn value_end() {
    with(Session::value_end);
}

/// Starts the SHA-256 hash of a file as it is stored.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn digest_begin() {
    with(Session::digest_begin);
}

/// Hashes the next piece of that file, and answers the hash of all pieces so far.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn digest_piece() {
    with(Session::digest_piece);
}

/// Starts an evidence file or a file of erasures, after [`read_trust`] and the entry key. With `writes_csv` 1, each answer has the next part of
/// the table of its results. For the file of one value, `writes_csv` puts the value into the last answer.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn evidence_begin(writes_csv: u32) {
    with(|session| session.evidence_begin(writes_csv != 0));
}

/// Verifies the lines that the next piece completes, and answers whether they hold.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn evidence_piece() {
    with(Session::evidence_piece);
}

/// Ends the file, and answers what it proves. With `has_key` 1, it must be about the entry key. A signed result is compared
/// with each order's file that was valid since [`read_trust`].
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn evidence_end(has_key: u32) {
    with(|session| session.evidence_end(has_key != 0));
}

/// Answers up to 100 rows of the last valid file, from the `first` that has the search words, with a cell for each column.
/// With `is_whole` 1, no text is cut.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn table_rows(first: u32, is_whole: u32) {
    with(|session| session.table_rows(first as usize, is_whole != 0));
}

/// Answers the whole event of the row with this `position`, indented.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn table_event(position: u32) {
    with(|session| session.table_event(position as usize));
}

/// The address of the last answer: JSON in UTF-8.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> *const u8 {
    with(|session| session.answer().as_ptr())
}

/// The length of the last answer, in bytes.
#[expect(unsafe_code, reason = "called from the page by this name")]
#[unsafe(no_mangle)]
pub extern "C" fn answer_length() -> u32 {
    with(|session| session.answer().len() as u32)
}
