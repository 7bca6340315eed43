"""Described queries: the ledger's descriptions, what truly matches under any descriptions, and lies about them."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from datetime import datetime
from random import Random
from typing import Any

from queries import covers, matches, some_query
from searches import HOUR_MS, NAMES, hour
from wire import Reply, Request, ask, upload

Json = dict[str, Any]
ROLES = ("who", "what", "object")
STREAMS: list[Json] = [
    {"keys": "e/", "time": "at", "who": ["who"], "what": ["boss"]},
    {"keys": "e/2", "time": "at", "who": ["boss"], "object": ["who"]},
    {"keys": "e/3", "ignore": True},
    {"keys": "f/", "time": "at", "who": ["who", "boss"]},
]
# The version of the list that STREAMS replaced.
OLD_STREAMS: list[Json] = [{"keys": stream["keys"], "time": "at", "who": ["boss"]} for stream in STREAMS]
ROLE_FILTERS = ["@who:ann -@what:bob", "@object:cy", *(f"@who:{name}" for name in NAMES)]
# Stands for a second member `streams`, which a dictionary cannot hold.
SECOND_STREAMS = "second streams"


def describe(port: int) -> None:
    for streams in (OLD_STREAMS, STREAMS):
        upload(port, [{"key": "scribe/descriptions", "value": json.dumps(streams)}])


def list_indexes(port: int) -> list[int]:
    """The entries with STREAMS and OLD_STREAMS."""
    history = json.loads(ask(port, Request("GET", "/v1/keys/scribe%2Fdescriptions/history")).body)
    return [version["index"] for version in history["versions"]]


def streams_under(prefix: str, streams: list[Json]) -> list[Json]:
    """Those inside the prefix, and the nearest one that encloses it."""
    return [stream for stream in streams if covers(prefix, stream["keys"]) or stream is stream_of(prefix, streams)]


def stream_of(key: str, streams: list[Json]) -> Json:
    """Empty for a key without a description."""
    return max((stream for stream in streams if covers(stream["keys"], key)), key=lambda one: len(one["keys"]), default={})


def any_query(random: Random) -> Json:
    """A plain or a described query. The latter is one call, because no cursor binds a client to earlier descriptions."""
    call = some_query(random)
    if random.random() < 0.5:
        return call
    call.pop("page", None)
    if random.random() < 0.7:
        call["filter"] = random.choice(ROLE_FILTERS)
    start = hour(random)
    return call | {"described": True} | ({"from_ms": start, "until_ms": start + 3 * HOUR_MS} if random.random() < 0.4 else {})


def read_event(entry: Json, streams: list[Json]) -> tuple[int | None, dict[str, list[str]] | None]:
    """The event's time and its roles; None for what is unknown."""
    stream, text = stream_of(entry["key"], streams), entry.get("value", "")
    if "time" not in stream or not text.startswith("{"):
        return None, None
    members = json.loads(text)
    roles = {role: [members[name] for name in stream.get(role, []) if name in members] for role in ROLES}
    has_time = stream["time"] == "at" and "at" in members
    return round(datetime.fromisoformat(members["at"]).timestamp() * 1000) if has_time else None, roles


def is_described_result(call: Json, entry: Json, streams: list[Json]) -> bool:
    if not covers(call["prefix"], entry["key"]) or stream_of(entry["key"], streams).get("ignore"):
        return False
    event_ms, roles = read_event(entry, streams)
    if "from_ms" in call and (event_ms is None or not call["from_ms"] <= event_ms < call["until_ms"]):
        return False
    if call["filter"] not in ROLE_FILTERS:
        return matches(call["filter"], entry)
    for term in call["filter"].split():
        role, _, wanted = term.lstrip("-@").partition(":")
        if roles is None or (wanted in roles[role]) == term.startswith("-"):
            return False
    return True


def flipped(request: Request) -> Request:
    """The same question under the other rules."""
    query = {name: text for name, text in request.query.items() if name not in ("described", "time")}
    return replace(request, query=query | ({} if "described" in request.query else {"described": "true"}))


def false_streams(streams: list[Json], random: Random) -> Json:
    """What takes the place of the member `streams`: nothing, another list, or two lists."""
    at = random.randrange(len(streams))
    keys, others = streams[at]["keys"], streams[:at] + streams[at + 1 :]
    edits: list[Json] = [{"time": "at", "who": ["boss"]}, {"time": "at", "what": ["who"]}, {"time": "boss", "who": ["who"]}]
    edited = [*streams[:at], {"keys": keys} | random.choice([*edits, {"ignore": True}]), *streams[at + 1 :]]
    lists = [edited, edited, edited, others, [*streams, streams[at]], [*streams, edited[at]], None]
    doubled = [{"streams": streams, SECOND_STREAMS: edited}, {"streams": edited, SECOND_STREAMS: streams}]
    return random.choice([{}, *({"streams": one} for one in lists), *doubled])


def with_streams(members: Json, false: Json) -> Json:
    return {name: value for name, value in members.items() if name != "streams"} | false


def to_json(members: Json) -> str:
    """Spelled as the node does, because the notes of a signed result have the hash of its first line."""
    return json.dumps(members, separators=(",", ":"), ensure_ascii=False).replace(f'"{SECOND_STREAMS}":', '"streams":')


@dataclass(frozen=True)
class SentPage:
    """A page of a query, as the client has received it."""

    streams: list[Json] | None
    indexes: frozenset[int]

    @staticmethod
    def of(reply: Reply) -> SentPage:
        page = json.loads(reply.body)
        return SentPage(page.get("streams"), frozenset(entry["index"] for entry in page["entries"]))

    def has_valid_streams(self) -> bool:
        return self.streams is not None and len({stream["keys"] for stream in self.streams}) == len(self.streams)
