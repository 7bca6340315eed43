//! Damages every kind of file of a stopped node. The node must repair itself, or refuse with an error that names the
//! damage, and all that it serves must be right. A node that does not repair itself is replaced, as the operator's
//! manual says.
//!
//! Helical damage hits all nodes at once, each in another segment, so that every segment has an undamaged copy.

use std::time::{Duration, Instant};

use rand::RngExt as _;
use scribe_client::wire::{EntryView, HexHash};
use scribe_client::{Client, Error, ErrorCode};
use scribe_oracle::{Read, Request, Seen};
use scribe_proof::TreeSize;

use super::Outcome;
use crate::damage::{FileKind, KINDS, count_compressed, files, flip, truncate};
use crate::record::{Operation, Progress, SLOTS};
use crate::trouble::{Result, Trouble, violation};
use crate::world::World;

/// Flips in one round, in a large and in a small kind of file.
const FLIPS_LARGE: u64 = 100;
const FLIPS_SMALL: u64 = 10;
/// Longest time until a damaged node is ready or refuses to start.
const STARTS_WITHIN: Duration = Duration::from_secs(40);
/// Longest time for a node to repair itself.
const REPAIRS_WITHIN: Duration = Duration::from_secs(60);
/// Sealed segments needed before the first damage.
const SEALED_MIN: usize = 3;
const PAGE: u64 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Fate {
    /// It does not start. Its output.
    Refused(String),
    /// It runs, and refuses to serve some of its data. The error.
    Withheld(String),
    /// It runs, and serves all data unchanged.
    Serves,
}

/// Damages one follower after the other, many places in each round.
pub async fn flips(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    fill_segments(world).await?;
    for (round, kind) in KINDS.into_iter().cycle().enumerate() {
        if outcome.injected >= count {
            break;
        }
        // Each round compares the entries that were verified through all nodes before.
        if round % KINDS.len() == 0 {
            world.verify().await?;
        }
        world.load.grows_by(200).await?;
        let followers = world.cluster.followers().await?;
        let place = world.any(&followers);
        stop(world, place).await?;
        let most = if kind.large { FLIPS_LARGE } else { FLIPS_SMALL };
        let flips = most.min(count - outcome.injected);
        let node = world.cluster.node(place)?;
        let compressed = count_compressed(&files(&node.data_dir(), &node.key_dir(), kind)?);
        outcome.count("packed files among the targets", compressed);
        let (done, places) = damage(world, place, kind, flips, round % 4 == 3)?;
        world.record().listen();
        world.cluster.start_node(place)?;
        world.load.grows_by(100).await?;
        let silence = world.record().longest_silence();
        // The damaged node must serve all that was written, so nothing new may be written.
        world.load.pause().await?;
        let fate = fate(world, place).await?;
        let (what, stays) = check(world, place, kind, &fate, &places, outcome).await?;
        outcome.count(format!("{}: {what}", kind.name), done);
        if !stays {
            world.cluster.replace(place).await?;
        }
        world.cluster.ready().await?;
        world.load.shared.set_urls(world.cluster.urls());
        world.load.resume();
        outcome.event("rounds", done, silence);
    }
    Ok(())
}

/// Writes until there are enough sealed segments.
async fn fill_segments(world: &mut World) -> Result<()> {
    world.load.heavy(true);
    let sealed = KINDS[0];
    loop {
        world.load.grows_by(200).await?;
        let mut least = usize::MAX;
        for node in world.cluster.nodes.values() {
            least = least.min(files(&node.data_dir(), &node.key_dir(), sealed)?.len());
        }
        if least >= SEALED_MIN {
            break;
        }
    }
    world.load.heavy(false);
    Ok(())
}

/// Kills or terminates a node, at random.
async fn stop(world: &mut World, place: u64) -> Result<()> {
    match world.rng.random_bool(0.5) {
        true => world.cluster.node_mut(place)?.kill(),
        false => world.cluster.node_mut(place)?.terminate().await,
    }
}

/// Flips bytes, or cuts one file short. Returns the number of damaged places, and the places.
fn damage(
    world: &mut World,
    place: u64,
    kind: FileKind,
    flips: u64,
    cut: bool,
) -> Result<(u64, Vec<String>)> {
    let node = world.cluster.node(place)?;
    let files = files(&node.data_dir(), &node.key_dir(), kind)?;
    if files.is_empty() {
        return Ok((0, Vec::new()));
    }
    let mut places = Vec::new();
    if cut {
        let file = world.rng.random_range(0..files.len());
        places.push(truncate(&files[file], &mut world.rng)?);
        return Ok((1, places));
    }
    for _ in 0..flips {
        let file = world.rng.random_range(0..files.len());
        places.push(flip(&files[file], &mut world.rng)?);
    }
    Ok((flips, places))
}

