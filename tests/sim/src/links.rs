//! Thin or long links of one machine. The network holds their messages, and this module delivers each when it is due.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use turmoil::{Protocol, Segment, Sim};

use crate::machine::name;

/// The headers of IP and TCP, bytes.
const HEADERS_LENGTH: u64 = 40;

/// One direction of a link. Times are in microseconds.
#[derive(Debug, Default)]
struct Queue {
    busy_until: u64,
    /// When each held message arrives, oldest first.
    arrivals: VecDeque<u64>,
}

#[derive(Debug)]
pub struct SlowLinks {
    pub until_ms: u64,
    delay_ms: u64,
    bytes_per_second: u64,
    /// A longer message stays held, and so do the later ones of its connection.
    length_max: usize,
    /// By sender and receiver.
    queues: BTreeMap<(IpAddr, IpAddr), Queue>,
}

impl SlowLinks {
    /// Slows the links between `victim` and the other `machines`.
    pub fn begin(
        sim: &Sim<'_>,
        victim: u64,
        machines: &[u64],
        delay_ms: u64,
        bytes_per_second: u64,
        until_ms: u64,
    ) -> Self {
        let (own, mut queues) = (sim.lookup(name(victim)), BTreeMap::new());
        for other in machines.iter().filter(|id| **id != victim).map(|id| sim.lookup(name(*id))) {
            sim.hold(own, other);
            queues.extend([(own, other), (other, own)].map(|ends| (ends, Queue::default())));
        }
        Self { until_ms, delay_ms, bytes_per_second, length_max: usize::MAX, queues }
    }

    pub fn passing(self, length_max: usize) -> Self {
        Self { length_max, ..self }
    }

    /// Call this after each step of the world.
    pub fn deliver(&mut self, sim: &Sim<'_>) {
        let now = sim.elapsed().as_micros() as u64;
        let mut held: BTreeMap<(IpAddr, IpAddr), usize> = BTreeMap::new();
        sim.links(|links| {
            for message in links.flatten() {
                let ends = (message.pair().0.ip(), message.pair().1.ip());
                let Some(queue) = self.queues.get_mut(&ends) else { continue };
                let length = match message.protocol() {
                    Protocol::Tcp(Segment::Data(_, bytes)) => bytes.len(),
                    _ => 0,
                };
                if length > self.length_max {
                    continue;
                }
                let position = held.entry(ends).or_default();
                if *position == queue.arrivals.len() {
                    let sending =
                        (HEADERS_LENGTH + length as u64) * 1_000_000 / self.bytes_per_second;
                    queue.busy_until = queue.busy_until.max(now) + sending;
                    queue.arrivals.push_back(queue.busy_until + self.delay_ms * 1_000);
                }
                if queue.arrivals[*position] <= now {
                    queue.arrivals.pop_front();
                    message.deliver();
                } else {
                    *position += 1;
                }
            }
        });
    }

    pub fn end(self, sim: &Sim<'_>) {
        self.queues.into_keys().for_each(|(from, to)| sim.release(from, to));
    }
}
