//! The hello: the first frame in both directions. It names the cluster, the sender and the node meant: two nodes
//! whose addresses were swapped refuse each other instead of mixing their votes.
//!
//! ```text
//! client  8 magic | u8 protocol min | u8 protocol max | u8 lane | u8 0 | 16 cluster id | u64 sender | u64 target
//! server  the same; both protocol bytes are the version chosen, sender is the server, target the client (0: none)
//! both    may append a floor: u8 1, or 2 with a chain CRC | u64 term | u64 log index | u32 chain CRC, or 0
//! ```
//!
//! The layout never changes. Later versions append fields, which earlier versions ignore. [`super::greeting`] and
//! [`super::connection`] compare the hello with the certificate.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::{Lane, NodeId, RefusalCode};
use crate::store::segment::frame::LogId;

const MAGIC: [u8; 8] = *b"scribe\x00\x02";
const HELLO_LENGTH: usize = 44;
const FLOOR_LENGTH: usize = 21;
/// Longest hello that is read: space for fields of later versions.
pub(crate) const HELLO_LENGTH_MAX: usize = 256;
/// Protocol byte of hello and refusal frames, whatever protocol is agreed on.
pub(crate) const HELLO_PROTOCOL: u8 = 0;

/// In the server's hello, both protocol bounds are the version chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Hello {
    pub protocol_min: u8,
    pub protocol_max: u8,
    pub lane: Lane,
    pub cluster_id: [u8; 16],
    pub sender: NodeId,
    pub target: NodeId,
    pub floor: Option<Floor>,
}

/// A committed frame that the receiver of a hello has had, as far as the sender knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Floor {
    pub id: LogId,
    /// Absent if the sender has sealed the frame.
    pub chain: Option<u32>,
}

impl Floor {
    fn parse(mut bytes: &[u8]) -> Option<Floor> {
        if bytes.len() < FLOOR_LENGTH {
            return None;
        }
        let (form, id) = (bytes.get_u8(), LogId::new(bytes.get_u64(), bytes.get_u64()));
        match (form, bytes.get_u32()) {
            (1, 0) => Some(Floor { id, chain: None }),
            (2, chain) => Some(Floor { id, chain: Some(chain) }),
            _ => None,
        }
    }
}

/// Supplies the floor for each hello that this node sends, and checks the floor in each hello that it receives.
pub trait FloorExchange: std::fmt::Debug + Send + Sync {
    fn floor_for(&self, peer: NodeId) -> Option<Floor>;

    /// # Errors
    /// Why the two nodes must not connect.
    fn check(&self, peer: NodeId, floor: Floor) -> Result<(), (RefusalCode, String)>;
}

impl Hello {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(HELLO_LENGTH + FLOOR_LENGTH);
        out.put_slice(&MAGIC);
        out.put_u8(self.protocol_min);
        out.put_u8(self.protocol_max);
        out.put_u8(self.lane as u8);
        out.put_u8(0);
        out.put_slice(&self.cluster_id);
        out.put_u64(self.sender);
        out.put_u64(self.target);
        if let Some(Floor { id, chain }) = self.floor {
            out.put_u8(if chain.is_some() { 2 } else { 1 });
            out.put_u64(id.term);
            out.put_u64(id.index.0);
            out.put_u32(chain.unwrap_or(0));
        }
        out.freeze()
    }

    pub(crate) fn parse(mut body: &[u8]) -> Result<Hello, (RefusalCode, String)> {
        if !body.starts_with(&MAGIC) {
            return Err((RefusalCode::WrongMagic, "this is not a scribe node's hello".to_owned()));
        }
        if body.len() < HELLO_LENGTH {
            return Err((
                RefusalCode::Malformed,
                format!("a hello has {HELLO_LENGTH} bytes, this one has {}", body.len()),
            ));
        }
        body.advance(MAGIC.len());
        let protocol_min = body.get_u8();
        let protocol_max = body.get_u8();
        let lane = body.get_u8();
        body.advance(1);
        let mut cluster_id = [0; 16];
        body.copy_to_slice(&mut cluster_id);
        let sender = body.get_u64();
        let target = body.get_u64();
        let Some(lane) = Lane::from_byte(lane) else {
            return Err((
                RefusalCode::NotAllowed,
                format!("there is no lane {lane}, allowed are 0 to 4"),
            ));
        };
        Ok(Hello {
            protocol_min,
            protocol_max,
            lane,
            cluster_id,
            sender,
            target,
            floor: Floor::parse(body),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_has_its_byte_map_and_may_be_absent() {
        let hello = |floor| Hello {
            protocol_min: 1,
            protocol_max: 1,
            lane: Lane::Control,
            cluster_id: [7; 16],
            sender: 2,
            target: 1,
            floor,
        };
        let id = LogId::new(3, 0x0405);
        for (floor, appended) in [
            (None, ""),
            (Some(Floor { id, chain: None }), "010000000000000003000000000000040500000000"),
            (Some(Floor { id, chain: Some(9) }), "020000000000000003000000000000040500000009"),
        ] {
            let bytes = hello(floor).encode();
            assert_eq!(crate::codec::hex(&bytes[HELLO_LENGTH..]), appended);
            assert_eq!(Hello::parse(&bytes), Ok(hello(floor)));
        }
        let plain = hello(None).encode();
        for unknown in [&[0; FLOOR_LENGTH][..], &[3; FLOOR_LENGTH], &[2; FLOOR_LENGTH - 1]] {
            assert_eq!(Hello::parse(&[&plain[..], unknown].concat()), Ok(hello(None)));
        }
    }
}
