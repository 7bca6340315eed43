//! Names of the first release, for the programs that were written against it. New code uses the names on the right.
//!
//! Each module here is re-exported by the module that it is named after.

#![expect(missing_docs, reason = "the documentation shows today's names")]

pub(crate) mod in_root {
    pub use crate::cli::settings as config;
    pub use crate::cli::settings::units;
    pub use crate::consensus::barrier;
    pub use crate::node::{metrics, repair};
    pub use crate::observers::{audit, monitor, witness};
    pub mod error {
        pub use crate::node::{AppendError, PublishError, ReadError};
    }
    pub mod hex {
        pub use crate::codec::{Hex, hex};
    }
    pub mod peer {
        pub use crate::cluster::peer::{
            CallError, ClusterCa, Handler, JoinToken, Lane, NodeKey, PROTOCOL, PROTOCOL_MIN,
            PeerOptions, PeerStats, PeerTimeouts, PkiError, Pool, ProgressHandle, Redeem,
            RefusalCode, RemoteError, Request, Response, Security, Server, ServerStats, TlsError,
            TlsIdentity, TokenBook, TokenError, Wait, certificates as pki, join_call,
            join_call_plain, remote_code, tls,
        };
        pub use crate::cluster::token;
        pub use crate::consensus::NodeId;
        pub use crate::world::net;
    }
    pub mod roster {
        pub use crate::ledger::system::{key_body, parse_node_key};
        pub use crate::publisher::announced::{announcements, ledger_keys, node_keys};
        pub use crate::store::system_entries::{SystemEntry, system_entries};
    }
}
