//! Erasure when something else goes wrong: a way back, an archive that goes back, damage, a refusal.

use std::fs;

use memchr::memmem;
use scribe_oracle::Rule;
use serde_json::{Value, json};

use super::events::SOCKET;
use super::restore::back_to;
use super::transfer::{IMPORT, continue_by, make_export};
use crate::http::Message;
use crate::life::{Done, Life, SEGMENT_BYTES, last_words};
use crate::secrets::path;
use crate::store::objects::files_below;

/// Retention that is due soon after a way back. Export and hold mostly take less.
const SHORT_AGE: &str = "6s";
const LIST: &str = "../erasures.jsonl";

impl Life<'_> {
    /// Writes a value that the chronicle does not follow. Returns its index.
    fn put_aside(&mut self, key: &str, value: &str) -> Done<u64> {
        let n = self.any_running();
        self.tell(format!("{}: PUT {key}", self.nodes[n].name));
        let request = Message::new(format!("PUT {}", path(key)));
        let request = request.with("idempotency-key", self.fresh()).with_body(value);
        let written =
            self.until("a write is appended", |life| Ok(life.nodes[n].ask(&request).json()))?;
        Ok(written["index"].as_u64().unwrap_or(0))
    }

    /// The response to a read that is 200, 404 or 410.
    fn read_aside(&mut self, key: &str, query: &str) -> Done<Message> {
        let n = self.any_running();
        self.until("a node that is ready serves a value", |life| {
            let read = life.nodes[n].get(&format!("{}{query}", path(key)));
            Ok(if [200, 404, 410].contains(&read.status()) { Ok(read) } else { Err(read.text()) })
        })
    }

    /// The holds or rules of retention in force whose prefix begins so.
    pub fn in_force(&mut self, action: &str, prefix: &str) -> Done<Vec<Value>> {
        let (n, target) = (self.any_running(), format!("/v1/erasures?action={action}&limit=1000"));
        let list =
            self.until("a node lists its rules", |life| Ok(life.nodes[n].get(&target).json()))?;
        let is_wanted = |it: &&Value| {
            it["state"] == "in_force"
                && it["prefix"].as_str().is_some_and(|its| its.starts_with(prefix))
        };
        Ok(list["erasures"].as_array().into_iter().flatten().filter(is_wanted).cloned().collect())
    }

    pub fn heal(&mut self) -> Done {
        self.healed |= !self.store.is_whole();
        self.make_store_whole()
    }

    /// An operator's erasure, which gets done at once, and with it all earlier ones.
    fn erase_someone(&mut self) -> Done {
        let person = self.person_with(|secret| secret.key.ends_with("/name"))?;
        self.erase_person(person)
    }
}

/// The keys of a lawsuit: an old copy has two rules of retention. Then comes a hold, and one rule gets a longer age.
struct Lawsuit {
    prefix: String,
    is_short: bool,
    /// Whether the hold came before retention did.
    is_in_time: bool,
}

impl Lawsuit {
    /// What the old copy has. With `is_short`, retention takes the mail as soon as it runs there.
    fn begin(life: &mut Life<'_>, is_short: bool) -> Done<Self> {
        life.heal()?;
        let prefix = format!("case/{}/", life.fresh());
        let age = if is_short { SHORT_AGE } else { "1d" };
        life.order(&format!("retention set {prefix}logs/ --after 1d --yes"))?;
        life.order(&format!("retention set {prefix}mail/ --after {age} --yes"))?;
        life.put_aside(&format!("{prefix}mail/held/1"), "evidence")?;
        life.put_aside(&format!("{prefix}mail/other/1"), "chatter")?;
        Ok(Self { prefix, is_short, is_in_time: false })
    }

    /// What the old copy lacks.
    fn go_on(&mut self, life: &mut Life<'_>) -> Done {
        let prefix = &self.prefix;
        life.order(&format!("hold add --prefix {prefix}mail/held/"))?;
        life.order(&format!("retention set {prefix}logs/ --after 10y --yes"))?;
        self.is_in_time = life.read_aside(&format!("{prefix}mail/held/1"), "")?.status() == 200;
        life.settle()
    }

