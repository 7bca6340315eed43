//! Texts with stars. The time of a match grows only with the length of the text, whatever the pattern is.

use alloc::borrow::Cow;
use alloc::vec;
use alloc::vec::Vec;

use super::fold::{ends_with_name, folded, fully_folded, trimmed};
use super::words::{is_inside_word, unescaped};

/// How often an event may have been put into a JSON string on its way.
pub(crate) const WRAPPINGS_MAX: usize = 3;

/// The version of the rules by which a query decides and counts. A [signed result](crate::evidence::signed) names it, and each
/// change of an outcome or a count adds one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Rules {
    /// Those of a plain query up to 0.1.5.
    V1 = 1,
    /// Those of a described query up to 0.1.5.
    V2 = 2,
    /// Those of every new query.
    V3 = 3,
}

/// Which differences between two texts a pattern ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Folding {
    None,
    /// The case of A to Z.
    Ascii,
    /// Those that [folding and trimming](super::fold) remove.
    Unicode,
}

impl From<Rules> for Folding {
    fn from(rules: Rules) -> Folding {
        if rules < Rules::V3 { Folding::Ascii } else { Folding::Unicode }
    }
}

/// Parts in a fixed order, with any bytes between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    /// At least one. The first begins the text, and the last ends it.
    parts: Vec<Vec<u8>>,
    /// For each part, the table of Knuth, Morris and Pratt.
    fallbacks: Vec<Vec<u16>>,
    folding: Folding,
    /// The parts as they were written.
    written: Vec<Vec<u8>>,
    /// Of a word: whether it must not be a part of a longer one.
    pub(crate) is_whole_word: bool,
    /// Of a name: whether it also matches the last part of a text.
    pub(crate) matches_last_part: bool,
}

impl Pattern {
    pub(crate) fn new(written: Vec<Vec<u8>>, folding: Folding) -> Pattern {
        let fold = |part: &Vec<u8>| match folding {
            Folding::None => part.clone(),
            Folding::Ascii => part.to_ascii_lowercase(),
            Folding::Unicode if written.len() == 1 => trimmed(&fully_folded(part)).into(),
            Folding::Unicode => fully_folded(part),
        };
        let parts: Vec<_> = written.iter().map(fold).collect();
        let fallbacks = parts.iter().map(|part| fallbacks(part)).collect();
        Pattern {
            parts,
            fallbacks,
            folding,
            written,
            is_whole_word: false,
            matches_last_part: false,
        }
    }

    pub(crate) fn respecting_case(&self) -> Pattern {
        Pattern::new(self.written.clone(), Folding::None)
    }

    /// The same pattern with a star at each end.
    pub(crate) fn anywhere(&self) -> Pattern {
        let edge = [Vec::new()];
        Pattern::new([&edge, &self.written[..], &edge].concat(), self.folding)
    }

    /// Whether it ignores case, and has characters for which that does not work.
    pub(crate) fn has_other_letters(&self) -> bool {
        self.folding == Folding::Ascii && !self.parts.iter().all(|part| part.is_ascii())
    }

    /// The texts between its stars.
    pub(crate) fn parts(&self) -> &[Vec<u8>] {
        &self.parts
    }

    /// Its text, if it has no star.
    pub(crate) fn literal(&self) -> Option<&[u8]> {
        match &self.parts[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// As [`Self::literal`], in the case in which it was written.
    pub(crate) fn written_literal(&self) -> Option<&[u8]> {
        self.literal().and(self.written.first()).map(Vec::as_slice)
    }

    fn ignores_case(&self) -> bool {
        self.folding != Folding::None
    }

    #[inline]
    fn prepared<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        if self.folding == Folding::Unicode { folded(text) } else { text.into() }
    }

    pub(crate) fn fits(&self, text: &[u8]) -> bool {
        if self.folding != Folding::Unicode {
            return self.fits_folded(text);
        }
        let text = folded(text);
        let short = trimmed(&text);
        match self.literal() {
            Some(name) => {
                name.eq_ignore_ascii_case(short)
                    || self.matches_last_part && ends_with_name(short, name)
            }
            None => self.fits_folded(&text) || short.len() < text.len() && self.fits_folded(short),
        }
    }

    /// Whether its first part occurs anywhere in a text that is folded already.
    pub(crate) fn begins_within(&self, text: &[u8]) -> bool {
        self.after(&self.parts[0], &self.fallbacks[0], text).is_some()
    }

    /// Whether a text has its first part as a [whole word](super::words), as it is or with its escapes decoded.
    pub(crate) fn is_word_of(&self, text: &[u8]) -> bool {
        let decodings =
            core::iter::successors(Some(Cow::from(text)), |text| unescaped(text).map(Cow::Owned));
        decodings.take(1 + WRAPPINGS_MAX).any(|text| self.is_word_of_folded(&self.prepared(&text)))
    }

    fn is_word_of_folded(&self, text: &[u8]) -> bool {
        let (word, fallbacks) = (&self.parts[0], &self.fallbacks[0]);
        let Some(rest) = self.after(word, fallbacks, text).filter(|_| !word.is_empty()) else {
            return false;
        };
        // Occurrences may overlap, so the search continues in its own state.
        let (first_end, mut matched) = (text.len() - rest.len(), word.len());
        (first_end..=text.len()).any(|end| {
            if end > first_end {
                let byte = text[end - 1];
                let byte = if self.ignores_case() { byte.to_ascii_lowercase() } else { byte };
                let before =
                    if matched == word.len() { fallbacks[matched - 1].into() } else { matched };
                matched = step(word, fallbacks, before, byte);
            }
            matched == word.len()
                && !is_inside_word(text, end - word.len())
                && !is_inside_word(text, end)
        })
    }

    fn fits_folded(&self, text: &[u8]) -> bool {
        let equal = |part: &[u8], found: &[u8]| match self.ignores_case() {
            true => part.eq_ignore_ascii_case(found),
            false => part == found,
        };
        let [first, middle @ .., last] = &self.parts[..] else {
            return self.literal().is_some_and(|only| equal(only, text));
        };
        if let (true, [word]) = (self.is_whole_word, middle) {
            let decoded = without_escapes(text).filter(|_| !word.contains(&b'\\'));
            return self.has_whole(word, decoded.as_deref().unwrap_or(text));
        }
        let Some(end) = text.len().checked_sub(last.len()).filter(|end| *end >= first.len()) else {
            return false;
        };
        let mut rest = &text[first.len()..end];
        equal(first, &text[..first.len()])
            && equal(last, &text[end..])
            && middle.iter().zip(&self.fallbacks[1..]).all(|(part, fallbacks)| {
                self.after(part, fallbacks, rest).inspect(|after| rest = after).is_some()
            })
    }

    fn has_whole<'a>(&self, word: &[u8], text: &'a [u8]) -> bool {
        let next = |rest: &&'a [u8]| {
            self.after(word, &self.fallbacks[1], rest).filter(|after| after.len() < rest.len())
        };
        core::iter::successors(next(&text), next).any(|after| {
            let before = &text[..text.len() - after.len() - word.len()];
            !continues(word.first(), before.iter().rev()) && !continues(word.last(), after.iter())
        })
    }

    /// What follows the first occurrence of a part.
    fn after<'a>(&self, part: &[u8], fallbacks: &[u16], text: &'a [u8]) -> Option<&'a [u8]> {
        if part.is_empty() || part.len() > text.len() {
            return part.is_empty().then_some(text);
        }
        let fold = |byte: u8| if self.ignores_case() { byte.to_ascii_lowercase() } else { byte };
        let (mut at, mut matched) = (0, 0);
        while matched < part.len() {
            if matched == 0 {
                at += find_start(&text[at..], part, self.ignores_case())?;
            }
            matched = step(part, fallbacks, matched, fold(*text.get(at)?));
            at += 1;
        }
        Some(&text[at..])
    }
}

