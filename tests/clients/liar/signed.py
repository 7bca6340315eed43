"""Lies about signed results. The node signs any range that a cursor names, so the proxy has true pages of any length."""

from __future__ import annotations

import json
import struct
from base64 import urlsafe_b64encode
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from itertools import chain, pairwise
from random import Random
from typing import Any

from described import OLD_STREAMS, false_streams, flipped, list_indexes, streams_under, to_json, with_streams
from queries import other_queries
from searches import event, hour, to_text
from sessions import false_details, foreign_session, session_of
from wire import Reply, Request, ask

Json = dict[str, Any]
Parts = list[list[Json]]
"""The lines of each part. In a true file, the first part has question and checkpoint, and the last only the last line."""

SIGNED_LIES = "repeat swap reword omit reorder add relabel cut strip shrink postdate skip flip redescribe backdate".split()
SIGNED_LIES += ["conceal", "plant", "paint", "downgrade"]
# These two are as in the node's `http/routes/query_cursor.rs`.
QUESTION = "prefix filter time zone from until since appended_since at oldest_first undecided".split()
UNSET = 2**64 - 1


def short_hash(data: bytes) -> int:
    return int.from_bytes(sha256(data).digest()[:8])


def cursor_of(query: dict[str, str], first: Json, leaves: tuple[int, int], rows: int, tree_size: int, list_index: int) -> str:
    """As the node's `http/routes/signed.rs` makes it. Only a described query uses the entry with the descriptions."""
    question = short_hash(b"".join(sha256(query.get(name, "").encode()).digest() for name in QUESTION))
    question ^= 0 if first["limit"] is None else UNSET - first["limit"]
    context = short_hash((to_json(first.get("sessions", [])) + (to_json(first["zone"]) if first.get("zone") else "")).encode())
    times = [UNSET if first[name] is None else first[name] for name in ("from_ms", "until_ms", "appended_since_ms")]
    numbers = [question, context, first["at"], first["as_of_ms"], *leaves, first["at"], rows, tree_size, *times]
    return urlsafe_b64encode(struct.pack(">13Q", *numbers, list_index if "described" in query else UNSET)).decode().rstrip("=")


class NodeRefusal(Exception):
    """The real node does not sign what the proxy asked for."""

    def __init__(self, reply: Reply) -> None:
        self.reply = reply


