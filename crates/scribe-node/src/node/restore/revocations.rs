//! A restore brings no revoked access back.
//!
//! The restore keeps the access entries that come after its end. The first start revokes what they have revoked.

use std::io;

use bytes::Bytes;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::{Leaf, LeafKind};
use scribe_protocol::wire::AccessRequest;

use super::kept::{leaves_of_lines, put_or_remove, read_if_there, to_lines};
use crate::access::changes::{changes_rules, fold_entry};
use crate::access::revocations::Revocations;
use crate::access::rules::Rules;
use crate::limits;
use crate::node::base::RECOVERY_TIMEOUT;
use crate::node::duties::upkeep;
use crate::node::options::StartError;
use crate::node::{AccessError, Node, clock};
use crate::store::Store;
use crate::store::error::IoContext as _;
use crate::world::blocking;

/// File in a restored directory, until its first start: the access and sign-in entries that the archive has after its entries.
const FILE: &str = "RESTORED-ACCESS";

/// Whether this is an access or sign-in entry.
pub(super) fn changes_access(leaf: &Leaf<'_>) -> bool {
    leaf.kind == LeafKind::System && changes_rules(leaf.subtype)
}

/// What `later` revokes of `rules`. Once that is appended, the result is empty, so a start that has crashed can ask again.
fn revoked_by(later: &[(LeafIndex, Bytes)], rules: &Rules) -> io::Result<Revocations> {
    let mut newer = rules.clone();
    for (index, leaf) in later {
        let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
        fold_entry(&mut newer, *index, leaf.subtype, leaf.body);
    }
    Ok(Revocations::between(rules, &newer))
}

/// Keeps the later entries if they revoke something of the store's `rules`. Blocks.
pub(super) fn keep(
    store: &Store,
    later: &[(LeafIndex, Bytes)],
    rules: &Rules,
) -> io::Result<Revocations> {
    let revocations = revoked_by(later, rules)?;
    let text = to_lines(later.iter().filter(|_| revocations.count() > 0))?;
    put_or_remove(store.directory(), FILE, &text)?;
    Ok(revocations)
}

impl Node {
    /// At the first start after a restore, before any request is served.
    ///
    /// # Errors
    /// The node may not write, or the entries are not appended. The next start tries again.
    pub(in crate::node) async fn repeat_revocations(&self) -> Result<(), StartError> {
        let base = self.base();
        let (data_dir, path) = (&base.options.data_dir, base.options.data_dir.join(FILE));
        if !path.exists() {
            return Ok(());
        }
        if base.options.importing || base.keys.withheld().is_some() {
            return Err(StartError::Identity {
                rule: format!(
                    "`{}` was restored without later revocations of access, and serves no request before it has appended them",
                    data_dir.display(),
                ),
                hint: super::kept::NEEDS_KEYS.to_owned(),
            });
        }
        base.consensus.wait_leading(RECOVERY_TIMEOUT).await?;
        clock::update(&self.inner.clock).await;
        upkeep::lead(self).await?;
        let later = blocking::io(move || leaves_of_lines(&read_if_there(&path)?)).await;
        let later = later.context("read the later access entries in", data_dir)?;
        self.revoke(&later).await.map_err(|error| StartError::NotNow {
            rule: format!(
                "cannot append the revocations that came after the restored entries: {error}"
            ),
            hint: "start the node again".to_owned(),
        })?;
        tracing::warn!("the restored ledger has repeated later revocations of access");
        Ok(put_or_remove(data_dir, FILE, &[])
            .context("remove the later access entries in", data_dir)?)
    }

    async fn revoke(&self, later: &[(LeafIndex, Bytes)]) -> Result<(), AccessError> {
        let rules = self.base().access().await?;
        let Revocations { sign_in, changes } =
            revoked_by(later, &rules).map_err(crate::node::ReadError::from)?;
        let most = limits::ACCESS_CHANGES_MAX - 1;
        let identities = sign_in.chunks(most).map(|some| (Vec::new(), some.to_vec()));
        let principals = changes.chunks(most).map(|some| (some.to_vec(), Vec::new()));
        let mut if_epoch = rules.epoch().get();
        for (changes, sign_in) in Vec::from_iter(identities.chain(principals)) {
            let request = AccessRequest { if_epoch, changes, keep_open: true };
            // There is no need to wait: the node is alone, and these repeat revocations that were archived.
            if_epoch = self.inner.access.append_changes(request, sign_in, 0).await?.end;
        }
        Ok(())
    }
}
