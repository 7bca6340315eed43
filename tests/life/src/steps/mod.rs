//! Everything that can happen to a ledger. A new step is one function, and one line in [`STEPS`].

mod archive;
mod cluster;
mod erasure;
pub mod events;
mod forget;
pub mod ledger;
mod mishaps;
mod recovery;
mod restore;
mod sign_in;
mod transfer;

use crate::life::{Done, Life};
use crate::states::State::{self, *};
use crate::store::Outage;

pub struct Step {
    pub name: &'static str,
    /// How often it is drawn, beside the others that are possible.
    pub weight: u32,
    /// States that must all be true.
    pub needs: &'static [State],
    /// States of which none may be true.
    pub barred: &'static [State],
    pub run: fn(&mut Life<'_>) -> Done,
}

const fn step(
    name: &'static str,
    weight: u32,
    needs: &'static [State],
    barred: &'static [State],
    run: fn(&mut Life<'_>) -> Done,
) -> Step {
    Step { name, weight, needs, barred, run }
}

#[rustfmt::skip]
pub static STEPS: &[Step] = &[
    step("write", 12, &[], &[AllLost], ledger::write),
    step("read", 2, &[], &[AllLost], ledger::read),
    step("close", 6, &[Open], &[AllLost], ledger::close),
    step("revoke", 4, &[Closed], &[AllLost], ledger::revoke),
    step("sign-in", 6, &[Closed], &[AllLost, Lagging, DiskLost, Release], sign_in::admit_and_remove),
    step("rotate-key", 2, &[], &[AllLost, Lagging, DiskLost], ledger::rotate_key),
    step("restart", 5, &[], &[AllLost], ledger::restart),
    step("upgrade", 20, &[Release], &[], ledger::upgrade),
    step("raise-level", 6, &[], &[AllLost, Lagging, DiskLost, Release], ledger::raise_level),
    step("fill", 5, &[], &[AllLost, Release], ledger::fill),
    step("delete-derived", 1, &[], &[AllLost], ledger::delete_derived),
    step("check-stopped", 2, &[], &[AllLost], ledger::check_stopped),
    step("stream", 3, &[], &[AllLost, Release], events::stream),
    step("source", 5, &[], &[AllLost, Release, StoreAway, StoreDamaged], events::source),
    step("query", 5, &[], &[AllLost, Release], events::query),
    step("signed-result", 7, &[], &[AllLost, Release], events::signed_result),
    step("add-index", 12, &[], &[AllLost, Release, Indexed], events::add_index),
    step("drop-index", 1, &[Indexed], &[AllLost], events::drop_index),
    step("find", 5, &[Indexed], &[AllLost], events::find),
    step("evidence", 7, &[Indexed], &[AllLost], events::evidence),
    step("confide", 2, &[], &[AllLost], erasure::confide),
    step("forget", 8, &[], &[AllLost, Release], forget::person),
    step("erase-key", 4, &[], &[AllLost, Release], erasure::key),
    step("erase-version", 4, &[], &[AllLost, Release], erasure::version),
    step("erase-prefix", 6, &[], &[AllLost, Release], erasure::by_prefix),
    step("erase-found", 6, &[Indexed], &[AllLost, Release], erasure::found),
    step("hold", 2, &[], &[AllLost, Release], erasure::hold),
    step("erase-again", 1, &[], &[AllLost, Release], erasure::again),
    step("erase-old-copy", 2, &[Archived], &[AllLost, Release], erasure::old_copy),
    step("hold-import", 2, &[], &[AllLost, Release], mishaps::hold_after_export),
    step("hold-restore", 2, &[Archived], &[AllLost, Release], mishaps::hold_after_point),
    step("archive-back", 3, &[Archived], &[AllLost, Lagging, DiskLost, OddSettings, Evicted, Release], mishaps::archive_goes_back),
    step("flip-bit", 5, &[One, NoArchive], &[Release], mishaps::flip_bit),
    step("erase-refused", 4, &[Closed], &[AllLost, Lagging, DiskLost, Release], mishaps::refused),
    step("grow", 6, &[One], &[], cluster::grow),
    step("transfer", 2, &[Three], &[], cluster::transfer),
    step("stop-member", 5, &[Three], &[Lagging, DiskLost], cluster::stop_member),
    step("start-member", 5, &[Lagging], &[], cluster::start_member),
    step("cut-off", 3, &[Three], &[], cluster::cut_off),
    step("lose-disk", 4, &[Three], &[Lagging, DiskLost], cluster::lose_disk),
    step("replace", 4, &[Three], &[], cluster::replace),
    step("odd-setting", 5, &[Three, Archived], &[OddSettings, Release], cluster::odd_setting),
    step("archive", 20, &[NoArchive], &[], archive::begin),
    step("archive-first", 1, &[Archived], &[ArchiveFirst, AllLost], archive::first),
    step("record", 1, &[Archived], &[AllLost, Lagging, DiskLost, OddSettings, Release], archive::record),
    step("evict", 5, &[Archived], &[AllLost, Release], archive::evict),
    step("copy", 2, &[Archived], &[ReadCopy, StoreAway, StoreDamaged], archive::copy),
    step("drill", 4, &[Archived], &[], archive::drill),
    step("store-flaky", 3, &[Archived, S3], &[StoreFlaky, StoreAway, Release], |life| archive::outage(life, Outage::Flaky)),
    step("store-5xx", 1, &[Archived, S3], &[StoreAway, Release], |life| archive::outage(life, Outage::Refusing)),
    step("store-silent", 1, &[Archived, S3], &[StoreAway, Release], |life| archive::outage(life, Outage::Silent)),
    step("store-expired", 1, &[Archived, S3], &[StoreAway, Release], |life| archive::outage(life, Outage::Expired)),
    step("unmount", 3, &[Archived, Folder], &[StoreAway, Release], |life| archive::outage(life, Outage::Unmounted)),
    step("store-back", 8, &[StoreAway], &[], |life| life.store_back()),
    step("lose-object", 3, &[Archived], &[StoreDamaged, Release], archive::lose_object),
    step("change-object", 1, &[Archived], &[StoreDamaged, Release], archive::change_object),
    step("empty-object", 3, &[Archived], &[StoreDamaged, Release], archive::empty_object),
    step("undelete", 4, &[Archived], &[StoreDamaged, StoreAway, AllLost, Release], archive::undelete),
    step("empty-bucket", 1, &[Archived], &[StoreDamaged, Release], archive::empty_bucket),
    step("repair-archive", 6, &[StoreDamaged], &[], |life| life.make_store_whole()),
    step("export", 2, &[], &[AllLost], transfer::export),
    step("import", 1, &[], &[AllLost], transfer::import),
    step("import-damaged", 1, &[], &[AllLost], transfer::import_damaged),
    step("lose-all", 8, &[Archived], &[AllLost], restore::lose_all),
    step("restore", 8, &[AllLost], &[], restore::plain),
    step("restore-at", 8, &[AllLost], &[], restore::at),
    step("restore-old-keys", 6, &[AllLost], &[], restore::with_old_keys),
    step("restore-twice", 4, &[AllLost], &[], restore::twice),
    step("restore-init", 4, &[AllLost], &[], restore::then_init),
    step("restore-beside", 2, &[Archived], &[AllLost, Release, StoreAway, StoreDamaged], restore::beside),
    step("recover", 14, &[AllLost], &[], recovery::from_archive),
    step("lose-majority", 6, &[Three], &[Lagging, DiskLost, OddSettings, Release], recovery::from_survivor),
    step("sign-list", 2, &[], &[AllLost, Lagging, DiskLost, Release, Upgraded, StoreAway, StoreDamaged], recovery::sign),
    step("witnessed-loss", 6, &[Archived], &[AllLost, Lagging, DiskLost, OddSettings, Release, StoreFlaky, StoreAway, StoreDamaged], recovery::witnessed_loss),
];

impl Step {
    pub fn named(name: &str) -> Option<&'static Self> {
        STEPS.iter().find(|step| step.name == name)
    }

    pub fn is_possible(&self, states: &[State]) -> bool {
        self.needs.iter().all(|state| states.contains(state))
            && !self.barred.iter().any(|state| states.contains(state))
    }
}
