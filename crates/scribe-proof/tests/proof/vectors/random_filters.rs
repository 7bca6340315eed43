//! Random filters with rules 1 and random values, evaluated by the crate and by a slow evaluator that shares no code with it. The evaluator
//! never sees their texts: it works on the trees from which they were written.

use std::collections::BTreeMap;

use scribe_proof::Metadata;
use scribe_proof::filter::{Content, Field, Filter, Rules, Version};
use scribe_proof::query::{Evaluator, Query};

use crate::vectors::filters::name_of;

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }

    fn some<T>(&mut self, least: usize, mut draw: impl FnMut(&mut Dice) -> T) -> Vec<T> {
        (0..least + self.below(3)).map(|_| draw(self)).collect()
    }
}

const NAMES: [&str; 8] = ["a", "a", "b", "b", "A", "0", "a.b", ""];
const PATHS: [&str; 12] =
    ["a", "a", "a", "b", "b", "a.b", "a.0", "a.1.b", "a.0.0", "0", "b.a", "a..b"];
/// Each with its value in hundredths.
const NUMBERS: [(&str, i64); 9] = [
    ("0", 0),
    ("-0.0", 0),
    ("10.5", 1_050),
    ("10.50", 1_050),
    ("105e-1", 1_050),
    ("0.05E2", 500),
    ("-3", -300),
    ("-0.03", -3),
    ("1772323200", 177_232_320_000),
];
const WORDS: [&str; 12] =
    ["x", "X", "xy", "xxy", "yxYx", "", "é", "É", " {\"a\":1}", "[x", "05", "true"];
/// Each with whether it lies in March 2026.
const TIMES: [(&str, bool); 5] = [
    ("1772323200", true),
    ("2026-03-31", true),
    ("2026-03-31T23:00:00-01:00", false),
    ("2026-03-09 10:00:00", true),
    ("1772323199999", false),
];

