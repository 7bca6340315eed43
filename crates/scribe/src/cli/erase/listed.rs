//! `scribe erase --indexes-from`: the versions that a file or a pipe lists, one per line.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::Path;

use scribe_client::wire::{ERASURE_INDEXES_MAX, ErasureRequest, ErasureRunsRequest};
use scribe_client::{Client, ErrorCode, Keys};
use scribe_convert::input::{Text, without_mark};
use scribe_proof::field::parse_time_or_day;
use scribe_proof::readable;
use serde::Deserialize;

use crate::cli::common::searching::search::{counted, grouped};
use crate::cli::output::{Failure, say};

/// A line of `scribe query` includes a value of up to 16 MiB, in which an escaped byte takes up to six.
const LINE_LENGTH_MAX: u64 = 128 << 20;
/// The number of characters that an error shows of an invalid line.
const SHOWN_MAX: usize = 60;

/// The versions to erase.
pub(super) struct Listed {
    /// The input, as messages name it.
    name: String,
    /// For each index, the number of the first line that has it.
    lines: BTreeMap<u64, u64>,
}

impl Listed {
    /// Reads the whole list, so that nothing is erased if any line is invalid. `-` is standard input.
    pub(super) fn read(path: &Path) -> Result<Listed, Failure> {
        if path.as_os_str() == "-" {
            return Listed::parse("standard input".to_owned(), io::stdin().lock());
        }
        let file = File::open(path).map_err(|error| Failure::file("read", path, &error))?;
        Listed::parse(format!("`{}`", path.display()), BufReader::new(file))
    }

    fn parse(name: String, input: impl BufRead) -> Result<Listed, Failure> {
        let unread = |error| Failure::io(format!("cannot read {name}: {error}"), &error);
        let text = Text::open(input, None).and_then(Text::with_any_line_ends).map_err(unread)?;
        let mut text = BufReader::new(text);
        let (mut lines, mut bytes) = (BTreeMap::new(), Vec::new());
        for number in 1.. {
            bytes.clear();
            match text
                .by_ref()
                .take(LINE_LENGTH_MAX)
                .read_until(b'\n', &mut bytes)
                .map_err(unread)?
            {
                0 => break,
                length if length as u64 == LINE_LENGTH_MAX => {
                    return Err(invalid_line(&name, number, "is longer than 128 MiB"));
                }
                _ => {}
            }
            let line = String::from_utf8_lossy(without_mark(&bytes));
            if line.trim().is_empty() {
                continue;
            }
            let index = index_in(&line).ok_or_else(|| {
                let start: String = line.trim().chars().take(SHOWN_MAX).collect();
                invalid_line(&name, number, &format!("has no index: `{}`", readable::line(&start)))
            })?;
            lines.entry(index).or_insert(number);
        }
        // A query that fails also prints nothing, and a script must not take that for an erasure.
        if lines.is_empty() {
            return Err(Failure::user(format!("nothing was erased: {name} lists no versions"))
                .hint(
                    "if a query wrote the list, it failed or had no results; check its messages",
                ));
        }
        Ok(Listed { name, lines })
    }

    /// Divides the versions among copies of `template`. No request deletes a key, because the key may be a stream.
    pub(super) fn requests(&self, template: &ErasureRequest) -> Vec<ErasureRequest> {
        let (indexes, later): (Vec<u64>, Vec<u64>) =
            self.lines.keys().partition(|index| template.below.is_none_or(|below| **index < below));
        if !later.is_empty() {
            let versions = counted(later.len() as u64, "listed version");
            say(format_args!("warning: --below excludes {versions} from the erasure"));
        }
        if indexes.len() > ERASURE_INDEXES_MAX && template.prefix.is_some() {
            say(format_args!(
                "note: versions are counted in batches of {}, so a key may be counted more than once",
                grouped(ERASURE_INDEXES_MAX as u64)
            ));
        }
        let request = |batch: &[u64]| {
            let mut request = template.clone();
            (request.indexes, request.tombstones) = (Some(batch.to_vec()), Some(false));
            request
        };
        indexes.chunks(ERASURE_INDEXES_MAX).map(request).collect()
    }

