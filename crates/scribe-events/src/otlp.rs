//! Turns each record of OTLP logs into one JSON object. `docs/shippers.md` has its fields.
//!
//! The same record gives the same bytes from protobuf and from JSON. They must not change between versions: a request
//! that is repeated at another node must have the same events there.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;

use super::extent::{Malformed, is_json};
use super::found::{Found, Unreadable};
use super::message::{Field, Message, unquoted};

/// Lists and maps within each other. A deeper value is kept as it came.
const DEPTH_MAX: usize = 20;
const SEVERITIES: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
const VALUES: Field = (1, "values");

type Written = Result<(), Unreadable>;

/// Adds the records of an `ExportLogsServiceRequest`.
pub(super) fn records(request: Message<'_>, found: &mut Found<'_>) -> Written {
    let mut out = Json { text: Vec::new(), capacity: 0, is_corrected: false };
    let before = found.mark();
    request.each((1, "resourceLogs"), &mut |of_resource| {
        let [resource] = of_resource.pick([(1, "resource")])?;
        out.begin(found);
        if let Some(resource) = resource {
            out.raw(",\"resource\":")?;
            out.or_as_it_came(resource, |out| out.pairs(resource, (1, "attributes"), 0))?;
        }
        // It is not written again for each scope: many empty scopes would multiply that work.
        let resource = std::mem::take(&mut out.text);
        of_resource.each((2, "scopeLogs"), &mut |of_scope| {
            let [scope] = of_scope.pick([(1, "scope")])?;
            out.begin(found);
            if let Some(scope) = scope {
                out.raw(",\"scope\":")?;
                out.or_as_it_came(scope, |out| out.scope(scope))?;
            }
            let scope = std::mem::take(&mut out.text);
            of_scope.each((2, "logRecords"), &mut |record| {
                out.begin(found);
                match out.record(record) {
                    Err(Unreadable::Malformed) => {
                        out.text.clear();
                        out.raw(",\"record\":")?;
                        out.as_it_came(record)?;
                    }
                    written => written?,
                }
                out.raw(&resource)?;
                out.raw(&scope)?;
                out.close(0, b"{}")?;
                found.push_made(&out.text)
            })
        })
    })?;
    if found.mark() == before {
        check_empty(request)?;
    }
    found.is_corrected |= out.is_corrected;
    Ok(())
}

/// A message without records may be of another kind. Its sender must not hear of success.
fn check_empty(request: Message<'_>) -> Result<(), Malformed> {
    request.has_only(&[(1, "resourceLogs")])?;
    request.each((1, "resourceLogs"), &mut |of_resource| {
        of_resource.has_only(&[(1, "resource"), (2, "scopeLogs"), (3, "schemaUrl")])?;
        if let [Some(resource)] = of_resource.pick([(1, "resource")])? {
            resource.has_only(&[
                (1, "attributes"),
                (2, "droppedAttributesCount"),
                (3, "entityRefs"),
            ])?;
            resource
                .each((1, "attributes"), &mut |pair| pair.has_only(&[(1, "key"), (2, "value")]))?;
        }
        of_resource.each((2, "scopeLogs"), &mut |of_scope| {
            of_scope.has_only(&[(1, "scope"), (2, "logRecords"), (3, "schemaUrl")])?;
            let [scope] = of_scope.pick([(1, "scope")])?;
            scope.map_or(Ok(()), |scope| scope.pick([]).map(drop))
        })
    })
}

/// JSON text of a limited length. Each field and element begins with a comma, and [`Json::close`] mends the first.
struct Json {
    text: Vec<u8>,
    capacity: usize,
    /// Version 0.1.1 wrote other bytes.
    is_corrected: bool,
}

impl Write for Json {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.raw(bytes).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Json {
    fn begin(&mut self, found: &Found<'_>) {
        self.text.clear();
        // The resource, the record and its copy among the events share the capacity.
        self.capacity = found.capacity_left() / 3;
    }

    fn raw(&mut self, bytes: impl AsRef<[u8]>) -> Written {
        if self.text.len() + bytes.as_ref().len() > self.capacity {
            return Err(Unreadable::NoCapacity);
        }
        self.text.extend_from_slice(bytes.as_ref());
        Ok(())
    }

    fn put(&mut self, value: impl serde::Serialize) -> Written {
        serde_json::to_writer(self, &value).map_err(|_| Unreadable::NoCapacity)
    }

    fn name(&mut self, name: &str) -> Written {
        self.raw(",")?;
        self.put(name)?;
        self.raw(":")
    }

