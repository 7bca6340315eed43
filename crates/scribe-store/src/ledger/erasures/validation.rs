//! Whether an erasure entry may follow those before it: permissions, holds, the guard and retention.

use scribe_proof::author::Author;
use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::index::LeafIndex;

use super::compact::CompactErasures as _;
use super::{Erasures, Logged, State};

/// What the rules need to know beside the entry.
#[derive(Debug, Clone, Copy)]
pub struct EntryContext<'a> {
    /// The author in its leaf.
    pub author: &'a [u8],
    /// The time in its leaf.
    pub now_ms: u64,
    /// Of an erasure: the time of leaf `below - 1`.
    pub newest_ms: u64,
}

/// The rule that an erasure entry breaks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Broken {
    /// Its author lacks the permission.
    #[error("{0}")]
    Forbidden(String),
    /// A hold is in the way.
    #[error("{rule}")]
    Held {
        /// The hold's entry.
        hold: LeafIndex,
        /// What it holds.
        rule: String,
    },
    /// Another rule.
    #[error("{0}")]
    Invalid(String),
}

/// Whether the ledger only records values that are gone already.
fn records_a_loss(erasure: &Erasure, author: &[u8]) -> bool {
    author.is_empty()
        && matches!(erasure.action, Action::Erase { ground: Ground::Again | Ground::Lost, .. })
}

/// In seconds, or from two hours on in the largest unit of which it has two.
fn span(ms: u64) -> String {
    let units = [(31_557_600_000, "years"), (86_400_000, "days"), (3_600_000, "hours")];
    match units.into_iter().find(|(unit, _)| ms >= 2 * unit) {
        Some((unit, name)) if ms.is_multiple_of(unit) => format!("{} {name}", ms / unit),
        Some((unit, name)) => format!("{:.1} {name}", ms as f64 / unit as f64),
        None => format!("{} s", ms.div_ceil(1_000)),
    }
}

