//! Adds, lists and drops field indexes. The leader validates a change, and writes it as an entry.

use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::field_index::{Declaration, INDEXES_MAX, Rule};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::INDEX_SUBTYPE;
use tokio::sync::oneshot;

use super::Proofs;
use crate::cluster::admin::Admin;
use crate::cluster::messages::AdminAnswer;
use crate::consensus::NodeId;
use crate::node::base::outcome;
use crate::node::{AdminError, Feature, ReadError, Writer};
use crate::publisher::sorting::Subject;
use crate::sequencer::Reply;
use crate::store::fields::FieldIndex;

/// A field index, and how far this node has built it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexStatus {
    /// What it holds.
    pub rule: Rule,
    /// The leaf index of its declaration.
    pub declared: LeafIndex,
    /// How many entries this node has read for it. A search reads the rest.
    pub indexed_size: TreeSize,
    /// Whether this node reads or sorts for it now.
    pub is_building: bool,
    /// Why the last attempt failed, if it did.
    pub problem: Option<String>,
}

fn status(subject: &Subject) -> Option<IndexStatus> {
    let index = subject.field.as_ref()?;
    Some(IndexStatus {
        rule: index.rule.clone(),
        declared: index.declared,
        is_building: subject.is_sorting(),
        indexed_size: index.read_size(),
        problem: subject.problem(),
    })
}

impl Proofs {
    /// The field indexes that the applied entries declare, oldest first.
    ///
    /// # Errors
    /// A system entry cannot be read.
    pub async fn indexes(&self) -> Result<Vec<IndexStatus>, ReadError> {
        Ok(self.base.sorting().fields().await?.iter().filter_map(status).collect())
    }

    /// This node's runs of an index, for tests that make them wrong.
    pub async fn field_index(&self, prefix: &str, field: &str) -> Option<Arc<FieldIndex>> {
        self.index_of(prefix, field).await.ok()??.field
    }

    /// The index of a prefix and field.
    pub(super) async fn index_of(
        &self,
        prefix: &str,
        field: &str,
    ) -> Result<Option<Subject>, ReadError> {
        let is_it = |subject: &Subject| {
            subject.field.as_ref().is_some_and(|index| index.rule.is_of(prefix, field))
        };
        Ok(self.base.sorting().fields().await?.into_iter().find(is_it))
    }

    /// Adds an index of `field` in the values below `prefix`, also of those that exist. Each node begins to build it.
    /// Returns the index, and whether it is new. If it exists, this node goes on to build it.
    ///
    /// # Errors
    /// The index breaks a rule, a member is too old for indexes, or there is no leader.
    pub async fn add_index(
        &self,
        prefix: &str,
        field: &str,
        time_field: Option<&str>,
    ) -> Result<(IndexStatus, bool), AdminError> {
        let rule = Rule::new(self.base.options.world.random(), prefix, field, time_field);
        let rule =
            rule.map_err(|error| AdminError::Refused { rule: error.to_string(), hint: None })?;
        let before = self.current_index(prefix, field).await?;
        if before
            .as_ref()
            .and_then(status)
            .is_none_or(|known| known.rule.time_field != rule.time_field)
        {
            self.members.require_level(Feature::FIELD_INDEXES).await?;
            self.declare(&Declaration::Add(rule)).await?;
        }
        let added = self.current_index(prefix, field).await?;
        added.iter().for_each(|subject| self.base.sorting().begin(subject));
        let added = added
            .as_ref()
            .and_then(status)
            .ok_or_else(|| AdminError::unavailable("another change of the indexes came first"))?;
        Ok((added, before.is_none()))
    }

    /// Drops an index, and returns it. `None` if there is none. Evidence files that rest on it stay valid.
    ///
    /// # Errors
    /// There is no leader.
    pub async fn drop_index(
        &self,
        prefix: &str,
        field: &str,
    ) -> Result<Option<IndexStatus>, AdminError> {
        let Some(index) = self.current_index(prefix, field).await?.as_ref().and_then(status) else {
            return Ok(None);
        };
        self.declare(&Declaration::Drop(index.rule.clone())).await?;
        self.current_index(prefix, field).await?;
        Ok(Some(index))
    }