    /// Names the line that made the node reject `request`, if a line is the cause of `failure`.
    pub(super) async fn explain(
        &self,
        client: &Client,
        keys: &Keys,
        request: &ErasureRequest,
        failure: Failure,
    ) -> Failure {
        // The probe has no other argument that could be invalid, and it writes nothing.
        let is_rejected = async |indexes: &[u64]| {
            let probe = client.erase(keys).indexes(indexes.iter().copied()).dry_run().send().await;
            probe.is_err_and(|error| error.code() == Some(ErrorCode::InvalidArgument))
        };
        let mut suspects = request.indexes.as_deref().unwrap_or_default();
        while is_rejected(suspects).await {
            if let [index] = suspects {
                let (number, name) = (self.lines[index], &self.name);
                return Failure::user(format!(
                    "nothing was erased: line {number} of {name} lists entry {index}, which is not a value of {keys}"
                ))
                .hint("check KEY or --prefix. A delete has no value; to omit deletes from a query, add @kind:put to its filter");
            }
            let (first, second) = suspects.split_at(suspects.len() / 2);
            suspects = if is_rejected(first).await { first } else { second };
        }
        failure
    }
}

/// Requests that erase the same values in fewer entries. `None` if these have no run of a key's oldest values.
pub(super) async fn with_runs(
    client: &Client,
    requests: &[ErasureRequest],
) -> Result<Option<Vec<ErasureRequest>>, Failure> {
    // The request that was counted last has the largest size.
    let Some(template) = requests.iter().max_by_key(|request| request.below) else {
        return Ok(None);
    };
    let keys = template.keys().ok().flatten().unwrap_or_default();
    let listed = requests.iter().flat_map(|request| request.indexes.iter().flatten().copied());
    let runs = client.erasure_runs(&ErasureRunsRequest::new(&keys, listed.collect())).await?;
    let (mut through, mut indexes) = (runs.through.iter().copied(), runs.indexes.iter().copied());
    let mut shortened = Vec::new();
    while indexes.len() > 0 {
        // Half, because each request needs a single version, and there are at least as many of those.
        let ends = Vec::from_iter(through.by_ref().take(ERASURE_INDEXES_MAX / 2));
        let mut request = template.clone();
        request.indexes = Some(indexes.by_ref().take(ERASURE_INDEXES_MAX - ends.len()).collect());
        request.through = (!ends.is_empty()).then_some(ends);
        shortened.push(request);
    }
    Ok((!runs.through.is_empty()).then_some(shortened))
}

fn invalid_line(name: &str, number: u64, problem: &str) -> Failure {
    Failure::user(format!("nothing was erased: line {number} of {name} {problem}")).hint(
        "each line must be an index such as 41, or a result of `scribe query` or `scribe find`, as text or JSON",
    )
}

/// Other commands also print numbers in columns, so a line of text must have the whole shape of a result.
fn index_in(line: &str) -> Option<u64> {
    #[derive(Deserialize)]
    struct Version {
        index: u64,
    }
    if line.trim_start().starts_with('{') {
        return serde_json::from_str::<Version>(line).ok().map(|version| version.index);
    }
    match line.splitn(4, '\t').collect::<Vec<_>>()[..] {
        [time, index, _key, _value] if time == "-" || parse_time_or_day(time).is_some() => {
            index.parse().ok()
        }
        _ => line.trim().parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_index_or_a_whole_result_names_a_version() {
        for line in [
            " 41 \r\n",
            "2026-03-01T09:00:00.000Z\t41\tlog\t{\"index\":7}\n",
            "-\t41\tlog\t\tuntimed\n",
            r#"{"value":"{\"index\":7}","metadata":{"index":"7"},"index":41}"#,
        ] {
            assert_eq!(index_in(line), Some(41), "{line}");
        }
        for line in [
            "-41",
            "41 42",
            "41,42",
            "4.1e1",
            "18446744073709551616",
            "7\t41",
            "7\t41\tlog\tvalue",
            "2026-03-01T09:00:00.000Z\t4",
            r#"{"index":"41"}"#,
            r#"{"index":41,"index":42}"#,
            r#"{"index":4"#,
            r#"{"value":"ann","count":41}"#,
        ] {
            assert_eq!(index_in(line), None, "{line}");
        }
    }
}
