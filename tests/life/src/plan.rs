//! A life as text, such as `s3+archive evict:17 lose-all:4 restore:90`: its birth, then its steps.

use std::fmt;
use std::str::FromStr;

use rand::RngExt;

use crate::steps::{STEPS, Step};

/// How a ledger begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct Birth {
    pub s3: bool,
    pub archive: bool,
    /// With `archive_first`.
    pub first: bool,
    /// Its archive is encrypted.
    pub encrypted: bool,
    /// The release makes it.
    pub old: bool,
}

impl Birth {
    pub fn draw(dice: &mut impl RngExt, has_release: bool) -> Self {
        let (s3, archive, first, old) = (
            dice.random_bool(0.6),
            dice.random_bool(0.5),
            dice.random_bool(0.4),
            dice.random_bool(0.15),
        );
        let old = old && has_release;
        let encrypted = dice.random_bool(0.35) && archive && !old;
        Self { s3, archive, first: archive && first, encrypted, old }
    }
}

#[derive(Clone, Default)]
pub struct Plan {
    pub birth: Birth,
    /// Each step with the seed of its choices.
    pub steps: Vec<(&'static Step, u64)>,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Birth { s3, archive, first, encrypted, old } = self.birth;
        f.write_str(if s3 { "s3" } else { "folder" })?;
        for (word, is) in
            [("+archive", archive), ("+first", first), ("+encrypted", encrypted), ("+old", old)]
        {
            f.write_str(if is { word } else { "" })?;
        }
        self.steps.iter().try_for_each(|(step, seed)| write!(f, " {}:{seed}", step.name))
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut words, mut plan) = (text.split_whitespace(), Self::default());
        for word in words.next().unwrap_or_default().split('+') {
            match word {
                "folder" => plan.birth.s3 = false,
                "s3" => plan.birth.s3 = true,
                "archive" => plan.birth.archive = true,
                "first" => (plan.birth.archive, plan.birth.first) = (true, true),
                "encrypted" => (plan.birth.archive, plan.birth.encrypted) = (true, true),
                "old" => plan.birth.old = true,
                _ => {
                    return Err(format!(
                        "a life begins with `folder` or `s3`, and +archive, +first, +encrypted or +old, found `{word}`"
                    ));
                }
            }
        }
        for word in words {
            let (name, seed) = word.split_once(':').unwrap_or((word, "0"));
            let Some((step, seed)) = Step::named(name).zip(seed.parse().ok()) else {
                let names: Vec<_> = STEPS.iter().map(|step| step.name).collect();
                return Err(format!(
                    "a step is NAME or NAME:NUMBER, found `{word}`; names: {}",
                    names.join(" ")
                ));
            };
            plan.steps.push((step, seed));
        }
        Ok(plan)
    }
}
