//! Reads from the ledger, without proofs.

use scribe_client::wire::{At, EntryView, ErasureAction, KEYS_GET_MAX, Kind, PrevView};
use scribe_client::{Client, ErrorCode};
use serde::de::DeserializeOwned;

use crate::error::{Error, Result};
use crate::name::Name;
use crate::position::{FORMAT, POSITION, Position};
use crate::row::is_stand_in;
use crate::spelled::{self, Spelled};

pub(crate) fn parse<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T> {
    serde_json::from_slice(value).map_err(|error| {
        Error::input(format!(
            "`{key}` must be a value of `scribe postgres`, found another: {error}"
        ))
        .hint("the keys under NAME/ belong to the follower; choose another --name")
    })
}

/// One of the connector's own values, and its leaf index. `None` also if it is erased.
pub(crate) async fn read<T: DeserializeOwned>(
    client: &Client,
    key: &str,
) -> Result<Option<(T, u64)>> {
    let Some(value) = unless_erased(client.get(key).send().await)? else { return Ok(None) };
    Ok(Some((parse(key, &value.bytes)?, value.head.index)))
}

/// The version at this index of one of the connector's own values. `None` if it is erased.
pub(crate) async fn read_at<T: DeserializeOwned>(
    client: &Client,
    key: &str,
    index: u64,
) -> Result<Option<T>> {
    match Value::of(client.entry(index).send().await?)? {
        Value::Present(value) => parse(key, &value).map(Some),
        Value::Absent | Value::Erased(_) => Ok(None),
    }
}

/// The leaf indexes of a key's puts, the newest first, as long as `goes_on` holds for index and time.
pub(crate) async fn puts(
    client: &Client,
    key: &str,
    mut goes_on: impl FnMut(u64, u64) -> bool,
) -> Result<Vec<u64>> {
    let (mut request, mut indexes) = (client.history(key), Vec::new());
    loop {
        let page = match request.send().await {
            Err(error) if error.is_not_found() => return Ok(indexes),
            page => page?,
        };
        for version in page.versions.iter().filter(|version| version.kind != Kind::Delete) {
            if !goes_on(version.index, version.timestamp_ms) {
                return Ok(indexes);
            }
            indexes.push(version.index);
        }
        let Some(cursor) = page.next else { return Ok(indexes) };
        request = client.history(key).cursor(cursor);
    }
}

pub(crate) async fn position(client: &Client, name: &Name) -> Result<Option<(Position, u64)>> {
    match read::<Position>(client, &name.key(POSITION)).await? {
        Some((position, _)) if position.format > FORMAT => {
            Err(Error::other(format!("a newer version of scribe has followed `{name}`"))
                .hint("use that version"))
        }
        position => Ok(position),
    }
}

/// What is left of a position or a schema that an erasure has taken.
pub(crate) struct Recalled<T> {
    /// `None` if no tombstones spell it.
    pub value: Option<T>,
    /// The version that the next one follows; `None` if the key is deleted.
    pub index: Option<u64>,
}

/// `None` if no erasure has taken the newest version.
pub(crate) async fn recall<T: Spelled>(
    client: &Client,
    name: &Name,
) -> Result<Option<Recalled<T>>> {
    let Some((index, is_deleted)) = taken(client, &name.key(T::KEY)).await? else {
        return Ok(None);
    };
    let value = spelled::read(client, name, index).await?;
    Ok(Some(Recalled { value, index: (!is_deleted).then_some(index) }))
}

/// The stored value, or else what is left of an erased one.
pub(crate) async fn or_recalled<T: Spelled>(
    stored: Option<(T, u64)>,
    client: &Client,
    name: &Name,
) -> Result<Option<T>> {
    match stored {
        Some((value, _)) => Ok(Some(value)),
        None => Ok(recall(client, name).await?.and_then(|recalled| recalled.value)),
    }
}

/// What the ledger has for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value<T = Vec<u8>> {
    /// No version, or a tombstone.
    Absent,
    Present(T),
    Erased(Erased),
}

/// A key's last value is erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Erased {
    /// Leaf index of that put.
    pub index: u64,
    /// That of the erase entry. `None` while there is only the tombstone, which an erasure writes first.
    pub by: Option<u64>,
    /// Whether the erasure has also deleted the key.
    pub is_deleted: bool,
}

impl<T> From<Option<T>> for Value<T> {
    fn from(value: Option<T>) -> Value<T> {
        value.map_or(Value::Absent, Value::Present)
    }
}

