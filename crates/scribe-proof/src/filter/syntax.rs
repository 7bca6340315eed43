//! Reads the text of a filter. Whatever could mean two things is an error.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::cmp::Ordering;
use core::ops::Range;

use super::doubts::{self, shown};
use super::error::FilterError;
use super::fold::fold;
use super::number::Number;
use super::pattern::{Pattern, Rules};
use super::term::{Logic, Term, Test};
use super::unmatchable::of_leaf_part;
use super::version::{Field, Role, is_plain, listed};
use crate::json::{Scanner, decode};
use crate::readable;

/// Longest filter, in bytes.
pub const FILTER_LENGTH_MAX: usize = 4_096;
/// Most terms of a filter. A list such as `a:(x OR y)` is one term.
pub const TERMS_MAX: usize = 64;
/// Most parentheses inside each other.
pub const LEVELS_MAX: usize = 16;

const QUOTE_IT: &str = "put a value with special characters in double quotes, as in a:\"x y\"; a star stays outside, as in a:\"x y\"*";
const OPERATORS: [&str; 7] = [">=", "<=", ":", "=", ">", "<", "~"];

type Parsed<T> = Result<T, FilterError>;

/// A name or a text.
struct Atom<'a> {
    text: Cow<'a, str>,
    is_quoted: bool,
    at: Range<usize>,
}

impl Atom<'_> {
    fn is(&self, word: &str) -> bool {
        !self.is_quoted && self.text.eq_ignore_ascii_case(word)
    }
}

pub(crate) struct Parser<'a> {
    text: &'a str,
    at: usize,
    rules: Rules,
    is_described: bool,
    pub(crate) terms: Vec<Term>,
    pub(crate) fields: Vec<Field>,
    pub(crate) doubts: Vec<String>,
    /// Milder than doubts: the filter may well mean what it says.
    pub(crate) remarks: Vec<String>,
    /// Of `a:x a:y` or `.a.b`, which other tools read in another way. It is a doubt only if nothing matches.
    pub(crate) other_meaning: Option<String>,
}

