//! Shares out the file descriptors of this process: clients must not take those that the store needs to write.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits;

/// Standard streams, runtime, listening sockets, locks, votes, watermarks, MANIFEST, tree files, incoming segments,
/// merges of tables, connections to other nodes and witnesses.
const OWN: usize = 128;
/// With this limit, every part gets as many as it can ever use.
const ENOUGH: usize = 10_000;

/// Descriptors for the parts of a node that can do with fewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Descriptors {
    /// Segment files kept open.
    pub segments: usize,
    /// Files the key index keeps open.
    pub index: usize,
    /// Connections from other nodes.
    pub peers: usize,
    /// Connections from clients.
    pub clients: usize,
}

impl Default for Descriptors {
    /// With these, no part ever lacks a descriptor.
    fn default() -> Self {
        Self::within(ENOUGH)
    }
}

impl Descriptors {
    /// Shares for a process with this limit.
    pub fn within(limit: usize) -> Self {
        let capacity = limit - OWN.min(limit / 2);
        let segments = (capacity / 8).min(limits::SEGMENT_FILES_OPEN_MAX);
        let index = (capacity / 8).min(limits::INDEX_FILES_OPEN_MAX);
        let peers = (capacity / 4).min(limits::PEER_CONNECTIONS_MAX);
        Self {
            segments,
            index,
            peers,
            clients: (capacity - segments - index - peers).min(limits::HTTP_CONNECTIONS_MAX),
        }
    }

    /// Shares for this process.
    pub fn of_process() -> Self {
        Self::within(limit())
    }

    /// A warning for the operator if the limit is low.
    pub fn warning() -> Option<String> {
        let limit = limit();
        (limit < ENOUGH).then(|| {
            format!(
                "this process may have {limit} file descriptors, {ENOUGH} are enough: it serves {} clients at once\n\
                 hint: raise `ulimit -n`, or LimitNOFILE in the systemd unit",
                Self::within(limit).clients
            )
        })
    }
}

/// Raises the soft limit as far as allowed: a shell's default suits programs that use `select`.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum.unwrap_or(ENOUGH as u64);
    if limit.current.is_some_and(|soft| soft < current) {
        let raised = Rlimit { current: Some(current), maximum: limit.maximum };
        // If the system refuses, the lower limit is shared out.
        let _ = setrlimit(Resource::Nofile, raised);
    }
}

pub(super) fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_never_add_up_to_more_than_the_limit() {
        for limit in [256, 257, 1_024, 4_096, 9_999, 10_000, 65_536, usize::MAX] {
            let shares = Descriptors::within(limit);
            let sum = shares.segments + shares.index + shares.peers + shares.clients;
            assert!(OWN + sum <= limit, "{limit}: {shares:?}");
            assert!(shares.segments >= 16 && shares.index >= 16 && shares.clients >= 64);
        }
        let all = Descriptors::default();
        assert_eq!(all.clients, limits::HTTP_CONNECTIONS_MAX);
        assert_eq!(all, Descriptors::within(usize::MAX));
    }
}
