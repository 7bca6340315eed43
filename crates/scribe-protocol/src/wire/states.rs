//! The states, actions and roles that JSON bodies spell as strings.
//!
//! Each enum keeps a name that it does not know in `Unknown`. A client can then show or pass on the response of a newer
//! node, and a node can quote the name when it rejects a request.

use std::fmt;

use scribe_proof::erasure::{Action, Ground, InArchive};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! named {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$doc])* $variant,)*
            /// A name that this version does not know.
            Unknown(String),
        }

        impl $name {
            /// All variants but `Unknown`.
            pub const KNOWN: &'static [Self] = &[$(Self::$variant),*];

            /// Its name in JSON.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)*
                    Self::Unknown(name) => name,
                }
            }
        }

        impl From<&str> for $name {
            fn from(name: &str) -> Self {
                match name {
                    $($text => Self::$variant,)*
                    _ => Self::Unknown(name.to_owned()),
                }
            }
        }

        /// An empty name, so that a request whose action was never set is rejected.
        impl Default for $name {
            fn default() -> Self {
                Self::Unknown(String::new())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer).map(|name| Self::from(name.as_str()))
            }
        }
    };
}

named! {
    /// What an [`ErasureRequest`](super::ErasureRequest) asks for.
    RequestAction {
        /// Erase values.
        Erase = "erase",
        /// Protect values from erasure.
        Hold = "hold",
        /// Erase values when they reach an age.
        Retain = "retain",
        /// Require a delay or a second author for erasures.
        Guard = "guard",
        /// Permit a principal to erase.
        Allow = "allow",
        /// End a request, hold, rule or permission.
        End = "end",
        /// Confirm a request.
        Confirm = "confirm",
        /// Apply the retention rules now.
        Run = "run",
    }
}

named! {
    /// What an erasure entry does.
    ErasureAction {
        /// Erases values.
        Erase = "erase",
        /// Protects values from erasure.
        Hold = "hold",
        /// Sets a retention rule.
        Retain = "retain",
        /// Sets the guard.
        Guard = "guard",
        /// Ends a request, hold, rule or permission.
        End = "end",
        /// Reports that earlier erasures are complete.
        Done = "done",
        /// Permits a principal to erase.
        Allow = "allow",
    }
}

impl From<&Action> for ErasureAction {
    fn from(action: &Action) -> Self {
        match action {
            Action::Erase { .. } => Self::Erase,
            Action::Hold { .. } => Self::Hold,
            Action::Retain { .. } => Self::Retain,
            Action::Guard { .. } => Self::Guard,
            Action::End { .. } => Self::End,
            Action::Done { .. } => Self::Done,
            Action::Allow { .. } => Self::Allow,
            _ => Self::Unknown("unknown".to_owned()),
        }
    }
}

named! {
    /// The state of an erasure entry.
    ErasureState {
        /// It awaits confirmation.
        Requested = "requested",
        /// A later entry has confirmed the request.
        Confirmed = "confirmed",
        /// A later entry has ended it.
        Ended = "ended",
        /// It applies. Erased values are no longer served, but may still be stored.
        InForce = "in_force",
        /// The erased values are physically removed.
        Done = "done",
    }
}

named! {
    /// Why values are erased.
    ErasureGround {
        /// A person has requested it.
        Request = "request",
        /// The value was written by mistake.
        Mistake = "mistake",
        /// A retention rule is due.
        Retention = "retention",
        /// The value is permanently lost.
        Lost = "lost",
        /// A newer copy of the ledger has erased it.
        Again = "again",
    }
}

impl From<Ground> for ErasureGround {
    fn from(ground: Ground) -> Self {
        Self::from(ground.name())
    }
}

named! {
    /// What became of the archive's copies of erased values.
    ArchiveOutcome {
        /// The ledger has no archive.
        NoArchive = "none",
        /// The objects are replaced.
        Replaced = "replaced",
        /// The objects are replaced, but the store may keep their older versions.
        MayKeepVersions = "may_keep_versions",
    }
}

impl From<InArchive> for ArchiveOutcome {
    fn from(archive: InArchive) -> Self {
        match archive {
            InArchive::NoArchive => Self::NoArchive,
            InArchive::Replaced => Self::Replaced,
            _ => Self::MayKeepVersions,
        }
    }
}

named! {
    /// What an [`OrderRequest`](super::OrderRequest) asks for.
    OrderAction {
        /// Erase the parts of a plan.
        Erase = "erase",
        /// Confirm the order's requests.
        Confirm = "confirm",
        /// Cancel the order's requests.
        Cancel = "cancel",
    }
}

named! {
    /// The state of an order: the first of these that applies.
    OrderState {
        /// A request awaits confirmation under a guard.
        Requested = "requested",
        /// A request awaits confirmation without a guard.
        Unfinished = "unfinished",
        /// A hold has lapsed and values remain, or the record of held values was erased.
        Open = "open",
        /// Cancelled values remain, and no later run has erased anything.
        Cancelled = "cancelled",
        /// The erased values are physically removed.
        Done = "done",
        /// The erased values are no longer served, but may still be stored.
        InForce = "in_force",
        /// The order has erased nothing.
        None = "none",
    }
}

named! {
    /// Whether a member votes.
    MemberRole {
        /// It counts towards the majority.
        Voter = "voter",
        /// It only replicates the log.
        Learner = "learner",
    }
}

named! {
    /// A node's current role in Raft.
    RaftRole {
        /// It leads.
        Leader = "leader",
        /// It is a voter that does not lead.
        Follower = "follower",
        /// It has started an election.
        Candidate = "candidate",
        /// It does not vote.
        Learner = "learner",
        /// It has stopped.
        Shutdown = "shutdown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ErasureView;

    #[test]
    fn names_from_a_newer_node_are_read_and_written_unchanged() {
        let json = r#"{"index":1,"timestamp_ms":2,"author":"","action":"shred","state":"in_force","ground":"court"}"#;
        let view: ErasureView = serde_json::from_str(json).unwrap();
        assert_eq!(view.action, ErasureAction::Unknown("shred".to_owned()));
        assert_eq!(view.state, ErasureState::InForce);
        assert_eq!(serde_json::to_string(&view).unwrap(), json);
    }

    #[test]
    fn each_ground_of_a_leaf_has_a_variant() {
        let grounds: Vec<ErasureGround> = Ground::ALL.iter().map(|&it| it.into()).collect();
        assert_eq!(grounds, ErasureGround::KNOWN);
    }
}
