//! Finds where a JSON value ends, by its brackets and quotes. Exact for valid JSON.
//!
//! A parser stops at the first fault. Here a fault, such as `NaN` or a byte that is not escaped, stays within its value.

/// A string with more line ends than a stack trace has lost its closing quote.
const STRING_LINES_MAX: usize = 200;

/// A text that may still be arriving.
pub(crate) trait Text {
    /// What has arrived and is not yet skipped.
    fn rest(&self) -> &[u8];
    fn skip(&mut self, length: usize);
    /// Waits until [`Text::rest`] is longer. `false` if it cannot grow.
    fn more(&mut self) -> bool;
    /// Whether [`Text::more`] may wait for long.
    fn may_wait(&self) -> bool;

    fn byte(&mut self, at: usize) -> Option<u8> {
        while at >= self.rest().len() && self.more() {}
        self.rest().get(at).copied()
    }

    /// The offset of the first match of `search` in `from..limit`.
    fn find(
        &mut self,
        mut from: usize,
        limit: usize,
        search: impl Fn(&[u8]) -> Option<usize>,
    ) -> Option<usize> {
        while from < limit && self.byte(from).is_some() {
            let end = self.rest().len().min(limit);
            if let Some(found) = search(&self.rest()[from..end]) {
                return Some(from + found);
            }
            from = end;
        }
        None
    }

    /// The offset after the line that has `from`, at most `limit`.
    fn line_end(&mut self, from: usize, limit: usize) -> usize {
        let found = self.find(from, limit, |bytes| memchr::memchr(b'\n', bytes));
        found.map_or(self.rest().len().min(limit), |at| at + 1)
    }

    /// The offset of the next byte that is no space.
    fn visible(&mut self, from: usize) -> Option<usize> {
        self.find(from, usize::MAX, |bytes| {
            let left = bytes.trim_ascii_start().len();
            (left > 0).then_some(bytes.len() - left)
        })
    }
}

impl Text for &[u8] {
    fn rest(&self) -> &[u8] {
        self
    }

    fn skip(&mut self, length: usize) {
        *self = &self[length..];
    }

    fn more(&mut self) -> bool {
        false
    }

    fn may_wait(&self) -> bool {
        false
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Closed,
    /// Something else begins inside the value.
    Interrupted,
    /// The text ends inside the value.
    Cut,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    /// At least 1, unless the text is empty.
    pub(super) length: usize,
    pub(super) end: End,
    /// Most brackets that were open at once.
    pub(super) depth: usize,
    /// A string has a quote that neither is escaped nor closes it.
    pub(super) has_stray_quote: bool,
}

/// Measures the value that begins at the text's first byte, which is no space.
pub(super) fn extent(text: &mut impl Text) -> Extent {
    let (mut at, mut length, mut open, mut depth) = (0, 0, 0_usize, 0);
    // One bit for each open bracket, set for an object. Those that fall out count as arrays, which allow more.
    let mut objects = 0_u64;
    let (mut previous, mut begins_line) = (b'[', false);
    let mut has_stray_quote = false;
    let end = loop {
        let Some(byte) = text.byte(at) else { break End::Cut };
        let expects_more = matches!(previous, b'{' | b'[' | b',' | b':');
        at += 1;
        match byte {
            b'\n' | b',' | b']' | b'}' if open == 0 && length > 0 => break End::Closed,
            b' ' | b'\t' | b'\r' | b'\n' => {
                begins_line = byte == b'\n';
                continue;
            }
            b',' | b':' => {}
            b']' | b'}' => (open, objects) = (open.saturating_sub(1), objects >> 1),
            b'{' if !expects_more || previous != b':' && objects & 1 == 1 => {
                break End::Interrupted;
            }
            _ if begins_line && !expects_more => break End::Interrupted,
            b'{' | b'[' => {
                (open, objects) = (open + 1, objects << 1 | u64::from(byte == b'{'));
                depth = depth.max(open);
            }
            b'"' if expects_more => match string_end(text, at, &mut has_stray_quote) {
                (after, End::Closed) => at = after,
                (length, end) => return Extent { length, end, depth, has_stray_quote },
            },
            _ => {}
        }
        (previous, begins_line) = (byte, false);
        if byte != b',' || length == 0 {
            length = at;
        }
        if open == 0 && matches!(byte, b']' | b'}' | b'"') {
            break End::Closed;
        }
    };
    Extent { length, end, depth, has_stray_quote }
}

/// The offset after the string whose content begins at `at`.
fn string_end(text: &mut impl Text, mut at: usize, has_stray_quote: &mut bool) -> (usize, End) {
    let mut lines = 0;
    let special = |bytes: &[u8]| memchr::memchr3(b'"', b'\\', b'\n', bytes);
    while let Some(found) = text.find(at, usize::MAX, special) {
        at = found + 1;
        match text.rest()[found] {
            b'\\' => at += 1,
            b'\n' => {
                lines += 1;
                if lines > STRING_LINES_MAX
                    || text.byte(at) == Some(b'{') && text.byte(at + 1) == Some(b'"')
                {
                    return (found, End::Interrupted);
                }
            }
            _ => {
                while matches!(text.byte(at), Some(b' ' | b'\t')) {
                    at += 1;
                }
                // Before any other byte, it is a quote that its sender did not escape.
                if matches!(text.byte(at), None | Some(b',' | b':' | b']' | b'}' | b'\r' | b'\n')) {
                    return (found + 1, End::Closed);
                }
                *has_stray_quote = true;
            }
        }
    }
    (text.rest().len(), End::Cut)
}

/// The bytes are not what the schema says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Malformed;

/// Splits off the next value, and the space after it.
fn take<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = extent(rest).length;
    let (value, after) = rest.split_at(length);
    *rest = after.trim_ascii_start();
    value
}

/// Visits the elements of an array, each byte for byte. The closing bracket may be missing.
pub(super) fn each_element<'a, E: From<Malformed>>(
    array: &'a [u8],
    mut visit: impl FnMut(&'a [u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut rest = array.strip_prefix(b"[").ok_or(Malformed)?.trim_ascii_start();
    while !matches!(rest, b"" | b"]") {
        visit(take(&mut rest))?;
        rest = rest.strip_prefix(b",").unwrap_or(rest).trim_ascii_start();
    }
    Ok(())
}

/// Visits the names and values of an object, each byte for byte. The closing bracket may be missing.
pub(super) fn each_field<'a, E: From<Malformed>>(
    object: &'a [u8],
    mut visit: impl FnMut(&'a [u8], &'a [u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut rest = object.strip_prefix(b"{").ok_or(Malformed)?.trim_ascii_start();
    while !matches!(rest, b"" | b"}") {
        let [b'"', name @ .., b'"'] = take(&mut rest) else { return Err(Malformed.into()) };
        rest = rest.strip_prefix(b":").ok_or(Malformed)?.trim_ascii_start();
        visit(name, take(&mut rest))?;
        rest = rest.strip_prefix(b",").unwrap_or(rest).trim_ascii_start();
    }
    Ok(())
}

pub(super) fn is_json(text: &[u8]) -> bool {
    scribe_protocol::wire::event_content_type(text) == scribe_protocol::wire::MEDIA_JSON
}

/// Whether the text begins with these bytes, if space does not count.
pub(super) fn begins(text: &[u8], start: &[u8]) -> bool {
    text.iter().filter(|byte| !byte.is_ascii_whitespace()).take(start.len()).eq(start)
}
