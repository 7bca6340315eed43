//! Checks that weak verifiers leave out, one each. The `control_…` tests demand that the forger deceives every one.

macro_rules! flaws {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $flaw:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$doc])* $flaw,)* }

        impl $name {
            pub const ALL: &'static [$name] = &[$($name::$flaw,)*];
        }
    };
}

flaws! {
    /// Of inclusion proofs.
    InclusionFlaw {
        /// Hashes after the last one needed are ignored.
        LeftoverIgnored,
        /// The index may be beyond the tree.
        IndexBeyondTree,
        /// The proof may end below the top.
        NotToTheTop,
        /// Nothing is checked for a tree without leaves.
        EmptyTree,
        /// Siblings may be on either side, whatever the index says.
        AnySide,
        /// Leaves and interior nodes are hashed alike.
        NodeAsLeaf,
        /// The leaf is not part of what is hashed.
        LeafUnbound,
    }
}

flaws! {
    /// Of consistency proofs.
    ConsistencyFlaw {
        /// The root of an older tree without leaves is not checked.
        EmptyUnchecked,
        /// Hashes that follow where none is needed are ignored.
        EmptyLeftover,
        /// Roots of equal sizes are not compared.
        EqualUnchecked,
        /// A newer tree may be smaller.
        OrderUnchecked,
        /// Only the newer root is computed.
        OldRootUnchecked,
        /// Only the older root is computed.
        NewRootUnchecked,
        /// Hashes after the last one needed are ignored.
        LeftoverIgnored,
        /// A proof without hashes is accepted.
        NothingToShow,
    }
}

flaws! {
    /// Of tiles and entry bundles.
    TileFlaw {
        /// Bytes after the last entry are ignored.
        TrailingIgnored,
        /// A bundle may end before its last entry.
        ShortBundle,
        /// Paths may have leading groups of zeros, or the width of a full tile.
        LoosePath,
        /// A tile file may be longer than its tile.
        LongTile,
        /// A full tile is not compared with the hash above it.
        UnboundTile,
        /// The width in the path need not be that of the tree.
        AnyWidth,
        /// Lengths of entries are not part of what is checked.
        Boundaries,
    }
}

flaws! {
    /// Of signer lists.
    ListFlaw {
        /// A list's majority suffices, even if the policy's threshold is higher.
        ThresholdLowered,
        /// All nodes of a list suffice, even if the policy's threshold is higher.
        ThresholdCapped,
        /// The policy's threshold suffices, even if the list's majority is higher.
        ThresholdNotRaised,
        /// The policy's nodes count together with the listed ones.
        FormerNodesCount,
        /// A list also replaces a group that its user has changed.
        ChangedGroupReplaced,
        /// Anyone may sign a list.
        OwnerUnchecked,
        /// A list may be older than the policy allows.
        SerialUnchecked,
    }
}

flaws! {
    /// Of answers.
    AnswerFlaw {
        /// An answer to another question is taken.
        QuestionIgnored,
        /// An answer about another size is taken.
        SizeIgnored,
        /// Entries may follow the state in its checkpoint.
        StateAnywhere,
        /// The newest runs need not be shown.
        RunLeftOut,
        /// Records need not lead to the root hash that the state names.
        RootUnchecked,
        /// Records before the first one may be missing.
        NothingBefore,
        /// Records behind the last one may be missing.
        NothingBehind,
        /// Records in between may be missing.
        GapIgnored,
        /// In a list, records between two keys may be missing.
        SkipsKeys,
        /// In a list, versions on both sides of the size may be missing.
        SkipsTheSize,
        /// The entry shown may be another version.
        VersionUnchecked,
    }
}

flaws! {
    /// Of search answers and evidence files.
    EvidenceFlaw {
        /// A file may end without its last line.
        LastLineOptional,
        /// The pages need not reach the end of the question.
        LastPageOptional,
        /// The last entries of a page may be missing.
        EntriesOptional,
        /// A checkpoint need not satisfy the policy.
        PolicyUnchecked,
        /// Checkpoints may be of two ledgers that the policy trusts.
        OriginsMixed,
        /// Checkpoints may be of two forks.
        ForksMixed,
        /// A proof need not lead to the checkpoint before it.
        InclusionUnchecked,
        /// Entries may follow the state in its checkpoint.
        StateAnywhere,
        /// Pages may be as of different sizes.
        SizesMixed,
        /// The first page may be as of fewer entries than its state covers.
        EarlySize,
        /// Pages may be of two indexes with the same prefix and field.
        RulesMixed,
        /// The index may be of another prefix or field.
        IndexIgnored,
        /// A page may be about another text or key.
        TextIgnored,
        /// A page may be about another period.
        PeriodIgnored,
        /// A page need not start where the last one ended.
        PageAnywhere,
        /// A run need not be shown.
        RunLeftOut,
        /// Records need not lead to the root hash that the state names.
        RootUnchecked,
        /// A match need not be shown.
        MatchLeftOut,
        /// The records beside a bound need not be shown.
        NeighbourLeftOut,
        /// A state line may show any entry.
        AnyEntryAsState,
        /// Entries may lie between the reach and a state line.
        ReachSkips,
        /// A search for current versions needs no latest lines.
        LatestOptional,
        /// A latest line may be as of another size.
        LatestOfAnySize,
        /// A latest line may be about another key.
        LatestOfAnyKey,
        /// An entry need not be the one that the page names.
        AnyEntry,
        /// A match need not be a put under the prefix.
        AnyKey,
        /// A result may be redacted.
        ValueOptional,
        /// The value need not open the commitment.
        ValueUnchecked,
        /// The value need not give the record again.
        RecordUnchecked,
    }
}

