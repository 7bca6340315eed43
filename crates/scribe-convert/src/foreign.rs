//! Recognizes files that are not UTF-8 or UTF-16 text by their first bytes.
//!
//! Two readers reject such input, and they differ in what they reject. [`Text`](crate::input::Text) reads all files that
//! users name, in any encoding, and sees only six bytes. The reader of events also rejects the formats that shippers send
//! by mistake, and decompresses several of the others before it asks.

/// The first bytes of a format, and how each reader reports it. `None` means that the reader does not reject it here.
struct Signature {
    start: &'static [u8],
    as_text: Option<Rejection>,
    as_events: Option<&'static str>,
}

/// Why a file cannot be read as text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rejection {
    pub(crate) format: &'static str,
    pub(crate) hint: &'static str,
}

pub(crate) const GZIP: &[u8] = b"\x1f\x8b";

const SAVE_AS_CSV: &str = "save the table as \"CSV UTF-8\"";
const SAVE_AS_UTF_8: &str = "save it as UTF-8";
const DECOMPRESS: &str = "unpack it first";

const SIGNATURES: [Signature; 16] = [
    Signature::of(b"PK\x03\x04")
        .text("a workbook or a ZIP file", "save the sheet as \"CSV UTF-8\", or unpack it")
        .events("a ZIP file"),
    Signature::of(b"\xd0\xcf\x11\xe0").text("an Excel workbook", SAVE_AS_CSV),
    Signature::of(b"PAR1\x15").text("Parquet", SAVE_AS_CSV).events("Parquet"),
    Signature::of(b"PGDMP\x01").text("a dump of PostgreSQL", SAVE_AS_CSV),
    Signature::of(b"\xe0\x01\0\xea")
        .text("binary Ion", "docs/from-qldb.md shows how to turn it into text"),
    Signature::of(b"Obj\x01").events("Avro"),
    Signature::of(b"ElfFile\0").events("a Windows event log"),
    Signature::of(GZIP).text("gzip inside gzip", DECOMPRESS),
    Signature::of(b"\x28\xb5\x2f\xfd").text("data compressed with zstd", DECOMPRESS),
    Signature::of(b"BZh91A").text("data compressed with bzip2", DECOMPRESS),
    Signature::of(b"\xfd7zXZ").text("data compressed with xz", DECOMPRESS).events("xz"),
    Signature::of(b"\x04\x22\x4d\x18").events("LZ4"),
    Signature::of(b"\xff\x06\0\0sNaPpY").events("Snappy"),
    Signature::of(b"\x78\x9c").events("deflate"),
    Signature::of(b"\xff\xfe\0\0").text("UTF-32", SAVE_AS_UTF_8),
    Signature::of(b"\0\0\xfe\xff").text("UTF-32", SAVE_AS_UTF_8).events("UTF-32"),
];

impl Signature {
    const fn of(start: &'static [u8]) -> Signature {
        Signature { start, as_text: None, as_events: None }
    }

    const fn text(self, format: &'static str, hint: &'static str) -> Signature {
        Signature { as_text: Some(Rejection { format, hint }), ..self }
    }

    const fn events(self, format: &'static str) -> Signature {
        Signature { as_events: Some(format), ..self }
    }
}

fn signature_of(start: &[u8]) -> Option<&'static Signature> {
    SIGNATURES.iter().find(|signature| start.starts_with(signature.start))
}

/// Why a file that begins with these bytes cannot be read as text, if its format is known.
pub(crate) fn rejected_as_text(start: &[u8]) -> Option<Rejection> {
    signature_of(start)?.as_text
}

/// The name of the format, if input that begins with these bytes would be split into meaningless events.
pub fn rejected_as_events(start: &[u8]) -> Option<&'static str> {
    signature_of(start)?.as_events
}
