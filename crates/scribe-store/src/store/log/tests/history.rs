//! Comparisons with the frames of another log.

use super::*;
use crate::store::log::history::{chain_of, has_frame};
use crate::world::disk::simulated::SimDisk;

#[test]
fn frame_within_a_sealed_segment_is_compared_by_its_chain() {
    let (log, _) = open(&SimDisk::new(), small(false)).unwrap();
    let id = LogId::new(1, 0);
    append(&log, vec![frame(1, 0, 30)]).unwrap();
    let chain = chain_of(&log, id).unwrap();
    for index in 1..20 {
        append(&log, vec![frame(1, index, 500)]).unwrap();
    }
    log.save_committed(log.last());
    assert!(seal_next(&log).unwrap().unwrap().last_log_id > id);
    assert!(has_frame(&log, id, chain).unwrap());
    assert!(!has_frame(&log, id, chain ^ 1).unwrap());
    assert!(!has_frame(&log, LogId::new(1, 20), chain).unwrap());
}
