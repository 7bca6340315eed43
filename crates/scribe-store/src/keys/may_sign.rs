//! What a key directory may sign for a data directory: one rule for start, restore, join, witness and repair
//! ([decision 23](../../../docs/decisions/0023-what-a-directory-may-sign.md)).
//!
//! Two facts decide: whether the record of the last signature fits the data, and whether the data name the key.

/// How the record of the last signature compares with the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record {
    /// No record: the key was restored or copied. A key that was never used has one, of size 0.
    Missing,
    /// The data contain what was signed.
    Fits,
    /// More was signed than the data hold.
    Ahead,
    /// The data have another root hash than the one that was signed.
    Differs,
}

/// Whether the data name a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownAs {
    /// The data name no key yet.
    First,
    /// The data name this key.
    Own,
    /// The data name another key; the operator asked for this one to take its place.
    Next,
    /// The data name another key.
    Stranger,
}

/// What a key may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SigningDecision {
    /// Sign what extends the record.
    Sign,
    /// Nothing, until an operator passes the largest checkpoint that any client has.
    Wait,
    /// Refuse to start: the key belongs to other data, or the operator must say that it takes over.
    OtherKey,
    /// Refuse to start: the data are an older copy.
    OlderData,
    /// Refuse to start: the data have a divergent history.
    DivergentHistory,
}

/// The rule.
pub const fn may_sign(record: Record, key: KnownAs) -> SigningDecision {
    match (key, record) {
        (KnownAs::Stranger, _) => SigningDecision::OtherKey,
        (_, Record::Missing) => SigningDecision::Wait,
        (_, Record::Ahead) => SigningDecision::OlderData,
        (_, Record::Differs) => SigningDecision::DivergentHistory,
        (_, Record::Fits) => SigningDecision::Sign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_key_with_a_fitting_record_signs() {
        use KnownAs::{First, Next, Own, Stranger};
        use Record::{Ahead, Differs, Fits, Missing};
        use SigningDecision::{DivergentHistory, OlderData, OtherKey, Sign, Wait};
        for (case, record, key, expected) in [
            ("a new ledger", Fits, First, Sign),
            ("an ordinary start", Fits, Own, Sign),
            ("an export under new keys", Fits, Next, Sign),
            ("an export older than the record", Ahead, Own, OlderData),
            ("an old copy of the data", Ahead, Own, OlderData),
            ("the data disk is lost", Ahead, First, OlderData),
            ("the wrong key directory", Fits, Stranger, OtherKey),
            ("the same, of a large ledger", Ahead, Stranger, OtherKey),
            ("keys from a backup", Missing, Own, Wait),
            ("keys from a backup, no data", Missing, First, Wait),
            ("the second restore of old data", Missing, Stranger, OtherKey),
            ("the same, though asked for", Missing, Next, Wait),
            ("used keys take over old data", Ahead, Next, OlderData),
            ("data of another ledger", Differs, Own, DivergentHistory),
            ("the same, though asked for", Differs, Next, DivergentHistory),
        ] {
            assert_eq!(may_sign(record, key), expected, "{case}");
        }
    }
}