    /// Checks the ledger that came back, and ends the lawsuit.
    fn check(self, life: &mut Life<'_>, way: &str) -> Done {
        let prefix = &self.prefix;
        life.until("the operator lets retention go on", |life| {
            let is_pause = |hold: &Value| {
                hold["reference"].as_str().is_some_and(|it| it.ends_with("-needs-review"))
            };
            let Some(hold) = life.in_force("hold", prefix)?.into_iter().find(is_pause) else {
                return Ok(Ok(()));
            };
            let n = life.any_running();
            Ok(Err(life.run(n, &format!("hold end {} {SOCKET}", hold["index"]))?.said))
        })?;
        if self.is_short {
            life.until("retention runs after a way back", |life| {
                let read = life.read_aside(&format!("{prefix}mail/other/1"), "")?;
                Ok(if read.status() == 410 { Ok(()) } else { Err(read.text()) })
            })?;
        }
        let held = life.read_aside(&format!("{prefix}mail/held/1"), "")?;
        if self.is_in_time && held.status() != 200 {
            life.note(Err(
                Rule::Kept.breach(format!("a held value is erased after {way}"), held.text())
            ));
        }
        let (holds, rules) = (life.in_force("hold", prefix)?, life.in_force("retain", prefix)?);
        let of = |all: &[Value], name: &str| {
            all.iter().find(|it| it["prefix"] == format!("{prefix}{name}")).cloned()
        };
        let is_long = |rule: Value| rule["age_ms"].as_u64() > Some(86_400_000);
        let evidence = format!("in force below {prefix}: {}", json!([holds, rules]));
        if of(&holds, "mail/held/").is_none() {
            life.note(Err(
                Rule::Kept.breach(format!("a later hold does not survive {way}"), &evidence)
            ));
        }
        if !of(&rules, "logs/").is_some_and(is_long) && of(&holds, "logs/").is_none() {
            life.note(Err(Rule::Kept
                .breach(format!("a replaced rule of retention runs after {way}"), evidence)));
        }
        for (verb, action) in [("retention", "retain"), ("hold", "hold")] {
            life.until("a lawsuit ends", |life| {
                let Some(rule) = life.in_force(action, prefix)?.pop() else { return Ok(Ok(())) };
                let n = life.any_running();
                Ok(Err(life.run(n, &format!("{verb} end {} {SOCKET}", rule["index"]))?.said))
            })?;
        }
        // A later restore to a point must find nothing that is due.
        life.order(&format!("erase --prefix {prefix} --yes"))?;
        life.erase_someone()
    }
}

/// The ledger continues from an export that is older than a hold, and the operator names the kept list.
pub fn hold_after_export(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    let has_flag = life.run(n, "import --help")?.out.contains("--erasures");
    let way = if has_flag { life.below(3) } else { 2 };
    // Retention runs before `erase --again` can, and the docs say so.
    let mut lawsuit = Lawsuit::begin(life, way < 2)?;
    let size = make_export(life)?;
    lawsuit.go_on(life)?;
    let origin = life.keep_list()?;
    let list = format!("{LIST} --below {size} --of {origin}");
    let (import, repair) = (
        format!("{IMPORT} --erasures {LIST}"),
        format!("repair --data-dir data --erasures {list}"),
    );
    let (name, lines): (_, &[&str]) = match way {
        0 => ("`import --erasures`", &[&import]),
        1 => ("`repair --erasures`", &[IMPORT, &repair]),
        _ => ("`erase --again`", &[IMPORT]),
    };
    continue_by(life, size, false, lines)?;
    if way == 2 {
        life.order(&format!("erase --again {list} --yes"))?;
    }
    lawsuit.check(life, name)
}

/// The ledger is restored to a point before a hold.
pub fn hold_after_point(life: &mut Life<'_>) -> Done {
    let mut lawsuit = Lawsuit::begin(life, true)?;
    let n = life.any_running();
    let size = life.observe_current(n)?;
    lawsuit.go_on(life)?;
    back_to(life, size)?;
    lawsuit.check(life, "`restore --at`")
}

/// The whole store goes back to a state before an erasure. The next *done* speaks for that erasure, too.
pub fn archive_goes_back(life: &mut Life<'_>) -> Done {
    // What was evicted meanwhile would be lost.
    if life.settings.contains_key("archive_keep") {
        return Ok(());
    }
    life.heal()?;
    life.check_erasures()?;
    let person = life.person_with(|secret| secret.key.ends_with("/name"))?;
    life.settle()?;
    let voters = life.running();
    life.drop_copy();
    // A store's snapshot is of one moment.
    life.stop(&voters)?;
    let old = life.objects("")?;
    life.start(&voters)?;
    life.erase_person(person)?;
    life.check_erasures()?;
    life.stop(&voters)?;
    life.tell("the store goes back to its state before the erasure");
    let objects = life.store.objects();
    life.store.names("")?.iter().try_for_each(|name| objects.delete(name))?;
    old.iter().try_for_each(|(name, bytes)| objects.put(name, bytes))?;
    life.start(&voters)?;
    life.erase_someone()
}