impl Value {
    pub(crate) fn of(entry: EntryView) -> Result<Value> {
        match entry {
            EntryView { kind: Kind::Delete, .. } => Ok(Value::Absent),
            EntryView { index, erased_by: Some(by), .. } => {
                Ok(Value::Erased(Erased { index, by: Some(by), is_deleted: false }))
            }
            EntryView { value: Some(text), .. } => Ok(Value::Present(text.into_bytes())),
            entry => entry
                .value_bytes()
                .map(Value::Present)
                .map_err(|error| Error::other(format!("entry {}: {error}", entry.index))),
        }
    }

    /// A value that another writer made may be no text. It then equals no row. A stand-in counts as erased.
    pub(crate) fn into_text(self) -> Value<String> {
        match self {
            Value::Absent => Value::Absent,
            Value::Present(value) => match String::from_utf8(value).unwrap_or_default() {
                text if is_stand_in(&text) => {
                    Value::Erased(Erased { index: 0, by: None, is_deleted: false })
                }
                text => Value::Present(text),
            },
            Value::Erased(erased) => Value::Erased(erased),
        }
    }
}

/// The version that a tombstone names as its previous one. An erasure's tombstones do so, and the connector's do not.
fn deleted_version(entry: &EntryView) -> Option<u64> {
    match (entry.kind, entry.prev) {
        (Kind::Delete, PrevView::Version(index)) => Some(index),
        _ => None,
    }
}

/// The put that an erasure has taken from a key, and whether it has deleted the key. The tombstone comes first, so the
/// put may not be erased yet.
pub(crate) async fn taken(client: &Client, key: &str) -> Result<Option<(u64, bool)>> {
    let latest = Values::new().entries(client, &[key], None).await?.pop().flatten();
    Ok(latest.and_then(|latest| match latest.erased_by {
        Some(_) => Some((latest.index, false)),
        None => deleted_version(&latest).map(|index| (index, true)),
    }))
}

/// False if the ledger has no erasure of keys that the token may read.
pub(crate) async fn may_have_erasures(client: &Client) -> Result<bool> {
    let page = client.erasures(0).action(ErasureAction::Erase).limit(1).send().await?;
    Ok(!page.erasures.is_empty() || page.next.is_some())
}

/// The leaf's time of a key's value; `None` if it has none, or if that is erased.
pub(crate) async fn written_ms(client: &Client, key: &str) -> Result<Option<u64>> {
    let head = unless_erased(client.head(key).send().await)?;
    Ok(head.map(|head| head.timestamp_ms))
}

/// Takes an erased value for none.
pub(crate) fn unless_erased<T>(read: Result<Option<T>, impl Into<Error>>) -> Result<Option<T>> {
    match read.map_err(Into::into) {
        Err(error) if error.is_erased() => Ok(None),
        read => read,
    }
}

/// Reads many keys at once, as far as their values fit into one response.
pub(crate) struct Values {
    /// How many keys to ask for.
    count: usize,
}

impl Values {
    pub(crate) fn new() -> Values {
        Values { count: KEYS_GET_MAX }
    }

    /// The values of the first keys: at least one, unless there is no key.
    pub(crate) async fn first<K: AsRef<[u8]>>(
        &mut self,
        client: &Client,
        keys: &[K],
        at: Option<u64>,
    ) -> Result<Vec<Value>> {
        let entries = self.entries(client, keys, at).await?;
        let deleted = |(place, entry): (usize, &Option<EntryView>)| {
            let tombstone = entry.as_ref()?;
            Some((tombstone.index, deleted_version(tombstone)?, place))
        };
        let mut deleted: Vec<_> = entries.iter().enumerate().filter_map(deleted).collect();
        let values = entries.into_iter().map(|entry| entry.map_or(Ok(Value::Absent), Value::of));
        let mut values = values.collect::<Result<Vec<_>>>()?;
        // Before the oldest tombstone, its key has the deleted version. So have most keys of the same erasure.
        deleted.sort_unstable();
        while let Some(&(oldest, ..)) = deleted.first() {
            let asked: Vec<_> = deleted.iter().map(|(.., place)| &keys[*place]).collect();
            let mut before = self.entries(client, &asked, Some(oldest)).await?.into_iter();
            deleted.retain(|&(tombstone, index, place)| {
                let found = before.next().flatten().filter(|found| found.index == index);
                if let Some(by) = found.as_ref().map(|found| found.erased_by) {
                    values[place] = Value::Erased(Erased { index, by, is_deleted: true });
                }
                found.is_none() && tombstone != oldest
            });
        }
        Ok(values)
    }