impl<'a> Parser<'a> {
    pub(crate) fn parse(
        text: &'a str,
        rules: Rules,
        is_described: bool,
    ) -> Parsed<(Logic, Parser<'a>)> {
        if text.len() > FILTER_LENGTH_MAX {
            let start = (0..=FILTER_LENGTH_MAX).rfind(|at| text.is_char_boundary(*at));
            let rule = format!(
                "the filter is too long: found {} bytes, limit {FILTER_LENGTH_MAX}",
                text.len()
            );
            let hint = "split it into several shorter queries";
            return Err(FilterError::new(start.unwrap_or(0)..text.len(), rule, hint));
        }
        let mut parser = Parser {
            text,
            at: 0,
            rules,
            is_described,
            terms: Vec::new(),
            fields: Vec::new(),
            doubts: Vec::new(),
            remarks: Vec::new(),
            other_meaning: None,
        };
        parser.spaces();
        let logic =
            if parser.rest().is_empty() { Logic::All(Vec::new()) } else { parser.group(0)? };
        match parser.rest() {
            "" => Ok((logic, parser)),
            _ => Err(parser.here("each `)` needs a `(` before it, found none", "remove it")),
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn eat(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn spaces(&mut self) -> bool {
        let length = self.rest().bytes().take_while(|byte| b" \t\n\r".contains(byte)).count();
        self.at += length;
        length > 0
    }

    /// An error at the next character.
    fn here(&self, rule: impl Into<String>, hint: impl Into<String>) -> FilterError {
        let length = self.rest().chars().next().map_or(0, char::len_utf8);
        FilterError::new(self.at..self.at + length, rule, hint)
    }

    /// Takes `AND`, `OR` or `NOT`, unless it is the name of a field.
    fn keyword(&mut self, word: &str) -> Option<Range<usize>> {
        let (found, after) = self.rest().split_at_checked(word.len())?;
        let ends = after.bytes().next().is_none_or(|byte| b" \t\n\r()".contains(&byte));
        (ends && found.eq_ignore_ascii_case(word)).then(|| {
            let at = self.at..self.at + word.len();
            self.at = at.end;
            self.spaces();
            at
        })
    }

    /// Parts with AND between them, or parts with OR, up to a `)` or the end.
    fn group(&mut self, level: usize) -> Parsed<Logic> {
        let (mut parts, mut is_or) = (vec![self.part(level)?], None);
        loop {
            let is_apart = self.spaces();
            if self.rest().is_empty() || self.rest().starts_with(')') {
                return Ok(if is_or == Some(true) { Logic::Any(parts) } else { Logic::All(parts) });
            }
            is_apart.ok_or_else(|| self.unexpected("a space must follow a term"))?;
            let (start, or) = (self.at, self.keyword("OR"));
            let is_now_or = or.is_some();
            let at = or.or_else(|| self.keyword("AND")).unwrap_or(start - 1..start);
            // First, because `a: b` and `a > 1` have better errors.
            let (begins, last) = (self.at, parts.len() - 1);
            parts.push(self.part(level)?);
            let (typed, is_bare) = (&self.text[begins..self.at], is_now_or || at.end == start);
            if let [before, Logic::Term(term)] = &parts[last..]
                && before.single_term().is_some_and(|before| self.terms[before].field.is_some())
                && self.terms[*term].field.is_none()
                && is_bare
                && !typed.starts_with(['"', '~'])
            {
                let notes = if is_now_or { &mut self.doubts } else { &mut self.remarks };
                notes.push(doubts::of_word(typed, is_now_or));
            }
            if at.end == start && !is_now_or {
                self.note_other_languages(&parts, typed);
            }
            if *is_or.get_or_insert(is_now_or) != is_now_or {
                let rule = "AND beside OR needs parentheses, found none; a space means AND";
                return Err(FilterError::new(at, rule, "write a (b OR c), or (a b) OR c"));
            }
        }
    }

    /// Looks at the last of these parts, which has only a space before it.
    fn note_other_languages(&mut self, parts: &[Logic], typed: &str) {
        let [earlier @ .., Logic::Term(last)] = parts else { return };
        let last = &self.terms[*last];
        let before = earlier.last().and_then(Logic::single_term);
        if before.is_some_and(|before| self.terms[before].field.is_none()) {
            self.doubts.extend(doubts::of_operator(typed, self.rest()));
        }
        let is_rival =
            |other: &Term| other.field == last.field && other != last && other.names_whole_texts();
        if let Some(field) = last.field.filter(|_| last.names_whole_texts())
            && earlier
                .iter()
                .any(|part| matches!(part, Logic::Term(other) if is_rival(&self.terms[*other])))
        {
            self.other_meaning =
                Some(doubts::of_repeated_field(&format!("{}", self.fields[field])));
        }
    }

    fn part(&mut self, level: usize) -> Parsed<Logic> {
        let mut is_negated = false;
        while self.eat("-") || self.keyword("NOT").is_some() {
            is_negated = !is_negated;
        }
        let open = self.at..self.at + 1;
        let part = if self.eat("(") {
            if level == LEVELS_MAX {
                let rule = format!(
                    "the filter is nested too deeply; at most {LEVELS_MAX} levels are allowed"
                );
                return Err(FilterError::new(open, rule, "remove parentheses"));
            }
            self.spaces();
            let group = self.group(level + 1)?;
            self.close(open).map(|()| group)?
        } else {
            self.term()?
        };
        Ok(if is_negated { Logic::Not(Box::new(part)) } else { part })
    }

    fn close(&mut self, open: Range<usize>) -> Parsed<()> {
        match self.eat(")") {
            true => Ok(()),
            false => Err(FilterError::new(open, "each `(` needs a `)`, found none", "add it")),
        }
    }

    fn term(&mut self) -> Parsed<Logic> {
        let start = self.at;
        let term = match self.eat_operator("~") {
            true => Term { field: None, tests: self.tests("~")? },
            false => self.field_term_or_word()?,
        };
        if self.terms.len() == TERMS_MAX {
            let rule = format!("the filter is too large; at most {TERMS_MAX} terms are allowed");
            let hint = "a list such as a:(x OR y OR z) is one term";
            return Err(FilterError::new(start..self.at, rule, hint));
        }
        self.terms.push(term);
        Ok(Logic::Term(self.terms.len() - 1))
    }

    fn eat_operator(&mut self, operator: &str) -> bool {
        (operator != "~" || self.rules >= Rules::V3) && self.eat(operator)
    }

    fn pattern(&self, parts: Vec<Vec<u8>>) -> Pattern {
        Pattern::new(parts, self.rules.into())
    }

    fn field_term_or_word(&mut self) -> Parsed<Term> {
        let first = self.atom(b"", "a term must stand here")?;
        Ok(match OPERATORS.into_iter().find(|operator| self.eat_operator(operator)) {
            Some(operator) => {
                let field = match Field::of_description(&first.text) {
                    Some(field) if self.is_described && !first.is_quoted => field,
                    _ => Field::named(&first.text, first.is_quoted, first.at.clone())?,
                };
                let known = self.fields.iter().position(|known| *known == field);
                self.fields.extend(known.is_none().then_some(field));
                let at = known.unwrap_or(self.fields.len() - 1);
                let mut tests = self.tests(operator)?;
                let field = &self.fields[at];
                let has_names = matches!(field, Field::Role(Role::Who | Role::Object));
                for test in tests.iter_mut().filter(|_| has_names && self.rules >= Rules::V3) {
                    if let Test::Like(pattern) = test {
                        pattern.matches_last_part = pattern.literal().is_some();
                    }
                }
                self.doubts.extend(tests.iter().find_map(|test| of_leaf_part(field, test)));
                Term { field: Some(at), tests }
            }
            None => {
                self.doubt(&first, true);
                if let Some(path) = first.text.strip_prefix('.').filter(|_| !first.is_quoted) {
                    self.other_meaning = Some(doubts::of_path(path));
                }
                Term { field: None, tests: vec![self.word(&first)?] }
            }
        })
    }

    fn word(&self, atom: &Atom<'_>) -> Parsed<Test> {
        check_null(atom)?;
        let pattern = self.pattern(vec![Vec::new(), atom.text.as_bytes().into(), Vec::new()]);
        check_word(&pattern, atom)?;
        if atom.is("AND") || atom.is("OR") {
            let rule = format!("a term must stand before {}, found none", shown(&atom.text));
            let hint = "to search for this word, put it in double quotes";
            return Err(FilterError::new(atom.at.clone(), rule, hint));
        }
        Ok(Test::Like(pattern))
    }

    /// What follows an operator.
    fn tests(&mut self, operator: &str) -> Parsed<Vec<Test>> {
        let open = self.at..self.at + 1;
        if !matches!(operator, ":" | "=" | "~") || !self.eat("(") {
            return Ok(vec![self.test(operator)?]);
        }
        let mut tests = Vec::new();
        self.spaces();
        loop {
            tests.push(self.test(operator)?);
            let is_apart = self.spaces();
            if self.rest().is_empty() || self.rest().starts_with(')') {
                return self.close(open).map(|()| tests);
            }
            if !is_apart || self.keyword("OR").is_none() {
                let rule =
                    format!("OR must stand between the values of a list, found {}", self.next());
                return Err(
                    self.here(rule, "write a:(x OR y), or a:\"x y\" for one value with a space")
                );
            }
        }
    }

    fn test(&mut self, operator: &str) -> Parsed<Test> {
        let is_listed = self.text[..self.at].ends_with([' ', '\t', '\n', '\r', '(']);
        let more: &[u8] = if operator == ":" { b":*" } else { b":" };
        if operator == ":" && self.rest().trim_start_matches('*').starts_with('"') {
            return self.quoted_pattern();
        }
        let atom = self.atom(more, &format!("a text must follow `{operator}`"))?;
        check_null(&atom)?;
        if is_listed && ["AND", "OR", "NOT"].iter().any(|word| atom.is(word)) {
            let rule = format!("expected a list value, found {}", shown(&atom.text));
            return Err(FilterError::new(
                atom.at,
                rule,
                "to search for this word, put it in double quotes",
            ));
        }
        self.doubt(&atom, operator == "~");
        let bytes = atom.text.as_bytes();
        Ok(match operator {
            ":" if atom.is("*") => Test::Exists,
            ":" => Test::Like(self.pattern(atom.text.split('*').map(Vec::from).collect())),
            "~" => {
                let word = self.pattern(vec![bytes.into()]);
                check_word(&word, &atom).map(|()| Test::Word(word))?
            }
            "=" => Test::Equal(bytes.into()),
            _ if Number::parse(bytes).is_none() => {
                let rule = format!("`{operator}` compares numbers, found {}", shown(&atom.text));
                let hint = "write a number like 10.5 or 1e6; for a time, specify the time field and a period";
                return Err(FilterError::new(atom.at, rule, hint));
            }
            _ => Test::Compare {
                side: if operator.starts_with('>') { Ordering::Greater } else { Ordering::Less },
                or_equal: operator.ends_with('='),
                number: bytes.into(),
            },
        })
    }

    /// Quoted texts with stars before, between or after them, such as `"São"*`.
    fn quoted_pattern(&mut self) -> Parsed<Test> {
        let mut parts = Vec::new();
        loop {
            parts.push(match self.rest().starts_with('"') {
                true => {
                    let atom = self.atom(b"", "")?;
                    self.doubt(&atom, true);
                    atom.text.as_bytes().into()
                }
                false => Vec::new(),
            });
            if !self.eat("*") {
                let pattern = self.pattern(parts);
                if pattern.literal().is_none() && pattern.parts().iter().all(Vec::is_empty) {
                    self.doubts.push(doubts::EMPTY_PATTERN.into());
                }
                return Ok(Test::Like(pattern));
            }
        }
    }

    fn doubt(&mut self, atom: &Atom<'_>, is_pattern: bool) {
        self.doubts.extend(match atom.is_quoted {
            true => doubts::of_quoted(&self.text[atom.at.clone()], is_pattern),
            false => doubts::of_plain(&atom.text),
        });
    }

    /// A JSON string, or plain bytes and those of `more`.
    fn atom(&mut self, more: &[u8], rule: &str) -> Parsed<Atom<'a>> {
        let (start, rest) = (self.at, self.rest());
        let is_quoted = rest.starts_with('"');
        let (text, length) = if is_quoted {
            let Some(raw) = Scanner::new(rest.as_bytes()).and_then(|mut scanner| scanner.raw())
            else {
                let rule = "invalid JSON string: it has a bad escape or no closing quote";
                let hint = "write \\\" for a quote, and \\\\ for a backslash";
                return Err(FilterError::new(start..self.text.len(), rule, hint));
            };
            (decode(&raw[1..raw.len() - 1]), raw.len())
        } else {
            let length =
                rest.bytes().take_while(|byte| is_plain(*byte) || more.contains(byte)).count();
            (rest[..length].into(), length)
        };
        if length == 0 {
            return Err(self.unexpected(rule));
        }
        self.at += length;
        Ok(Atom { text, is_quoted, at: start..self.at })
    }

    /// The next character, for a message.
    fn next(&self) -> String {
        match self.rest().chars().next() {
            None => "the end".into(),
            Some(' ' | '\t' | '\n' | '\r') => "a space".into(),
            Some(next) => format!("`{}`", readable::line(next.encode_utf8(&mut [0; 4]))),
        }
    }

    /// The next character breaks a rule. The hint guesses which other language the user had in mind.
    fn unexpected(&self, rule: &str) -> FilterError {
        let (before, rest) = self.text.split_at(self.at);
        let hint = match rest.chars().next() {
            Some('!') => "for \"is not\", write -a:x",
            Some('>') if before.ends_with('<') => "for \"is not\", write -a:x",
            Some('=') if before.ends_with(['=', ':']) => {
                "write a=x for the exact text, or a:x to ignore case"
            }
            Some('<' | '>') if before.ends_with(':') => "write a>10, without the colon",
            Some(':' | '=' | '<' | '>') if before.is_empty() => "a name comes first, as in a:x",
            Some(':' | '=' | '<' | '>') if before.ends_with(' ') => {
                "write a:x or a>10, with no space inside"
            }
            Some(' ' | '\t' | '\n' | '\r') => "write a:x, a>10 or -a:x, with no space inside",
            Some('“' | '”' | '„' | '‘' | '’' | '«' | '»' | '\'' | '`') => {
                "use straight double quotes, as in a:\"x y\""
            }
            Some('*') => {
                "a star works only after a colon, as in a:*x*; a bare word matches any value that contains it"
            }
            Some('&' | '|') => {
                "write AND and OR as words; to search for this character, put the text in double quotes"
            }
            Some('[') if !before.ends_with([':', '=', ' ']) => {
                "a.b looks at each element of the list a, and a.0.b at the first"
            }
            None | Some(')') if before.ends_with([':', '=']) => {
                "a:* matches any value, and a=\"\" an empty one"
            }
            None | Some(')') => "a term is like user:ann, rows>10 or a word",
            _ => QUOTE_IT,
        };
        self.here(format!("{rule}, found {}", self.next()), hint)
    }
}

/// The term that asks for any of these names in a role, if there are names.
pub(crate) fn names_term(role: Role, names: &[impl AsRef<str>]) -> Parsed<Option<String>> {
    for name in names.iter().map(AsRef::as_ref) {
        let (rule, hint) = match name {
            _ if fold(name).is_empty() => {
                ("the name is empty".into(), "is a variable unset?".into())
            }
            _ if name.contains('*') => (
                format!("a name cannot contain a wildcard, found “{}”", shown(name)),
                format!(
                    "a name also matches the last part of a longer one, such as …/NAME. For a wildcard, write a described filter, as in @{}:svc-*",
                    role.name()
                ),
            ),
            _ => continue,
        };
        return Err(FilterError::new(0..0, rule, hint));
    }
    Ok(listed(names).map(|list| format!("@{}:{list}", role.name())))
}

/// Folding removes invisible characters, so it can leave nothing of a word.
fn check_word(word: &Pattern, atom: &Atom<'_>) -> Parsed<()> {
    if word.parts().iter().any(|part| !part.is_empty()) {
        return Ok(());
    }
    let rule = "the search word is empty; it needs at least one character";
    Err(FilterError::new(atom.at.clone(), rule, "a=\"\" finds an empty text in the field a"))
}

fn check_null(atom: &Atom<'_>) -> Parsed<()> {
    if atom.is_quoted || atom.text != "null" {
        return Ok(());
    }
    let hint = "-a:* finds events where a is null or missing, and a:\"null\" finds the word";
    Err(FilterError::new(atom.at.clone(), "JSON's null has no text, so no term can find it", hint))
}
