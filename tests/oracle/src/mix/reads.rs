//! Compares the response to a read with a scan of the final ledger. Each check returns the tree size that it shows.

use scribe_proof::description::LIST_KEY;
use scribe_proof::{LeafKind, leaf_hash};
use serde_json::Value;

use super::request::Argument;
use super::response::{indexes, is_fault, items, number};
use super::view::{View, same};
use super::{CheckResult, FIELD, PREFIX, require};

impl View<'_> {
    /// `None` if the response states nothing about the ledger.
    pub(super) fn check_read(&self) -> CheckResult<Option<u64>> {
        let (request, response) = (self.request, self.response);
        if response.has_failed() || (response.is_cut && !request.is_watch()) {
            return Ok(None);
        }
        let shown = match (request.route, response.code()) {
            (_, Some("future")) => return self.future().map(|()| None),
            ("GET /v1/keys/{key}", _) => self.value(),
            ("GET /v1/keys/{key}/history" | "GET /v1/keys/{key}/receipt", Some("not_found")) => {
                self.found(request.key(), request.number("?index"), None)
            }
            (_, Some("not_found")) if request.has("{index}") => self.no_entry(),
            // The node's checkpoint may be old.
            ("GET /tile/entries/{place}", Some("not_found")) => return Ok(None),
            (_, Some("no_index")) if request.has("?field") => return Ok(None),
            // The harness may not have described the keys yet.
            (_, Some("not_found"))
                if request.has("?described")
                    && self.ledger.newest(LIST_KEY, self.known()).is_none() =>
            {
                return Ok(None);
            }
            // An empty ledger has no proofs.
            (_, Some("invalid_argument"))
                if request.has("?proves") && self.sizes().contains(&0) =>
            {
                return Ok(None);
            }
            (_, Some(code)) => Err(format!("a valid read is refused with `{code}`")),
            ("GET /v1/keys/{key}/history", _) => self.history(),
            ("GET /v1/keys/{key}/receipt", _) => self.found(
                request.key(),
                request.number("?index"),
                Some(self.receipt(response.text())?),
            ),
            ("GET /v1/keys", _) => self.list(),
            ("POST /v1/keys:get", _) => self.many(),
            ("POST /v1/receipts", _) => self.receipts(),
            ("GET /v1/entries", _) => self.entries(),
            ("GET /v1/entries/{index}", _) => self.named(self.entry(&response.json, 0)?),
            ("GET /v1/watch", _) => self.watch(),
            ("GET /v1/query", _) => self.query(),
            ("GET /v1/find", _) => self.find(),
            ("GET /v1/answer", _) => self.answer(),
            ("GET /v1/evidence", _) if response.header("scribe-next").is_some() => return Ok(None),
            ("GET /v1/evidence", _) if request.text("?proves") == Some("query") => {
                self.signed_result()
            }
            ("GET /v1/evidence", _) => self.evidence(),
            ("GET /v1/indexes", _) => self.field_indexes(),
            ("GET /v1/erasures", _) => self.erasures(),
            ("GET /v1/erasures/{index}", _) => self.named(self.summary(&response.json)?),
            ("GET /v1/erasures/{index}/receipt", _) => self.named(self.receipt(response.text())?),
            ("GET /tile/entries/{place}", _) => self.bundle(),
            (route, _) => Err(format!("no check knows the route {route}")),
        };
        shown.map(Some)
    }

    /// A point that clients knew of has come.
    fn future(&self) -> CheckResult {
        let request = self.request;
        let index = request.number("?index").or(request.number("Last-Event-ID"));
        let needed = match (request.earlier.tree_size, self.at(), request.get("?from")) {
            // The cursor of a history has no tree size: each node reads `at` again, by its own clock.
            (Some(size), ..) if !request.route.ends_with("/history") => Some(size),
            (_, Some(Argument::Time(ms)), _) => Some(self.ledger.size_at(*ms) + 1),
            _ if index.is_some() => index.map(|index| index + 1),
            (_, Some(Argument::Number(size)), _) | (_, _, Some(Argument::Number(size))) => {
                Some(*size)
            }
            _ => None,
        };
        let needed = needed.max(request.number("?known")).max(request.number("?since"));
        require!(needed > Some(self.known()), "a point in the past is refused as `future`");
        Ok(())
    }

    /// The entry is the one that the path names.
    fn named(&self, index: u64) -> CheckResult<u64> {
        same("the index", Some(index), self.request.number("{index}")).map(|()| index + 1)
    }

    fn no_entry(&self) -> CheckResult<u64> {
        let index = self.request.number("{index}").unwrap_or_default();
        let is_other =
            self.request.route.contains("erasures") && !self.ledger.erasures.contains(&index);
        require!(is_other || index >= self.known(), "entry {index} is not found");
        Ok(0)
    }

    fn value(&self) -> CheckResult<u64> {
        let (request, response, json) = (self.request, self.response, &self.response.json);
        let index = match response.code() {
            None => Some(response.number("scribe-index").ok_or("the index is missing")?),
            Some("not_found") => None,
            Some("deleted" | "condition_failed") => Some(number(json, "current_index")?),
            Some("erased") => Some(number(json, "index")?),
            Some(code) => return Err(format!("a valid read is refused with `{code}`")),
        };
        let mut size = self.found(request.key(), request.number("?index"), index)?;
        if response.code().is_none() && !request.has("?index") {
            size = self.size()?;
            same("the version", index, self.ledger.newest(request.key(), size))?;
        }
        let Some(index) = index else { return Ok(size) };
        let (row, erased_by) = (self.ledger.row(index)?, json["erased_by"].as_u64());
        View::check_erased(row, erased_by, size)?;
        let allows = |header| request.number(header).is_none_or(|tag| tag == index);
        let status = match row.kind {
            LeafKind::Delete => 404,
            _ if erased_by.is_some() => 410,
            _ if !allows("If-Match") => 412,
            _ if request.number("If-None-Match") == Some(index) => 304,
            _ if request.has("Range") && allows("If-Range") => 206,
            _ => 200,
        };
        same("the status", response.status, status)?;
        let (Some(value), 200 | 206) = (&row.value, status) else { return Ok(size) };
        let length = response.number("scribe-proof-length").unwrap_or(0) as usize;
        let (proof, body) = response.text().split_at_checked(length).ok_or("the proof is cut")?;
        same("the value", body, &value[usize::from(status == 206)..])?;
        same("the leaf hash", response.header("scribe-leaf-hash"), Some(&row.leaf_hash.to_hex()))?;
        match proof {
            "" => same(
                "the metadata",
                response.header("scribe-meta-note").unwrap_or_default(),
                &row.note,
            )?,
            _ => self.attached_proof(
                &serde_json::from_str(proof).unwrap_or_default(),
                index..index + 1,
            )?,
        }
        Ok(size)
    }

    /// The part of `all` that a page of `length` items must be. Only the last page has no `next`.
    fn page<'a, T>(&self, all: &'a [T], length: usize) -> CheckResult<&'a [T]> {
        let earlier = &self.request.earlier;
        let rest = all.get(earlier.indexes.len() + earlier.directories..).unwrap_or_default();
        let limit = self.request.number("?limit").unwrap_or(100);
        require!(length as u64 <= limit, "a page has {length} items, allowed are {limit}");
        Ok(if self.response.json["next"].is_null() {
            rest
        } else {
            &rest[..length.min(rest.len())]
        })
    }

    fn summaries(&self, field: &str) -> CheckResult<Vec<u64>> {
        items(&self.response.json[field]).iter().map(|item| self.summary(item)).collect()
    }

    pub(super) fn whole_entries(&self, size: u64) -> CheckResult<Vec<u64>> {
        items(&self.response.json["entries"]).iter().map(|item| self.entry(item, size)).collect()
    }

    fn history(&self) -> CheckResult<u64> {
        let size = self.request.earlier.tree_size.map_or_else(|| self.size(), Ok)?;
        let all: Vec<u64> =
            self.ledger.versions(self.request.key(), size).iter().rev().copied().collect();
        let found = self.summaries("versions")?;
        same("the page of the history", &found[..], self.page(&all, found.len())?).map(|()| size)
    }

    /// The newest version, also a tombstone, of each key that `prefix`, `start` and `end` allow.
    pub(super) fn range(&self, size: u64) -> impl Iterator<Item = (&str, u64)> {
        let [prefix, start, end] =
            ["?prefix", "?start", "?end"].map(|name| self.request.text(name));
        let keys = self.ledger.keys.keys().map(String::as_str).filter(move |key| {
            key.starts_with(prefix.unwrap_or_default())
                && Some(*key) >= start
                && end.is_none_or(|end| *key < end)
        });
        keys.filter_map(move |key| Some((key, self.ledger.newest(key, size)?)))
    }

    fn list(&self) -> CheckResult<u64> {
        let (size, json) = (self.size()?, &self.response.json);
        let below = self.request.text("?prefix").map_or(0, str::len);
        let mut all = Vec::new();
        for (key, index) in
            self.range(size).filter(|(_, index)| self.ledger.is(*index, LeafKind::Put))
        {
            all.push(
                match self.request.text("?delimiter").and_then(|mark| key[below..].find(mark)) {
                    Some(at) => (Some(&key[..=below + at]), None),
                    None => (Some(key), Some(index)),
                },
            );
        }
        all.dedup();
        let mut found = Vec::new();
        for key in items(&json["keys"]) {
            same("details", key["timestamp_ms"].is_u64(), self.request.has("?details"))?;
            found.push((key["key"].as_str(), Some(self.summary(key)?)));
        }
        require!(found.is_sorted(), "the keys are not in order");
        found.extend(
            items(&json["prefixes"]).iter().map(|directory| (directory["prefix"].as_str(), None)),
        );
        found.sort_unstable();
        same("the page of the list", &found[..], self.page(&all, found.len())?).map(|()| size)
    }

    fn many(&self) -> CheckResult<u64> {
        let (size, found) = (self.size()?, items(&self.response.json["entries"]));
        same("the number of keys", found.len(), self.request.wanted.len())?;
        for (found, (key, _)) in found.iter().zip(&self.request.wanted) {
            let entry = Some(&found["entry"]).filter(|entry| !entry.is_null());
            let index = entry.map(|entry| self.entry(entry, size)).transpose()?;
            same("the version", index, self.ledger.newest(key, size))?;
        }
        Ok(size)
    }

    fn entries(&self) -> CheckResult<u64> {
        let size = self.size()?;
        let from = match self.request.number("?from_time") {
            Some(ms) => self.ledger.size_at(ms.saturating_sub(1)),
            None => self.request.number("?from").unwrap_or(0),
        };
        let found = self.whole_entries(size)?;
        let all: Vec<u64> = (from..size).take(found.len() + 1).collect();
        same("the entries", &found[..], self.page(&all, found.len())?)?;
        same("next", self.response.json["next"].as_u64(), all.get(found.len()).copied())
            .map(|()| size)
    }

    fn watch(&self) -> CheckResult<u64> {
        let request = self.request;
        let is_watched = |index: &u64| {
            self.ledger.row(*index).is_ok_and(|row| {
                match (request.text("?prefix"), request.text("?key")) {
                    (None, None) => true,
                    _ if row.kind == LeafKind::System => false,
                    (Some(prefix), _) => row.key.starts_with(prefix),
                    (_, Some(key)) => row.key == key,
                }
            })
        };
        let mut next =
            request.number("Last-Event-ID").map(|last| last + 1).or(request.number("?from"));
        for event in
            self.response.text().split_inclusive("\n\n").filter(|text| text.ends_with("\n\n"))
        {
            let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
            let data: Value =
                serde_json::from_str(field("data: ").unwrap_or_default()).unwrap_or_default();
            let (passed, end) = match field("event: ") {
                Some("entry" | "erased") => {
                    let index = self.entry(&data, 0)?;
                    require!(is_watched(&index), "a watch sends entry {index}, of another key");
                    (index, index + 1)
                }
                Some("progress") => number(&data, "index").map(|index| (index + 1, index + 1))?,
                Some("error") if !data["code"].as_str().is_some_and(is_fault) => {
                    return Err(format!("a watch ends with {data}"));
                }
                _ => continue,
            };
            let due = next.unwrap_or(self.floor);
            require!(passed >= due, "a watch repeats entry {passed}, due is {due} or later");
            let missed = (next.unwrap_or(passed)..passed).find(is_watched);
            require!(missed.is_none(), "a watch misses entry {missed:?}");
            next = Some(end);
        }
        Ok(next.unwrap_or(0))
    }

    /// The matches of the search among `size` entries, ascending. A version that the final ledger has erased is none.
    pub(super) fn matches(&self, size: u64, all: bool) -> Vec<u64> {
        let request = self.request;
        let beginning = format!("{{\"{FIELD}\":{},", request.number("?value").unwrap_or_default());
        let period =
            request.number("?from").unwrap_or(0)..request.number("?until").unwrap_or(u64::MAX);
        let mut matches = Vec::new();
        for key in self.ledger.keys.keys().filter(|key| key.starts_with(PREFIX)) {
            let versions = self.ledger.versions(key, size).iter().rev();
            matches.extend(versions.take(if all { usize::MAX } else { 1 }).filter(|index| {
                let row = &self.ledger.rows[**index as usize];
                period.contains(&row.timestamp_ms)
                    && row.value.as_ref().is_some_and(|value| value.starts_with(&beginning))
            }));
        }
        matches.sort_unstable();
        matches
    }

    /// The indexes whose values the final ledger has not erased, ascending.
    pub(super) fn unerased(&self, mut found: Vec<u64>) -> Vec<u64> {
        found.retain(|index| !self.ledger.row(*index).is_ok_and(|row| row.erased_by.is_some()));
        found.sort_unstable();
        found
    }

    fn find(&self) -> CheckResult<u64> {
        let (size, json) = (self.size()?, &self.response.json);
        let found = [self.request.earlier.indexes.clone(), self.whole_entries(size)?].concat();
        let time = |index: &u64| self.ledger.row(*index).ok().map(|row| row.timestamp_ms);
        require!(
            found.iter().map(time).is_sorted(),
            "the matches {found:?} are not in the order of time"
        );
        let mut expected = self.matches(size, self.request.has("?all"));
        if !json["next"].is_null() {
            // Matches of one millisecond come in any order.
            expected
                .retain(|index| found.contains(index) || time(index) < found.last().and_then(time));
        }
        same("the matches", self.unerased(found), expected)?;
        if self.ledger.erasures.is_empty() && !self.request.has("?cursor") {
            let count = self.matches(size, true).len() as u64;
            same("the number of matches", number(json, "matches")?, count)?;
            let bars = items(&json["chart"]["counts"]).iter().filter_map(Value::as_u64);
            same(
                "the sum of the chart",
                bars.sum(),
                if self.request.has("?buckets") { count } else { 0 },
            )?;
        }
        Ok(size)
    }

    fn field_indexes(&self) -> CheckResult<u64> {
        for index in indexes(&self.response.json["indexes"]) {
            require!(self.ledger.is(index, LeafKind::System), "entry {index} declares no index");
        }
        self.size()
    }

    fn erasures(&self) -> CheckResult<u64> {
        let (size, found) = (self.size()?, self.summaries("erasures")?);
        let mut all = self.ledger.erasures.clone();
        all.retain(|index| {
            (self.request.number("?from").unwrap_or(0)..size).contains(index)
                && (!self.request.has("?action")
                    || self.ledger.rows[*index as usize].erases == Some(true))
        });
        same("the erasure entries", &found[..], self.page(&all, found.len())?).map(|()| size)
    }

    fn bundle(&self) -> CheckResult<u64> {
        let place = self.request.text("{place}").unwrap_or_default().split(".p/");
        let place: Vec<u64> = place.filter_map(|part| part.parse().ok()).collect();
        let (mut index, mut rest) = (place[0] * 256, &self.response.body[..]);
        while let Some((length, after)) = rest.split_first_chunk() {
            let length = usize::from(u16::from_be_bytes(*length));
            let (leaf, after) = after.split_at_checked(length).ok_or("a leaf is cut")?;
            same("the leaf hash", leaf_hash(leaf), self.ledger.row(index)?.leaf_hash)?;
            (index, rest) = (index + 1, after);
        }
        same("the end of the bundle", index, place[0] * 256 + place[1]).map(|()| index)
    }
}