    /// Removes from the field indexes what the erase entries below `below` cover. Each run knows where it must begin.
    pub(crate) async fn erase_in_indexes(&self, below: TreeSize) -> std::io::Result<()> {
        self.base.sorting().erase(below).await?;
        self.close_old_states();
        Ok(())
    }

    async fn current_index(
        &self,
        prefix: &str,
        field: &str,
    ) -> Result<Option<Subject>, AdminError> {
        self.base.barrier().await.map_err(AdminError::unavailable)?;
        self.index_of(prefix, field).await.map_err(AdminError::unavailable)
    }

    async fn declare(&self, declaration: &Declaration) -> Result<(), AdminError> {
        if self.base.is_read_replica() {
            let rule = "this node follows an archive, and changes no index".to_owned();
            return Err(AdminError::Refused {
                rule,
                hint: Some("ask a node of the ledger".to_owned()),
            });
        }
        let declaration = declaration.to_body().into();
        let declared = self.members.ask_leader(Admin::DeclareIndex { declaration });
        // An auditor sees the change only below a checkpoint.
        self.base.publish_soon(TreeSize::new(declared.await?.index));
        Ok(())
    }

    /// As leader, writes a declaration for the operator of node `sender`. The answer has the tree size after it.
    pub(crate) async fn declare_here(&self, sender: NodeId, body: Bytes) -> AdminAnswer {
        let declaration = match Declaration::parse(&body) {
            Ok(declaration) if self.base.format_level() >= Feature::FIELD_INDEXES.level => {
                declaration
            }
            Ok(_) => {
                return AdminAnswer::refused(
                    "the ledger's format level has no field indexes".to_owned(),
                );
            }
            Err(error) => return AdminAnswer::refused(error.to_string()),
        };
        // One change at a time, and no state of an index after its drop.
        let _no_state = self.state.state_pace.lock().await;
        let indexes = match self.indexes().await {
            Ok(indexes) => indexes,
            Err(error) => return AdminAnswer::unavailable(error.to_string()),
        };
        match validate(&declaration, indexes.iter().map(|index| &index.rule).collect()) {
            Ok(true) => {}
            Ok(false) => return AdminAnswer::default(),
            Err((rule, hint)) => return AdminAnswer::refused(rule).with_hint(hint),
        }
        let (answer, answered) = oneshot::channel();
        let mut unit = self.base.preparer.system(INDEX_SUBTYPE, body, Reply::One(answer));
        unit.writer = Writer::Operator(sender);
        self.base.sequencer.submit(unit);
        match outcome(answered).await {
            Ok(appended) => {
                AdminAnswer { index: appended.first.tree_size().get(), ..AdminAnswer::default() }
            }
            // A second declaration has no effect, so the caller may ask again.
            Err(error) => AdminAnswer::unavailable(error.to_string()),
        }
    }
}

/// Whether a declaration changes anything. The error is a rule and a hint.
fn validate(declaration: &Declaration, rules: Vec<&Rule>) -> Result<bool, (String, &'static str)> {
    let new = match declaration {
        Declaration::Add(new) => new,
        Declaration::Drop(old) => return Ok(rules.contains(&old)),
        _ => return Ok(false),
    };
    match rules.iter().find(|rule| rule.is_of(&new.prefix, new.field.as_str())) {
        Some(same) if same.time_field == new.time_field => Ok(false),
        Some(Rule { prefix, field, time_field, .. }) => {
            let time = time_field
                .as_ref()
                .map_or("no time field".to_owned(), |time| format!("the time field {time}"));
            Err((
                format!("a field has one index, and that of {field} below {prefix} has {time}"),
                "`scribe index drop` it first",
            ))
        }
        None if rules.len() >= INDEXES_MAX => Err((
            format!("a ledger has at most {INDEXES_MAX} indexes, and this one has them"),
            "`scribe index drop` one first",
        )),
        None => Ok(true),
    }
}
