//! Runs calls of the Rust client for the lying node: one JSON object a line, as `tests/clients/liar/README.md` says.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scribe_client::verify::{QueryVersion, Watched};
use scribe_client::wire::{At, BulkLine, EventRoles, Operation, StreamDescription};
use scribe_client::{
    Client, Error, FilePin, Included, IncludedValue, MemoryPin, QueryRequest, RetryPolicy, Search,
    VerifierKey, VerifyingClient, Written,
};
use scribe_proof::evidence::signed::Verifier;
use scribe_proof::policy::Policy;
use scribe_proof::{Entry, LeafKind};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Call {
    call: String,
    url: String,
    vkey: String,
    pin: Option<String>,
    token: Option<String>,
    key: String,
    prefix: String,
    value: Option<String>,
    by: Option<String>,
    index: Option<u64>,
    at: Option<u64>,
    time_ms: Option<i64>,
    from: u64,
    if_index: Option<u64>,
    if_absent: bool,
    idempotency_key: Option<String>,
    check: bool,
    writes: Vec<Call>,
    field: String,
    all: bool,
    from_ms: Option<u64>,
    until_ms: Option<u64>,
    events: Vec<String>,
    filter: String,
    oldest_first: bool,
    since: Option<u64>,
    described: bool,
    policy: String,
    path: String,
}

impl Call {
    fn at(&self) -> Option<At> {
        let time = self.time_ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        time.map(|time| At::Time(time.to_string())).or(self.at.map(At::Size))
    }

    fn request(&self) -> Result<QueryRequest, Error> {
        let request = match self.described {
            true => QueryRequest::described(&self.prefix, &self.filter)?,
            false => QueryRequest::new(&self.prefix, &self.filter)?,
        };
        let mut request = request.between(self.from_ms, self.until_ms);
        (request.oldest_first, request.since, request.at) =
            (self.oldest_first, self.since, self.at());
        Ok(request)
    }

    fn operation(&self) -> Operation {
        let mut operation = match &self.value {
            _ if self.check => return Operation::check_absent(&self.key),
            Some(value) => Operation::put(&self.key, value),
            None => Operation::delete(&self.key),
        };
        match &mut operation {
            Operation::Put(put) => {
                (put.if_index, put.if_absent) = (self.if_index, self.if_absent);
                put.metadata.extend(self.by.clone().map(|by| ("by".to_owned(), by)));
            }
            Operation::Delete(delete) => delete.if_index = self.if_index,
            Operation::Check(_) => (),
        }
        operation
    }

    fn line(&self) -> BulkLine<'static> {
        match &self.value {
            Some(value) => BulkLine::put(self.key.as_bytes(), value.as_bytes()).into_owned(),
            None => BulkLine::delete(self.key.as_bytes()).into_owned(),
        }
    }
}

fn text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}

fn shown(entry: &Included<Entry>, value: Option<&[u8]>) -> Value {
    let metadata = value.and_then(|value| entry.check_value(value).ok());
    json!({
        "key": text(&entry.key), "index": entry.index().get(), "time_ms": entry.timestamp_ms,
        "kind": if entry.kind == LeafKind::Put { "put" } else { "delete" },
        "author": text(&entry.author), "tree_size": entry.tree_size().get(),
        "value": value.map(text), "by": metadata.and_then(|metadata| metadata.get("by")),
    })
}

fn with_value(found: &IncludedValue) -> Value {
    shown(found, Some(&found.value))
}

fn erased(found: &scribe_client::ErasedVersion) -> Value {
    let mut shown = shown(found, None);
    shown["erased_by"] = found.erased_by().into();
    shown
}

fn written(found: &Written) -> Value {
    let mut shown = with_value(found);
    shown["replayed"] = found.replayed.into();
    shown
}

