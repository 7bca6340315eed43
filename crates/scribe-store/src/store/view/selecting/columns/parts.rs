//! Splits a column with many distinct tokens into *parts*, so that a search for one value decodes a single part. Pure.
//!
//! The hash of a token's last part decides, so a name has the same part as each token that ends with it.

use super::table::{Column, Dictionary, Mark};

pub(super) const PARTS: usize = 16;

/// The distinct tokens of a part, and the code of each of its tokens.
pub(super) type Part = (Dictionary, Vec<u32>);

pub(super) fn part_of(mark: &Mark) -> u8 {
    (mark.ending_hash() % PARTS as u16) as u8
}

/// The part of each token of a whole column, and those parts.
pub(super) fn split(
    column: &Column,
    dictionary: &Dictionary,
    codes: &[u32],
) -> (Vec<u8>, Vec<Part>) {
    let by_code = Vec::from_iter(column.marks_of(dictionary).iter().map(part_of));
    let numbers = Vec::from_iter(codes.iter().map(|code| by_code[*code as usize]));
    let mut parts = vec![Vec::new(); PARTS];
    codes.iter().zip(&numbers).for_each(|(code, part)| parts[usize::from(*part)].push(*code));
    let parts = parts.into_iter().map(|mut codes| (dictionary.renumbered(&mut codes), codes));
    (numbers, parts.collect())
}

/// Undoes [`split`]. `None` unless the parts have exactly the tokens that the `numbers` give them.
pub(super) fn join(numbers: &[u8], parts: &[Part]) -> Option<Part> {
    let mut all = Dictionary::default();
    let mut left = Vec::from_iter(parts.iter().map(|(dictionary, codes)| {
        let first = all.len() as u32;
        dictionary.iter().for_each(|token| _ = all.push(token));
        codes.iter().map(move |code| first + code)
    }));
    let next = |part: &u8| left.get_mut(usize::from(*part))?.next();
    let mut codes = numbers.iter().map(next).collect::<Option<Vec<u32>>>()?;
    left.iter().all(|codes| codes.len() == 0).then(|| (all.renumbered(&mut codes), codes))
}
