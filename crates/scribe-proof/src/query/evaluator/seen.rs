//! What the texts of one version show about a query's terms and its time range.

use super::super::conditions::Query;
use super::super::layout::{Layout, Subject};
use super::super::sessions::SESSION_LEAD_MS;
use crate::description::Description;
use crate::description::zone::to_utc;
use crate::filter::paths::{Found, PathSet};
use crate::filter::term::{Term, TermSet};
use crate::filter::{DAY_MS, EventTime, Rules};

/// The numbers in a set.
pub(super) fn members(mut set: u128) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let first = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(first)
    })
}

/// A subject, and what the query wants of it.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) subject: Subject,
    pub(super) terms: TermSet,
    /// Those of `terms` that a text below the field makes true.
    pub(super) looking_below: TermSet,
    /// Whether only such terms name it. Then an object is no mistake of the user.
    pub(super) may_be_object: bool,
    /// Its place in the tally.
    pub(super) counted: Option<usize>,
}

/// What the texts of one version have shown so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen {
    pub(super) true_terms: TermSet,
    pub(super) unknown_terms: TermSet,
    /// The fields that could not be read completely.
    pub(super) unknown_fields: PathSet,
    /// The words that the undecoded value does not contain.
    pub(super) absent_words: TermSet,
    /// The terms on `@who` that a conditional actor would not leave false.
    pub(super) conditional_terms: TermSet,
    /// Whether it happened in a session that the query follows.
    pub(super) is_in_session: bool,
    /// Whether its description requires no actor of it.
    pub(super) needs_no_actor: bool,
    pub(super) times: SeenTimes,
}

/// What the texts of the time field have shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct SeenTimes {
    /// The earliest time.
    pub(super) event_ms: Option<u64>,
    /// Whether a text is no time, lies inside the period, outside, or in both.
    pub(super) no_time: bool,
    pub(super) inside: bool,
    pub(super) outside: bool,
    /// Whether one may lie inside the period, or so shortly before it that a session could last until then.
    pub(super) is_near: bool,
    pub(super) is_zoneless: bool,
    /// Whether a text was found outside of JSON in a string. Only such texts count then.
    pub(super) has_outer: bool,
}

impl Seen {
    /// Adds what follows from the fields that a value has or hides. `read` is `None` if the version has no readable JSON.
    #[inline]
    pub(super) fn complete(
        &mut self,
        layout: &Layout,
        slots: &[Slot],
        time: PathSet,
        read: Option<Found>,
        has_value: bool,
    ) {
        let found = read.unwrap_or_default();
        self.unknown_fields = layout.undescribed
            | match read {
                Some(found) => found.in_string,
                None if has_value => layout.needing_json,
                None => layout.needing_value,
            };
        for at in members(self.unknown_fields) {
            self.unknown_terms |= slots[at].terms;
        }
        for at in members(found.below) {
            self.true_terms |= slots[at].looking_below;
        }
        // A string that could not be entered may hold a further time.
        self.times.no_time |= found.in_string & time != 0 && !self.times.has_outer;
    }

    /// Tests a text against those of `all` that are in `terms`.
    pub(super) fn text(&mut self, all: &[Term], terms: TermSet, text: &[u8], is_bare: bool) {
        for term in members((terms & !self.true_terms).into()) {
            match all[term].of_text(text, is_bare) {
                Some(is_true) => self.true_terms |= TermSet::from(is_true) << term,
                None => self.unknown_terms |= 1 << term,
            }
        }
    }
}

/// One scalar of a time field, as a query reads it.
#[derive(Clone, Copy, Debug)]
pub struct TokenTime {
    /// When it may have been.
    pub span: EventTime,
    /// The time that is reported for it.
    pub shown_ms: u64,
}

impl TokenTime {
    pub(super) fn read(
        query: &Query,
        description: Option<&Description>,
        text: &str,
    ) -> Option<TokenTime> {
        let written =
            description.map_or_else(|| EventTime::parse(text), |it| it.read_time(text))?;
        let needs_zone =
            written.is_zoneless && description.is_none() && query.filter.rules() >= Rules::V3;
        let span = if needs_zone { to_utc(written, query.zone.as_ref()) } else { written };
        Some(TokenTime {
            span,
            shown_ms: if span.is_zoneless { written.first_ms } else { span.first_ms },
        })
    }

    /// Whether it is over a day after this ledger time.
    pub fn is_ahead_of(&self, ledger_ms: u64) -> bool {
        self.shown_ms > ledger_ms.saturating_add(DAY_MS)
    }
}

impl SeenTimes {
    pub(super) const NONE: SeenTimes = SeenTimes {
        event_ms: None,
        no_time: false,
        inside: false,
        outside: false,
        is_near: false,
        is_zoneless: false,
        has_outer: false,
    };

    pub(super) fn add(
        &mut self,
        query: &Query,
        description: Option<&Description>,
        text: &str,
        is_embedded: bool,
    ) {
        self.add_time(query, TokenTime::read(query, description, text), is_embedded);
    }

    /// `time` is `None` for a text that is no time.
    pub(super) fn add_time(&mut self, query: &Query, time: Option<TokenTime>, is_embedded: bool) {
        match (is_embedded, self.has_outer) {
            (true, true) => return,
            (false, false) => *self = SeenTimes { has_outer: true, ..SeenTimes::default() },
            _ => {}
        }
        let Some(TokenTime { span: time, shown_ms }) = time else {
            self.no_time = true;
            return;
        };
        let is_inside = query.period_has(time.first_ms, time.last_ms);
        self.inside |= is_inside != Some(false);
        self.outside |= is_inside != Some(true);
        self.is_near |=
            query.period_has(time.first_ms, time.last_ms + SESSION_LEAD_MS) != Some(false);
        self.is_zoneless |= time.is_zoneless && !query.is_described();
        self.event_ms = Some(self.event_ms.map_or(shown_ms, |ms| ms.min(shown_ms)));
    }

    /// Whether the event may have opened a session that lasts into the period.
    pub(super) fn may_be_near(&self) -> bool {
        self.is_near || self.no_time || self.event_ms.is_none()
    }
}
