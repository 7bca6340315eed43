//! The fuzz target for the bodies of streams.

use bytes::Bytes;
use scribe_client::wire::{MEDIA_JSON, event_content_type};
use scribe_events::body::{Events, Format};
use scribe_events::found::Unreadable;
use scribe_events::reader::Layout;

/// Small, so that the fuzzer reaches the limit.
const CAPACITY: usize = 256 * 1_024;

/// A body in each format: the events keep the limit, lose no line, and do not depend on the capacity.
pub fn stream_body(data: &[u8]) {
    let data = &data[..data.len().min(CAPACITY)];
    for format in [Format::Lines, Format::Any, Format::Protobuf] {
        let layout = Layout { only_lines: format == Format::Lines, ..Layout::default() };
        let read =
            |capacity| Events::read(Bytes::copy_from_slice(data), format, None, &layout, capacity);
        let Ok(events) = read(CAPACITY) else { continue };
        let found: Vec<Bytes> = events.list.iter().collect();
        assert!(events.list.lengths().sum::<usize>() <= data.len() + CAPACITY);
        assert!(found.iter().all(|event| !event.trim_ascii().is_empty()));
        match read(64) {
            Ok(again) => assert!(again.list.iter().eq(found.iter().cloned())),
            Err(error) => assert_eq!(error, Unreadable::NoCapacity),
        }
        let are_json = found.iter().all(|event| event_content_type(event) == MEDIA_JSON);
        if format == Format::Protobuf {
            assert!(are_json);
        } else if format == Format::Lines || !may_have_envelope(events.body()) {
            // An array loses its brackets and commas.
            let is_kept = |byte: &u8| {
                !byte.is_ascii_whitespace() && (format == Format::Lines || !b"[,]".contains(byte))
            };
            let visible =
                |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().filter(is_kept).collect() };
            let body = events.body().strip_prefix(b"\xef\xbb\xbf").unwrap_or(events.body());
            assert_eq!(visible(&found.concat()), visible(body));
        }
    }
}

fn may_have_envelope(body: &[u8]) -> bool {
    ["EventList", "resource"]
        .iter()
        .any(|word| memchr::memmem::find(body, word.as_bytes()).is_some())
}