    fn field(&mut self, name: &str, value: impl serde::Serialize) -> Written {
        self.name(name)?;
        self.put(value)
    }

    /// Puts all from `start` on into brackets.
    fn close(&mut self, start: usize, brackets: &[u8; 2]) -> Written {
        let Some(comma) = self.text.get_mut(start) else { return self.raw(brackets) };
        *comma = brackets[0];
        self.raw([brackets[1]])
    }

    fn record(&mut self, record: Message<'_>) -> Written {
        let [time, observed, number, severity, event, body, dropped, trace, span, flags] =
            record.pick([
                (1, "timeUnixNano"),
                (11, "observedTimeUnixNano"),
                (2, "severityNumber"),
                (3, "severityText"),
                (12, "eventName"),
                (5, "body"),
                (7, "droppedAttributesCount"),
                (9, "traceId"),
                (10, "spanId"),
                (8, "flags"),
            ])?;
        let observed = integer(observed)?;
        for (name, ns) in [("time", integer(time)?.or(observed)), ("observed_time", observed)] {
            if let Some(ns) = ns {
                let time = jiff::Timestamp::from_nanosecond(ns.into()).map_err(|_| Malformed)?;
                self.field(name, time.to_string())?;
            }
        }
        let number = severity_number(number)?;
        let by_number = number.and_then(|number| SEVERITIES.get((number as usize - 1) / 4));
        if !self.text_field("severity", severity)?
            && let Some(severity) = by_number
        {
            self.field("severity", severity)?;
        }
        if let Some(number) = number {
            self.field("severity_number", number)?;
        }
        self.text_field("event_name", event)?;
        if let Some(body) = body {
            self.name("body")?;
            self.value(body, 0)?;
        }
        self.attributes(record, (6, "attributes"))?;
        if let Some(dropped) = integer(dropped)? {
            self.field("dropped_attributes", dropped)?;
        }
        for (name, id) in [("trace_id", trace), ("span_id", span)] {
            let hex = match id {
                Some(Message::Protobuf(id)) if id.len() > 16 => return Err(Malformed.into()),
                Some(Message::Protobuf(id)) => HEXLOWER.encode(id),
                Some(id) => match id.text()? {
                    id if id.bytes().all(|digit| digit.is_ascii_hexdigit()) => id.to_lowercase(),
                    id => id.into_owned(),
                },
                None => String::new(),
            };
            if !hex.is_empty() {
                self.field(name, hex)?;
            }
        }
        integer(flags)?.map_or(Ok(()), |flags| self.field("flags", flags))
    }

    fn scope(&mut self, scope: Message<'_>) -> Written {
        let [name, version] = scope.pick([(1, "name"), (2, "version")])?;
        let start = self.text.len();
        self.text_field("name", name)?;
        self.text_field("version", version)?;
        self.attributes(scope, (3, "attributes"))?;
        self.close(start, b"{}")
    }

    /// Returns whether there was a text.
    fn text_field(&mut self, name: &str, text: Option<Message<'_>>) -> Result<bool, Unreadable> {
        let text = text.map(Message::text).transpose()?.filter(|text| !text.is_empty());
        text.map_or(Ok(false), |text| self.field(name, text).map(|()| true))
    }

    /// The field `attributes`, unless there are none.
    fn attributes(&mut self, of: Message<'_>, field: Field) -> Written {
        let start = self.text.len();
        self.name("attributes")?;
        let value = self.text.len();
        self.pairs(of, field, 0)?;
        if &self.text[value..] == b"{}" {
            self.text.truncate(start);
        }
        Ok(())
    }

    /// A repeated `KeyValue` as an object.
    fn pairs(&mut self, of: Message<'_>, field: Field, depth: usize) -> Written {
        let start = self.text.len();
        of.each(field, &mut |pair| {
            let [key, value] = pair.pick([(1, "key"), (2, "value")])?;
            self.name(&key.map(Message::text).transpose()?.unwrap_or_default())?;
            match value {
                Some(value) => self.value(value, depth),
                None => self.raw("null"),
            }
        })?;
        self.close(start, b"{}")
    }

    /// An `AnyValue`.
    fn value(&mut self, value: Message<'_>, depth: usize) -> Written {
        self.or_as_it_came(value, |out| {
            let kinds = value.pick([
                (1, "stringValue"),
                (2, "boolValue"),
                (3, "intValue"),
                (4, "doubleValue"),
                (5, "arrayValue"),
                (6, "kvlistValue"),
                (7, "bytesValue"),
            ])?;
            let mut given = (1..).zip(kinds).filter_map(|(kind, one)| Some((kind, one?)));
            match (given.next(), given.next()) {
                (Some((kind, inner)), None) => out.value_of_kind(kind, inner, depth),
                (None, _) if matches!(value, Message::Protobuf([]) | Message::Json(b"{}")) => {
                    out.raw("null")
                }
                // A kind of a later version, or several at once.
                _ => Err(Malformed.into()),
            }
        })
    }

