//! Collects the voters' signatures of one page, and gives this node's own to others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message as _;
use scribe_proof::evidence::signed::ResultNote;
use scribe_proof::note::{Note, Signature};
use scribe_proof::query::Question;
use scribe_proof::{LeafIndex, cosignature};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::scan::{ScanBudget, Setback, VOTER_WAIT};
use crate::cluster::messages::{ResultAnswer, ResultRequest, kind, parts};
use crate::cluster::peer::{CallError, Lane, Wait};
use crate::consensus::NodeId;
use crate::node::error::unavailable;
use crate::node::proving::Proofs;
use crate::world::blocking;
use crate::world::task::spawn;

/// A voter that fails sooner costs a page little, so it stays awaited.
const LATE_AFTER: Duration = Duration::from_secs(1);

impl Proofs {
    pub(crate) fn result_disagreements(&self) -> u64 {
        self.state.signed.disagreements.load(Ordering::Relaxed)
    }

    /// Answers another node.
    pub(crate) async fn answer_result(
        &self,
        request: ResultRequest,
    ) -> Result<ResultAnswer, Setback> {
        let note = match self.scan_page(&request, ScanBudget::Voter).await {
            Err(Setback::Erased { by }) => {
                return Ok(ResultAnswer { erased_by: Some(by.get()), ..Default::default() });
            }
            scanned => scanned?.note,
        };
        let signature = self.base.publisher.cosign_result(&note).map_err(unavailable)?;
        Ok(ResultAnswer { note: note.to_text(), signature: signature.to_line(), erased_by: None })
    }

    /// This node's note, signed by a majority. It waits for all voters that are not late: an older policy may need each.
    pub(super) async fn signed_by_voters(
        &self,
        asked: &Question,
        request: &ResultRequest,
        note: &ResultNote,
    ) -> Result<Note, Setback> {
        let (base, own) = (Arc::clone(&self.base), note.clone());
        let sign = move || Ok((base.publisher.sign_result(&own)?, base.publisher.node_keys()?));
        let (mut signed, keys) = blocking::io(sign).await.map_err(unavailable)?;
        let voters = self.base.consensus.voters();
        let others = &voters - &BTreeSet::from([self.base.consensus.node_id()]);
        let mut signers = &voters - &others;
        let mut awaited = &others - &self.state.signed.late_voters.lock();
        let mut answers = self.ask_voters(&others, request);
        let mut refusals = Vec::new();
        while 2 * signers.len() <= voters.len() || !awaited.is_empty() {
            let Some((id, answer)) = answers.recv().await else {
                refusals.sort_unstable();
                let (count, refusals) = (voters.len(), refusals.join("; "));
                let reason = format!(
                    "a signed result needs a majority of the {count} voters, found only nodes {signers:?}; {refusals}"
                );
                return Err(unavailable(reason).into());
            };
            awaited.remove(&id);
            let refusal = match answer {
                Ok(ResultAnswer { erased_by: Some(by), .. }) => {
                    return Err(Setback::Erased { by: LeafIndex::new(by) });
                }
                Ok(answer) if answer.note == signed.text => {
                    match Signature::parse_line(&answer.signature).ok().zip(keys.get(&id)) {
                        Some((signature, key))
                            if cosignature::verify(&signed.text, key, &signature).is_ok() =>
                        {
                            signed.signatures.push(signature);
                            signers.insert(id);
                            continue;
                        }
                        _ => "it has not announced the key of its signature".to_owned(),
                    }
                }
                Ok(answer) => match ResultNote::range_of(&answer.note) {
                    Some(other)
                        if other != note.range && asked.begins_with(&note.range, &other) =>
                    {
                        return Err(Setback::Shorter(other));
                    }
                    _ => {
                        self.state.signed.disagreements.fetch_add(1, Ordering::Relaxed);
                        tracing::error!(voter = id, own = ?signed.text, other = ?answer.note, "a voter finds another result for a query");
                        "it finds another result".to_owned()
                    }
                },
                Err(error) => error.to_string(),
            };
            refusals.push(format!("node {id}: {refusal}"));
        }
        Ok(signed)
    }

    /// Each call has a task of its own, so that a late voter can show that it is in time again.
    fn ask_voters(
        &self,
        voters: &BTreeSet<NodeId>,
        request: &ResultRequest,
    ) -> mpsc::Receiver<(NodeId, Result<ResultAnswer, CallError>)> {
        let (sender, receiver) = mpsc::channel(voters.len().max(1));
        for id in voters.iter().copied() {
            let (proofs, sender, body) = (self.clone(), sender.clone(), parts(request));
            spawn(async move {
                let began = Instant::now();
                let answer = proofs
                    .base
                    .consensus
                    .call(id, Lane::Bulk, kind::RESULT, body, Wait::Deadline(VOTER_WAIT))
                    .await;
                let answer = answer.and_then(|body| {
                    ResultAnswer::decode(body)
                        .map_err(|error| CallError::Lost { text: error.to_string() })
                });
                let mut late = proofs.state.signed.late_voters.lock();
                if answer.is_err() && began.elapsed() > LATE_AFTER {
                    late.insert(id);
                } else {
                    late.remove(&id);
                }
                // The page may have left without this voter.
                let _ = sender.try_send((id, answer));
            });
        }
        receiver
    }
}