/// One bit of a sealed value flips, and no good copy exists. The operator accepts the loss, and erasures get done again.
pub fn flip_bit(life: &mut Life<'_>) -> Done {
    let (n, number) = (life.any_running(), life.fresh());
    // In a compressed file, the bit would take the leaves of a whole block with it.
    while life.nodes[n].compression.get("pack_files").is_some_and(|compresses| compresses == "true")
    {
        life.restart(n)?;
    }
    let (key, value) = (format!("rot/{number}"), format!("rots-{number}-x"));
    let index = life.put_aside(&key, &value)?;
    let person = life.confide()?;
    for _ in 0..4 {
        life.put(n, SEGMENT_BYTES as usize * 7 / 8, "published")?;
    }
    life.stop(&[n])?;
    let mut files = files_below(&life.nodes[n].dir.join("data/log")).into_iter();
    let found = files.find_map(|(path, _)| {
        let bytes = fs::read(&path).ok()?;
        Some((memmem::find(&bytes, value.as_bytes())?, path, bytes))
    });
    let (at, file, mut bytes) =
        found.ok_or_else(|| std::io::Error::other("no segment has the value"))?;
    life.tell(format!("{}: byte {at} of {} flips", life.nodes[n].name, file.display()));
    bytes[at] ^= 1;
    fs::write(file, bytes)?;
    life.start(&[n])?;
    life.order(&format!("erase {key} --ground lost --yes"))?;
    let read = life.read_aside(&key, &format!("?index={index}"))?;
    if read.status() != 410 || !read.text().contains("lost") {
        life.note(Err(Rule::Honest.breach("a read does not call a lost value lost", read.text())));
    }
    life.erase_person(person)?;
    life.check_erasures()
}

/// A principal erases about as many keys as its limit for writes allows. The response must be true, and a repetition finishes.
pub fn refused(life: &mut Life<'_>) -> Done {
    life.heal()?;
    let prefix = format!("limited/{}/", life.fresh());
    // The limit allows the entry and two tombstones, or three tombstones alone.
    let (keys, mut versions) = ([2, 3, 3, 6][life.below(4)], Vec::new());
    for number in 0..keys {
        let key = format!("{prefix}{number}");
        versions.push((life.put_aside(&key, "value")?, key));
    }
    let n = life.any_running();
    let token = life.until("`access add` succeeds", |life| {
        let permissions = format!("--erase {prefix} --read {prefix} --write-bytes 1KiB");
        let name = life.fresh();
        let ran = life.run(n, &format!("access add app{name} {permissions} --key-dir keys"))?;
        Ok(if ran.ok { Ok(ran.out.trim().to_owned()) } else { Err(last_words(&ran.said)) })
    })?;
    life.tell(format!("{}: POST /v1/erasures of {prefix}, as that principal", life.nodes[n].name));
    let request = Message::new("POST /v1/erasures")
        .with("authorization", format!("Bearer {token}"))
        .with("content-type", "application/json")
        .with_body(json!({"action": "erase", "prefix": prefix}).to_string());
    let response = request.send(life.nodes[n].http, life.setup.patience);
    life.tell(format!("  {}", response.text()));
    let count = |life: &mut Life<'_>| {
        let (mut deleted, mut erased) = (0, 0);
        for (index, key) in &versions {
            deleted += usize::from(life.read_aside(key, "")?.status() == 404);
            erased +=
                usize::from(life.read_aside(key, &format!("?index={index}"))?.status() == 410);
        }
        Done::Ok((deleted, erased))
    };
    let (deleted, erased) = count(life)?;
    let is_true = match response.status() {
        200..300 => (deleted, erased) == (keys, keys),
        _ if response.text().contains("in force") => erased == keys,
        400..500 => (deleted, erased) == (0, 0),
        // The outcome is unknown.
        _ => erased == keys || (deleted, erased) == (0, 0),
    };
    if !is_true {
        let evidence = format!(
            "of {keys} keys, {deleted} are deleted and {erased} erased: {}",
            response.text()
        );
        life.note(Err(
            Rule::Honest.breach("the response to an erasure does not say what it did", evidence)
        ));
    }
    life.order(&format!("erase --prefix {prefix} --yes"))?;
    let found = count(life)?;
    if found != (keys, keys) {
        let evidence = format!("deleted and erased of {keys}: {found:?}");
        life.note(Err(Rule::Honest.breach("a repetition does not finish an erasure", evidence)));
    }
    life.erase_someone()
}
