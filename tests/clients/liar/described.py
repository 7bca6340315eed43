"""Described queries: the ledger's descriptions, what truly matches under any descriptions, and lies about them."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from datetime import datetime
from random import Random
from typing import Any

from queries import covers, matches, some_query
from searches import FIRST_MS, HOUR_MS, NAMES, hour, to_text
from wire import Reply, Request, ask, upload

Json = dict[str, Any]
DAY_MS = 24 * HOUR_MS
ROLES = ("who", "what", "object")
STREAMS: list[Json] = [
    {"keys": "e/", "time": "at", "who": ["who"], "what": ["boss"], "session": ["session"], "opens_session": ["opened"]},
    {"keys": "e/2", "time": "at", "who": ["boss"], "object": ["who"]},
    {"keys": "e/3", "ignore": True},
    {"keys": "f/", "time": "at", "who": ["who", "boss"], "session": ["session"]},
]
# The version of the list that STREAMS replaced.
OLD_STREAMS: list[Json] = [{"keys": stream["keys"], "time": "at", "who": ["boss"]} for stream in STREAMS]
ROLE_FILTERS = ["@who:ann -@what:bob", "@object:cy", *(f"@who:{name}" for name in NAMES)]
# Stands for a second member `streams`, which a dictionary cannot hold.
SECOND_STREAMS = "second streams"


def describe(port: int) -> None:
    """Also lets each person open a session, in which an event of another actor happens."""
    events = [one for name in NAMES for one in ({"who": name, "opened": f"{name}-1"}, {"who": "role", "session": f"{name}-1"})]
    upload(port, [{"key": "e/1", "value": json.dumps(one | {"boss": "dee", "at": to_text(FIRST_MS)})} for one in events])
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


def person_query(random: Random) -> Json:
    """A query that follows sessions."""
    name = random.choice(NAMES)
    call = {"call": "query", "prefix": random.choice(["e/", "e/1"]), "described": True, "oldest_first": random.random() < 0.4}
    return call | {"filter": f"@who:{name}", "who": name}


def read_event(entry: Json, streams: list[Json]) -> tuple[int | None, dict[str, list[str]] | None]:
    """The event's time and its roles; None for what is unknown."""
    stream, text = stream_of(entry["key"], streams), entry.get("value", "")
    if "time" not in stream or not text.startswith("{"):
        return None, None
    members = json.loads(text)
    roles = {role: [members[name] for name in stream.get(role, []) if name in members] for role in ROLES}
    has_time = stream["time"] == "at" and "at" in members
    return round(datetime.fromisoformat(members["at"]).timestamp() * 1000) if has_time else None, roles


def values_at(entry: Json, streams: list[Json], member: str) -> set[str]:
    """The event's texts in the fields that this member of its description names."""
    text = entry.get("value", "")
    members = json.loads(text) if text.startswith("{") else {}
    return {members[name] for name in stream_of(entry["key"], streams).get(member, []) if name in members}


def true_sessions(call: Json, entries: list[Json], streams: list[Json]) -> set[str]:
    """Those that the filter's name opened, or one of these sessions. No event is 36 hours before a period."""
    names, sessions = set(re.findall(r"^@who:(\w+)", call["filter"])), set[str]()
    until_ms = call.get("until_ms", 2**48)
    entries = [one for one in entries if covers(call["prefix"], one["key"]) and (read_event(one, streams)[0] or 0) < until_ms]
    while True:
        openers = [
            one for one in entries if names & values_at(one, streams, "who") or sessions & values_at(one, streams, "session")
        ]
        opened = {name for one in openers for name in values_at(one, streams, "opens_session") if names}
        if opened == sessions:
            return sessions
        sessions = opened


def true_coverage(call: Json, entries: list[Json], streams: list[Json], sessions: set[str]) -> dict[str, list[Any]]:
    """The results, the events and the days of each log that has any."""
    logs: dict[str, list[Any]] = {}
    for entry in entries:
        stream, (event_ms, _) = stream_of(entry["key"], streams), read_event(entry, streams)
        if "time" not in stream or not covers(call["prefix"], entry["key"]):
            continue
        log = logs.setdefault(stream["keys"], [0, 0, set()])
        log[0] += is_described_result(call, entry, streams, sessions)
        if event_ms is not None and call.get("from_ms", 0) <= event_ms < call.get("until_ms", 2**48):
            log[1:] = log[1] + 1, log[2] | {event_ms // DAY_MS}
    return {keys: log for keys, log in logs.items() if any(log)}


def told_coverage(logs: list[Json]) -> dict[str, list[Any]]:
    """The logs of a summary or a verdict, in the form of `true_coverage`."""
    return {
        log["keys"]: [
            log["results"],
            log["events"],
            {first + at for first, length in log["runs"] or [] for at in range(length)},
        ]
        for log in logs
        if log["results"] or log["events"] or log["runs"]
    }


def is_described_result(call: Json, entry: Json, streams: list[Json], sessions: set[str]) -> bool:
    if not covers(call["prefix"], entry["key"]) or stream_of(entry["key"], streams).get("ignore"):
        return False
    event_ms, roles = read_event(entry, streams)
    if "from_ms" in call and (event_ms is None or not call["from_ms"] <= event_ms < call["until_ms"]):
        return False
    if call["filter"] not in ROLE_FILTERS:
        return matches(call["filter"], entry)
    for term in call["filter"].split():
        role, _, wanted = term.lstrip("-@").partition(":")
        is_in_session = role == "who" and bool(sessions & values_at(entry, streams, "session"))
        if roles is None or (wanted in roles[role] or is_in_session) == term.startswith("-"):
            return False
    return True


def flipped(request: Request) -> Request:
    """The same question, described if it was plain, and plain if it was described."""
    query = {name: text for name, text in request.query.items() if name not in ("described", "time", "zone")}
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


def to_json(members: object) -> str:
    """Spelled as the node does, because the notes of a signed result have the hash of its first line."""
    return json.dumps(members, separators=(",", ":"), ensure_ascii=False).replace(f'"{SECOND_STREAMS}":', '"streams":')


@dataclass(frozen=True)
class SentPage:
    """A page of a query, as the client has received it."""

    streams: list[Json] | None
    indexes: frozenset[int]
    sessions: list[Json]
    as_of_ms: int | None
    is_current: bool
    """False if the page lacks what an older release did not send."""

    @staticmethod
    def of(reply: Reply) -> SentPage:
        page = json.loads(reply.body)
        indexes = frozenset(entry["index"] for entry in page["entries"])
        is_current = "as_of_ms" in page and "summary" in page and ("carry" in page or not page["next"])
        return SentPage(page.get("streams"), indexes, page.get("sessions", []), page.get("as_of_ms"), is_current)

    def continues(self, first: SentPage) -> bool:
        is_same = (self.streams, self.sessions, self.as_of_ms) == (first.streams, first.sessions, first.as_of_ms)
        return is_same and self.is_current and self.has_valid_streams()

    def has_valid_streams(self) -> bool:
        return self.streams is not None and len({stream["keys"] for stream in self.streams}) == len(self.streams)
