//! Who wrote an entry, according to the author in its leaf.
//!
//! The ledger writes `p` and a principal's ID, `n` and a node's ID for that node's operator, or nothing. A verifier treats
//! these bytes as opaque. The rules for descriptions and erasures depend on them, and all read them through [`Author`].

/// The author of a leaf.
///
/// The first byte alone decides the kind, so that a malformed ID cannot hide that a principal wrote the entry. A rule that
/// grants something must also require the ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    /// The ledger itself, or a client without a token.
    Unnamed,
    /// The operator of the node with this ID; `None` if the ID is not a number.
    Operator(Option<u64>),
    /// The principal with this ID; `None` if the ID is not a number.
    Principal(Option<u64>),
    /// A kind of author that this version does not know.
    Unknown,
}

impl Author {
    /// Reads the author of a leaf.
    #[must_use]
    pub fn of(author: &[u8]) -> Author {
        let id = |digits| str::from_utf8(digits).ok()?.parse().ok();
        match author {
            [] => Author::Unnamed,
            [b'n', digits @ ..] => Author::Operator(id(digits)),
            [b'p', digits @ ..] => Author::Principal(id(digits)),
            _ => Author::Unknown,
        }
    }

    /// Whether a node's operator wrote the entry.
    #[must_use]
    pub fn is_operator(self) -> bool {
        matches!(self, Author::Operator(_))
    }

    /// Whether a principal wrote the entry.
    #[must_use]
    pub fn is_principal(self) -> bool {
        matches!(self, Author::Principal(_))
    }

    /// The principal's ID; `None` for any other author, and if the ID is malformed.
    #[must_use]
    pub fn principal_id(self) -> Option<u64> {
        match self {
            Author::Principal(id) => id,
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_byte_is_the_kind_and_the_rest_is_the_id() {
        assert_eq!(Author::of(b""), Author::Unnamed);
        assert_eq!(Author::of(b"n3"), Author::Operator(Some(3)));
        assert_eq!(Author::of(b"p41"), Author::Principal(Some(41)));
        assert_eq!(Author::of(b"P41"), Author::Unknown);
        assert_eq!(Author::of(b"n3").principal_id(), None);
    }

    #[test]
    fn a_principal_with_a_malformed_id_is_still_a_principal() {
        for author in [&b"p"[..], b"px", b"p\xff", b"p18446744073709551616"] {
            let author = Author::of(author);
            assert!(author.is_principal() && !author.is_operator());
            assert_eq!(author.principal_id(), None);
        }
    }
}
