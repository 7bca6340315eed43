"""Lies about searches: other questions, and evidence files that are put together from true lines."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any

from wire import Reply, Request, ask, problem, upload

Json = dict[str, Any]
# Prefix, field and time field.
INDEXES = [("e/", "who", "at"), ("e/", "boss", None), ("f/", "who", "at")]
EVENT_KEYS, NAMES = ["e/1", "e/2", "e/3", "f/1"], ["ann", "bob", "cy"]
FIRST_MS, HOUR_MS = 1_772_323_200_000, 3_600_000


def to_text(ms: int) -> str:
    return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)).isoformat().replace("+00:00", "Z")


def hour(random: Random) -> int:
    """One of a few times, so that events meet each other and the ends of periods."""
    return FIRST_MS + random.randrange(6) * HOUR_MS


def event(random: Random) -> str:
    """Some have no time, and some are not readable. Some open a session, or happen in one that another may have opened."""
    members = {"who": random.choice(NAMES), "boss": random.choice(NAMES), "at": to_text(hour(random))}
    other = f"{random.choice(NAMES)}-1"
    sessions = [{"opened": f"{members['who']}-1"}, {"session": other}, {"session": other, "opened": f"{other}-1"}]
    members |= random.choice([{}, {"session": f"{other}-1"}, *sessions])
    return json.dumps({name: value for name, value in members.items() if random.random() < 0.9})


def declare(port: int, random: Random) -> None:
    """Adds the indexes and some events."""
    upload(port, [{"key": key, "value": event(random)} for key in EVENT_KEYS * 3])
    for prefix, field, time_field in INDEXES:
        body = json.dumps({"prefix": prefix, "field": field} | ({"time_field": time_field} if time_field else {})).encode()
        reply = ask(port, Request("POST", "/v1/indexes", {}, {"content-type": "application/json"}, body))
        if reply.status != 201:
            raise RuntimeError(f"the node refuses an index: {reply.body!r}")


def other_questions(query: dict[str, str], random: Random) -> list[dict[str, str]]:
    """The same search, but for one parameter."""
    changes = [{"value": name} for name in NAMES] + [{"prefix": prefix, "field": field} for prefix, field, _ in INDEXES]
    changes += [{"all": "false" if query.get("all") == "true" else "true"}] * 2
    changes += [{"from": to_text(hour(random))}, {"until": to_text(hour(random))}]
    others = [query | change for change in changes]
    others += [{name: text for name, text in query.items() if name != gone} for gone in ("from", "until")]
    return [other for other in others if other != query]


def size_of(port: int) -> int:
    size: int = json.loads(ask(port, Request("GET", "/v1/ledger")).body)["tree_size"]
    return size


@dataclass(frozen=True)
class Fork:
    """A copy of the node, with its key. Both have the same entries below `size`, and other ones from there on."""

    port: int
    size: int


Lines = list[tuple[str, Json]]
"""The lines of a file without those of checkpoints. Each has the checkpoint that its proof needs, or none."""


def unpack(body: bytes) -> Lines:
    lines, note = [], ""
    for line in map(json.loads, body.splitlines()):
        if "checkpoint" in line:
            note = line["checkpoint"]
        else:
            lines.append(("" if "scribe_evidence" in line or "end" in line else note, line))
    return lines


def index_of(line: Json) -> int | None:
    found = re.search(r"\nindex (\d+)\n", line.get("entry", ""))
    return int(found[1]) if found else None


class Evidence:
    """Answers `GET /v1/evidence`. It gets the whole file from the node, changes it, and sends it in parts of its own."""

    def __init__(self, port: int, random: Random) -> None:
        self.port, self.random = port, random
        self.fork: Fork | None = None
        """Set while the client remembers a checkpoint that the fork does not have."""
        self.kept: list[tuple[dict[str, str], Lines]] = []
        self.parts: list[bytes] = []
        self.headers: dict[str, str] = {}

    def reply(self, request: Request, planned: list[str], told: list[str]) -> Reply:
        if "deny" in planned and self.random.random() < 0.7:
            told.append("deny")
            return problem(404, "not_found")
        if "cursor" in request.query:
            return self.part(int(request.query["cursor"]))
        found = self.whole(self.port, request)
        if found.status != 200:
            return found
        lines, self.headers = unpack(found.body), found.headers
        self.kept = [*self.kept[-100:], (request.query | {"known": ""}, lines)]
        for name in [name for name in planned if name not in ("cut", "deny")]:
            lie: Callable[[Request, Lines], Lines | None] = getattr(self, name)
            if (changed := lie(request, list(lines))) not in (None, lines):
                lines, found = changed or [], replace(found, body=self.pack(changed or []))
                planned.remove(name)
                told.append(name)
        texts, step = found.body.splitlines(keepends=True), self.random.choice([2, 5, 1_000])
        self.parts = [b"".join(texts[at : at + step]) for at in range(0, len(texts), step)] or [b""]
        if "cut" in planned:
            planned.remove("cut")
            told.append("cut")
            at = self.random.randrange(len(self.parts))
            part, before, after = self.parts[at], self.parts[:at], self.parts[at + 1 :]
            short = part[: self.random.randrange(len(part) + 1)]
            self.parts = self.random.choice([[*before, short], [*before, short, *after], [*before, part, part, *after]])
        return self.part(0)

    def part(self, at: int) -> Reply:
        headers = {name: text for name, text in self.headers.items() if name != "scribe-next"}
        return Reply(200, headers | ({"scribe-next": str(at + 1)} if at + 1 < len(self.parts) else {}), self.parts[at])

    @staticmethod
    def whole(port: int, request: Request) -> Reply:
        found = ask(port, request)
        while cursor := found.headers.get("scribe-next"):
            more = ask(port, replace(request, query=request.query | {"cursor": cursor}))
            found = replace(more, body=found.body + more.body)
        return found

    def pack(self, lines: Lines) -> bytes:
        """Adds the checkpoints, with the best consistency proofs that the true node has."""
        packed, current, largest = [], "", 0
        for note, line in lines:
            if note and note.split("\n")[:3] != current.split("\n")[:3]:
                size, current = int(note.split("\n")[1]), note
                query = {"old": str(min(size, largest or size)), "new": str(max(size, largest))}
                hashes = json.loads(ask(self.port, Request("GET", "/v1/proofs/consistency", query)).body).get("hashes", [])
                packed.append({"checkpoint": note, "consistency": b64encode(bytes.fromhex("".join(hashes))).decode()})
                largest = max(size, largest)
            packed.append(line)
        return "".join(json.dumps(line) + "\n" for line in packed).encode()

    def some(self, lines: Lines) -> slice:
        """One line, or the two of a match."""
        at = self.random.randrange(len(lines))
        return slice(at, at + (2 if "latest" in lines[at][1] and self.random.random() < 0.7 else 1))

    def disguised(self, other: Lines, lines: Lines) -> Lines:
        """The answer to another question, mostly under the true first line."""
        return [lines[0], *other[1:]] if self.random.random() < 0.7 else other

    # The lies. Each returns None if it has nothing to change.

    def repeat(self, request: Request, lines: Lines) -> Lines | None:
        """An earlier answer to the same question."""
        same = [kept for query, kept in self.kept if query == request.query | {"known": ""} and kept != lines]
        return self.random.choice(same) if same else None

    def swap(self, request: Request, lines: Lines) -> Lines | None:
        """An earlier answer to any question."""
        return self.disguised(self.random.choice(self.kept)[1], lines)

    def reword(self, request: Request, lines: Lines) -> Lines | None:
        """The answer for another value, field, prefix, period or `all`."""
        found = self.whole(self.port, replace(request, query=self.random.choice(other_questions(request.query, self.random))))
        return self.disguised(unpack(found.body), lines) if found.status == 200 else None

    def omit(self, request: Request, lines: Lines) -> Lines | None:
        del lines[self.some(lines)]
        return lines

    def reorder(self, request: Request, lines: Lines) -> Lines | None:
        """Moves lines, or has them twice."""
        taken = self.some(lines)
        moved = lines[taken]
        if self.random.random() < 0.6:
            del lines[taken]
        at = self.random.randint(0, len(lines))
        return [*lines[:at], *moved, *lines[at:]]

    def add(self, request: Request, lines: Lines) -> Lines | None:
        """Lines of an earlier file, before a line or in its place."""
        other, place = self.random.choice(self.kept)[1], self.some(lines)
        lines[place if self.random.random() < 0.6 else slice(place.start, place.start)] = other[self.some(other)]
        return lines

    def relabel(self, request: Request, lines: Lines) -> Lines | None:
        """Changes a value, or leaves it out."""
        places = [at for at, (_, line) in enumerate(lines) if "entry" in line]
        if not places:
            return None
        at = self.random.choice(places)
        note, line = lines[at]
        values = [{}, {"value": event(self.random)}, {"value": line.get("value", "") + " "}]
        lines[at] = note, {"entry": line["entry"]} | self.random.choice(values)
        return lines

    def mix(self, request: Request, lines: Lines) -> Lines | None:
        """The fork's answer: as it is, or with an entry of both under a larger checkpoint of the true ledger."""
        if not self.fork:
            return None
        # The fork's answer must not be stale.
        missing = max(1, int(request.query.get("known", 0)) - size_of(self.fork.port))
        upload(self.fork.port, [{"key": "other/0", "value": "fork"}] * missing)
        found = self.whole(self.fork.port, request)
        if found.status != 200:
            return None
        forked = unpack(found.body)
        common = [at for at, (_, line) in enumerate(forked) if "value" in line and 0 < (index_of(line) or 0) < self.fork.size]
        if common and self.random.random() < 0.7:
            upload(self.port, [{"key": "other/0", "value": "true"}] * max(1, size_of(self.fork.port) - size_of(self.port) + 1))
            at = self.random.choice(common)
            index = index_of(forked[at][1])
            key = json.loads(ask(self.port, Request("GET", "/v1/entries", {"from": str(index), "limit": "1"})).body)
            wanted = json.dumps({"entries": [{"key": key["entries"][0]["key"], "index": index}]}).encode()
            told = ask(self.port, Request("POST", "/v1/receipts", {}, {"content-type": "application/json"}, wanted))
            proof, _, note = json.loads(told.body)["receipts"][0]["receipt"].partition("\n\n")
            forked[at] = note, forked[at][1] | {"entry": proof + "\n\n"}
        return forked