/// Waits until a damaged node has ended or is ready, and reads all its data.
async fn fate(world: &mut World, place: u64) -> Result<Fate> {
    let began = Instant::now();
    loop {
        if world.cluster.node_mut(place)?.ended()?.is_some() {
            return Ok(Fate::Refused(world.cluster.node(place)?.said_since_start()));
        }
        let health = world.cluster.health(place).await;
        if health.is_some_and(|health| health.reason.is_none()) {
            break;
        }
        if began.elapsed() > STARTS_WITHIN {
            let client = world.cluster.node(place)?.client(&world.cluster.network)?;
            let reason = client.health().await.err().map(|error| error.to_string());
            world.cluster.node_mut(place)?.kill()?;
            return Ok(Fate::Refused(format!("not ready: {}", reason.unwrap_or_default())));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    world.record().check()?;
    match serves(world, place).await? {
        None => Ok(Fate::Serves),
        Some(why) => Ok(Fate::Withheld(why)),
    }
}

/// Reads through this node all that was verified before. Returns the error if some of it is refused. Anything changed
/// is a violation.
async fn serves(world: &mut World, place: u64) -> Result<Option<String>> {
    let name = format!("node {place}, damaged,");
    let client = world.cluster.node(place)?.client(&world.cluster.network)?;
    let mut progress = Progress::default();
    while progress.next < world.verified.next {
        let limit = PAGE.min(world.verified.next - progress.next);
        match client.entries(progress.next).limit(limit).send().await {
            Ok(page) => {
                for entry in &page.entries {
                    world.record().hold(&mut progress, place, entry)?;
                }
            }
            Err(error) => return Ok(Some(error.to_string())),
        }
    }
    let (root, expected) = (progress.frontier.root(), world.verified.frontier.root());
    if root != expected {
        return violation(format!("{name} gives entries with the root {root}, not {expected}"));
    }
    // Checks the newest version of every key, which comes from the index.
    for writer in 0..world.record().writers() {
        let keys: Vec<_> = (0..SLOTS).map(|n| Operation { writer, n }.key()).collect();
        let id = world.record().invoked(writer, Request::Read(Read::many(keys.clone())));
        let read = match client.get_many(keys).send().await {
            Ok(read) => read,
            Err(error) => return Ok(Some(error.to_string())),
        };
        let seen = |it: &EntryView| Seen::value(it.index, &it.value_bytes().unwrap_or_default());
        let saw = read.entries.iter().map(|key| key.entry.as_ref().map(seen));
        world.record().answered(id, &format!("node {place}"), saw.collect());
        world.record().check()?;
    }
    // Checks all versions of every key. They are in parts of the index that the newest version does not need.
    for writer in 0..world.record().writers() {
        for n in 0..SLOTS {
            let due = world.record().versions(writer, n, world.verified.next);
            let key = Operation { writer, n }.key();
            let mut found = match versions(&client, &key).await {
                Ok(found) => found,
                Err(error) => return Ok(Some(error.to_string())),
            };
            found.retain(|index| *index < world.verified.next);
            if found != due {
                return violation(format!(
                    "{name} has versions {found:?} of key `{key}`, and {due:?} were acknowledged"
                ));
            }
        }
    }
    let (old, new) = (world.verified.next / 2, world.verified.next);
    match client.consistency(TreeSize::new(old), TreeSize::new(new)).await {
        Ok(proof) if proof.new_root_hash == HexHash::from(expected) => Ok(None),
        Ok(proof) => violation(format!(
            "{name} says the root at {new} is {}, not {expected}",
            proof.new_root_hash
        )),
        Err(error) => Ok(Some(error.to_string())),
    }
}

/// Leaf indexes of all versions that a node has of a key, newest first.
async fn versions(client: &Client, key: &str) -> std::result::Result<Vec<u64>, Error> {
    let mut found = Vec::new();
    let mut request = client.history(key).limit(PAGE);
    loop {
        let page = match request.clone().send().await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => return Ok(found),
            page => page?,
        };
        found.extend(page.versions.iter().map(|version| version.index));
        match page.next {
            Some(next) => request = request.cursor(next),
            None => return Ok(found),
        }
    }
}

/// Checks what a damaged node does. Returns the words to count it under, and whether it can stay.
async fn check(
    world: &mut World,
    place: u64,
    kind: FileKind,
    fate: &Fate,
    places: &[String],
    outcome: &mut Outcome,
) -> Result<(&'static str, bool)> {
    let show = |what: &str, said: &str| {
        let said = said.trim().lines().rev().take(3).collect::<Vec<_>>().join(" | ");
        eprintln!(
            "  {} ({} places, first {:?}): {what}: {said}",
            kind.name,
            places.len(),
            places.first()
        );
    };
    match fate {
        Fate::Refused(said) if names(said, kind) => {
            let what = "refused, naming it";
            show(what, said);
            Ok((what, false))
        }
        Fate::Refused(said) => violation(format!(
            "node {place} refuses to start without naming what is damaged, {:?} in its {}: {}",
            places.first(),
            kind.name,
            said.trim().lines().last().unwrap_or_default()
        )),
        Fate::Withheld(why) => {
            let began = Instant::now();
            while began.elapsed() < REPAIRS_WITHIN {
                tokio::time::sleep(Duration::from_millis(200)).await;
                if world.cluster.node_mut(place)?.ended()?.is_some() {
                    break;
                }
                if serves(world, place).await?.is_none() {
                    eprintln!("  {}: repaired itself in {:.1?}", kind.name, began.elapsed());
                    outcome.count("ms of repair in total", began.elapsed().as_millis() as u64);
                    return Ok(("withheld, then repaired by itself", true));
                }
            }
            if world.cluster.node_mut(place)?.ended()?.is_some() {
                let said = world.cluster.node(place)?.said_since_start();
                show("withheld, then ended", &said);
                return Ok(("withheld, then ended", false));
            }
            if !why.contains(ErrorCode::Damaged.as_str()) {
                return violation(format!(
                    "node {place} withholds what is damaged in its {} with another error: {why}",
                    kind.name
                ));
            }
            let what = "withheld as damaged";
            show(what, why);
            Ok((what, false))
        }
        Fate::Serves => {
            // It serves all data, but damage may still be on the disk.
            let said = world.cluster.node(place)?.said_since_start();
            world.cluster.node_mut(place)?.terminate().await?;
            match world.audit(place)? {
                Ok(_) => {
                    world.cluster.start_node(place)?;
                    let words = ["repair", "rebuil", "resync"];
                    let repaired = words.iter().any(|word| said.to_lowercase().contains(word));
                    Ok((if repaired { "repaired by itself" } else { "harmless" }, true))
                }
                Err(finding) => {
                    show("serves what is right, but the audit finds it", &finding);
                    Ok(("served right, damage left on disk", false))
                }
            }
        }
    }
}

/// Whether an error names the damaged file, or its kind.
fn names(said: &str, kind: FileKind) -> bool {
    let said = said.to_lowercase();
    let words: &[&str] = match kind.name {
        "sealed segment" | "open segment" => &["segment", ".seg", "log/", "frame"],
        "tree" => &["tree"],
        "index" => &["index"],
        "keys" => &["key", ".pem", "cluster.toml", "certificate"],
        "last-signed" => &["last-signed", "last signed"],
        "vote" => &["vote"],
        "watermarks" => &["watermark"],
        _ => &["manifest"],
    };
    words.iter().any(|word| said.contains(word))
}

/// Damages a different segment on every node while all are stopped.
pub async fn helical(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    fill_segments(world).await?;
    while outcome.injected < count {
        world.verify().await?;
        world.load.pause().await?;
        let places = world.cluster.running();
        for place in &places {
            world.cluster.node_mut(*place)?.terminate().await?;
        }
        let turn = world.rng.random_range(0..places.len());
        for (number, place) in places.iter().enumerate() {
            let node = world.cluster.node(*place)?;
            let mut segments = files(&node.data_dir(), &node.key_dir(), KINDS[0])?;
            segments.truncate(SEALED_MIN);
            let part = (number + turn) % places.len();
            let file = segments.get(part).ok_or(Trouble::Harness("too few segments".into()))?;
            outcome.count("packed files damaged", count_compressed(std::slice::from_ref(file)));
            let said = flip(file, &mut world.rng)?;
            eprintln!("  node {place}: {said}");
        }
        world.record().listen();
        for place in &places {
            world.cluster.start_node(*place)?;
        }
        let repaired = all_serve(world, &places).await?;
        world.load.resume();
        match repaired {
            true => outcome.event("repaired by themselves", 1, world.record().longest_silence()),
            false => {
                outcome.event("withheld, not repaired", 1, world.record().longest_silence());
                // No node has a whole copy, so none can be replaced: only a backup helps.
                world.abandoned = true;
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Waits until every node serves all data unchanged. Returns `false` if one does not in time.
async fn all_serve(world: &mut World, places: &[u64]) -> Result<bool> {
    let began = Instant::now();
    let mut left = places.to_vec();
    while let Some(place) = left.last().copied() {
        match fate(world, place).await? {
            Fate::Serves => {
                left.pop();
            }
            Fate::Refused(why) => {
                eprintln!(
                    "  node {place} refused: {}",
                    why.trim().lines().last().unwrap_or_default()
                );
                return Ok(false);
            }
            Fate::Withheld(why) if began.elapsed() > REPAIRS_WITHIN => {
                eprintln!("  node {place} withholds: {why}");
                return Ok(false);
            }
            Fate::Withheld(_) => tokio::time::sleep(Duration::from_millis(300)).await,
        }
    }
    Ok(true)
}
