//! Ports that remain reserved while their node is stopped.
//!
//! The system can give a port of its own choice to an outgoing connection, so these ports are below its range. The Python
//! rig uses those below 20,000. A process reserves a block of TCP ports by binding the UDP port of the block's first
//! number, which keeps other test processes out of that block until it exits.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};

const PORTS: Range<u16> = 20_000..32_000;
const BLOCK_LENGTH: u16 = 50;

struct PortReservations {
    blocks: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl PortReservations {
    const NONE: Self = Self { blocks: Vec::new(), unused: 0..0 };

    fn next_port(&mut self) -> u16 {
        loop {
            if let Some(port) = self.unused.find(|port| probe(*port).is_ok()) {
                return port;
            }
            let reserve =
                |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
            let (first, block) = PORTS
                .step_by(BLOCK_LENGTH.into())
                .find_map(reserve)
                .expect("a block of ports is free");
            self.blocks.push(block);
            self.unused = first..first + BLOCK_LENGTH;
        }
    }
}

/// Fails if the port is in use. The probe does not listen: a child that another thread is starting can hold a copy of the
/// socket, and a listening copy would keep the node from binding the port.
fn probe(port: u16) -> io::Result<()> {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    Ok(bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?)
}

/// Returns a free loopback address that no other test receives while this process runs.
pub fn lasting_address() -> String {
    static RESERVATIONS: Mutex<PortReservations> = Mutex::new(PortReservations::NONE);
    format!("127.0.0.1:{}", RESERVATIONS.lock().unwrap().next_port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn independent_reservations_share_no_port_although_nothing_listens() {
        let mut reservations = [PortReservations::NONE; 3];
        let ports = (0..400).map(|turn| reservations[turn % 3].next_port());
        assert_eq!(ports.collect::<std::collections::BTreeSet<_>>().len(), 400);
    }
}
