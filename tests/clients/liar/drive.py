"""Runs calls of the Python client for the lying node: one JSON object a line, as README.md says."""

from __future__ import annotations

import json
import sys
import warnings
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import scribe_ledger as scribe

Json = dict[str, Any]


def options(write: Json) -> Json:
    found = {name: write[name] for name in ("if_index", "if_absent", "idempotency_key") if name in write}
    return found | ({"metadata": {"by": write["by"]}} if "by" in write else {})


def query_options(call: Json) -> Json:
    """The options that a query and a download share."""
    ends = {"from_time": call.get("from_ms"), "until": call.get("until_ms")}
    found: Json = {name: datetime.fromtimestamp(ms / 1000, UTC) for name, ms in ends.items() if ms}
    found |= {"who": call["who"]} if "who" in call else {"filter": call["filter"]}
    return found | {"oldest_first": call["oldest_first"], "described": "described" in call}


def run(ledger: scribe.Ledger, call: Json, result: Json) -> Iterator[scribe.Included | scribe.ScribeError | None]:
    key, at = call.get("key", ""), call.get("at")
    match call["call"]:
        case "latest" | "keys" | "versions" if "time_ms" in call:
            result["unsupported"] = True
        case "get":
            if "time_ms" in call:
                at = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=call["time_ms"])
            yield ledger.get(key, index=call.get("index"), at=at)
        case "latest":
            latest = ledger.latest(key, at=at)
            result["as_of"] = latest.as_of
            yield latest.version or latest.deleted
        case "keys":
            keys = ledger.keys(call["prefix"], at=at)
            result |= {"as_of": keys.as_of, "keys": keys.keys, "answers": keys.answers}
        case "versions":
            versions = ledger.versions(key, at=at)
            result |= {"as_of": versions.as_of, "indexes": versions.indexes}
        case "checkpoint":
            checkpoint = ledger.checkpoint()
            result |= {"as_of": checkpoint.size, "root": checkpoint.root}
        case "find" | "find_complete":
            since, until = (ms and datetime.fromtimestamp(ms / 1000, UTC) for ms in (call.get("from_ms"), call.get("until_ms")))
            question, complete = (call["prefix"], call["field"], call["value"]), call["call"] == "find_complete"
            matches = ledger.find(*question, all=call["all"], from_time=since, until=until, complete=complete)
            if isinstance(matches, scribe.CompleteMatches):
                result |= {"as_of": matches.as_of, "unreadable": matches.unreadable, "erased": matches.erased}
            yield from matches
        case "query":
            cursor: str | None = ""
            while cursor is not None:
                page = ledger.query(call["prefix"], limit=call.get("page"), cursor=cursor, **query_options(call))
                yield from page
                cursor, result["streams"] = page.cursor, page.summary.streams
                if coverage := page.summary.coverage:
                    result["sessions"] = [session.name for session in page.summary.sessions]
                    result["logs"] = [vars(log) | {"silence": None} for log in coverage.logs]
        case "download":
            ledger.unverified.download_signed_result(call["path"], call["prefix"], **query_options(call))
        case "events":
            yield from ledger.append(key, call["events"])
        case "history":
            yield from ledger.history(key)
        case "watch":

            def on_erased(erased: scribe.Erased) -> None:
                result["entries"].append(shown(erased.entry))

            yield from ledger.watch(call["prefix"], from_index=call["from"], until_now=True, on_erased=on_erased)
        case "put":
            yield ledger.put(key, call["value"], **options(call))
        case "delete":
            yield ledger.delete(key, **options(call))
        case "append":
            result["appended"] = ledger.put(key, call["value"], wait="appended").index
        case "put_many":
            yield from ledger.put_many(
                scribe.Write(write["key"], write.get("value"), delete="value" not in write) for write in call["writes"]
            )
        case "transaction":
            transaction = ledger.transaction()
            for write in call["writes"]:
                if "value" in write:
                    transaction.put(write["key"], write["value"], **options(write))
                else:
                    (transaction.check if "check" in write else transaction.delete)(write["key"], **options(write))
            yield from transaction.commit()


def shown(entry: scribe.Included) -> Json:
    found = {"key": entry.key, "index": entry.index, "kind": entry.kind, "time_ms": entry.timestamp_ms, "author": entry.author}
    if isinstance(entry, scribe.IncludedValue):
        found |= {"value": entry.text, "by": entry.metadata.get("by"), "replayed": entry.replayed}
    if isinstance(entry, scribe.QueryResult):
        found |= {"value": entry.text, "by": entry.metadata.get("by"), "roles": entry.roles}
    if isinstance(entry, scribe.Match | scribe.QueryResult):
        found["event_ms"] = entry.event_ms
    return {"tree_size": entry.tree_size, "value": None, "erased_by": entry.erasure and entry.erasure.index} | found


def main() -> None:
    warnings.simplefilter("ignore", scribe.QueryWarning)
    for line in sys.stdin:
        call = json.loads(line)
        result: Json = {"entries": []}
        if call["call"] == "connect":
            trust = {"policy": call["policy"]} if "policy" in call else {"vkey": call["vkey"]}
            ledger = scribe.connect(call["url"], **trust, pin=call.get("pin"), token=call.get("token"), deadline=0)
        try:
            for entry in run(ledger, call, result):
                if isinstance(entry, scribe.ScribeError):
                    raise entry
                if entry:
                    result["entries"].append(shown(entry))
        except scribe.ScribeError as error:
            result |= {"error": type(error).__name__, "code": getattr(error, "code", None), "text": str(error)}
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
