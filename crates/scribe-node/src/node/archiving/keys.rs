//! The leader chooses the key for new objects of an encrypted archive. Any member may lead next, or evict a segment, so
//! a new key is used only once all of them have it.

use std::time::Duration;

use super::Archiving;
use crate::archive::keyring::{KeyId, Keyring, show_ids};
use crate::archive::{Bucket, BucketError};
use crate::consensus::Leadership;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::{Feature, MemberStatus};

const INTERVAL: Duration = Duration::from_secs(1);
/// An attempt may list the whole archive.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const SAME_HINT: &str = "give each member the same `archive_key_file`, and send it SIGHUP. If a member had a wrong key, restart that member";

#[derive(Debug, thiserror::Error)]
enum KeyChoiceError {
    /// None of this node's keys is in use or known to all members. An operator must distribute one.
    #[error("{0}")]
    NoCommonKey(String),
    #[error(transparent)]
    Bucket(#[from] BucketError),
}

pub(crate) struct ChooseKey;

impl Duty<Archiving> for ChooseKey {
    const NAME: &'static str = "archive key";

    async fn step(&mut self, archiving: &Archiving) -> Step {
        let Some(archive) = &archiving.state.archive else { return Ok(Wake::never()) };
        let bucket = &archive.options.bucket;
        let Some(keys) = bucket.keys() else { return Ok(Wake::never()) };
        let (mut pause, new_leadership) = (INTERVAL, archiving.base.new_leadership());
        if !matches!(*archiving.base.leadership.borrow(), Leadership::Leading { .. }) {
            // Other leaders may go on to a newer key.
            keys.choose(None);
        } else if let Err(error) = archiving.choose_archive_key(bucket, keys).await {
            let error = match error {
                KeyChoiceError::NoCommonKey(message) => {
                    pause = RETRY_PAUSE;
                    BucketError::new(message).with_hint(SAME_HINT)
                }
                KeyChoiceError::Bucket(error) => error,
            };
            archive.fails(&error.into());
        }
        Ok(Wake::after(pause).or(new_leadership))
    }
}

/// The first of the leader's keys that is in use already, or that all members have. A member that does not answer has
/// `None`. It holds up a change of key, but not the begin of an archive.
fn choose(own: &[KeyId], in_use: Option<KeyId>, members: &[Option<Vec<KeyId>>]) -> Option<KeyId> {
    let has = |member: &Option<Vec<KeyId>>, id| match member {
        Some(ids) => ids.contains(id),
        None => in_use.is_none(),
    };
    own.iter().find(|id| Some(**id) == in_use || members.iter().all(|one| has(one, id))).copied()
}

fn ids_of(member: &MemberStatus) -> Option<Vec<KeyId>> {
    Some(member.status.as_ref().ok()?.archive_keys.iter().copied().map(KeyId).collect())
}

impl Archiving {
    /// The ids of the keys that this node has for the archive, the newest first.
    pub(crate) fn archive_key_ids(&self) -> Vec<KeyId> {
        self.base.options.bucket().and_then(Bucket::keys).map(Keyring::ids).unwrap_or_default()
    }

    /// Whether this node, as leader, has missed a key that is not among `ids` either.
    pub(crate) fn is_archive_key_missing(&self, ids: &[KeyId]) -> bool {
        self.state.needed_key.lock().is_some_and(|needed| !ids.contains(&needed))
    }

    async fn choose_archive_key(
        &self,
        bucket: &Bucket,
        keys: &Keyring,
    ) -> Result<(), KeyChoiceError> {
        let (own, before) = (keys.ids(), keys.chosen());
        if before == own.first().copied() || self.differs_from_record().is_some() {
            return Ok(());
        }
        if self.base.format_level() < Feature::ARCHIVE_ENCRYPTION.level {
            // First: a key that is set for a plain archive by mistake must not raise the level.
            bucket.owner().await?;
            let raised = self.members.require_level(Feature::ARCHIVE_ENCRYPTION).await;
            raised.map_err(|error| BucketError::new(error.to_string()))?;
        }
        let members: Vec<_> = self.members.cluster_status().await.iter().map(ids_of).collect();
        let all_have_first =
            members.iter().all(|ids| ids.as_ref().is_some_and(|ids| ids.contains(&own[0])));
        let in_use = match before {
            None if !all_have_first => bucket.newest_key().await?,
            known => known,
        };
        let chosen = choose(&own, in_use, &members);
        *self.state.needed_key.lock() = in_use.filter(|_| chosen.is_none());
        let chosen = chosen.ok_or_else(|| {
            KeyChoiceError::NoCommonKey(format!(
                "new objects need a key that {}, and this node has only {}",
                in_use.map_or("all members have".to_owned(), |id| format!(
                    "all members have, or {id}"
                )),
                show_ids(own.iter().copied())
            ))
        })?;
        if before != Some(chosen) {
            tracing::info!(key = %chosen, "new objects of the archive are encrypted under this key");
            keys.choose(Some(chosen));
        }
        Ok(())
    }

    /// Warnings about members that lack a key which another member has.
    pub(crate) fn archive_key_warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        let all: std::collections::BTreeSet<_> =
            members.iter().filter_map(ids_of).flatten().collect();
        let warning = |member: &MemberStatus| {
            let own = ids_of(member)?;
            let lacking = show_ids(all.iter().copied().filter(|id| !own.contains(id)));
            let id = member.member.node_id;
            (!lacking.is_empty())
                .then(|| format!("node {id} lacks the archive's key {lacking}: {SAME_HINT}"))
        };
        members.iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_key_waits_for_every_member_and_the_old_one_does_not() {
        let (new, old) = (KeyId(2), KeyId(1));
        let (both, only_old) = (Some(vec![new, old]), Some(vec![old]));
        let with =
            |in_use, third| choose(&[new, old], in_use, &[both.clone(), both.clone(), third]);
        assert_eq!(with(Some(old), both.clone()), Some(new));
        assert_eq!(with(Some(old), only_old.clone()), Some(old));
        assert_eq!(with(Some(old), None), Some(old));
        // A member that has lost its key stops nothing.
        assert_eq!(with(Some(new), Some(Vec::new())), Some(new));
        assert_eq!(with(None, None), Some(new));
        assert_eq!(with(None, only_old), Some(old));
        assert_eq!(with(None, Some(Vec::new())), None);
    }
}