    fn value_of_kind(&mut self, kind: u8, inner: Message<'_>, depth: usize) -> Written {
        match (kind, inner) {
            (1 | 7, Message::Json(_)) => self.put(inner.text()?),
            // JSON could not hold these bytes.
            (1, Message::Protobuf(text)) => self.put(str::from_utf8(text).map_err(|_| Malformed)?),
            (2, Message::Number(bits)) => self.put(bits != 0),
            (2, Message::Json(truth @ (b"true" | b"false"))) => self.raw(truth),
            (3, Message::Json(number)) if unquoted(number)?.parse::<i64>().is_err() => {
                let number = inner.integer()?;
                self.is_corrected = true;
                self.put(number)
            }
            (3, _) => self.put(inner.integer()?.cast_signed()),
            (4, Message::Number(bits)) => self.double(f64::from_bits(bits)),
            (4, Message::Json(number)) => {
                self.double(unquoted(number)?.parse().map_err(|_| Malformed)?)
            }
            (5, _) if depth < DEPTH_MAX => {
                let start = self.text.len();
                inner.each(VALUES, &mut |element| {
                    self.raw(",")?;
                    self.value(element, depth + 1)
                })?;
                self.close(start, b"[]")
            }
            (6, _) if depth < DEPTH_MAX => self.pairs(inner, VALUES, depth + 1),
            (7, Message::Protobuf(bytes)) => self.base64(bytes),
            _ => Err(Malformed.into()),
        }
    }

    fn double(&mut self, number: f64) -> Written {
        match number {
            f64::INFINITY => self.put("Infinity"),
            f64::NEG_INFINITY => self.put("-Infinity"),
            _ if number.is_nan() => self.put("NaN"),
            _ => self.put(number),
        }
    }

    fn base64(&mut self, bytes: &[u8]) -> Written {
        self.raw("\"")?;
        bytes.chunks(3 * 1_024).try_for_each(|chunk| self.raw(STANDARD.encode(chunk)))?;
        self.raw("\"")
    }

    /// One part that cannot be read must neither refuse the batch nor get lost.
    fn or_as_it_came(
        &mut self,
        part: Message<'_>,
        write: impl FnOnce(&mut Json) -> Written,
    ) -> Written {
        let start = self.text.len();
        match write(self) {
            Err(Unreadable::Malformed) => {
                self.text.truncate(start);
                self.as_it_came(part)
            }
            written => written,
        }
    }

    fn as_it_came(&mut self, part: Message<'_>) -> Written {
        match part {
            Message::Json(json) if is_json(json) => self.raw(json),
            Message::Json(faulty) => {
                self.raw("{\"json_base64\":")?;
                self.base64(faulty)?;
                self.raw("}")
            }
            Message::Number(bits) => self.put(bits),
            Message::Protobuf(bytes) => {
                self.raw("{\"protobuf_base64\":")?;
                self.base64(bytes)?;
                self.raw("}")
            }
        }
    }
}

/// Protobuf does not tell 0 from absent.
fn integer(field: Option<Message<'_>>) -> Result<Option<u64>, Malformed> {
    Ok(field.map(Message::integer).transpose()?.filter(|number| *number != 0))
}

/// OTLP demands the number. Libraries for protobuf write its name, such as `SEVERITY_NUMBER_WARN2`.
fn severity_number(field: Option<Message<'_>>) -> Result<Option<u32>, Malformed> {
    let Some(Message::Json(json)) = field.filter(|_| integer(field).is_err()) else {
        return integer(field)?.map(u32::try_from).transpose().map_err(|_| Malformed);
    };
    let name = unquoted(json)?.strip_prefix("SEVERITY_NUMBER_").ok_or(Malformed)?;
    let steps = SEVERITIES.iter().flat_map(|level| ["", "2", "3", "4"].map(|step| (level, step)));
    let mut named =
        (1..).zip(steps).filter(|(_, (level, step))| name.strip_prefix(**level) == Some(step));
    match named.next() {
        Some((number, _)) => Ok(Some(number)),
        None if name == "UNSPECIFIED" => Ok(None),
        None => Err(Malformed),
    }
}