fn connect(call: &Call) -> VerifyingClient {
    let once = RetryPolicy { deadline: Duration::ZERO, ..RetryPolicy::default() };
    let mut builder = Client::builder(&call.url).retry(once);
    if let Some(token) = &call.token {
        builder = builder.token(token.parse().expect("a token"));
    }
    let client = builder.build().expect("a URL");
    let policy = match call.policy.as_str() {
        "" => Policy::from_key(VerifierKey::parse(&call.vkey).expect("a key")),
        text => Policy::parse(text),
    };
    let policy = policy.expect("a policy");
    let made = match &call.pin {
        Some(path) => VerifyingClient::new(client, policy, FilePin::new(path)),
        None => VerifyingClient::new(client, policy, MemoryPin::default()),
    };
    made.expect("a pin")
}

/// Writes a signed result that is valid and answers the question, as `clients/SPEC.md` tells a program to.
async fn download(client: &Client, call: &Call) -> Result<Value, Error> {
    let request = call.request()?;
    let (mut parts, mut file) = (client.signed_result(&request, None)?, Vec::new());
    while let Some(part) = parts.next().await? {
        file.extend_from_slice(&part);
    }
    let mut verifier = Verifier::new(Policy::parse(&call.policy).expect("a policy"));
    let is_answer =
        file.split_inclusive(|byte| *byte == b'\n').all(|line| verifier.line(line).is_ok())
            && verifier.asked().is_some_and(|asked| request.is_answered_by(asked, None))
            && verifier.finish().is_ok();
    if !is_answer {
        return Ok(json!({"error": "VerificationFailed"}));
    }
    std::fs::write(&call.path, file).expect("a file");
    Ok(json!({}))
}

