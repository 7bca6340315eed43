//! Which versions of a row are one person's. A row can pass from one person to another. Pure.

/// What a version of a row says about whose it is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Owner {
    /// The person whose data is erased.
    Sought,
    /// Another person.
    Other,
    /// The field is null, or has another name.
    Unknown,
    /// It may have named any owner.
    Erased,
    /// A tombstone: the next version is another row.
    Nobody,
}

/// Returns the versions to erase, and the versions that stay.
///
/// A version without an owner gets the last owner before it, or else the row's first owner. A row that still exists keeps
/// its newest versions, if they have no owner.
pub(super) fn divide(owners: &[(u64, Owner)]) -> (Vec<u64>, Vec<u64>) {
    let (mut taken, mut kept) = (Vec::new(), Vec::new());
    let is_named = |owner: &Owner| !matches!(owner, Owner::Unknown | Owner::Erased);
    let last = owners.iter().rfind(|one| is_named(&one.1)).map_or(0, |one| one.0);
    for row in owners.split(|one| one.1 == Owner::Nobody) {
        let mut named = row.iter().map(|one| one.1).find(is_named);
        let other = row.iter().map(|one| one.1).find(|owner| *owner == Owner::Other);
        for &(index, owner) in row {
            if owner == Owner::Erased {
                named = other.or(named);
                continue;
            }
            named = Some(owner).filter(is_named).or(named);
            match named != Some(Owner::Sought) || index > last {
                true => kept.push(index),
                false => taken.push(index),
            }
        }
    }
    (taken, kept)
}
