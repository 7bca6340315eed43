//! Splits a text into lines, and knows the offset after each.

use std::io::{self, BufRead};

use scribe_convert::input::without_mark;

/// A byte order mark before a line, and CRLF after it.
const FRAMING_LENGTH_MAX: usize = 5;
/// The rest of a line comes in events of this length, so that an endless line needs little memory. It is a part of the format.
const REMAINDER_LENGTH_MAX: usize = 4 << 20;

/// What ends an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventEnd {
    /// Its line or its record is whole.
    Whole,
    /// It has the greatest length that was asked for, and its line goes on.
    Limit,
    /// The file ends inside its line.
    File,
}

pub(crate) struct Line {
    pub(crate) bytes: Vec<u8>,
    pub(crate) ending: EventEnd,
    /// It is the rest of a line whose beginning is another event.
    pub(crate) is_remainder: bool,
}

pub(crate) struct Lines {
    text: Box<dyn BufRead>,
    window: Vec<u8>,
    start: usize,
    /// Of `window[start]` in the text.
    offset: u64,
    is_inside_line: bool,
    /// Zeros before the first line are a hole: after `copytruncate`, a writer may go on at its old offset.
    is_before_first: bool,
}

impl Lines {
    /// `text` begins at `offset`.
    pub(crate) fn new(
        text: Box<dyn BufRead>,
        offset: u64,
        is_before_first: bool,
        is_inside_line: bool,
    ) -> Lines {
        Lines { text, window: Vec::new(), start: 0, offset, is_inside_line, is_before_first }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Whether the text ends with zeros, which NFS shows for bytes that have not arrived. Only after the last line.
    pub(crate) fn ends_with_zeros(&self) -> bool {
        self.window.last() == Some(&0)
    }

    /// The next line that is not blank, without its line end, or its first `limit` bytes.
    pub(crate) fn read(&mut self, limit: usize) -> io::Result<Option<Line>> {
        while self.is_before_first {
            let zeros = self.window[self.start..].iter().take_while(|byte| **byte == 0).count();
            self.skip(zeros);
            self.is_before_first = self.start == self.window.len() && self.fill()?;
        }
        loop {
            let limit = if self.is_inside_line { limit.min(REMAINDER_LENGTH_MAX) } else { limit };
            let (length, ending) = self.find_end(limit + FRAMING_LENGTH_MAX)?;
            let mut line = &self.window[self.start..self.start + length];
            if ending == EventEnd::File {
                line = &line[..line.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)];
            }
            if ending != EventEnd::Limit {
                // At the end of the file, a CR may be the first half of a CRLF.
                line = line.strip_suffix(b"\r").unwrap_or(line);
            }
            let content = if self.is_inside_line { line } else { without_mark(line) };
            let (content, taken, ending) = match ending {
                _ if content.len() > limit => {
                    (&content[..limit], line.len() - content.len() + limit, EventEnd::Limit)
                }
                EventEnd::Whole => (content, length + 1, ending),
                _ => (content, line.len(), ending),
            };
            let is_blank = content.iter().all(|byte| byte.is_ascii_whitespace() || *byte == 0);
            if is_blank && ending == EventEnd::File {
                return Ok(None);
            }
            let line = (!is_blank).then(|| Line {
                bytes: content.to_vec(),
                ending,
                is_remainder: self.is_inside_line,
            });
            self.is_inside_line = ending != EventEnd::Whole;
            self.skip(taken);
            if taken > REMAINDER_LENGTH_MAX {
                self.window = self.window.split_off(std::mem::take(&mut self.start));
            }
            if line.is_some() {
                return Ok(line);
            }
        }
    }

    /// The length of the next line in the window, without its LF. It reads no further than it must to see `most` bytes.
    fn find_end(&mut self, most: usize) -> io::Result<(usize, EventEnd)> {
        let mut searched = 0;
        loop {
            let rest = &self.window[self.start..];
            if let Some(end) = memchr::memchr(b'\n', &rest[searched..]) {
                return Ok((searched + end, EventEnd::Whole));
            }
            searched = rest.len();
            if searched >= most {
                return Ok((searched, EventEnd::Limit));
            }
            if !self.fill()? {
                return Ok((searched, EventEnd::File));
            }
        }
    }

    fn skip(&mut self, length: usize) {
        self.start += length;
        self.offset += length as u64;
    }

    /// Returns whether the text had more.
    fn fill(&mut self) -> io::Result<bool> {
        let next = self.text.fill_buf()?;
        let length = next.len();
        if length > 0 {
            self.window.drain(..std::mem::take(&mut self.start));
            self.window.extend_from_slice(next);
        }
        self.text.consume(length);
        Ok(length > 0)
    }
}
