//! Finds the texts of some paths in a JSON value, in the same pass that validates it.

use alloc::string::String;
use alloc::vec::Vec;

use crate::index::parse_decimal;
use crate::json::{Initials, Name, Scanner, Token, decode};

/// The maximum number of strings inside each other that a path of a described query enters.
const STRINGS_MAX: usize = 3;

/// A set of paths, by their numbers. The fields of one role share a number.
pub(crate) type PathSet = u128;

/// A string, a number, `true` or `false`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Text<'a> {
    pub(crate) text: &'a str,
    pub(crate) is_string: bool,
    /// Whether it is part of JSON inside a string.
    pub(crate) is_embedded: bool,
}

/// What a value has of the paths.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Found {
    /// Paths with a text.
    pub(crate) at: PathSet,
    /// Paths with a text below them.
    pub(crate) below: PathSet,
    /// Paths that go on inside a string with JSON that was not read.
    pub(crate) in_string: PathSet,
}

/// How many bytes of a path the names so far have matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    /// A position in [`Paths::dotted`].
    path: u8,
    number: u8,
    matched: usize,
}

/// The paths to look for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    /// Each with its number, and with a dot at its end.
    dotted: Vec<(u8, String)>,
    /// Whether a path continues into a string that contains JSON.
    enters_strings: bool,
    /// The paths for which such a string stands for its content even if they end at it. Otherwise, a list of actors in a
    /// string would pass for one actor with an odd name.
    pub(crate) roles: PathSet,
    /// A stack with one part for each open array or object. Kept, so that a pass allocates nothing.
    open: Vec<Progress>,
}

impl Paths {
    /// Takes each path with its number. There are fewer of both than a [`PathSet`] has bits.
    pub(crate) fn new<'a>(
        paths: impl Iterator<Item = (usize, &'a str)>,
        enters_strings: bool,
    ) -> Paths {
        let dotted = paths.map(|(number, path)| (number as u8, alloc::format!("{path}.")));
        Paths { dotted: dotted.collect(), enters_strings, roles: 0, open: Vec::new() }
    }

    pub(crate) fn numbers(&self) -> PathSet {
        self.dotted.iter().fold(0, |set, (number, _)| set | 1 << number)
    }

    /// Whether a path has a part that can stand for this array position, or a later one.
    pub(crate) fn names_position_from(&self, position: u64) -> bool {
        let mut parts = self.dotted.iter().flat_map(|(_, path)| path.split('.'));
        parts.any(|part| parse_decimal(part).is_some_and(|number| number >= position))
    }

    /// Calls `visit` with each text of a path and the set of its paths. With `wants_all`, also with all other texts.
    /// `None` if the value is no JSON: then the calls so far mean nothing.
    pub(crate) fn read(
        &mut self,
        value: &[u8],
        wants_all: bool,
        visit: &mut impl FnMut(PathSet, Text<'_>),
    ) -> Option<Found> {
        let mut scanner = Scanner::new(value)?;
        self.open.clear();
        let all = self.dotted.iter().zip(0..);
        self.open.extend(all.map(|((number, _), path)| Progress {
            path,
            number: *number,
            matched: 0,
        }));
        let mut pass = Pass { paths: self, wants_all, visit, found: Found::default(), strings: 0 };
        pass.value(&mut scanner, 0, 0)?;
        scanner.is_at_end().then_some(pass.found)
    }

    fn rest(&self, progress: Progress) -> &[u8] {
        &self.dotted[usize::from(progress.path)].1.as_bytes()[progress.matched..]
    }

    /// The initials of the names through which the paths `open[from..]` can lead. That spares most names their decoding.
    #[inline(always)]
    fn initials(&self, from: usize) -> Initials {
        self.open[from..].iter().fold(Initials::NONE, |initials, progress| {
            self.rest(*progress).first().map_or(Initials::ALL, |byte| initials.with(*byte))
        })
    }

    /// Pushes what is left of the paths `open[from..]` after a name. Returns those that end before it.
    #[inline(always)]
    fn enter(&mut self, from: usize, initials: Initials, name: Name<'_>) -> PathSet {
        let (to, mut below) = (self.open.len(), 0);
        match name {
            _ if from == to => {}
            Name::Member(raw) if raw.bytes().next().is_some_and(|byte| !initials.has(byte)) => {}
            Name::Member(raw) => {
                let name = decode(raw);
                for at in from..to {
                    let progress = self.open[at];
                    let rest = self.rest(progress);
                    let same =
                        name.bytes().zip(rest).take_while(|(own, other)| own == *other).count();
                    if same == rest.len() {
                        below |= 1 << progress.number;
                    } else if same == name.len() && rest[same] == b'.' {
                        let matched = progress.matched + same + 1;
                        self.open.push(Progress { matched, ..progress });
                    }
                }
            }
            Name::Element(position) => {
                // A position may be left out, or written.
                self.open.extend_from_within(from..to);
                for at in from..to {
                    let progress = self.open[at];
                    let rest = self.rest(progress);
                    let length = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
                    let written = str::from_utf8(&rest[..length]).ok().and_then(parse_decimal);
                    let next = Progress { matched: progress.matched + length + 1, ..progress };
                    if written == Some(position as u64)
                        && rest.get(length) == Some(&b'.')
                        && !self.open[to..].contains(&next)
                    {
                        self.open.push(next);
                    }
                }
            }
        }
        below
    }
}

/// Whether a text is empty or all white space, so that it is no scalar of a role. Vendors write `""` for an unknown actor.
pub(crate) fn is_blank(text: &[u8]) -> bool {
    text.iter().all(|byte| b" \t\n\r".contains(byte))
}

pub(crate) fn begins_like_json(text: &str) -> bool {
    text.trim_start_matches([' ', '\t', '\n', '\r']).starts_with(['{', '['])
}

/// Whether a described query enters a string that begins like JSON, and has so many strings around it.
pub(crate) fn can_enter(text: &str, strings: usize) -> bool {
    let mut scanner = Scanner::of_text(text);
    strings < STRINGS_MAX && scanner.skip().is_some() && scanner.is_at_end()
}

struct Pass<'a, V> {
    paths: &'a mut Paths,
    wants_all: bool,
    visit: &'a mut V,
    found: Found,
    /// The number of strings around the value that is being read.
    strings: usize,
}

