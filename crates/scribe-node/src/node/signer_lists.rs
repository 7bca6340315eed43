//! Appends the lists in which the ledger's owner names its keys. The node only checks that a list is true today. Whether
//! its owner is trusted is for each verifier to decide.

use bytes::Bytes;
use scribe_proof::index::TreeSize;
use scribe_proof::key::VerifierKey;
use scribe_proof::leaf::SIGNERS_SUBTYPE;
use scribe_proof::signer_list::SignerEntry;
use tokio::sync::oneshot;

use super::base::outcome;
use super::{AdminError, Feature, Node, Writer};
use crate::cluster::admin::{Admin, Author};
use crate::cluster::messages::AdminAnswer;
use crate::consensus::NodeId;
use crate::publisher::announced;
use crate::sequencer::Reply;
use crate::store::system_entries::KeyEntryList;

const SIGN_AGAIN: &str = "nothing was changed; run `scribe policy sign` again";

#[doc(hidden)]
impl Node {
    /// Appends a list, and waits for a checkpoint that carries it. Only an operator may give the ledger to other owners.
    ///
    /// # Errors
    /// The list does not name today's keys, a member is too old for it, or there is no leader.
    pub async fn list_signers(
        &self,
        entry: &SignerEntry,
        is_by_operator: bool,
    ) -> Result<(), AdminError> {
        let (base, members) = (self.base(), &self.inner.members);
        if base.is_read_replica() {
            let rule = "this node follows an archive, and appends no list".to_owned();
            return Err(refused(rule, "ask a node of the ledger"));
        }
        base.barrier().await.map_err(AdminError::unavailable)?;
        // Before the level rises, which cannot be undone.
        self.is_new_list(entry, is_by_operator).await?;
        members.require_level(Feature::SIGNER_LISTS).await?;
        let author = if is_by_operator { Author::Operator } else { Author::Node };
        let request = Admin::ListSigners { entry: entry.to_text().into(), author };
        let size = TreeSize::new(members.ask_leader(request).await?.index);
        base.publish(size).await.map(drop).map_err(AdminError::unavailable)
    }

    /// As leader. The answer has a tree size that contains the list.
    pub(super) async fn list_signers_here(
        &self,
        sender: NodeId,
        body: Bytes,
        author: Author,
    ) -> AdminAnswer {
        let base = self.base();
        let entry = match SignerEntry::parse(&body) {
            Ok(entry) if base.format_level() >= Feature::SIGNER_LISTS.level => entry,
            Ok(_) => return AdminAnswer::refused("the format level has no signer lists".into()),
            Err(error) => return AdminAnswer::refused(error.to_string()),
        };
        let _listing = self.inner.listing_signers.lock().await;
        let within = |size: TreeSize| AdminAnswer { index: size.get(), ..AdminAnswer::default() };
        match self.is_new_list(&entry, author == Author::Operator).await {
            Ok(true) => {}
            Ok(false) => return within(base.applied_size()),
            Err(AdminError::Refused { rule, hint }) => {
                return AdminAnswer { hint, ..AdminAnswer::refused(rule) };
            }
            Err(error) => return AdminAnswer::unavailable(error.to_string()),
        }
        let (answer, answered) = oneshot::channel();
        let mut unit = base.preparer.system(SIGNERS_SUBTYPE, body, Reply::One(answer));
        if author == Author::Operator {
            unit.writer = Writer::Operator(sender);
        }
        base.sequencer.submit(unit);
        match outcome(answered).await {
            Ok(appended) => within(appended.first.tree_size()),
            // The same list again has no effect, so the caller may ask again.
            Err(error) => AdminAnswer::unavailable(error.to_string()),
        }
    }

    /// Checks a list against the applied entries. `false` if it is the newest one already.
    async fn is_new_list(
        &self,
        entry: &SignerEntry,
        is_by_operator: bool,
    ) -> Result<bool, AdminError> {
        let base = self.base();
        let (origin, entries) = (&base.keys.origin, async || KeyEntryList::load(&base.store).await);
        let unread = AdminError::unavailable;
        let current = announced::signer_list(entries().await, origin).map_err(unread)?;
        let keys = announced::ledger_keys(entries().await, origin).map_err(unread)?;
        let keys = keys.ok_or_else(|| AdminError::unavailable("no entry names a key yet"))?;
        let mut nodes = announced::node_keys(entries().await, origin).map_err(unread)?;
        if current.as_ref() == Some(entry) {
            return Ok(false);
        }
        let owners: Vec<&VerifierKey> = match &current {
            Some(current) => current.owners().iter().collect(),
            None => keys.signing(base.store.applied().last_timestamp_ms),
        };
        if !is_by_operator && !entry.owners().iter().any(|key| owners.contains(&key)) {
            return Err(refused(
                format!("no current owner has signed the list; the first is {}", owners[0]),
                "add that key with another --owner-key. If it is lost, an operator runs the command on a member's machine",
            ));
        }
        let (listed, current) = (entry.signers(), current.as_ref().map(SignerEntry::signers));
        let voters = base.consensus.voters();
        nodes.retain(|id, _| voters.contains(id));
        let rule = if listed.log != *keys.newest() {
            format!(
                "the list names the ledger key {}, but the newest is {}",
                listed.log,
                keys.newest()
            )
        } else if nodes.len() < voters.len() {
            "a voter has not announced its key yet".to_owned()
        } else if listed.nodes != Vec::from_iter(nodes) {
            format!("the list does not name the keys of the voters {voters:?}")
        } else if let Some(later) = current.filter(|current| current.serial >= listed.serial) {
            format!(
                "the list has the serial {}, but the ledger has {}",
                listed.serial, later.serial
            )
        } else if listed.recovery != current.and_then(|current| current.recovery) {
            "the list does not repeat the latest recovery".to_owned()
        } else {
            return Ok(true);
        };
        Err(refused(rule, SIGN_AGAIN))
    }
}

fn refused(rule: String, hint: &str) -> AdminError {
    AdminError::Refused { rule, hint: Some(hint.to_owned()) }
}
