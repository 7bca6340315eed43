//! Builds the columns of segments in the background, and removes those that must give way.

use std::time::Duration;

use scribe_proof::description::Descriptions;
use scribe_proof::filter::{Field, Role};
use scribe_proof::index::LeafIndex;
use tokio::time::Instant;

use super::Reading;
use super::descriptions::DescriptionsError;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::store::view::selecting::columns::inventory::ColumnPolicy;

const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// Above so many writes a second, a build is followed by a rest that is so many times as long. It then takes 3 % of a core.
const BUSY_WRITES: f64 = 1_000.0;
const REST_FACTOR: u32 = 32;

pub(crate) struct KeepColumns {
    /// The version of the descriptions that the store knows of, and whether it describes any stream.
    descriptions: Option<(LeafIndex, bool)>,
    /// The time of the last step, and the tree size then.
    last_step: (Instant, u64),
    /// While the ledger is busy, no build begins before this time.
    rested_at: Instant,
    /// The segment that was built last, when, and how long it must then wait for another build.
    last_build: Option<(u32, Instant, Duration)>,
}

impl KeepColumns {
    /// Applies the setting at once.
    pub(crate) fn new(reading: &Reading) -> KeepColumns {
        let options = &reading.base.options;
        let setting = options.query_columns;
        let bucket = options.bucket();
        // Those who encrypt their archive expect an evicted value to be readable nowhere else.
        let keeps_evicted = setting.unwrap_or(bucket.is_none_or(|bucket| bucket.keys().is_none()));
        reading
            .base
            .store
            .set_column_policy(ColumnPolicy { is_enabled: setting != Some(false), keeps_evicted });
        let now = Instant::now();
        KeepColumns {
            descriptions: None,
            last_step: (now, reading.base.applied_size().get()),
            rested_at: now,
            last_build: None,
        }
    }

    /// Tells the store of a new version of the descriptions. One that cannot be read now is tried again at the next step.
    async fn follow_descriptions(&mut self, reading: &Reading) {
        let Ok(Some(newest)) = reading.newest_list().await else { return };
        if self.descriptions.is_some_and(|(known, _)| known == newest) {
            return;
        }
        let all = match reading.descriptions("", Some(newest)).await {
            Ok((_, all)) => all,
            Err(DescriptionsError::Read(_)) => return,
            Err(_) => Descriptions::default(),
        };
        reading.base.store.set_whole_fields(whole_fields(&all));
        self.descriptions = Some((newest, !all.is_empty()));
    }

    /// Whether the ledger has been busy since the last call.
    fn is_busy(&mut self, size: u64) -> bool {
        let (before, size_before) = std::mem::replace(&mut self.last_step, (Instant::now(), size));
        size.saturating_sub(size_before) as f64 > BUSY_WRITES * before.elapsed().as_secs_f64()
    }
}

/// A described query needs every event's time, actor and session, so no hash can stand in for these.
fn whole_fields(descriptions: &Descriptions) -> Vec<Field> {
    let mut all = Vec::new();
    for it in descriptions.iter() {
        all.extend([it.times(), it.fields(Role::Who), it.session_fields()].concat());
        all.extend(it.conditional_actors().iter().map(|(field, _)| field.clone()));
    }
    all
}

impl Duty<Reading> for KeepColumns {
    const NAME: &'static str = "columns";

    async fn step(&mut self, reading: &Reading) -> Step {
        let base = &reading.base;
        self.follow_descriptions(reading).await;
        // Columns leave space for writes, for the indexes, and for the copy of a segment that an erasure or a repair makes.
        let free_min = base
            .options
            .disk_reserve_bytes
            .saturating_add(base.store.log().segment_bytes_max())
            .saturating_mul(2);
        // Reading the archive costs money, so the operator must have asked for it.
        let reads_archive = base.options.query_columns == Some(true)
            || self.descriptions.is_some_and(|(_, has_any)| has_any);
        let next = base.slowly(move |store| {
            store.tidy_columns(free_min)?;
            Ok(store.next_for_columns(reads_archive, free_min))
        });
        let next = next.await?;
        let must_rest = self.is_busy(base.applied_size().get()) && Instant::now() < self.rested_at;
        if base.store.wants_block() && !must_rest {
            let began = Instant::now();
            base.slowly(|store| store.build_block()).await?;
            self.rested_at = Instant::now() + REST_FACTOR * began.elapsed();
        }
        // Columns that cannot stay, as on a disk that is nearly full, must not be built without end.
        let repeated =
            self.last_build.filter(|it| next.as_ref().is_some_and(|next| next.number == it.0));
        let is_early = repeated.is_some_and(|(_, at, pause)| at.elapsed() < pause);
        let Some(segment) = next.filter(|_| !must_rest && !is_early) else {
            return Ok(Wake::after(IDLE_PAUSE));
        };
        let (began, length) = (Instant::now(), segment.file_length);
        let pause = repeated.map_or(IDLE_PAUSE, |it| 2 * it.2);
        self.last_build = Some((segment.number, began, pause));
        let is_evicted = base.store.log().is_evicted(segment.number);
        base.slowly(move |store| store.build_columns(&segment)).await?;
        self.rested_at = Instant::now() + REST_FACTOR * began.elapsed();
        if is_evicted {
            base.keep_pace(began, length).await;
        }
        Ok(Wake::now())
    }

    fn log(problem: &str) {
        tracing::warn!(
            problem,
            "cannot build or remove the columns of queries now, will retry; queries scan instead"
        );
    }
}
