//! Comparisons with the frames of another log.

use super::*;
use crate::world::disk::simulated::SimDisk;

#[test]
fn frame_within_a_sealed_segment_is_compared_by_its_chain() {
    let (log, _) = open(&SimDisk::new(), small(false)).unwrap();
    let id = LogId::new(1, 0);
    append(&log, vec![frame(1, 0, 30)]).unwrap();
    let chain = log.chain_of(id).unwrap();
    for index in 1..20 {
        append(&log, vec![frame(1, index, 500)]).unwrap();
    }
    log.save_committed(log.last());
    assert!(seal_next(&log).unwrap().unwrap().last_log_id > id);
    assert!(log.has_frame(id, chain).unwrap());
    assert!(!log.has_frame(id, chain ^ 1).unwrap());
    assert!(!log.has_frame(LogId::new(1, 20), chain).unwrap());
}