/// The first place at which a nonempty `part` may begin, going by its first and its last byte. A word is sought in whole
/// events, so this tests 16 places at once, in a form that the compiler vectorizes.
fn find_start(text: &[u8], part: &[u8], ignores_case: bool) -> Option<usize> {
    const WIDTH: usize = 16;
    // Setting this bit folds the case of letters. It also confuses some other bytes, which the caller then tells apart.
    let fold = if ignores_case { 0x20 } else { 0 };
    let (first, last) = (part.first()? | fold, part.last()? | fold);
    let ends = text.get(part.len() - 1..)?;
    let is_candidate = |(start, end): (&u8, &u8)| (start | fold == first) & (end | fold == last);
    let chunks = text.as_chunks::<WIDTH>().0.iter().zip(ends.as_chunks::<WIDTH>().0);
    let skipped = chunks.take_while(|(starts, ends)| {
        !starts.iter().zip(*ends).fold(false, |any, pair| any | is_candidate(pair))
    });
    let at = WIDTH * skipped.count();
    text[at..].iter().zip(&ends[at..]).position(is_candidate).map(|found| at + found)
}

/// A text with JSON inside it, as after the head of a syslog line, with one byte for each escape of that JSON. So `\nann` has
/// the word `ann`. `None` for any other text: `CORP\rjones` does not have the word `jones`.
fn without_escapes(text: &[u8]) -> Option<Vec<u8>> {
    let (head, mut rest) = text.split_at(text.windows(2).position(|pair| pair == b"{\"")?);
    let mut decoded = head.to_vec();
    let code_of = |digits: &[u8]| u16::from_str_radix(core::str::from_utf8(digits).ok()?, 16).ok();
    loop {
        let (byte, length) = match rest {
            [] => return Some(decoded),
            [b'\\', b'b' | b'f' | b'n' | b'r' | b't', ..] => (b'\n', 2),
            [b'\\', sign @ (b'\\' | b'"' | b'/'), ..] => (*sign, 2),
            [b'\\', b'u', digits @ ..] => match digits.get(..4).and_then(code_of) {
                Some(code) => (u8::try_from(code).unwrap_or(u8::MAX), 6),
                None => (b'\\', 1),
            },
            [byte, ..] => (*byte, 1),
        };
        decoded.push(byte);
        rest = &rest[length..];
    }
}

/// Whether a word continues beyond its byte `edge`: with a letter or digit, also after one sign that joins the parts of a name or
/// an address. Each character outside ASCII counts as a letter.
fn continues<'a>(edge: Option<&u8>, mut beyond: impl Iterator<Item = &'a u8>) -> bool {
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii();
    let next = beyond.next();
    let next = if next.is_some_and(|sign| b".-_'+@".contains(sign)) { beyond.next() } else { next };
    edge.is_some_and(is_letter) && next.is_some_and(is_letter)
}

/// How much of the part is matched after one more byte.
fn step(part: &[u8], fallbacks: &[u16], mut matched: usize, byte: u8) -> usize {
    while matched > 0 && part[matched] != byte {
        matched = fallbacks[matched - 1].into();
    }
    matched + usize::from(part[matched] == byte)
}

fn fallbacks(part: &[u8]) -> Vec<u16> {
    let mut table = vec![0; part.len()];
    for at in 1..part.len() {
        // A part is no longer than a filter, and folding makes it at most 11 times as long.
        table[at] = step(part, &table, table[at - 1].into(), part[at]) as u16;
    }
    table
}
