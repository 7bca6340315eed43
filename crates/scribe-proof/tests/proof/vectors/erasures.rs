//! `erasure.json`, which `tests/interop/python/make_erasure_vectors.py` makes from the format's description.

use scribe_proof::erasure::{Erasure, ErasureError};

use super::*;

fn read(case: &Value, leaf: &str, index: &str) -> Result<Erasure, ErasureError> {
    let bytes = unhex(&case[leaf]);
    Erasure::of_leaf(&Leaf::parse(&bytes).unwrap(), LeafIndex::new(case[index].as_u64().unwrap()))
}

#[test]
fn erasure_entries_are_read_as_the_vectors_say() {
    let vectors: Value =
        serde_json::from_str(include_str!("../../../../../testdata/vectors/erasure.json")).unwrap();
    for case in vectors["cases"].as_array().unwrap() {
        let found = read(case, "leaf", "index");
        let reason = found.as_ref().err().map(|error| match error {
            ErasureError::OtherKind => "other kind",
            ErasureError::UnknownVersion(_) => "unknown version",
            _ => "malformed",
        });
        assert_eq!(reason, case["reason"].as_str(), "{}", case["name"]);
        if let Ok(erasure) = found {
            let fields = &case["fields"];
            assert_eq!(hex(&erasure.keys.start), fields["key"]);
            assert_eq!(
                (json!(erasure.requested), json!(erasure.reference)),
                (fields["requested"].clone(), fields["reference"].clone())
            );
            assert_eq!(erasure.basis.map_or(0, LeafIndex::get), fields["basis"]);
            assert!(
                format!("{:?}", erasure.action)
                    .to_lowercase()
                    .starts_with(fields["action"].as_str().unwrap())
            );
        }
    }
    for pair in vectors["pairs"].as_array().unwrap() {
        let (leaf, index) = (unhex(&pair["leaf"]), LeafIndex::new(pair["index"].as_u64().unwrap()));
        let covers = |erasure: Erasure| erasure.covers(&Leaf::parse(&leaf).unwrap(), index);
        assert_eq!(
            read(pair, "erasure", "erasure_index").is_ok_and(covers),
            pair["covers"],
            "{}",
            pair["name"]
        );
    }
}
