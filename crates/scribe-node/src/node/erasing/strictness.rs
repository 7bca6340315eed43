//! Where an erasure is stricter than a query: it refuses a filter that may mean more than it says. Pure.

use std::collections::BTreeSet;

use scribe_proof::filter::{Field, Filter, Version, fold, quoted};
use scribe_proof::query::{Query, Report, Tally, counted, grouped};
use scribe_proof::readable::{self, value_on_one_line};

/// Spellings that the refusal lists.
const LISTED_MAX: usize = 20;
/// Characters of one that it shows.
const SHOWN_MAX: usize = 200;

/// Why a filter erases nothing.
#[derive(Debug)]
pub(super) struct FilterRefusal {
    /// The rule, and what was found.
    pub rule: String,
    /// What to do.
    pub hints: Vec<String>,
}

/// Checks a filter before any event is read.
///
/// # Errors
/// It is empty or doubtful.
pub(super) fn expect_clear(filter: &Filter) -> Result<(), FilterRefusal> {
    let (rule, hints) = if filter.is_empty() {
        let hint =
            "is a variable unset? To erase all versions, name the key or prefix without a filter";
        ("an empty filter would erase every version", vec![hint.to_owned()])
    } else if filter.is_blank() {
        let hint = r#"is a variable unset? To erase all events with an empty field, also say that they have it, as in phone="" phone:*"#;
        ("nothing was erased: the filter has no value but an empty string", vec![hint.to_owned()])
    } else if filter.may_mean_more() {
        ("nothing was erased: the filter may not mean what it says", filter.notes())
    } else {
        return Ok(());
    };
    Err(FilterRefusal { rule: rule.to_owned(), hints })
}

/// An application fills an unknown phone number in as `phone=""`, which matches everyone else without one.
pub(super) fn matched_by_empty_string(index: u64) -> FilterRefusal {
    FilterRefusal {
        rule: format!(
            "nothing was erased: entry {index} matches only through an alternative with an empty string"
        ),
        hints: vec![r#"leave out each term whose value is unknown, such as phone="""#.to_owned()],
    }
}

/// `-usr:x` is true for every event, and `usr:x` for none.
///
/// # Errors
/// The prefix has no version, or no event has one of the fields.
pub(super) fn expect_names(report: &Report) -> Result<(), FilterRefusal> {
    let missing = report.tally.missing_fields().map(|field| readable::line(&field.name));
    let missing: Vec<_> = missing.map(|name| format!("“{name}”")).collect();
    let rule = match (report.is_empty, missing.is_empty()) {
        (true, _) => "the prefix must have a version, found none".to_owned(),
        (_, false) => {
            format!("an event must have each field, found none with {}", missing.join(", "))
        }
        _ => return Ok(()),
    };
    // The first sentence would present the results of a mistake.
    let mut hints = report
        .sentences("`scribe query` with --undecided")
        .split_off(usize::from(!report.is_empty));
    hints.extend((report.tally.erased > 0).then(|| {
        "if an earlier command has erased all such events, `scribe erasure status` says whether it is done".to_owned()
    }));
    Err(FilterRefusal { rule: format!("nothing was erased: {rule}"), hints })
}

/// Results that a filter takes in passing: in another spelling, or because they lack a field.
#[derive(Debug)]
pub(super) struct Spellings {
    fields: Vec<Field>,
    /// The filter's whole strings, and what its texts have between stars and spaces, each before its folded form.
    /// Only the message depends on them.
    parts: Vec<(String, String)>,
    /// Results that fit only after folding.
    inexact: u64,
    /// Terms with `=` for their texts; one more than are listed.
    terms: BTreeSet<String>,
}

impl Spellings {
    pub(super) fn new(query: &Query) -> Spellings {
        let is_sign = |letter: char| letter.is_whitespace() || "()*\":=<>~".contains(letter);
        let is_keyword =
            |part: &str| ["and", "or", "not"].iter().any(|word| part.eq_ignore_ascii_case(word));
        let fields = query.filter.fields().to_vec();
        let is_name = |part: &str| fields.iter().any(|field| field.to_string() == part);
        let parts = query.filter.as_str().split(is_sign).map(|part| part.trim_start_matches('-'));
        let parts = parts.filter(|part| !part.is_empty() && !is_keyword(part) && !is_name(part));
        let whole = fields.iter().flat_map(|field| query.filter.literals(field));
        let parts = parts.chain(whole).map(|part| (part.to_owned(), fold(part))).collect();
        Spellings { fields, parts, inexact: 0, terms: BTreeSet::new() }
    }

    /// Takes a result that fits only after folding.
    pub(super) fn add(&mut self, version: &Version<'_>) {
        self.inexact += 1;
        let mut terms = Vec::new();
        for field in &self.fields {
            terms.extend(field.texts(version).iter().filter_map(|text| self.term(field, text)));
        }
        // Then a word has found it, in any field.
        if terms.is_empty() {
            version.each_text(&mut String::new(), &mut |is_metadata, path, text| {
                let field = (!is_metadata).then(|| Field::Path(path.to_owned()));
                terms.extend(field.and_then(|field| self.term(&field, text)));
            });
        }
        let capacity = (LISTED_MAX + 1).saturating_sub(self.terms.len());
        self.terms.extend(terms.into_iter().take(capacity));
    }

    /// The term for a text, if it has a part of the filter only in another spelling.
    fn term(&self, field: &Field, text: &str) -> Option<String> {
        let folded = fold(text);
        let differs = |(part, folded_part): &(String, String)| match folded == *folded_part {
            true => text != part,
            false => {
                folded.contains(folded_part) && (!text.contains(part) || text != text.trim_ascii())
            }
        };
        self.parts.iter().any(differs).then(|| {
            let term = value_on_one_line(format!("{field}={}", quoted(text)).as_bytes());
            match term.char_indices().nth(SHOWN_MAX) {
                Some((end, _)) => format!("{}…", &term[..end]),
                None => term,
            }
        })
    }

    /// Refuses results that fit only after folding.
    pub(super) fn expect_none(&self) -> Result<(), FilterRefusal> {
        if self.inexact == 0 {
            return Ok(());
        }
        let listed: Vec<_> = self.terms.iter().take(LISTED_MAX).map(String::as_str).collect();
        let more = if self.terms.len() > LISTED_MAX { " and more" } else { "" };
        let rule = format!(
            "nothing was erased: erasure compares text exactly, and the filter matches {} only in a different case, spacing or Unicode form",
            counted(self.inexact, "result")
        );
        let mut hints = Vec::from_iter(
            (!listed.is_empty())
                .then(|| format!("the other spellings: {}{more}", listed.join("  "))),
        );
        hints.push("`=` respects case: name each spelling that you mean, as in user=(ann OR Ann), or for words, ann OR Ann".to_owned());
        Err(FilterRefusal { rule, hints })
    }

    /// `-country:DE` is also true for each event without a country.
    pub(super) fn warnings(&self, tally: &Tally) -> Vec<String> {
        let mut warnings = Vec::new();
        let is_in_filter = |name: &str| self.fields.iter().any(|field| field.to_string() == name);
        for field in tally.fields.iter().filter(|field| is_in_filter(&field.name)) {
            if field.events < tally.events {
                let (lacking, name) =
                    (grouped(tally.events - field.events), readable::line(&field.name));
                warnings.push(format!("warning: “{name}” is missing in {lacking} of the results"));
            }
        }
        warnings
    }
}
