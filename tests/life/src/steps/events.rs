//! Streams, sources, queries, field indexes and evidence files.

use std::fs;
use std::io::Write as _;

use scribe_oracle::Rule;
use scribe_proof::Hash;
use serde_json::json;

use super::cluster::{replace, start_member};
use crate::checker::hash;
use crate::http::Message;
use crate::life::{Done, Life, Look, last_words};
use crate::node::{Node, Role};
use crate::states::State;

pub const STREAM: &str = "events";
pub const SOCKET: &str = "--server unix:keys/operator.sock";

/// An event that the ledger has acknowledged.
pub struct Event {
    index: u64,
    leaf: Hash,
    user: usize,
    day: usize,
    text: String,
}

impl Life<'_> {
    /// Leaf index and text of a user's events from a day on, among the first `size` entries. A restore may have cut some off.
    fn events_of(&self, user: usize, day: usize, size: u64) -> Vec<(u64, String)> {
        let is_kept =
            |event: &&Event| self.chronicle.leaves().get(event.index as usize) == Some(&event.leaf);
        let events = self
            .events
            .iter()
            .filter(is_kept)
            .filter(|event| event.user == user && event.day >= day && event.index < size);
        events.map(|event| (event.index, event.text.clone())).collect()
    }

    fn check_results(
        &mut self,
        what: &str,
        mut found: Vec<(u64, String)>,
        expected: &[(u64, String)],
    ) {
        found.sort();
        if found != expected {
            let evidence = format!("it has {found:?}, the ledger has {expected:?}");
            self.note(Err(
                Rule::Honest.breach(format!("{what} has other results than the ledger"), evidence)
            ));
        }
    }

    /// Whether the ledger has the index, by the word of a running voter.
    pub fn look_for_index(&mut self) -> Done {
        let Some(&n) = self.running().first() else {
            return Ok(());
        };
        let list = self.until("a node lists its indexes", |life| {
            Ok(life.nodes[n].get("/v1/indexes").json())
        })?;
        self.is_indexed = list["indexes"].as_array().is_some_and(|indexes| !indexes.is_empty());
        Ok(())
    }
}

/// Sends a batch as a shipper that lost the response: twice, perhaps to two nodes.
pub fn stream(life: &mut Life<'_>) -> Done {
    let mut events = Vec::new();
    for _ in 0..=life.below(6) {
        let (user, day) = (life.below(2), 1 + life.below(3));
        events.push((
            user,
            day,
            json!({"id": life.fresh(), "user": user, "at": format!("2026-03-0{day}T12:00:00Z")})
                .to_string(),
        ));
    }
    let body: Vec<&str> = events.iter().map(|(.., text)| &text[..]).collect();
    let request = Message::new(format!("POST /v1/streams/{STREAM}?keep_repeats=false"))
        .with_body(body.join("\n"));
    let mut places = Vec::new();
    for _ in 0..2 {
        let n = life.any_running();
        life.tell(format!("{}: POST {} events", life.nodes[n].name, events.len()));
        let told =
            life.until("a stream takes a batch", |life| Ok(life.nodes[n].ask(&request).json()))?;
        places.push(["first_index", "last_index"].map(|name| told[name].as_u64().unwrap_or(0)));
    }
    let [first, last] = places[0];
    if places[1] != places[0] || last + 1 - first != events.len() as u64 {
        return Err(Rule::Kept
            .breach(
                "a repeated batch is at other indexes",
                format!("{} events at {places:?}", events.len()),
            )
            .into());
    }
    let n = life.any_running();
    for (index, (user, day, text)) in (first..).zip(events) {
        let proof = format!("/v1/proofs/inclusion?index={index}&tree_size={}", last + 1);
        let leaf = life.until("a node has the event", |life| {
            Ok(life.nodes[n].get(&proof).json().and_then(|proof| hash(&proof["leaf_hash"])))
        })?;
        life.chronicle.acknowledged(index, leaf, STREAM, None)?;
        life.events.push(Event { index, leaf, user, day, text });
    }
    Ok(())
}

/// A log grows and is sometimes rotated, and a source sends it. Its files outlive each restore and import of the ledger.
pub fn source(life: &mut Life<'_>) -> Done {
    let directory = life.dir.join("logs");
    fs::create_dir_all(&directory)?;
    let log = directory.join("app.log");
    if log.exists() && life.one_in(2) {
        // A copy has another inode, so the source needs its receipts.
        fs::copy(&log, directory.join(format!("app.log.{}", life.fresh())))?;
        fs::remove_file(&log)?;
    }
    let lines: String = (0..=life.below(6)).map(|_| format!("line {}\n", life.fresh())).collect();
    fs::File::options().append(true).create(true).open(&log)?.write_all(lines.as_bytes())?;
    let (n, command) =
        (life.any_running(), format!("append log {} --source life --lines", directory.display()));
    life.insist(n, &command)?;
    let n = life.any_running();
    life.insist(n, &format!("{command} --check"))?;
    let mut written = Vec::new();
    for file in fs::read_dir(&directory)? {
        written.extend(fs::read_to_string(file?.path())?.lines().map(str::to_owned));
    }
    let found = life.insist(n, "query log --limit 1000 --output json")?.out;
    let value = |line: &str| {
        Some(serde_json::from_str::<serde_json::Value>(line).ok()?["value"].as_str()?.to_owned())
    };
    let mut stored: Vec<String> = found.lines().filter_map(value).collect();
    stored.sort();
    written.sort();
    if stored != written {
        let evidence = format!("the files have {written:?}, the ledger has {stored:?}");
        return Err(Rule::Kept.breach("a source has not sent each line once", evidence).into());
    }
    Ok(())
}

