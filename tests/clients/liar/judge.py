"""Knows the true ledger, and says whether the result of a call is false. It shares no code with any client.

Without a lie, a call must return the whole truth. After a lie it may fail, and it may be wrong in what clients/SPEC.md lists
as the node's word. All else that it returns must be true, also what it yields before it fails.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterator
from datetime import datetime
from itertools import pairwise, takewhile
from typing import Any

from described import (
    ROLES,
    STREAMS,
    SentPage,
    is_described_result,
    read_event,
    streams_under,
    told_coverage,
    true_coverage,
    true_sessions,
)
from queries import covers, matches
from searches import INDEXES
from wire import Request, ask

Json = dict[str, Any]


class FalseResult(Exception):
    pass


def need(holds: object, why: str) -> None:
    if not holds:
        raise FalseResult(why)


def to_ms(text: str) -> int:
    return round(datetime.fromisoformat(text).timestamp() * 1000)


class Judge:
    def __init__(self, node_port: int, has_filter: bool = False) -> None:
        self.port = node_port
        self.has_filter = has_filter
        """Whether the client reads filters. Else it is the node's word that the result of a query matches."""
        self.entries: list[Json] = []
        self.known = 0
        """How many entries the client must know of, by its own results."""
        self.signed = 0
        """How many of them it has seen a signature for."""
        self.before = 0
        """The ledger's size before the call."""
        self.honest = True
        self.pages: list[SentPage] = []
        """The pages of a query that the client has received during the call."""

    def catch_up(self) -> None:
        more = True
        while more:
            query = {"from": str(len(self.entries)), "raw": "true", "limit": "1000"}
            page = json.loads(ask(self.port, Request("GET", "/v1/entries", query)).body)
            for entry in page["entries"]:
                leaf = b64decode(entry["leaf_base64"])
                self.entries.append(entry | {"position": int.from_bytes(leaf[12:14]), "length": int.from_bytes(leaf[14:16])})
            more = page["next"] is not None

    def written(self, first: int, end: int) -> list[Json]:
        return [entry for entry in self.entries[first:end] if entry["kind"] != "system"]

    def versions(self, key: str, size: int) -> list[int]:
        return [entry["index"] for entry in self.written(0, size) if entry["key"] == key]

    def whole(self, size: int) -> int:
        """A size inside a transaction sees none of it."""
        return size - self.entries[size]["position"] if size < len(self.entries) else size

    def size_at(self, time_ms: int) -> int:
        return sum(entry["timestamp_ms"] <= time_ms for entry in self.entries)

    def judge(self, call: Json, result: Json, honest: bool) -> None:
        """Raises `FalseResult`."""
        self.honest, self.before = honest, len(self.entries)
        self.catch_up()
        found, error = result.get("entries", []), result.get("error")
        need(error != "NeedsNewerVersion", "the ledger has nothing of a later format")
        need(
            error in (None, "VerificationFailed", "UnexpectedAnswer", "Refused", "Unreachable", "OutcomeUnknown"), "it crashed"
        )
        # In a described query it means that the ledger has no descriptions, and it is an error like any other.
        forbidden = ("deleted",) if "described" in call else ("not_found", "deleted")
        need(result.get("code") not in forbidden, "a proved call passes on the node's `not_found`")
        for entry in found:
            self.check_entry(entry)
        if error and honest:
            need(result.get("code") == "condition_failed" and not self.conditions_hold(call), "an honest reply was refused")
        elif not error or call["call"] in ("history", "watch", "put_many", "query"):
            getattr(self, "check_" + call["call"])(call, result, found)
        self.signed = max([self.signed, result.get("as_of", 0), *(entry.get("tree_size", 0) for entry in found)])
        self.known = max(self.known, self.signed, result.get("appended", -1) + 1)

    def check_entry(self, entry: Json) -> None:
        size = len(self.entries)
        need(entry["index"] < entry.get("tree_size", size) <= size, "the entry is outside the ledger")
        true = self.entries[entry["index"]]
        facts = {
            "key": true.get("key"),
            "kind": true["kind"],
            "time_ms": true["timestamp_ms"],
            "author": true.get("author", ""),
        }
        need(all(entry.get(name, fact) == fact for name, fact in facts.items()), "the entry has other facts")
        if entry["value"] is not None:
            need((entry["value"], entry["by"]) == (true.get("value", ""), true.get("metadata", {}).get("by")), "another value")

    def check_get(self, call: Json, result: Json, found: list[Json]) -> None:
        size = self.whole(call.get("at", self.before))
        if "time_ms" in call:
            size = self.size_at(call["time_ms"])
        indexes = [index for index in self.versions(call["key"], size) if index == call.get("index", index)]
        if self.honest:
            true = [index for index in indexes[-1:] if self.entries[index]["kind"] == "put"]
            need([entry["index"] for entry in found] == true, "it is not the newest version")
        for entry in found:
            need(entry["key"] == call["key"] and entry["kind"] == "put" and entry["value"] is not None, "no value of this key")
            need(entry["index"] == call.get("index", entry["index"]) < call.get("at", size), "it was not asked for")

    def check_as_of(self, call: Json, as_of: int) -> None:
        if "at" in call:
            need(as_of == self.whole(call["at"]), "the answer is as of another size")
        elif "time_ms" in call:
            size = self.size_at(call["time_ms"])
            # Unless the client has seen an entry after the time, that the ledger ends is the node's word.
            seen = size if self.honest else min(size, self.known)
            need(as_of <= size and not self.written(as_of, seen), "the answer is as of another time")
        else:
            need(not self.written(as_of, self.before if self.honest else self.known), "the client knows newer entries")

    def check_latest(self, call: Json, result: Json, found: list[Json]) -> None:
        self.check_as_of(call, result["as_of"])
        need([entry["index"] for entry in found] == self.versions(call["key"], result["as_of"])[-1:], "it is not the latest")

    def check_keys(self, call: Json, result: Json, found: list[Json]) -> None:
        self.check_as_of(call, result["as_of"])
        kinds = {entry["key"]: entry["kind"] for entry in self.written(0, result["as_of"])}
        true = sorted(key for key, kind in kinds.items() if kind == "put" and key.startswith(call["prefix"]))
        if "folders" in result:
            below = {key: key[: end + 1] for key in true if (end := key.find("/", len(call["prefix"]))) >= 0}
            need(sorted(result["folders"]) == sorted(set(below.values())), "these are not the folders")
            # A page of the console claims no order.
            true, result = [key for key in true if key not in below], {"keys": sorted(result["keys"])}
        need(result["keys"] == true, "these are not the keys")

    def check_versions(self, call: Json, result: Json, found: list[Json]) -> None:
        self.check_as_of(call, result["as_of"])
        need(result["indexes"] == self.versions(call["key"], result["as_of"])[::-1], "these are not the versions")

    def check_checkpoint(self, call: Json, result: Json, found: list[Json]) -> None:
        query = {"old": str(result["as_of"]), "new": str(result["as_of"])}
        true = json.loads(ask(self.port, Request("GET", "/v1/proofs/consistency", query)).body)
        need(result["root"] == true.get("new_root_hash"), "it is not the root hash")
        # What was only appended may not be signed yet.
        need(result["as_of"] >= self.signed, "the client knows a newer checkpoint")

    def check_history(self, call: Json, result: Json, found: list[Json]) -> None:
        indexes, true = [entry["index"] for entry in found], self.versions(call["key"], self.before)[::-1]
        need(indexes == (true if self.honest else [index for index in true if index in indexes]), "it is not the history")

    def check_watch(self, call: Json, result: Json, found: list[Json]) -> None:
        indexes = [entry["index"] for entry in found]
        true = [entry["index"] for entry in self.written(call["from"], self.before) if entry["key"].startswith(call["prefix"])]
        need(indexes == [index for index in true if index in indexes], "an entry was not asked for, or is not in order")
        if self.honest:
            need(indexes == true, "an entry is missing")
        elif not call["prefix"]:
            need(indexes == true[: len(indexes)], "the watch has a gap")
            need("error" in result or all(index >= self.known for index in true[len(indexes) :]), "the watch ends too early")

    def check_query(self, call: Json, result: Json, found: list[Json]) -> None:
        indexes = [entry["index"] for entry in found][:: 1 if call["oldest_first"] else -1]
        if result.get("by_event_time"):
            indexes.sort()
        below = [entry for entry in self.written(0, len(self.entries)) if covers(call["prefix"], entry["key"])]
        if "described" in call:
            streams = self.check_described(call, result, found)
            sessions = self.check_sessions(call, result, below)
            true = [entry["index"] for entry in below if is_described_result(call, entry, streams, sessions)]
        else:
            self.check_plain(result, found)
            true = [entry["index"] for entry in below if matches(call["filter"], entry)]
        need(all(one < two for one, two in pairwise(indexes)), "a result is out of order, or there twice")
        need(set(indexes) <= {entry["index"] for entry in below}, "a result has another prefix")
        need(not self.has_filter or set(indexes) <= set(true), "a result does not match")
        need(not self.honest or indexes == true, "these are not the results")
        for entry in found:
            need(entry["value"] is not None or entry["kind"] == "delete", "a result has no value")

    def check_pages(self, result: Json, found: list[Json], valid: list[SentPage]) -> None:
        """The call must fail at the first page after the valid ones."""
        need("error" in result or valid == self.pages, "a page with wrong descriptions, sessions or rules was accepted")
        need(all(any(entry["index"] in page.indexes for page in valid) for entry in found), "a result is of a wrong page")

    def check_sessions(self, call: Json, result: Json, below: list[Json]) -> set[str]:
        """Returns the sessions of the first page. They and the coverage are the node's word."""
        sessions = {session["name"] for page in self.pages[:1] for session in page.sessions}
        need("error" in result or set(result.get("sessions", sessions)) == sessions, "these are not the page's sessions")
        if self.honest:
            need(sessions == true_sessions(call, below, STREAMS), "these are not the sessions")
            true = true_coverage(call, below, STREAMS, sessions)
            need("logs" not in result or told_coverage(result["logs"]) == true, "this is not the coverage")
        return sessions

    def check_plain(self, result: Json, found: list[Json]) -> None:
        # A client with a filter applies a plain filter to each result, whatever the page says.
        valid = takewhile(lambda page: page.is_current and (self.has_filter or page.streams is None), self.pages)
        self.check_pages(result, found, list(valid))
        for entry in found:
            need(entry.get("event_ms") in (None, self.entries[entry["index"]]["timestamp_ms"]), "a result has another time")
            need(not any((entry.get("roles") or {}).values()), "a plain result has roles")

    def check_described(self, call: Json, result: Json, found: list[Json]) -> list[Json]:
        """Returns the descriptions of the first page. They are the node's word."""
        streams = (self.pages[0].streams if self.pages else None) or []
        valid = takewhile(lambda page: page.continues(self.pages[0]), self.pages)
        self.check_pages(result, found, list(valid))
        need("error" in result or result.get("streams", streams) == streams, "these are not the page's descriptions")
        need(not self.honest or streams == streams_under(call["prefix"], STREAMS), "these are not the descriptions")
        for entry in found if self.honest or self.has_filter else []:
            event_ms, roles = read_event(self.entries[entry["index"]], streams)
            need(entry.get("event_ms") == event_ms, "a result has another time")
            shown = {role: set(entry["roles"][role] or []) for role in ROLES}
            need(shown == {role: set(roles[role] if roles else []) for role in ROLES}, "a result has other roles")
        return streams

    def scan(self, call: Json, size: int) -> Iterator[tuple[Json, Json, int]]:
        """Each put below the prefix, with its members and its event time."""
        [time_field] = [time_field for *index, time_field in INDEXES if index == [call["prefix"], call["field"]]]
        for entry in self.written(0, size):
            if entry["kind"] == "put" and entry["key"].startswith(call["prefix"]):
                members = json.loads(entry["value"])
                is_timed = time_field in members and call["field"] in members
                yield entry, members, to_ms(members[time_field]) if is_timed else entry["timestamp_ms"]

    def check_matches(self, call: Json, found: list[Json], size: int | None) -> None:
        """With a size, they must be all matches among so many entries."""
        since, until = call.get("from_ms", 0), call.get("until_ms", 2**48)
        times = [entry["event_ms"] for entry in found]
        need(times == sorted(times) and all(since <= ms < until for ms in times), "a result is out of the period, or of order")
        need(len({entry["index" if call["all"] else "key"] for entry in found}) == len(found), "a result is there twice")
        true, possible = set(), set()
        for entry, members, ms in self.scan(call, size or len(self.entries)):
            if members.get(call["field"]) == call["value"]:
                # Without a proof, the index's time field is the node's word.
                possible |= {
                    (entry["index"], entry["timestamp_ms"]),
                    (entry["index"], "at" in members and to_ms(members["at"])),
                }
                if since <= ms < until and (call["all"] or self.versions(entry["key"], size or 0)[-1:] == [entry["index"]]):
                    true.add((entry["index"], ms))
        results = {(entry["index"], entry["event_ms"]) for entry in found if entry["value"] is not None}
        need(len(results) == len(found) and results <= possible, "a result does not match")
        need(size is None or results == true, "these are not the matches")

    def check_find(self, call: Json, result: Json, found: list[Json]) -> None:
        self.check_matches(call, found, self.before if self.honest else None)

    def check_find_complete(self, call: Json, result: Json, found: list[Json]) -> None:
        self.check_as_of(call, result["as_of"])
        self.check_matches(call, found, result["as_of"])
        versions = self.scan(call, result["as_of"])
        unreadable = sum(call["field"] not in members and ms >= call.get("from_ms", 0) for _, members, ms in versions)
        need((result.get("unreadable", unreadable), result.get("erased", 0)) == (unreadable, 0), "these are not the counts")

    def check_events(self, call: Json, result: Json, found: list[Json]) -> None:
        writes = [{"key": call["key"], "value": event} for event in call["events"]]
        self.check_put_many({"writes": writes}, result, found)
        new = [entry["value"] for entry in self.written(self.before, len(self.entries))]
        need(not self.honest or new == call["events"], "the ledger has other events")

    def conditions_hold(self, call: Json) -> bool:
        return all(self.holds(write, self.before) for write in call.get("writes", [call]))

    def holds(self, write: Json, size: int) -> bool:
        newest = self.versions(write.get("key", ""), size)[-1:]
        if write.get("if_absent"):
            return not newest or self.entries[newest[0]]["kind"] == "delete"
        return "if_index" not in write or newest == [write["if_index"]]

    def check_writes(self, writes: list[Json], found: list[Json]) -> None:
        for write, entry in zip(writes, found, strict=False):
            true = self.entries[entry["index"]]
            sent = (write["key"], "put" if "value" in write else "delete", write.get("value", ""), write.get("by"))
            need(
                sent == (true["key"], true["kind"], true.get("value", ""), true.get("metadata", {}).get("by")), "another write"
            )
            need(self.holds(write, entry["index"]), "the condition did not hold")
            is_new = entry["index"] >= (self.before if self.honest else self.known)
            need(is_new or ("idempotency_key" in write and entry["replayed"]), "an older entry is called my write")

    def check_put(self, call: Json, result: Json, found: list[Json]) -> None:
        need(len(found) == 1, "a write has one entry")
        self.check_writes([call], found)

    check_delete = check_put

    def check_append(self, call: Json, result: Json, found: list[Json]) -> None:
        need(self.versions(call["key"], len(self.entries))[-1] == result["appended"], "it is not the write")

    def check_put_many(self, call: Json, result: Json, found: list[Json]) -> None:
        need("error" in result or len(found) == len(call["writes"]), "a write has no result")
        self.check_writes(call["writes"], found)
        for key in {entry["key"] for entry in found}:
            indexes = [entry["index"] for entry in found if entry["key"] == key]
            need(all(one < two for one, two in pairwise(indexes)), "the versions of a key are not in order")

    def check_transaction(self, call: Json, result: Json, found: list[Json]) -> None:
        writes = [write for write in call["writes"] if not write.get("check")]
        need(len(found) == len(writes), "a write has no result")
        need(not self.honest or self.conditions_hold(call), "a check did not hold")
        self.check_writes(writes, found)
        for position, entry in enumerate(found):
            true = self.entries[entry["index"]]
            place = (true["position"], true["length"], entry["index"] - found[0]["index"])
            need(place == (position, len(found), position), "the entries are not one transaction")