impl<V: FnMut(PathSet, Text<'_>)> Pass<'_, V> {
    /// Reads a value to which the paths `open[from..]` lead, and which lies `below` others.
    fn value(&mut self, scanner: &mut Scanner<'_>, from: usize, below: PathSet) -> Option<()> {
        let to = self.paths.open.len();
        let initials = self.paths.initials(from);
        let wanted = if below == 0 && !self.wants_all { initials } else { Initials::ALL };
        let token = scanner.value_by_initials(wanted, &mut |scanner, name| {
            let below = (below | self.paths.enter(from, initials, name)) & !self.found.below;
            if self.paths.open.len() == to && below == 0 && !self.wants_all {
                return scanner.skip().map(drop);
            }
            self.value(scanner, to, below)?;
            self.paths.open.truncate(to);
            Some(())
        })?;
        let (text, is_string) = match token {
            Token::Text(raw) => (decode(raw), true),
            Token::Word(word) => (word.into(), false),
            Token::Null | Token::Nested => return Some(()),
        };
        let (mut at, mut unfinished): (PathSet, PathSet) = (0, 0);
        for progress in &self.paths.open[from..] {
            let set = if self.paths.rest(*progress).is_empty() { &mut at } else { &mut unfinished };
            *set |= 1 << progress.number;
        }
        let entering = unfinished | at & self.paths.roles;
        let has_json = entering != 0 && begins_like_json(&text);
        let is_entered = has_json && self.paths.enters_strings && can_enter(&text, self.strings);
        if is_entered || at & self.paths.roles != 0 && is_blank(text.as_bytes()) {
            at &= !self.paths.roles;
        } else if has_json {
            self.found.in_string |= unfinished;
        }
        self.found.at |= at;
        self.found.below |= below;
        if at != 0 || self.wants_all {
            (self.visit)(at, Text { text: &text, is_string, is_embedded: self.strings > 0 });
        }
        if is_entered {
            self.embedded_json(&text, from)?;
        }
        Some(())
    }

    /// Follows the roles and the unfinished paths among `open[from..]` into a string. Words have seen the string itself, so they
    /// skip its parts.
    #[inline(never)]
    fn embedded_json(&mut self, text: &str, from: usize) -> Option<()> {
        let to = self.paths.open.len();
        for at in from..to {
            let progress = self.paths.open[at];
            if !self.paths.rest(progress).is_empty() || self.paths.roles >> progress.number & 1 == 1
            {
                self.paths.open.push(progress);
            }
        }
        let wants_all = core::mem::take(&mut self.wants_all);
        self.strings += 1;
        let read = self.value(&mut Scanner::of_text(text), to, 0);
        self.strings -= 1;
        self.wants_all = wants_all;
        self.paths.open.truncate(to);
        read
    }
}

/// Calls `visit` with each text of a value, and its path without positions. `None` if the value is no JSON.
pub(crate) fn each_text(
    value: &[u8],
    path: &mut String,
    enters_strings: bool,
    visit: &mut dyn FnMut(&str, &str),
) -> Option<()> {
    fn walk(
        scanner: &mut Scanner<'_>,
        path: &mut String,
        strings: usize,
        visit: &mut dyn FnMut(&str, &str),
    ) -> Option<()> {
        let length = path.len();
        let token = scanner.value(&mut |scanner, name| {
            if let Name::Member(raw) = name {
                path.push('.');
                path.push_str(&decode(raw));
            }
            walk(scanner, path, strings, visit)?;
            path.truncate(length);
            Some(())
        })?;
        match (token, path.get(1..)) {
            (Token::Text(raw), name) => match decode(raw) {
                text if strings < STRINGS_MAX
                    && begins_like_json(&text)
                    && can_enter(&text, strings) =>
                {
                    walk(&mut Scanner::of_text(&text), path, strings + 1, visit)?
                }
                text => name.into_iter().for_each(|name| visit(name, &text)),
            },
            (Token::Word(word), Some(path)) => visit(path, word),
            _ => {}
        }
        Some(())
    }
    let mut scanner = Scanner::new(value)?;
    path.clear();
    let strings = if enters_strings { 0 } else { STRINGS_MAX };
    walk(&mut scanner, path, strings, visit).filter(|()| scanner.is_at_end())
}