enum Json {
    Null,
    Bare(&'static str),
    Text(&'static str),
    List(Vec<Json>),
    Object(Vec<(&'static str, Json)>),
}

fn json(dice: &mut Dice, depth: usize) -> Json {
    match dice.below(if depth > 3 { 7 } else { 11 }) {
        _ if depth == 0 && dice.below(10) > 0 => object(dice, depth),
        0 => Json::Null,
        1 | 2 => Json::Bare(if dice.below(9) == 0 { "true" } else { dice.pick(&NUMBERS).0 }),
        3 => Json::Text(dice.pick(&NUMBERS).0),
        4 => Json::Text(dice.pick(&TIMES).0),
        5 | 6 => Json::Text(dice.pick(&WORDS)),
        7 | 8 => Json::List(dice.some(0, |dice| json(dice, depth + 1))),
        _ => object(dice, depth),
    }
}

fn object(dice: &mut Dice, depth: usize) -> Json {
    Json::Object(dice.some(1, |dice| (dice.pick(&NAMES), json(dice, depth + 1))))
}

fn string(dice: &mut Dice, text: &str) -> String {
    match dice.below(5) {
        0 => format!(
            "\"{}\"",
            String::from_iter(text.chars().map(|c| format!("\\u{:04x}", c as u32)))
        ),
        _ => serde_json::to_string(text).unwrap(),
    }
}

fn written(dice: &mut Dice, value: &Json) -> String {
    match value {
        Json::Null => "null".into(),
        Json::Bare(word) => (*word).into(),
        Json::Text(text) => string(dice, text),
        Json::List(all) => {
            format!("[{} ]", Vec::from_iter(all.iter().map(|one| written(dice, one))).join(","))
        }
        Json::Object(all) => {
            let member = |(name, one): &(&str, Json)| {
                format!("{} :\t{}", string(dice, name), written(dice, one))
            };
            format!("{{{}}}", Vec::from_iter(all.iter().map(member)).join(",\n"))
        }
    }
}

/// A text under one of its paths, and whether it is a string. The path of the whole value is `None`.
type Flat = (Option<String>, &'static str, bool);

fn flatten(value: &Json, path: Option<String>, out: &mut Vec<Flat>) {
    let below =
        |name: &str| Some(path.as_ref().map_or(name.to_owned(), |path| format!("{path}.{name}")));
    match value {
        Json::Null => {}
        Json::Bare(text) => out.push((path, text, false)),
        Json::Text(text) => out.push((path, text, true)),
        Json::Object(all) => all.iter().for_each(|(name, one)| flatten(one, below(name), out)),
        Json::List(all) => {
            for (position, one) in all.iter().enumerate() {
                flatten(one, path.clone(), out);
                flatten(one, below(&position.to_string()), out);
            }
        }
    }
}

enum Tree {
    Word(&'static str),
    /// Path, operator, and texts with whether they have quotes.
    Term(&'static str, &'static str, Vec<(&'static str, bool)>),
    Not(Box<Tree>),
    Join(bool, Vec<Tree>),
}

fn tree(dice: &mut Dice, depth: usize) -> Tree {
    let text = |dice: &mut Dice| match dice.below(3) {
        0 => (dice.pick(&NUMBERS).0, dice.below(4) == 0),
        _ => (dice.pick(&WORDS), true),
    };
    let starred = |dice: &mut Dice| {
        (dice.pick(&["*", "*", "x*", "*y", "*x*x*", "**", "x*xy", "*xy*", "1*0"]), false)
    };
    let path = dice.pick(&PATHS);
    match dice.below(if depth > 2 { 8 } else { 12 }) {
        0 => Tree::Word(dice.pick(&["x", "XY", "é", "10.5", "a", "null"])),
        1 | 2 => Tree::Term(path, ":", dice.some(1, text)),
        3 | 4 => Tree::Term(path, ":", vec![starred(dice)]),
        5 => Tree::Term(path, "=", dice.some(1, text)),
        6 | 7 => Tree::Term(
            path,
            dice.pick(&[">", ">=", "<", "<="]),
            vec![(dice.pick(&NUMBERS).0, false)],
        ),
        8 | 9 => Tree::Not(Box::new(tree(dice, depth + 1))),
        is_or => Tree::Join(is_or == 10, dice.some(1, |dice| tree(dice, depth + 1))),
    }
}

fn typed(dice: &mut Dice, tree: &Tree) -> String {
    match tree {
        Tree::Word(word) => string(dice, word),
        Tree::Term(path, operator, texts) => {
            let text = |(text, is_quoted): &(&str, bool)| {
                if *is_quoted { string(dice, text) } else { (*text).into() }
            };
            let list = Vec::from_iter(texts.iter().map(text)).join(" OR ");
            let path = if dice.below(3) == 0 { string(dice, path) } else { (*path).into() };
            if texts.len() == 1 {
                format!("{path}{operator}{list}")
            } else {
                format!("{path}{operator}({list})")
            }
        }
        Tree::Not(part) => dice.pick(&["-", "NOT ", "not\t"]).to_owned() + &typed(dice, part),
        Tree::Join(is_or, parts) => {
            let glue = dice.pick(if *is_or { &[" OR ", "\nor "] } else { &[" ", " And "] });
            format!("( {})", Vec::from_iter(parts.iter().map(|part| typed(dice, part))).join(glue))
        }
    }
}

fn glob(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([b'*', rest @ ..], _) => (0..=text.len()).any(|at| glob(rest, &text[at..])),
        ([one, rest @ ..], [other, more @ ..]) => {
            one.eq_ignore_ascii_case(other) && glob(rest, more)
        }
        _ => pattern.is_empty() && text.is_empty(),
    }
}

fn number(text: &str) -> Option<i64> {
    let known = NUMBERS.iter().find(|(written, _)| *written == text).map(|(_, value)| *value);
    known.or((text == "1772323199999").then_some(177_232_319_999_900))
}

const FALSE: u8 = 0;
const UNKNOWN: u8 = 1;
const TRUE: u8 = 2;

/// `texts` is `None` for an unreadable value.
fn truth(tree: &Tree, texts: Option<&[Flat]>, bytes: &str) -> u8 {
    let has =
        |text: &str, word: &str| text.to_ascii_lowercase().contains(&word.to_ascii_lowercase());
    match (tree, texts) {
        (Tree::Not(part), _) => TRUE - truth(part, texts, bytes),
        (Tree::Join(true, parts), _) => {
            parts.iter().map(|it| truth(it, texts, bytes)).max().unwrap()
        }
        (Tree::Join(false, parts), _) => {
            parts.iter().map(|it| truth(it, texts, bytes)).min().unwrap()
        }
        (Tree::Word(word), None) if has(bytes, word) => TRUE,
        (Tree::Word(word), None) => {
            let escapes = bytes.split("\\u").skip(1).map(|rest| &rest[..4]);
            let plain = escapes.fold(bytes.to_owned(), |text, code| {
                let letter = char::from_u32(u32::from_str_radix(code, 16).unwrap()).unwrap();
                text.replace(&format!("\\u{code}"), &letter.to_string())
            });
            UNKNOWN * u8::from(has(&plain, word))
        }
        (Tree::Word(word), Some(texts)) => TRUE * u8::from(texts.iter().any(|it| has(it.1, word))),
        (Tree::Term(..), None) => UNKNOWN,
        (Tree::Term(field, operator, wanted), Some(texts)) => {
            let one = |(path, text, is_string): &Flat, (wanted, is_quoted): &(&str, bool)| {
                let is_inside =
                    path.as_ref().is_none_or(|path| field.starts_with(&format!("{path}.")));
                let is_below =
                    path.as_ref().is_some_and(|path| path.starts_with(&format!("{field}.")));
                let is_true = match (*operator, number(text), number(wanted)) {
                    _ if is_inside && text.trim_start().starts_with(['{', '[']) => return UNKNOWN,
                    _ if path.as_deref() != Some(field) => is_below && *wanted == "*",
                    (":", Some(found), Some(wanted)) if !is_string && found == wanted => true,
                    (":", ..) if *is_quoted => text.eq_ignore_ascii_case(wanted),
                    (":", ..) => glob(wanted.as_bytes(), text.as_bytes()),
                    ("=", ..) => text == wanted,
                    (_, None, _) => return UNKNOWN,
                    (">", found, wanted) => found > wanted,
                    (">=", found, wanted) => found >= wanted,
                    ("<", found, wanted) => found < wanted,
                    (_, found, wanted) => found <= wanted,
                };
                TRUE * u8::from(is_true)
            };
            texts
                .iter()
                .flat_map(|text| wanted.iter().map(|it| one(text, it)))
                .max()
                .unwrap_or(FALSE)
        }
    }
}

fn in_march(field: &str, texts: &[Flat]) -> u8 {
    let own = texts.iter().filter(|(path, ..)| path.as_deref() == Some(field));
    let each: Vec<_> =
        own.map(|it| TIMES.iter().find(|time| time.0 == it.1).map(|time| time.1)).collect();
    match each.first() {
        Some(Some(first)) if each.iter().all(|one| *one == Some(*first)) => TRUE * u8::from(*first),
        _ => UNKNOWN,
    }
}

#[test]
fn random_filters_agree_with_a_plain_evaluator() {
    let (mut dice, metadata, mut outcomes) = (Dice(51), Metadata::default(), BTreeMap::new());
    for _ in 0..3_000 {
        let (tree, time) = (tree(&mut dice, 0), (dice.below(3) == 0).then(|| dice.pick(&PATHS)));
        let text = typed(&mut dice, &tree);
        let mut query = Query::new(
            Filter::parse_by(&text, Rules::V1, false)
                .unwrap_or_else(|error| panic!("{text}: {error}")),
        );
        if let Some(time) = time {
            query.time = Some(Field::parse(time).unwrap());
            (query.from_ms, query.until_ms) = (Some(1_772_323_200_000), Some(1_775_001_600_000));
        }
        // One evaluator for many values: nothing of one may stay for the next.
        let mut evaluator = Evaluator::new(&query);
        for _ in 0..20 {
            let (value, is_readable, mut texts) =
                (json(&mut dice, 0), dice.below(12) > 0, Vec::new());
            let bytes = written(&mut dice, &value) + if is_readable { " " } else { "]" };
            flatten(&value, None, &mut texts);
            let texts = is_readable.then_some(&texts[..]);
            let filter = truth(&tree, texts, &bytes);
            let period = time.map_or(TRUE, |time| in_march(time, texts.unwrap_or_default()));
            let expected = match filter.min(period) {
                TRUE => "result",
                FALSE => "left_out",
                _ if filter == UNKNOWN => "unreadable",
                _ => "untimed",
            };
            let version = Version::new(b"k", b"", 0, Content::Value(bytes.as_bytes(), &metadata));
            assert_eq!(
                name_of(evaluator.evaluate(&version).outcome),
                expected,
                "{text}, time {time:?}: {bytes}"
            );
            *outcomes.entry(expected).or_insert(0) += 1;
        }
    }
    assert!(outcomes.len() == 4 && outcomes.values().all(|count| *count > 2_000), "{outcomes:?}");
}
