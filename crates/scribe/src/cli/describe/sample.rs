//! The newest events of a stream, and the fields that they have.

use std::collections::{BTreeMap, BTreeSet};

use scribe_client::wire::QueryEntry;
use scribe_client::{Client, QueryRequest};
use scribe_proof::Metadata;
use scribe_proof::filter::{Content, Field, Version};
use scribe_proof::readable;

use crate::cli::common::searching::filter::Decoded;
use crate::cli::output::{Failure, show_key};

const EVENTS_MAX: usize = 1_000;
const BYTES_MAX: u64 = 64 << 20;
/// Erased versions and other keys are passed over, but only so many.
const VERSIONS_READ_MAX: usize = 20_000;
/// Some logs use IDs as member names.
const FIELDS_MAX: usize = 10_000;
/// As many strings inside each other as a described query enters.
const STRINGS_MAX: usize = 3;
const EXAMPLE_LENGTH_MAX: usize = 60;
const KEYS_NAMED_MAX: usize = 10;

/// Puts with a value, newest first.
pub(super) struct Sample {
    events: Vec<QueryEntry>,
    /// Whether the search reached the oldest version.
    pub(super) has_read_all: bool,
}

/// A field of the sampled events.
pub(super) struct SampledField {
    pub(super) field: Field,
    /// The number of events with a scalar there.
    pub(super) events: u64,
    /// The newest scalar that is not empty, if there is one.
    pub(super) example: String,
}

impl Sample {
    pub(super) async fn read(
        client: &Client,
        keys: &str,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Sample, Failure> {
        Sample::newest(client, keys, EVENTS_MAX, is_wanted).await
    }

    /// At most `count` events.
    pub(super) async fn newest(
        client: &Client,
        keys: &str,
        count: usize,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Sample, Failure> {
        let mut pages = client.query(&QueryRequest::new(keys, "@kind:put")?).without_summary();
        let (mut events, mut read, mut bytes) = (Vec::new(), 0, 0);
        let mut has_read_all = false;
        while events.len() < count && read < VERSIONS_READ_MAX && bytes < BYTES_MAX {
            let Some(page) = pages.next(read.clamp(count, EVENTS_MAX) as u64).await? else {
                has_read_all = true;
                break;
            };
            read += page.entries.len();
            for entry in page.entries {
                let decoded = Decoded::new(&entry)?;
                if let Content::Value(value, _) = decoded.version().content
                    && is_wanted(decoded.version().key)
                {
                    bytes += value.len() as u64;
                    events.push(entry);
                }
            }
        }
        events.truncate(count);
        Ok(Sample { events, has_read_all })
    }

    pub(super) fn len(&self) -> u64 {
        self.events.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Calls `visit` with each event.
    pub(super) fn map<T>(&self, mut visit: impl FnMut(&Version<'_>) -> T) -> Vec<T> {
        // Each was decoded once already.
        self.events
            .iter()
            .filter_map(|entry| Some(visit(&Decoded::new(entry).ok()?.version())))
            .collect()
    }

    pub(super) fn values(&self) -> Vec<Vec<u8>> {
        self.events.iter().filter_map(|event| event.entry.value_bytes().ok()).collect()
    }

    pub(super) fn keys(&self) -> BTreeSet<String> {
        BTreeSet::from_iter(self.map(|event| show_key(event.key)))
    }

    pub(super) fn keys_in_words(&self) -> String {
        let keys = self.keys();
        let more = if keys.len() > KEYS_NAMED_MAX { ", and more" } else { "" };
        Vec::from_iter(keys.into_iter().take(KEYS_NAMED_MAX)).join(", ") + more
    }

    /// All fields, in the order in which the newest events have them.
    pub(super) fn fields(&self) -> Vec<SampledField> {
        let (mut all, mut positions) = (Vec::<SampledField>::new(), BTreeMap::new());
        self.map(|event| {
            let mut counted = BTreeSet::new();
            for (field, text) in scalars_of(event, STRINGS_MAX) {
                let name = field.to_string();
                if all.len() < FIELDS_MAX && !positions.contains_key(&name) {
                    positions.insert(name.clone(), all.len());
                    all.push(SampledField { field, events: 0, example: String::new() });
                }
                let Some(at) = positions.get(&name).copied() else { continue };
                all[at].events += u64::from(counted.insert(at));
                if all[at].example.is_empty() {
                    all[at].example = text;
                }
            }
        });
        all
    }
}

/// Each scalar with its field. A string that contains JSON is replaced by its parts.
fn scalars_of(event: &Version<'_>, strings_left: usize) -> Vec<(Field, String)> {
    let mut found = Vec::new();
    let is_json = event.each_text(&mut String::new(), &mut |is_metadata, name, text| {
        let field = if is_metadata {
            Field::Metadata(name.to_owned())
        } else {
            Field::Path(name.to_owned())
        };
        found.push((field, text.to_owned()));
    });
    let mut all = Vec::new();
    for (field, text) in found {
        let parts = match &field {
            Field::Path(_) if !is_json => continue,
            Field::Path(path) if strings_left > 0 && text.trim_start().starts_with(['{', '[']) => {
                let metadata = Metadata::default();
                let inner =
                    Version::new(event.key, b"", 0, Content::Value(text.as_bytes(), &metadata));
                let parts = scalars_of(&inner, strings_left - 1).into_iter();
                Vec::from_iter(parts.map(|(field, text)| {
                    (Field::Path(format!("{path}.{}", name_of(&field))), text)
                }))
            }
            _ => Vec::new(),
        };
        if parts.is_empty() {
            all.push((field, text));
        }
        all.extend(parts);
    }
    all
}

/// A field's name as a flag takes it, without the quotes that a filter would need.
pub(super) fn name_of(field: &Field) -> String {
    match field {
        Field::Path(path) if Field::parse(path).as_ref() == Ok(field) => path.clone(),
        _ => field.to_string(),
    }
}

/// A sampled scalar for a terminal.
pub(super) fn shown(text: &str) -> String {
    match text.char_indices().nth(EXAMPLE_LENGTH_MAX) {
        Some((end, _)) => readable::line(&text[..end]) + "…",
        None => readable::line(text),
    }
}

pub(super) fn no_events(keys: &str) -> String {
    format!("{} has no events", show_key(keys.as_bytes()))
}

pub(super) fn slash_hint(keys: &str) -> &'static str {
    match keys.ends_with('/') {
        true => "a name that ends in / means the keys under it; a stream's name has no trailing /",
        false => "check the name with `scribe list`; for all keys under it, add a trailing /",
    }
}