class SignedResults:
    """Answers `GET /v1/evidence?proves=query`."""

    def __init__(self, port: int, random: Random) -> None:
        self.port = port
        self.random = random
        self.kept: list[tuple[dict[str, str], Parts]] = []
        self.parts: Parts = []
        self.is_one_part = False
        """Python, JavaScript and Go reject a part that covers no leaves, unless it is the last."""

    def reply(self, request: Request, planned: list[str], told: list[str]) -> Reply:
        if "cursor" in request.query:
            return self.part(int(request.query["cursor"]))
        name = planned.pop() if planned else None
        try:
            true = self.parts = self.file(request)
        except NodeRefusal as refusal:
            return refusal.reply
        self.kept = [*self.kept[-100:], (request.query, true)]
        if name:
            lie: Callable[[Request, Parts], Parts] = getattr(self, name)
            try:
                self.parts = lie(request, [[dict(line) for line in part] for part in true])
            except NodeRefusal as refusal:
                told.append(name)
                # With its own status, the command might ask again.
                return replace(refusal.reply, status=400)
            if list(chain(*self.parts)) != list(chain(*true)):
                told.append(name)
        if self.is_one_part:
            self.parts = [list(chain(*self.parts))]
        return self.part(0)

    def part(self, at: int) -> Reply:
        text = "".join(to_json(line) + "\n" for line in self.parts[at])
        following = {"scribe-next": str(at + 1)} if at + 1 < len(self.parts) else {}
        return Reply(200, {"content-type": "application/x-ndjson"} | following, text.encode())

    def lines(self, request: Request) -> list[Json]:
        found = ask(self.port, request)
        if found.status != 200:
            raise NodeRefusal(found)
        return [json.loads(line) for line in found.body.splitlines()]

    def file(self, request: Request) -> Parts:
        """The true file, in up to three pages."""
        lines = self.lines(request)
        ranges = self.ranges(lines[0])
        return self.paged(request, lines[:2], ranges) if len(ranges) > 1 else [lines[:2], lines[2:-1], lines[-1:]]

    def ranges(self, first: Json) -> list[tuple[int, int]]:
        start, end = min(first["since"] or 0, first["at"]), first["at"]
        borders = {start, end, *(self.random.randint(start, end) for _ in range(self.random.choice([0, 1, 2, 2])))}
        return list(pairwise(sorted(borders)))[:: 1 if first["oldest_first"] else -1]

    def paged(self, request: Request, head: list[Json], ranges: list[tuple[int, int]], has_old_list: bool = False) -> Parts:
        """Lets the node sign a page for each range, under this question and checkpoint."""
        parts, list_index = [head], list_indexes(self.port)[has_old_list]
        for leaves in ranges:
            lines = [line for part in parts for line in part]
            rows = sum("entry" in line for line in lines)
            if rows == (head[0]["limit"] or None):
                break
            size = max(int(line["checkpoint"].split("\n")[1]) for line in lines if "checkpoint" in line)
            cursor = cursor_of(request.query, head[0], leaves, rows, size, list_index)
            parts.append(self.lines(replace(request, query=request.query | {"cursor": cursor}))[:-1])
        return [*parts, [{"end": True}]]

    def with_old_list(self, request: Request, parts: Parts) -> Parts:
        """The true file under the older descriptions, which have no sessions."""
        first = parts[0][0]
        head = [first | {"streams": streams_under(first["prefix"], OLD_STREAMS), "sessions": []}, *parts[0][1:]]
        return self.paged(request, head, self.ranges(first), has_old_list=True)

    def pieces(self, *files: Parts) -> list[Parts]:
        """These files as they are, or with each line as a part. So a lie about a part is also one about a line."""
        if self.random.random() < 0.5:
            return list(files)
        return [[[line] for part in parts for line in part] for parts in files]

    def disguised(self, other: Parts, parts: Parts) -> Parts:
        """Another file, half of the time under the true first line."""
        return self.random.choice([other, [[parts[0][0], *other[0][1:]], *other[1:]]])

    # The lies. README.md describes them.

    def repeat(self, request: Request, parts: Parts) -> Parts:
        return self.disguised(next(kept for query, kept in self.kept if query == request.query), parts)

    def swap(self, request: Request, parts: Parts) -> Parts:
        return self.disguised(self.random.choice(self.kept)[1], parts)

    def reword(self, request: Request, parts: Parts) -> Parts:
        query = request.query
        moment = to_text(hour(self.random))
        changes = {"limit": "1", "since": "9", "undecided": "true", "time": "boss", "from": moment, "until": moment}
        others = [query | {name: text} for name, text in (changes | {"appended_since": "1s"}).items()]
        others += [query | {"limit": "0"}, query | {"zone": "Asia/Tokyo"}]
        others += [{name: text for name, text in query.items() if name != gone} for gone in query if gone != "proves"]
        others += self.random.sample(other_queries(query), 3)
        other = self.file(replace(request, query=self.random.choice(others)))
        return self.random.choice([other, self.disguised(other, parts)])

    def omit(self, request: Request, parts: Parts) -> Parts:
        [parts] = self.pieces(parts)
        del parts[self.random.randrange(len(parts))]
        return parts

    def reorder(self, request: Request, parts: Parts) -> Parts:
        [parts] = self.pieces(parts)
        at = self.random.randrange(1, len(parts) - 1)
        moved = parts.pop(at) if self.random.random() < 0.6 else parts[at]
        parts.insert(self.random.choice([at - 1, at + 1, self.random.randint(1, len(parts))]), moved)
        return parts

    def add(self, request: Request, parts: Parts) -> Parts:
        parts, other = self.pieces(parts, self.random.choice(self.kept)[1])
        at = self.random.randint(1, len(parts))
        return [*parts[:at], self.random.choice(other[1:-1]), *parts[at + self.random.randrange(2) :]]

    def relabel(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0]
        changes: list[tuple[Json, Json]] = [(first, {"as_of_ms": first["as_of_ms"] + 60_000}), (first, {"at": first["at"] - 1})]
        for line in (line for part in parts for line in part if "entry" in line):
            changes += [(line, {"value": event(self.random)}), (line, {"code": self.random.randint(1, 4)})]
        line, change = self.random.choice(changes)
        line.update(change)
        return parts

    def cut(self, request: Request, parts: Parts) -> Parts:
        [parts] = self.pieces(parts)
        kept = parts[: self.random.randrange(1, len(parts) - 1)]
        return self.random.choice([parts[:-1], kept, kept + parts[-1:], kept + parts[-1:]])

    def strip(self, request: Request, parts: Parts) -> Parts:
        notes = [(line, name) for part in parts for line in part for name in ("checkpoint", "result") if name in line]
        line, name = self.random.choice(notes)
        text, _, signed = line[name].partition("\n\n")
        signatures = signed.splitlines(keepends=True)
        kept = self.random.sample(signatures, self.random.choice([0, len(signatures) - 1, len(signatures) - 1]))
        line[name] = text + "\n\n" + "".join(kept)
        return parts

    def shrink(self, request: Request, parts: Parts) -> Parts:
        smaller = self.random.randint(1, parts[0][0]["at"])
        return self.disguised(self.file(replace(request, query=request.query | {"at": str(smaller)})), parts)

    def postdate(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0]
        first |= self.random.choice([{"at": self.random.randint(1, first["at"])}, {"as_of_ms": first["as_of_ms"] + 3_600_000}])
        return self.paged(request, parts[0], self.ranges(first))

    def flip(self, request: Request, parts: Parts) -> Parts:
        other = self.file(flipped(request))
        return self.random.choice([other, self.disguised(other, parts)])

    def downgrade(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0] | {"rules": 2 if "streams" in parts[0][0] else 1}
        removed = self.random.choice([(), ("sessions", "zone", "details")])
        parts[0][0] = first
        return [[{name: value for name, value in line.items() if name not in removed} for line in part] for part in parts]

    def conceal(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0]
        if not first.get("sessions"):
            return parts
        hidden, _ = self.random.choice(first["sessions"])
        if self.random.random() < 0.7:
            first["sessions"] = [session for session in first["sessions"] if session[0] != hidden]
        kept = [[line for line in part if session_of(line) != hidden] for part in parts]
        # The node also signs pages without the session's events, if the older descriptions have no sessions.
        return self.random.choice([kept, kept, [parts[0], *self.with_old_list(request, parts)[1:]]])

    def plant(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0]
        name = "sessions" in first and foreign_session([name for name, _ in first["sessions"]], self.random)
        if not name:
            return parts
        # The true file of the other person has the session, its events, and notes that confirm it.
        other = self.file(replace(request, query=request.query | {"filter": f"@who:{name.partition('-')[0]}"}))
        first["sessions"] = [*first["sessions"], [name, dict(other[0][0]["sessions"]).get(name, first["at"] - 1)]]
        events = [line for part in other for line in part if session_of(line) == name]
        return self.random.choice([parts, [*parts[:-1], events, parts[-1]], [[first, *other[0][1:]], *other[1:]]])

    def paint(self, request: Request, parts: Parts) -> Parts:
        line = self.random.choice([line for part in parts for line in part if "details" in line])
        line.update(false_details(line, self.random))
        return parts

    def redescribe(self, request: Request, parts: Parts) -> Parts:
        first = parts[0][0]
        parts[0][0] = with_streams(first, false_streams(first.get("streams") or OLD_STREAMS, self.random))
        return parts

    def backdate(self, request: Request, parts: Parts) -> Parts:
        return self.disguised(self.with_old_list(request, parts), parts) if "streams" in parts[0][0] else parts

    def skip(self, request: Request, parts: Parts) -> Parts:
        ranges = self.ranges(parts[0][0])
        if not ranges:
            return parts
        at = self.random.randrange(len(ranges))
        start, end = ranges[at]
        middle = self.random.randrange(start, end)
        ranges[at] = self.random.choice([(middle, end), (start, middle + 1), (start // 2, end)])
        return self.paged(request, parts[0], ranges)