flaws! {
    /// Of notes, keys, checkpoints, policies and receipts.
    TextFlaw {
        /// Base64 may have other bits in its last digit.
        LooseBase64,
        /// Spaces and carriage returns at the ends of lines are dropped.
        TrimmedLines,
        /// Any dash will do in front of a signature.
        AnyDash,
        /// Only the first signature of a key is looked at.
        FirstSignatureOnly,
        /// A known key's signature that does not fit is skipped.
        BadSignatureSkipped,
        /// Signatures are found by key id, whatever the name.
        NameIgnored,
        /// Any key with the same name and id may sign.
        IdIsEnough,
        /// The second half of a signature may be any number that is the same modulo the group order.
        MalleableSignature,
        /// The time of a cosignature is not part of what is signed.
        TimeUnbound,
        /// A plain signature passes for a cosignature.
        TypeConfused,
        /// Extension lines are not part of what is signed.
        ExtensionsUnbound,
        /// The text may be split from its signatures at the first empty line.
        FirstEmptyLine,
        /// The key may be for another ledger.
        OriginUnchecked,
        /// Numbers may have leading zeros.
        LeadingZeros,
        /// A key is not compared with its key id.
        KeyIdUnchecked,
        /// Keys may be points of small order, for which anyone can sign.
        WeakKeys,
        /// Cosignatures are counted, not cosigners.
        CosignaturesCounted,
        /// A group may have a threshold of 0.
        ThresholdZero,
        /// A key may be two witnesses.
        DuplicateKeys,
        /// Two keys may have the same name and id.
        DuplicateKeyIds,
        /// A witness may be in a group twice.
        DuplicateMembers,
        /// The last quorum line counts.
        LastQuorum,
        /// A policy without quorum line asks for no cosignature.
        QuorumForgotten,
        /// The ledger itself need not have signed.
        LogUnsigned,
        /// Bytes after the opening are ignored.
        ExtraTrailing,
        /// Hashes after the last one needed are ignored.
        ProofLeftover,
        /// The index is not checked.
        IndexUnbound,
        /// The tree size is guessed from the number of hashes.
        SizeGuessed,
        /// The value is compared without salt and metadata.
        OpeningUnbound,
        /// The value is not checked.
        ValueUnchecked,
        /// A receipt without opening fits every value.
        RedactedFits,
        /// A leaf of a later format is shown as if it were understood.
        UnknownLeaf,
        /// Metadata may have a name twice.
        LooseMetadata,
        /// The checkpoint's signatures are not checked.
        SignatureUnchecked,
    }
}

flaws! {
    /// Of signed results, and files of one value.
    ResultFlaw {
        /// A checkpoint need not meet the quorum.
        CheckpointOfOneNode,
        /// A signature may be of another note.
        NoteUnbound,
        /// The ledger need not have signed a note.
        LedgerUnsigned,
        /// Signatures are counted, not nodes.
        SignaturesCounted,
        /// An external witness that signs a note counts as a node.
        OutsidersAsNodes,
        /// The policy's quorum is enough, without a majority of the nodes.
        QuorumAlone,
        /// A note may be of another tree than its checkpoint.
        AnyTree,
        /// A note may answer another question.
        AnyQuestion,
        /// The ranges need not join.
        Gaps,
        /// The last pages may be missing.
        EndsEarly,
        /// Anything may stand in place of the last line.
        AnyEnd,
        /// The last entries of a page may be missing.
        EntriesOptional,
        /// An entry may have another leaf index than its note lists.
        IndexesUnbound,
        /// An entry may have another code than its note lists.
        CodesUnbound,
        /// A receipt may be of another tree.
        ReceiptUnchecked,
        /// The value need not open the commitment.
        ValueUnchecked,
        /// The one value may be of another key.
        AnyKey,
        /// The one value may be of another leaf index.
        AnyIndex,
        /// The one value may have another code than 0.
        ValueWithheld,
        /// The details need not match their hash. This flaw and the following ones concern only rules 3.
        DetailsUnbound,
        /// A page need not have its details.
        DetailsOptional,
        /// A note may answer the same question with other sessions.
        SessionsUnbound,
        /// A listed session need not be confirmed.
        SessionsUnconfirmed,
        /// A session's index may lie where no note can confirm it.
        SessionsAnywhere,
        /// A file that ends before a session's opener does not say so.
        UnconfirmedUnsaid,
        /// An unlisted session does not make the result inconclusive.
        UnlistedIgnored,
        /// A recorded gap does not make the result inconclusive.
        RecordedGapsIgnored,
        /// With the limit 0, the last pages may be missing.
        CountsEndEarly,
        /// With the limit 0, a page may be followed by an entry.
        CountsWithEntries,
    }
}