impl Erasures {
    /// Validates the next entry.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn validate(&self, erasure: &Erasure, context: &EntryContext<'_>) -> Result<(), Broken> {
        self.validate_author(erasure, context.author)?;
        if records_a_loss(erasure, context.author) {
            return Ok(());
        }
        match erasure.action {
            Action::Erase { ground: Ground::Retention, .. } => {
                self.validate_holds(erasure, context)?;
                return self.validate_retention(erasure, context);
            }
            Action::Erase { .. } => self.validate_holds(erasure, context)?,
            Action::End { of } if self.can_end(of).is_none() => {
                return Err(Broken::Invalid(format!(
                    "entry {of} is no request that waits, and no hold, rule or right in force"
                )));
            }
            _ => {}
        }
        match erasure.basis {
            Some(request) => self.validate_request(erasure, request, context),
            None if !erasure.requested && self.needs_request(erasure) => Err(Broken::Invalid(
                "a guard is in force, so the entry needs a request first".to_owned(),
            )),
            None => Ok(()),
        }
    }

    /// Validates only whether the author may write such an entry.
    ///
    /// # Errors
    /// [`Broken::Forbidden`].
    pub fn validate_author(&self, erasure: &Erasure, author: &[u8]) -> Result<(), Broken> {
        let may_erase = |id: u64, erasure: &Erasure| {
            let Action::Erase { ground, .. } = erasure.action else { return false };
            matches!(ground, Ground::Request | Ground::Mistake) && self.may_erase(id, &erasure.keys)
        };
        let rule = match (Author::of(author), erasure.action) {
            (Author::Operator(Some(_)), Action::Done { .. }) => {
                "only the ledger reports done".into()
            }
            (Author::Operator(Some(_)), _) => return Ok(()),
            (Author::Unnamed, Action::Done { .. } | Action::Hold { .. }) => return Ok(()),
            (Author::Unnamed, Action::Erase { ground, .. })
                if !erasure.requested && !matches!(ground, Ground::Request | Ground::Mistake) =>
            {
                return Ok(());
            }
            (Author::Principal(Some(id)), Action::Erase { ground, .. }) => {
                if may_erase(id, erasure) {
                    return Ok(());
                }
                match self.may_erase(id, &erasure.keys) {
                    true => format!("only an operator erases on the ground `{}`", ground.name()),
                    false => format!("p{id} has no permission to erase {}", erasure.keys),
                }
            }
            (Author::Principal(Some(id)), Action::End { of })
                if self
                    .entry(of)
                    .is_some_and(|it| it.erasure.requested && may_erase(id, &it.erasure)) =>
            {
                return Ok(());
            }
            _ => {
                "only an operator sets and ends holds, retention, permissions and the guard".into()
            }
        };
        Err(Broken::Forbidden(rule))
    }

    /// Whether the guard demands a request before an operator or a principal writes this entry.
    pub fn needs_request(&self, erasure: &Erasure) -> bool {
        self.guard().is_some()
            && match erasure.action {
                Action::Erase { ground, .. } => ground != Ground::Retention,
                Action::Retain { .. } | Action::Guard { .. } => true,
                Action::End { of } => self.keeps_values(of),
                _ => false,
            }
    }

    /// Whether the entry is a hold, or a rule of retention that keeps a wider rule from its keys.
    fn keeps_values(&self, index: LeafIndex) -> bool {
        let rules = || self.retentions().map(|(rule, _)| rule);
        let is_within = |inner: &Logged| {
            rules().any(|outer| {
                outer.index != index && outer.erasure.keys.contains(&inner.erasure.keys)
            })
        };
        self.holds().any(|(hold, _)| hold.index == index)
            || rules().any(|rule| rule.index == index && is_within(rule))
    }

    fn validate_holds(&self, erasure: &Erasure, context: &EntryContext<'_>) -> Result<(), Broken> {
        let age_ms = context.now_ms.saturating_sub(context.newest_ms);
        let mut holds = self.holds().filter(|(hold, _)| hold.erasure.keys.overlaps(&erasure.keys));
        let Some((hold, held_ms)) = holds.find(|(_, held_ms)| *held_ms == 0 || age_ms < *held_ms)
        else {
            return Ok(());
        };
        let mut rule = format!("hold {} keeps {}", hold.index, hold.erasure.keys);
        if held_ms > 0 {
            let (held, found) = (span(held_ms), span(age_ms));
            rule += &format!(" for {held}, and the newest value to erase is {found} old");
        }
        Err(Broken::Held { hold: hold.index, rule })
    }

    fn validate_retention(
        &self,
        erasure: &Erasure,
        context: &EntryContext<'_>,
    ) -> Result<(), Broken> {
        let found = self.retentions().find(|(rule, _)| Some(rule.index) == erasure.basis);
        let Some((rule, age_ms)) = found else {
            return Err(Broken::Invalid("an erasure by retention names a rule in force".into()));
        };
        let (index, keys) = (rule.index, &rule.erasure.keys);
        let found_ms = context.now_ms.saturating_sub(context.newest_ms);
        let inner = self.rules_within(keys).find(|inner| inner.overlaps(&erasure.keys));
        Err(Broken::Invalid(if !keys.contains(&erasure.keys) {
            format!("rule {index} is for {keys}, found {}", erasure.keys)
        } else if let Some(inner) = inner {
            format!("rule {index} does not count for {inner}, which have their own rule")
        } else if found_ms < age_ms {
            let (wanted, found) = (span(age_ms), span(found_ms));
            format!("rule {index} erases after {wanted}, and the newest value is {found} old")
        } else {
            return Ok(());
        }))
    }

    fn validate_request(
        &self,
        erasure: &Erasure,
        index: LeafIndex,
        context: &EntryContext<'_>,
    ) -> Result<(), Broken> {
        let waits = self.state(index).is_some_and(|(state, _)| state == State::Requested);
        let Some(request) = self.entry(index).filter(|_| waits) else {
            return Err(Broken::Invalid(format!("entry {index} is no request that waits")));
        };
        let asked = &request.erasure;
        let (delay_ms, second_author) = self.guard().unwrap_or_default();
        let waited_ms = context.now_ms.saturating_sub(request.timestamp_ms);
        let is_same = (asked.action, &asked.keys, &asked.reference)
            == (erasure.action, &erasure.keys, &erasure.reference);
        if !is_same {
            return Err(Broken::Invalid(format!("request {index} asks for something else")));
        }
        if waited_ms < delay_ms {
            let (delay, left) = (span(delay_ms), span(delay_ms - waited_ms));
            return Err(Broken::Invalid(format!(
                "the guard delays a request by {delay}, and request {index} must wait {left} more"
            )));
        }
        if second_author && *request.author == *context.author {
            let author = String::from_utf8_lossy(context.author);
            return Err(Broken::Forbidden(format!(
                "the guard requires a second author, and {author} has made request {index}"
            )));
        }
        Ok(())
    }
}
