//! Waits a moment for the end of a pipe. One that ends can be checked like a file; one that does not must be streamed.

use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

type Input = Box<dyn BufRead + Send>;

const WAIT: Duration = Duration::from_secs(2);
const BYTES_MAX: usize = 32 << 20;

/// The same input, and whether it has ended or failed already.
pub fn read_ahead(mut input: Input) -> (Input, bool) {
    let (sender, later) = mpsc::sync_channel(1);
    // A read from a pipe has no deadline, so another thread makes it.
    std::thread::spawn(move || {
        loop {
            let piece = input.fill_buf().map(<[u8]>::to_vec);
            let length = piece.as_ref().map_or(0, Vec::len);
            input.consume(length);
            if sender.send(piece).is_err() || length == 0 {
                return;
            }
        }
    });
    let (deadline, mut bytes) = (Instant::now() + WAIT, Vec::new());
    let (mut ended, mut failure) = (false, None);
    while !ended
        && bytes.len() < BYTES_MAX
        && let Some(wait) = deadline.checked_duration_since(Instant::now())
        && let Ok(piece) = later.recv_timeout(wait)
    {
        ended = piece.as_ref().map_or(true, Vec::is_empty);
        match piece {
            Ok(piece) => bytes.extend(piece),
            Err(error) => failure = Some(error),
        }
    }
    (Box::new(BufReader::new(Pieces { piece: Cursor::new(bytes), failure, later })), ended)
}

struct Pieces {
    piece: Cursor<Vec<u8>>,
    /// Comes after `piece`.
    failure: Option<io::Error>,
    later: Receiver<io::Result<Vec<u8>>>,
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.fill_buf()?.is_empty() {
            self.failure.take().map_or(Ok(()), Err)?;
            self.piece = Cursor::new(self.later.recv().unwrap_or(Ok(Vec::new()))?);
        }
        self.piece.read(buffer)
    }
}