pub fn add_index(life: &mut Life<'_>) -> Done {
    life.was_indexed = true;
    let (n, line) = (life.any_running(), format!("index add {STREAM} user --time at --no-wait"));
    let ran = life.run(n, &format!("{line} {SOCKET}"))?;
    // The first index raises the format level, which needs every member.
    if ran.said.contains("start or remove it") {
        if life.is(State::DiskLost) { replace(life)? } else { start_member(life)? }
    }
    let n = life.any_running();
    life.insist(n, &line)?;
    stream(life)
}

pub fn drop_index(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.until("`index drop` succeeds", |life| {
        let ran = life.run(n, &format!("index drop {STREAM} user {SOCKET}"))?;
        Ok(if ran.ok || ran.said.contains("no_index") {
            Ok(())
        } else {
            Err(last_words(&ran.said))
        })
    })
}

pub fn find(life: &mut Life<'_>) -> Done {
    ask_everywhere(life, "a search", |user| format!("/v1/find?field=user&value={user}&all=true"))
}

/// A query needs no index, and reads the stream through the summaries of its segments.
pub fn query(life: &mut Life<'_>) -> Done {
    let is_oldest_first = life.one_in(2);
    ask_everywhere(life, "a query", |user| {
        format!("/v1/query?filter=user:{user}&time=at&oldest_first={is_oldest_first}")
    })
}

/// The results of all pages, and their tree size.
fn all_pages(node: &Node, target: &str) -> Look<(Vec<(u64, String)>, u64)> {
    let (mut results, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = node.get(&format!("{target}{cursor}")).json()?;
        results.extend(page["entries"].as_array().into_iter().flatten().map(|entry| {
            let value = entry["value"].as_str().unwrap_or_default().to_owned();
            (entry["index"].as_u64().unwrap_or(0), value)
        }));
        match page["next"].as_str() {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return Ok((results, page["tree_size"].as_u64().unwrap_or(0))),
        }
    }
}

/// Asks each voter, and each read replica. Without the store a node may refuse, but it must not leave an event out.
fn ask_everywhere(life: &mut Life<'_>, what: &str, of_user: impl Fn(usize) -> String) -> Done {
    stream(life)?;
    let (user, day, voter) = (life.below(2), 1 + life.below(2), life.any_running());
    let size = life.observe_current(voter)?;
    let target = format!("{}&prefix={STREAM}&from=2026-03-0{day}&limit=1000", of_user(user));
    for n in [life.running(), life.with_role(Role::Copy)].concat() {
        // A copy may not have the declaration yet.
        let (is_copy, mut found) =
            (life.nodes[n].role == Role::Copy, all_pages(&life.nodes[n], &target));
        if found.is_err() && !is_copy && !life.lacks_store() {
            found =
                Ok(life
                    .until("a node finds events", |life| Ok(all_pages(&life.nodes[n], &target)))?);
        }
        let Ok((results, own_size)) = found else { continue };
        let expected = life.events_of(user, day, if is_copy { own_size } else { size });
        life.check_results(what, results, &expected);
    }
    Ok(())
}

/// The auditor's two commands.
pub fn evidence(life: &mut Life<'_>) -> Done {
    stream(life)?;
    let (user, day, all, n) =
        (life.below(2), 1 + life.below(2), !life.one_in(3), life.any_running());
    let size = life.observe_current(n)?;
    let question = format!(
        "--prefix {STREAM} --where user={user} --from 2026-03-0{day}{}",
        if all { " --all" } else { "" }
    );
    let line = format!("prove {question} --out evidence");
    let found = hand_over(life, n, &line, &question)?;
    let mut expected = life.events_of(user, day, size);
    let newest =
        (0..2).flat_map(|user| life.events_of(user, 0, size)).map(|(index, _)| index).max();
    expected.retain(|(index, _)| all || Some(*index) == newest);
    life.check_results("an evidence file", found, &expected);
    Ok(())
}

/// The same for a query. `query --out` verifies the file by the ledger's policy.
pub fn signed_result(life: &mut Life<'_>) -> Done {
    stream(life)?;
    let (user, day, n) = (life.below(2), 1 + life.below(2), life.any_running());
    let size = life.observe_current(n)?;
    let filter = format!("user:{user} --time at --from 2026-03-0{day}");
    let line = format!("query {STREAM} {filter} --out evidence");
    let found = hand_over(life, n, &line, &format!("--prefix {STREAM} --query {filter}"))?;
    let expected = life.events_of(user, day, size);
    life.check_results("a signed result", found, &expected);
    Ok(())
}

/// Writes the file `evidence` with this command line, verifies that it answers the question, and returns its results.
fn hand_over(
    life: &mut Life<'_>,
    n: usize,
    line: &str,
    question: &str,
) -> Done<Vec<(u64, String)>> {
    let excused = life.lacks_store() || life.cannot_sign();
    if !excused || !life.run(n, &format!("{line} {SOCKET}"))?.ok {
        if excused {
            life.make_store_whole()?;
        }
        life.insist(n, line)?;
    }
    let key = life.ledger_key(n)?;
    let home = life.nodes[n].dir.clone();
    // Not the policy: the file may rest on a state that earlier members have cosigned.
    fs::write(home.join("vkey"), key)?;
    let _ = fs::remove_dir_all(home.join("results"));
    life.verify(n, &format!("verify evidence {question} --vkey vkey --out-dir results"))?;
    let mut found = Vec::new();
    for file in fs::read_dir(home.join("results"))? {
        let path = file?.path();
        if let Some(index) =
            path.file_name().and_then(|name| name.to_str()?.strip_suffix(".value")?.parse().ok())
        {
            found.push((index, fs::read_to_string(&path)?));
        }
    }
    Ok(found)
}
