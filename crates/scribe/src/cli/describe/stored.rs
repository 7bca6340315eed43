//! Reads and updates the ledger's list of descriptions.

use scribe_client::erasure_list::{entries, is_open, overlaps};
use scribe_client::wire::{Kind, StreamDescription, Version};
use scribe_client::{Client, ErrorCode, Keys};
use scribe_proof::author::Author;
use scribe_proof::description::{Description, Descriptions, LIST_KEY};

use crate::cli::output::{Failure, say, show_key};

/// How often the list is read again because another command has changed it meanwhile.
const ATTEMPTS_MAX: usize = 20;

/// A list that a principal writes would stop all described queries.
pub(super) async fn expect_operator(client: &Client) -> Result<(), Failure> {
    let caller = client.access_self().await?;
    if caller.operator || caller.principal.is_none() && !caller.closed {
        return Ok(());
    }
    Err(Failure::user("only operators can change descriptions")
        .hint("run the command on a member's machine, with --key-dir DIR or --server unix:KEY_DIR/operator.sock"))
}

/// The last version of the list that no principal wrote.
pub(super) struct StoredList {
    list: Descriptions,
    /// The newest version, unless it is a delete. A write is conditional on it.
    current: Option<u64>,
    /// Whether queries use `list` now.
    is_in_use: bool,
}

fn is_by_principal(version: &Version) -> bool {
    version.author.as_ref().is_some_and(|author| Author::of(author.as_bytes()).is_principal())
}

impl StoredList {
    pub(super) async fn read(client: &Client) -> Result<StoredList, Failure> {
        let mut page = match client.history(LIST_KEY).send().await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => {
                return Ok(StoredList {
                    list: Descriptions::default(),
                    current: None,
                    is_in_use: true,
                });
            }
            page => page?,
        };
        let newest = page.versions.first().cloned();
        while let Some(cursor) =
            page.next.as_ref().filter(|_| page.versions.iter().all(is_by_principal))
        {
            page = client.history(LIST_KEY).cursor(cursor).send().await?;
        }
        let mut is_in_use = !newest.as_ref().is_some_and(is_by_principal);
        if !is_in_use {
            say(format_args!(
                "warning: a principal wrote the newest version of {LIST_KEY}; continuing from the last version that no principal wrote"
            ));
        }
        let list = match page.versions.iter().find(|version| !is_by_principal(version)) {
            Some(Version { erased_by: Some(_), .. }) => {
                say(
                    "warning: the earlier descriptions were erased, so every stream must be described again",
                );
                is_in_use = false;
                Descriptions::default()
            }
            Some(found) if found.kind == Kind::Put => list_at(client, found.index).await?,
            _ => Descriptions::default(),
        };
        let current = newest.filter(|it| it.kind == Kind::Put).map(|it| it.index);
        Ok(StoredList { list, current, is_in_use })
    }

    /// The list with the description of `keys` replaced, or removed if `new` is `None`.
    pub(super) fn with(
        &self,
        keys: &str,
        new: Option<&StreamDescription>,
    ) -> Result<Descriptions, Failure> {
        let mut all = StreamDescription::list_of(&self.list);
        all.retain(|it| it.keys != keys);
        all.extend(new.cloned());
        StreamDescription::validate(&all).map_err(|error| {
            Failure::user(format!("the description was not stored: {error}"))
                .hint("one description of a prefix ending in / covers all streams under it; --remove removes a description")
        })
    }

    /// Stores that list. Returns the former description of `keys`, and the new list.
    pub(super) async fn replace(
        mut self,
        client: &Client,
        keys: &str,
        new: Option<&StreamDescription>,
    ) -> Result<(Option<Description>, Descriptions), Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let (former, list) =
                (self.list.iter().find(|it| it.keys() == keys).cloned(), self.with(keys, new)?);
            if former.is_none() && new.is_none() {
                return Err(Failure::user(format!(
                    "{} has no description of its own",
                    show_key(keys.as_bytes())
                ))
                .hint("`scribe describe ''` prints all descriptions"));
            }
            if list == self.list && self.is_in_use {
                return Ok((former, list));
            }
            let put = client.put(LIST_KEY, list.to_json()).content_type("application/json");
            let put = match self.current {
                Some(index) => put.if_index(index),
                None => put.if_absent(),
            };
            match put.send().await {
                Err(error) if error.code() == Some(ErrorCode::ConditionFailed) => {
                    self = StoredList::read(client).await?
                }
                written => return Ok(written.map(|_| (former, list))?),
            }
        }
        Err(Failure::unexpected(format!(
            "the description was not stored, because {LIST_KEY} keeps changing"
        ))
        .hint(format!("`scribe history {LIST_KEY}` shows who writes it")))
    }
}

async fn list_at(client: &Client, index: u64) -> Result<Descriptions, Failure> {
    let value = client.get(LIST_KEY).index(index).send().await?.map(|value| value.bytes);
    Descriptions::parse(&value.unwrap_or_default()).map_err(|error| {
        Failure::user(format!("the descriptions in {LIST_KEY} are malformed: {error}"))
            .hint(format!("to start a new list, run `scribe delete {LIST_KEY}` as an operator; its history keeps the earlier ones"))
    })
}

/// Retention erases current values too.
pub(super) async fn warn_of_retention(client: &Client) {
    let covering = async |action| {
        let (mut all, _) = entries(client, Some(action)).await.ok()?;
        all.retain(|rule| is_open(rule) && overlaps(rule, &Keys::one(LIST_KEY.as_bytes())));
        Some(all)
    };
    if covering("retain").await.is_some_and(|rules| !rules.is_empty())
        && !covering("hold")
            .await
            .is_some_and(|holds| holds.iter().any(|hold| hold.age_ms.is_none()))
    {
        say(format_args!(
            "warning: a retention rule covers {LIST_KEY}, so it will erase the descriptions\n\
             hint: to keep them, run `scribe hold add {LIST_KEY}`"
        ));
    }
}

/// Says what the nodes may fetch for a new description, because reading an archive can cost money.
pub(super) async fn note_archive_reads(client: &Client) {
    let metrics = client.metrics().await.unwrap_or_default();
    let evicted = metrics
        .lines()
        .find_map(|line| line.strip_prefix("scribe_column_evicted_bytes ")?.parse::<u64>().ok());
    if let Some(bytes) = evicted.filter(|bytes| *bytes > 0) {
        say(format_args!(
            "note: each node will read the evicted segments that lack columns for this description from the archive, \
             once: at most {} before compression",
            indicatif::HumanBytes(bytes)
        ));
    }
}
