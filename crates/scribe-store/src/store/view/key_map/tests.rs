//! Compares the map with a search tree.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

#[test]
fn answers_like_a_search_tree_however_often_it_is_sorted() {
    for scan_every in [1, 3, 20, 150] {
        let mut random = StdRng::seed_from_u64(scan_every.into());
        let (mut map, mut model) = (KeyMap::with_capacity(4), BTreeMap::new());
        for value in 0..600 {
            let mut key = vec![0; [0, SHORT_KEY_LENGTH - 2][random.random_range(0..2)]];
            key.extend((0..random.random_range(0..6)).map(|_| random.random_range(0..4_u8)));
            assert_eq!(map.get(&key), model.get(&key));
            if random.random_ratio(1, scan_every) {
                let expected =
                    model.range(key.clone()..).map(|(key, value): (&Vec<u8>, _)| (&key[..], value));
                assert!(map.ascending_from(&key).eq(expected));
            }
            assert_eq!(map.add_or_get(&key, value), model.get_mut(&key));
            model.entry(key).or_insert(value);
        }
        assert_eq!(map.ascending_from(b"").count(), model.len());
        assert!(map.runs.lock().len() <= 2 * model.len() / RUN_KEYS_MAX + 6);
    }
}