    /// For each key: whether its newest put is erased, also if tombstones follow. `None` if it has no put.
    pub(crate) async fn are_last_puts_erased(
        &mut self,
        client: &Client,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<bool>>> {
        type Found = Option<EntryView>;
        let tombstone = |entry: &Found| {
            let version = entry.as_ref()?;
            (version.kind == Kind::Delete).then_some(version.index)
        };
        let has_value = |entry: &Found| {
            let version = entry.as_ref().filter(|entry| entry.erased_by.is_none());
            version.is_some_and(|it| {
                it.kind != Kind::Delete && !it.value.as_deref().is_some_and(is_stand_in)
            })
        };
        let mut all = Vec::new();
        while all.len() < keys.len() {
            let rest = &keys[all.len()..];
            let latest = self.entries(client, rest, None).await?;
            // One request rules most deleted keys out: an erasure of a row takes its earlier versions, too.
            let mut earlier = Vec::new();
            if let Some(oldest) = latest.iter().filter_map(tombstone).min() {
                earlier = self.entries(client, &rest[..latest.len()], Some(oldest)).await?;
            }
            let count = if earlier.is_empty() { latest.len() } else { earlier.len() };
            for (at, mut entry) in latest.into_iter().enumerate().take(count) {
                if tombstone(&entry).is_some() && has_value(&earlier[at]) {
                    entry = earlier[at].take();
                }
                while let Some(index) = tombstone(&entry) {
                    entry =
                        self.entries(client, &rest[at..=at], Some(index)).await?.pop().flatten();
                }
                all.push(entry.is_some().then(|| !has_value(&entry)));
            }
        }
        Ok(all)
    }

    /// The latest versions of the first keys.
    async fn entries<K: AsRef<[u8]>>(
        &mut self,
        client: &Client,
        keys: &[K],
        at: Option<u64>,
    ) -> Result<Vec<Option<EntryView>>> {
        /// Bytes of values that a response should have.
        const WANTED: u64 = 2 << 20;
        while !keys.is_empty() {
            let keys = &keys[..keys.len().min(self.count)];
            let mut request = client.get_many(keys);
            if let Some(size) = at {
                request = request.at(At::Size(size));
            }
            let entries = match request.send().await {
                Err(error) if error.code() == Some(ErrorCode::BodyTooLarge) && keys.len() > 1 => {
                    self.count = keys.len().div_ceil(16);
                    continue;
                }
                response => response?.entries,
            };
            if entries.len() != keys.len() {
                return Err(Error::other("the ledger returns other keys than it was asked for"));
            }
            let bytes: u64 =
                entries.iter().flat_map(|one| &one.entry).map(|entry| entry.value_length).sum();
            let fitting = (WANTED * keys.len() as u64 / bytes.max(1)) as usize;
            self.count = fitting.clamp(1, (self.count * 2).min(KEYS_GET_MAX));
            return Ok(entries.into_iter().map(|one| one.entry).collect());
        }
        Ok(Vec::new())
    }
}

/// The keys with a value under a prefix, page by page, as they were at the first page.
pub(crate) struct Keys {
    prefix: String,
    cursor: Option<String>,
    /// The tree size of the first page.
    pub at: Option<u64>,
    has_begun: bool,
}

impl Keys {
    pub(crate) fn new(prefix: &str) -> Keys {
        Keys { prefix: prefix.to_owned(), cursor: None, at: None, has_begun: false }
    }

    /// As they were at this tree size.
    pub(crate) fn at(prefix: &str, size: u64) -> Keys {
        Keys { at: Some(size), ..Keys::new(prefix) }
    }

    /// Empty only at the end.
    pub(crate) async fn next_page(&mut self, client: &Client) -> Result<Vec<Vec<u8>>> {
        while !self.has_begun || self.cursor.is_some() {
            let mut request = client.list().prefix(&self.prefix).limit(KEYS_GET_MAX as u64);
            if let Some(cursor) = &self.cursor {
                request = request.cursor(cursor);
            } else if let Some(size) = self.at {
                request = request.at(At::Size(size));
            }
            let page = request.send().await?;
            self.has_begun = true;
            (self.cursor, self.at) = (page.next, self.at.or(Some(page.tree_size)));
            if !page.keys.is_empty() {
                return page.keys.iter().map(|key| key.key_bytes().map_err(Error::other)).collect();
            }
        }
        Ok(Vec::new())
    }
}
