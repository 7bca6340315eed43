//! A TCP relay on loopback that delays bytes, for `just measure distance`. It needs only the standard library.
//!
//! `relay FROM TO` listens on the port FROM, and connects to the port TO. Each line on stdin sets the round trip in
//! microseconds, and is confirmed on stdout. The relay ends with its stdin.

use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

const READ_LENGTH: usize = 256 * 1_024;
/// Bounds the memory, and lets a sender feel a receiver that has stalled.
const READS_IN_FLIGHT: usize = 256;

static ROUND_TRIP_US: AtomicU64 = AtomicU64::new(0);

fn main() -> Result<(), Box<dyn Error>> {
    let ports =
        std::env::args().skip(1).map(|port| port.parse()).collect::<Result<Vec<u16>, _>>()?;
    let [from, to] = ports[..] else { return Err("usage: relay FROM TO".into()) };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, from))?;
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // If the server is down, the caller sees its connection close.
            let _ = connect(near, to);
        }
    });
    for line in io::stdin().lines() {
        ROUND_TRIP_US.store(line?.parse()?, Ordering::Relaxed);
        writeln!(io::stdout(), "set")?;
    }
    Ok(())
}

fn connect(near: TcpStream, port: u16) -> io::Result<()> {
    let far = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    pass_late(near.try_clone()?, far.try_clone()?)?;
    pass_late(far, near)
}

fn pass_late(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, in_flight) = mpsc::sync_channel(READS_IN_FLIGHT);
    thread::spawn(move || {
        let mut buffer = vec![0; READ_LENGTH];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let delay = Duration::from_micros(ROUND_TRIP_US.load(Ordering::Relaxed) / 2);
            if sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        let _ = in_flight.into_iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
