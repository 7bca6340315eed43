//! Where the fields of a query are in the versions of one stream.

use alloc::vec::Vec;

use crate::description::Description;
use crate::filter::Field;
use crate::filter::paths::{PathSet, Paths};

/// What a query reads in each version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// A field that the query names.
    Field(Field),
    /// The fields that hold the actor only under a condition.
    ConditionalActor,
    /// The session in which the event happened.
    Session,
    /// The sessions that it opens.
    OpenedSession,
}

impl Subject {
    /// Whether its scalars are those of a role: never blank, and the parts of a string that contains JSON.
    pub(super) fn is_like_role(&self) -> bool {
        !matches!(self, Subject::Field(field) if !matches!(field, Field::Role(_)))
    }
}

/// A query's subjects, each replaced by the fields of one description. All sets are of those subjects, by their positions.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) paths: Paths,
    /// The fields that are not part of the value.
    pub(super) of_entry: Vec<(usize, Field)>,
    /// Unknown in every version: the roles and the time of a key without a description.
    pub(super) undescribed: PathSet,
    /// Unknown if the value is not readable.
    pub(super) needing_json: PathSet,
    /// Unknown in a version that has no value.
    pub(super) needing_value: PathSet,
}

impl Layout {
    pub(super) fn new<'a>(
        subjects: impl Iterator<Item = &'a Subject>,
        description: Option<&'a Description>,
        is_described: bool,
    ) -> Layout {
        let (mut all, mut undescribed, mut needing_value, mut roles) = (Vec::new(), 0, 0, 0);
        for (at, subject) in subjects.enumerate() {
            let fields: Vec<&Field> = match (subject, description) {
                (Subject::Field(Field::Role(role)), Some(it)) => it.fields(*role).iter().collect(),
                (Subject::Field(Field::Time), Some(it)) => it.times().iter().collect(),
                (Subject::ConditionalActor, Some(it)) => {
                    it.conditional_actors().iter().map(|(field, _)| field).collect()
                }
                (Subject::Session, Some(it)) => it.session_fields().iter().collect(),
                (Subject::OpenedSession, Some(it)) => it.opening_fields().iter().collect(),
                (Subject::Field(field), _) if !matches!(field, Field::Role(_) | Field::Time) => {
                    Vec::from([field])
                }
                (_, _) => {
                    undescribed |= 1 << at;
                    Vec::new()
                }
            };
            all.extend(fields.into_iter().map(|field| (at, field)));
            roles |= PathSet::from(subject.is_like_role()) << at;
            if !matches!(subject, Subject::Field(Field::Key | Field::Author | Field::Kind)) {
                needing_value |= 1 << at;
            }
        }
        let paths = all.iter().filter_map(|(at, field)| Some((*at, field.path()?)));
        let mut paths = Paths::new(paths, is_described);
        paths.roles = roles;
        let others = all.iter().filter(|(_, field)| field.path().is_none());
        let of_entry = others.map(|(at, field)| (*at, (*field).clone())).collect();
        Layout { needing_json: paths.numbers(), paths, of_entry, undescribed, needing_value }
    }
}
