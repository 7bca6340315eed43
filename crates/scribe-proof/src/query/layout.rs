//! Where the fields of a query are in the versions of one stream.

use alloc::vec::Vec;

use crate::description::Description;
use crate::filter::Field;
use crate::filter::paths::{PathSet, Paths};

/// A query's fields, with each role and `@time` replaced by the fields of one description. All sets are of the query's
/// fields, by their positions.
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
        fields: impl Iterator<Item = &'a Field>,
        description: Option<&'a Description>,
        is_described: bool,
    ) -> Layout {
        let (mut all, mut undescribed, mut needing_value, mut roles) = (Vec::new(), 0, 0, 0);
        for (at, field) in fields.enumerate() {
            match (field, description) {
                (Field::Role(role), Some(it)) => {
                    all.extend(it.fields(*role).iter().map(|field| (at, field)))
                }
                (Field::Time, Some(it)) => all.extend(it.time().map(|field| (at, field))),
                (Field::Role(_) | Field::Time, None) => undescribed |= 1 << at,
                _ => all.push((at, field)),
            }
            if matches!(field, Field::Role(_)) {
                roles |= 1 << at;
            }
            if !matches!(field, Field::Key | Field::Author | Field::Kind) {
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