/// Adds entries as they come, and returns the other fields of the result.
async fn run(
    ledger: &VerifyingClient,
    call: &Call,
    entries: &mut Vec<Value>,
) -> Result<Value, Error> {
    let (client, key) = (ledger.client(), &call.key);
    match call.call.as_str() {
        "connect" => (),
        "get" => {
            let found = match (call.index, call.at()) {
                (Some(index), _) => ledger.get_version_verified(key, index).await?,
                (_, Some(at)) => ledger.get_at_verified(key, at).await?,
                _ => ledger.get_verified(key).await?,
            };
            entries.extend(found.as_ref().map(with_value));
        }
        "latest" => {
            let found = match call.at() {
                Some(at) => ledger.latest_at(key, at).await?,
                None => ledger.latest(key, None).await?,
            };
            entries.extend(found.entry.as_ref().map(|entry| shown(entry, found.value.as_deref())));
            return Ok(json!({"as_of": found.at().get()}));
        }
        name @ ("keys" | "versions") => {
            let mut request = match name {
                "keys" => ledger.keys_with_value(&call.prefix),
                _ => ledger.complete_history(key),
            };
            if let Some(at) = call.at() {
                request = request.at(at);
            }
            let found = request.send().await?;
            let keys: Vec<_> = found.versions.iter().map(|one| text(&one.key)).collect();
            let indexes: Vec<_> = found.versions.iter().map(|one| one.index.get()).collect();
            let answers: Vec<_> = found.answers.iter().map(|answer| answer.to_text()).collect();
            let as_of = found.at().get();
            return Ok(
                json!({"as_of": as_of, "keys": keys, "indexes": indexes, "answers": answers}),
            );
        }
        "checkpoint" => {
            let found = ledger.checkpoint_verified().await?;
            return Ok(json!({"as_of": found.size.get(), "root": found.root.to_hex()}));
        }
        name @ ("find" | "find_complete") => {
            let value = call.value.as_deref().unwrap_or_default();
            let search = Search::new(&call.prefix, &call.field, value);
            let request = ledger.find(search.between(call.from_ms, call.until_ms)).all(call.all);
            let request = if name == "find" { request } else { request.complete() };
            let found = request.send().await?;
            for result in &found.results {
                let mut shown = with_value(&result.version);
                shown["event_ms"] = result.event_ms.into();
                entries.push(shown);
            }
            if let Some(proved) = &found.proved {
                let counts = proved.searched.as_ref().map(|one| (one.unreadable, one.erased));
                let (as_of, (unreadable, erased)) = (proved.at.get(), counts.unzip());
                return Ok(json!({"as_of": as_of, "unreadable": unreadable, "erased": erased}));
            }
        }
        "query" => {
            let mut query = ledger.query(&call.request()?);
            while let Some(results) = query.next(1_000).await? {
                for result in results {
                    let mut shown = match &result.version {
                        QueryVersion::Whole(version) => with_value(version),
                        QueryVersion::Erased(version) => erased(version),
                        _ => continue,
                    };
                    shown["event_ms"] = result.event_ms.into();
                    shown["roles"] = json!(result.roles.map(EventRoles::from));
                    entries.push(shown);
                }
            }
            return Ok(
                json!({"streams": StreamDescription::list_of(&query.report().query.streams)}),
            );
        }
        "download" => return download(client, call).await,
        "events" => {
            let append = client.append(key, call.events.clone());
            entries.extend(ledger.append_verified(append).await?.iter().map(written));
        }
        "history" => {
            let mut versions = ledger.history_verified(key);
            while let Some(entry) = versions.try_next().await? {
                let erasure = ledger.erasure_of(&entry).await?;
                entries.push(erasure.map_or_else(|| shown(&entry, None), |found| erased(&found)));
            }
        }
        "watch" => {
            let watch = ledger.watch_verified().prefix(&call.prefix).from(call.from);
            let mut watched = watch.until_now().open_with_erasures().await?;
            while let Some(found) = watched.try_next().await? {
                match found {
                    Watched::Version(version) => entries.push(with_value(&version)),
                    Watched::Erased(version) => entries.push(erased(&version)),
                    _ => (),
                }
            }
        }
        "append" => {
            let put = client.put(key, call.value.clone().unwrap_or_default());
            return Ok(json!({"appended": put.send().await?.index}));
        }
        "put" => {
            let mut put = client.put(key, call.value.clone().unwrap_or_default());
            if let Some(by) = &call.by {
                put = put.metadata("by", by);
            }
            if let Some(index) = call.if_index {
                put = put.if_index(index);
            }
            if call.if_absent {
                put = put.if_absent();
            }
            if let Some(name) = &call.idempotency_key {
                put = put.idempotency_key(name);
            }
            entries.push(written(&ledger.put_or_replay_verified(put).await?));
        }
        "delete" => {
            let mut delete = client.delete(key);
            if let Some(index) = call.if_index {
                delete = delete.if_index(index);
            }
            entries.push(written(&ledger.delete_verified(delete).await?));
        }
        "put_many" => {
            let lines: Vec<_> = call.writes.iter().map(Call::line).collect();
            let mut outcomes = ledger.bulk_verified_ahead(stream::iter(lines));
            while let Some(outcome) = outcomes.next().await {
                entries.push(written(&outcome?.map_err(Error::Server)?));
            }
        }
        "transaction" => {
            let transaction = client.transaction(call.writes.iter().map(Call::operation).collect());
            entries.extend(ledger.transaction_verified(transaction).await?.iter().map(written));
        }
        _ => return Ok(json!({"unsupported": true})),
    }
    Ok(json!({}))
}

fn failed(error: &Error) -> Value {
    let name = match error {
        Error::Transport(_) => "Unreachable",
        Error::Server(_) => "Refused",
        Error::Verification(error) if error.needs_newer_version() => "NeedsNewerVersion",
        Error::Verification(_) => "VerificationFailed",
        Error::OutcomeUnknown { .. } => "OutcomeUnknown",
        Error::UnexpectedAnswer(_) => "UnexpectedAnswer",
        Error::Erased(_) => "Erased",
        _ => "InvalidArgument",
    };
    let code = error.problem().map(|problem| &problem.code);
    json!({"error": name, "code": code, "text": error.to_string()})
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut ledger = None;
    for line in std::io::stdin().lines() {
        let call: Call = serde_json::from_str(&line?)?;
        if call.call == "connect" {
            ledger = Some(connect(&call));
        }
        let (ledger, mut entries) = (ledger.as_ref().ok_or("`connect` comes first")?, Vec::new());
        let result = runtime.block_on(run(ledger, &call, &mut entries));
        let mut result = result.unwrap_or_else(|error| failed(&error));
        result["entries"] = entries.into();
        println!("{result}");
    }
    Ok(())
}
