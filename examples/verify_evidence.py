#!/usr/bin/env python3
"""Verify an evidence file of a Scribe ledger (a query, one value, a search, a list or a history) without any Scribe software.

Written from docs/format-search.md, with verify_receipt.py and verify_answer.py beside it. It reads the file as a stream.
The file of a query or of one value also needs signed_result.py. A query's filter is not applied again, nor checked for doubts.
Exit 0: the file is valid. Read the question that is printed, and what it leaves open. Exit 1: a file or argument is wrong.
Exit 2: the file needs a newer version. Exit 3: something does not match.
"""

from __future__ import annotations

import argparse
import base64
import bisect
import contextlib
import datetime
import importlib
import json
import re
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import IO, Any, NamedTuple, NoReturn

import verify_answer
import verify_receipt

# These two have no type annotations.
receipts: Any = verify_receipt
answers: Any = verify_answer
sha256: Callable[..., bytes] = receipts.sha256

LINE_MAX, TIME_END = 48 << 20, 1 << 48
UNREADABLE, ERASED = bytes(16), b"\xff" * 16
TIME = re.compile(r"(\d{4})-(\d\d)-(\d\d)[Tt ](\d\d):(\d\d):(\d\d)(?:\.(\d+))?(?:[Zz]|([+-])(\d\d)(?::?(\d\d))?)", re.ASCII)


class NeedsNewerVersion(ValueError):
    """A later format, which is no sign of a forgery."""


def check(condition: object, message: str) -> None:
    if not condition:
        raise ValueError(message)


def u64(number: int) -> bytes:
    return number.to_bytes(8, "big")


def place(time_ms: int) -> bytes:
    """The first place of a time."""
    return u64(time_ms) + bytes(24)


# --- Reading a field ---


class Number(str):
    """A JSON number as it is written."""


class Members(list[tuple[str, Any]]):
    """A JSON object, in which a name may be there twice."""


def decoded(text: str) -> str:
    return re.sub("[\ud800-\udfff]", "\ufffd", text)


def read_json(data: bytes) -> Any:
    def refuse(word: str) -> NoReturn:
        raise ValueError(f"`{word}` is no JSON")

    try:
        value = json.loads(
            data.decode(), object_pairs_hook=Members, parse_int=Number, parse_float=Number, parse_constant=refuse
        )
    except RecursionError:
        raise ValueError("it is nested too deep") from None
    level = [value]
    for _ in range(129):
        nested = [part for part in level if isinstance(part, list)]
        if not nested:
            return value
        level = [item[1] if isinstance(part, Members) else item for part in nested for item in part]
    raise ValueError("it is nested too deep")


def plain(value: Any) -> Any:
    """The result of `read_json` in Python's own types. Numbers must be whole, and names must not repeat."""
    if isinstance(value, Members):
        check(len(dict(value)) == len(value), "evidence: a member is there twice")
        return {name: plain(member) for name, member in value}
    if isinstance(value, Number):
        check(re.fullmatch("0|-?[1-9][0-9]{0,19}", value), f"evidence: expected a whole number, found {value[:40]}")
        return int(value)
    return [plain(item) for item in value] if isinstance(value, list) else value


def path_parts(path: str) -> list[str]:
    check(0 < len(path.encode()) <= 255, "state: a path has 1 to 255 bytes")
    if path.startswith("/"):
        check(not re.search("~(?![01])", path), "state: a JSON Pointer has a wrong escape")
        return [part.replace("~1", "/").replace("~0", "~") for part in path[1:].split("/")]
    check(all(path.split(".")), "state: a path has an empty part")
    return path.split(".")


def follow(value: Any, path: str) -> Any:
    """What the path leads to, or None."""
    for part in path_parts(path):
        if isinstance(value, Members):
            found = [member for name, member in value if decoded(name) == part]
            check(len(found) < 2, "a name on the path is there twice")
            value = found[0] if found else None
        elif isinstance(value, list) and re.fullmatch("0|[1-9][0-9]*", part) and int(part) < len(value):
            value = value[int(part)]
        else:
            return None
    return value


def read_time(value: Any) -> int | None:
    match = TIME.fullmatch(value) if type(value) is str else None
    if not match:
        return None
    year, month, day, hour, minute, second, zone_hour, zone_minute = (
        int(match[group] or 0) for group in (1, 2, 3, 4, 5, 6, 9, 10)
    )
    try:
        days = (datetime.date(year, month, day) - datetime.date(1970, 1, 1)).days
    except ValueError:
        return None
    zone = (zone_hour * 60 + zone_minute) * (-1 if match[8] == "-" else 1)
    time_ms = ((days * 1440 + hour * 60 + minute - zone) * 60 + second) * 1000 + int(f"{match[7] or ''}000"[:3])
    is_valid = max(hour, zone_hour) < 24 and max(minute, zone_minute) < 60 and second <= 60
    return time_ms if is_valid and year >= 1970 and time_ms >= 0 else None


class Rule(NamedTuple):
    salt: bytes
    prefix: str
    field: str
    time_field: str

    def covers(self, key: bytes) -> bool:
        return key.startswith(self.prefix.encode()) if self.prefix.endswith("/") else key == self.prefix.encode()

    def tag(self, text: str) -> bytes:
        return sha256(b"scribe/index/v1\n", self.salt, text.encode())[:16]

    def read(self, value: bytes) -> tuple[str | None, int | None]:
        """The field's text and the time field's time. Without a text, the value is not readable."""
        try:
            root = read_json(value)
            found, time = follow(root, self.field), follow(root, self.time_field) if self.time_field else None
        except ValueError:
            return None, None
        if isinstance(found, bool):
            return str(found).lower(), read_time(time)
        return (decoded(found), read_time(time)) if isinstance(found, str) else (None, None)

    def record(self, text: str | None, time_ms: int, salt: bytes, index: int) -> bytes:
        """Tag and place."""
        tag = UNREADABLE if text is None else self.tag(text)
        return tag + u64(min(time_ms, TIME_END - 1)) + sha256(b"scribe/blind/v1\n", salt)[:16] + u64(index)


# --- A search answer ---


class Page(NamedTuple):
    rule: Rule
    at: int
    end: bytes
    matches: list[bytes]
    unreadable: int
    erased: int
    time_ms: int


def read_run(reader: Any, leaves: range, length: int, root: bytes, bounds: list[bytes]) -> tuple[list[int], list[bytes]]:
    """The rank of each bound, and the records between the first two."""
    positions: list[int] = []
    for _ in range(reader.number(2)):
        first, count = reader.number(8), reader.number(4)
        check(count and first + count <= length and (not positions or first > positions[-1] + 1), "complete: bad positions")
        check((len(positions) + count) * 54 <= len(reader.data), "the answer is cut short")
        positions += range(first, first + count)
    block = reader.take(54 * len(positions))
    whole = [block[at : at + 54] for at in range(0, len(block), 54)]
    check(all(one[:5] + one[21:23] + one[53:] == b"\2\0\0\0\x28\0\0\1" for one in whole), "complete: a record is malformed")
    records = [one[5:53] for one in whole]
    check(records == sorted(set(records)), "complete: the records do not ascend")
    check(all(int.from_bytes(one[40:], "big") in leaves for one in records), "complete: a record is of another run")
    hashes = [(position, sha256(b"\0", whole[number])) for number, position in enumerate(positions)]
    check(answers.root(0, length, hashes, reader) == root, "complete: the records do not lead to the state's root hash")
    cuts = [bisect.bisect_left(records, bound) for bound in bounds]
    ranks = [[*positions, length][cut] for cut in cuts]
    beside = {position for rank in ranks for position in (rank - 1, rank) if 0 <= position < length}
    is_whole = ranks[1] - ranks[0] == cuts[1] - cuts[0]
    check(is_whole and beside | {*positions[cuts[0] : cuts[1]]} == {*positions}, "complete: a record is missing, or not needed")
    return ranks, records[cuts[0] : cuts[1]]


def read_search(proof: str, note: Any, asked: dict[str, Any], start: bytes, at: int | None) -> Page:
    """Verifies the page of a search that begins at `start`, under a checkpoint that was verified."""
    match = re.fullmatch("c2sp\\.org/tlog-proof@v1\nextra (.*)\nindex (.*)((?:\n.+){0,64})\n\n", proof)
    if not match or len(proof) + len(note.whole.encode()) > 2097152:
        raise ValueError("this is no answer")
    reader, index = answers.Reader(receipts.unbase64(match[1])), receipts.decimal(match[2])
    check(reader.take(1) == b"\3", "this is no search answer")
    leaf, size, text = reader.take(reader.number(2)), reader.number(8), reader.take(reader.number(2))
    from_ms, until_ms, first, end = reader.number(8), reader.number(8), reader.take(32), reader.take(32)
    check(size and len(text) <= 4096 and until_ms <= TIME_END, "no possible question")
    check(place(from_ms) <= first < end <= place(until_ms), "the page is empty, or outside of its period")

    hashes = [receipts.unbase64(line) for line in match[3].split("\n")[1:]]
    receipts.check_inclusion(sha256(b"\0", leaf), index, note.size, hashes, note.root)
    parsed = receipts.parse_leaf(leaf)
    check(parsed and leaf[1:4] == b"\3\0\x09" and index == note.size - 1, "state: the last entry is no index state")
    body = answers.Reader(receipts.sized(receipts.sized(receipts.sized(leaf[56:], 2)[1], 1)[1], 2)[0])
    if body.take(1) != b"\1":
        raise NeedsNewerVersion("the index state is of a later format")
    rule = Rule(body.take(16), *(body.take(body.number(2)).decode() for _ in range(3)))
    check(0 < len(rule.prefix.encode()) <= 1024, "state: the prefix is empty or too long")
    for path in (rule.field, rule.time_field or rule.field):
        path_parts(path)
    covered, last_ms = body.number(8), body.number(8)
    runs = [(range(*cuts), body.number(8), body.take(32)) for cuts in answers.runs(covered)]
    are_possible = all(length <= leaves.stop - leaves.start and (length or root == sha256()) for leaves, length, root in runs)
    check(0 < covered <= index and are_possible and not body.data, "state: it is malformed")

    question = tuple(asked[name] for name in ("prefix", "field", "value", "from_ms", "until_ms"))
    check((rule.prefix, rule.field, text.decode(), from_ms, until_ms) == question, "question: the page answers another one")
    check(first == start, "question: the page does not start where it must")
    check(size == (at or covered) and size <= covered, f"question: the page is as of {size} entries")

    tag = rule.tag(asked["value"])
    bounds = [tag + first, tag + end]
    bounds += [other + place(time_ms) for other in (UNREADABLE, ERASED) for time_ms in (from_ms, TIME_END)]
    matches, unreadable, erased = [], 0, 0
    for leaves, length, root in reversed(runs):
        if length and leaves.start < size:
            ranks, records = read_run(reader, leaves, length, root, bounds)
            matches += [record for record in records if record[40:] < u64(size)]
            unreadable, erased = unreadable + ranks[3] - ranks[2], erased + ranks[5] - ranks[4]
    check(not reader.data, "something follows the answer")
    return Page(rule, size, end, sorted(matches), unreadable, erased, parsed[2] if index == covered else last_ms)


# --- The file ---


class Result(NamedTuple):
    key: bytes
    leaf_index: int
    kind: str
    value: bytes | None = None
    time_ms: int | None = None
    erased_by: int | None = None


def erases(leaf: bytes, own_index: int, put: Result) -> bool:
    """Whether this leaf is an erase entry that covers the put: see docs/format-erasure.md."""
    key_end = 58 + int.from_bytes(leaf[56:58], "big")
    start, body = leaf[58:key_end], leaf[key_end + leaf[key_end] + 3 :]
    first, below, basis, age = (int.from_bytes(body[at : at + 8], "big") for at in range(4, 36, 8))
    behind = 38 + int.from_bytes(body[36:38], "big")
    end, reference = body[38:behind], body[behind + 1 :]
    is_whole = list(body[behind : behind + 1]) == [len(reference)] and re.fullmatch(rb"[\w.-]{0,64}", reference)
    # A system leaf of subtype 5; version 1, the action erase, a ground, and no request.
    is_order = leaf[1:4] == b"\3\0\5" and re.match(rb"\x01\x01[\x01-\x05]\x00", body)
    is_allowed = start and len(end) <= 1025 and 2 <= below <= own_index and first in (0, below - 1) and basis < own_index
    has_put = put.kind == "put" and first <= put.leaf_index < below and start <= put.key and (not end or put.key < end)
    return bool(is_whole and is_order and is_allowed and not age and has_put)


FIRST = {
    "find": {"prefix": str, "field": str, "value": str, "all": bool, "from_ms": int, "until_ms": int},
    "list": {"prefix": bytes, "values": bool},
    "history": {"key": bytes, "values": bool},
}
OPTIONAL: dict[str, type] = {"time": str, "from_ms": int, "until_ms": int, "since": int, "appended_since_ms": int, "limit": int}
FIRST_SIGNED: dict[str, dict[str, type]] = {
    "query": {"rules": int, "prefix": str, "filter": str, "at": int, "as_of_ms": int, "oldest_first": bool, "undecided": bool},
    "entry": {"key": bytes, "index": int},
}
LINES: list[dict[str, type]] = [
    {"checkpoint": str, "consistency": str},
    {"answer": str},
    {"latest": str},
    {"entry": str, "value": bytes},
    {"entry": str},
    {"erased": str, "erasure": str},
    {"state": str},
    {"end": bool},
]


def read_fields(members: Members, types: dict[str, type]) -> dict[str, Any] | None:
    """The fields of a line, if it has exactly these."""
    fields: dict[str, Any] = {}
    for name, value in members:
        is_text, bare = type(value) is str, name.removesuffix("_base64")
        if types.get(bare) is bytes and is_text:
            fields[bare] = decoded(value).encode() if name == bare else receipts.unbase64(value)
        elif types.get(name) is int and isinstance(value, Number):
            fields[name] = receipts.decimal(value)
        elif types.get(name) is type(value):
            fields[name] = decoded(value) if isinstance(value, str) else value
    return fields if len(members) == len(fields) == len(types) else None


def check_consistency(old: Any, new: Any, proof: bytes) -> None:
    """RFC 9162, 2.1.4.2."""
    hashes = [proof[at : at + 32] for at in range(0, len(proof), 32)]
    check(old.origin == new.origin and old.size and len(proof) % 32 == 0, "consistency: the checkpoints are of two ledgers")
    if old.size == new.size:
        return check(not hashes and old.root == new.root, "consistency: the checkpoints are of two forks")
    if old.size & (old.size - 1) == 0:
        hashes.insert(0, old.root)
    check(hashes, "consistency: the proof is empty")
    at, last, old_root, new_root = old.size - 1, new.size - 1, hashes[0], hashes[0]
    while at % 2:
        at, last = at // 2, last // 2
    for sibling in hashes[1:]:
        check(last, "consistency: the proof is too long")
        if at % 2 or at == last:
            old_root, new_root = sha256(b"\1", sibling, old_root), sha256(b"\1", sibling, new_root)
            while at and not at % 2:
                at, last = at // 2, last // 2
        else:
            new_root = sha256(b"\1", new_root, sibling)
        at, last = at // 2, last // 2
    return check((last, old_root, new_root) == (0, old.root, new.root), "consistency: the checkpoints are of two forks")


class Evidence:
    """One file. Its results are complete, and its fields true, only when `results` has ended without an error."""

    def __init__(self, file: IO[bytes], policy: Any) -> None:
        self.file, self.policy, self.line_number = file, policy, 0
        self.asked: dict[str, Any] = {}
        self.note: Any = None
        self.largest: Any = None
        self.cosigners: list[str] | None = None
        self.at: int | None = None
        self.reach = self.untimed = self.erased = 0
        self.first_page: Page | None = None
        self.line = b""
        self.signed: Any = None

    def evaluate(self, note: Any) -> None:
        """Stands in for the policy: each proof gets a checkpoint whose signatures were verified before."""
        check(note.text == self.note.text, "evidence: a proof has its own checkpoint")

    def read_line(self) -> Members:
        line = self.file.readline(LINE_MAX + 5)
        self.line_number += 1
        check(line, "evidence: the file is cut off")
        line = line.removeprefix(b"\xef\xbb\xbf") if self.line_number == 1 else line
        self.line = line.removesuffix(b"\n").removesuffix(b"\r")
        check(len(self.line) <= LINE_MAX, "evidence: the line is too long")
        members = None
        with contextlib.suppress(ValueError):
            members = read_json(line)
        if not isinstance(members, Members):
            raise ValueError("evidence: the line is no JSON object: the file is cut off, changed, or no evidence file")
        return members

    def read_question(self) -> None:
        members = self.read_line()
        version = next((value for name, value in members if name == "scribe_evidence"), None)
        if isinstance(version, Number) and version == "2" and dict(members).get("proves") in list(FIRST_SIGNED):
            self.read_signed_question(members)
            return
        if isinstance(version, Number) and receipts.decimal(version) > 1:
            raise NeedsNewerVersion(f"the file has version {version}")
        for proves, types in FIRST.items():
            fields = read_fields(members, {"scribe_evidence": int, "proves": str, **types})
            if fields and (fields["scribe_evidence"], fields["proves"]) == (1, proves):
                self.asked = fields
        check(self.asked, "evidence: the first line has no question")

    def read_signed_question(self, members: Members) -> None:
        given = dict(members)
        types = {"scribe_evidence": int, "proves": str, **FIRST_SIGNED[given["proves"]]}
        if given["proves"] == "query":
            if isinstance(given.get("rules"), Number) and receipts.decimal(given["rules"]) > 3:
                raise NeedsNewerVersion(f"the file's filter has rules {given['rules']}")
            if given.get("rules") == "2":
                types |= {"streams": list}
            elif given.get("rules") == "3" and "streams" in given:
                types |= {"streams": list, "sessions": list}
            elif given.get("rules") == "3":
                types |= {"zone": type(None) if given.get("zone") is None else Members}
            types |= {name: type(None) if given.get(name) is None else kind for name, kind in OPTIONAL.items()}
        self.asked = read_fields(members, types) or {}
        check(self.asked, "evidence: the first line has no question")
        self.asked |= {name: plain(self.asked[name]) for name in ("streams", "sessions", "zone") if name in self.asked}
        # The other kinds of file do without this module.
        self.signed = importlib.import_module("signed_result").SignedFile(self)

    def next(self, *names: str) -> dict[str, Any]:
        """The next line, which must be of one of these kinds. A checkpoint may come before a proof."""
        line = self.read_any()
        if "checkpoint" in line:
            self.take_checkpoint(line["checkpoint"], receipts.unbase64(line["consistency"]))
            line, names = self.read_any(), tuple(name for name in names if name != "end")
        name = next((name for name in names if name in line), "")
        check(name, f"evidence: expected {' or '.join(names)}, found {', '.join(line)}")
        if name != "end":
            check(self.note and line[name].find("\n\n") == len(line[name]) - 2 > 0, "evidence: the proof is malformed")
        return line

    def read_any(self, kinds: list[dict[str, type]] = LINES) -> dict[str, Any]:
        members = self.read_line()
        for types in kinds:
            if fields := read_fields(members, types):
                return fields
        raise ValueError("evidence: the line has other fields than the format")

    def take_checkpoint(self, text: str, proof: bytes) -> None:
        note = receipts.Checkpoint(text)
        note.whole, cosigners = text, list(self.policy.evaluate(note))
        check(not self.note or self.note.size != note.size, "evidence: the checkpoint before it has the same size")
        small, self.largest = sorted([self.largest or note, note], key=lambda one: one.size)
        check_consistency(small, self.largest, proof)
        self.note = note
        # The first checkpoint ends with the state that the results rest on.
        self.cosigners = cosigners if self.cosigners is None else self.cosigners

    def saw_state(self, at: int) -> None:
        """After an answer, whose state is the last leaf of the checkpoint."""
        if self.at is None:
            self.at = self.reach = at
        self.reach += self.reach == self.note.size - 1

    def after_page(self, name: str) -> Any:
        """The proof of the next page, or what the last line says. State lines may come before it."""
        while "state" in (line := self.next(name, *([] if self.at is None else ["state"]))):
            text = line["state"] + self.note.whole
            index = receipts.verify(text, self)[0]
            leaf = receipts.unbase64(text.split("\n")[1].removeprefix("extra "))[3:]
            check(index == self.reach and leaf[1:4] in (b"\3\0\4", b"\3\0\x09"), "evidence: it is not the next state entry")
            self.reach += 1
        return line[name]

    def answer(self, proof: str, at: int | None) -> tuple[tuple[str, int, int, bytes, bytes], int, list[Result], Any]:
        """An answer about keys: its question, its size, its versions, and what opens the latest one."""
        question, size, versions, opened, _ = answers.verify(proof + self.note.whole, self, None, at, at is None)
        self.saw_state(size)
        return question, size, [Result(*version) for version in versions], opened

    def entry(self, is_opened: bool = True) -> tuple[Result, bytes]:
        """The next entry, and its salt."""
        line = self.next("entry", "erased")
        proof = line.get("entry") or line["erased"]
        index, (kind, key, time_ms, commitment), opening, _, _ = receipts.verify(proof + self.note.whole, self)
        if "erased" in line:
            check(is_opened and not opening, "evidence: an erased version is redacted, and stands for a result")
            check(line["erasure"].find("\n\n") == len(line["erasure"]) - 2 > 0, "evidence: the proof is malformed")
            by = receipts.verify(line["erasure"] + self.note.whole, self)[0]
            extra = receipts.unbase64(line["erasure"].split("\n")[1].removeprefix("extra "))
            check(erases(extra[3:], by, Result(key, index, kind)), "evidence: a value is missing, and no erasure covers it")
            self.erased += 1
            return Result(key, index, kind, erased_by=by), b""
        value = line.get("value")
        check(bool(opening) == (value is not None) == is_opened, "value: only a replaced version is redacted, and each is")
        if value is not None:
            found = sha256(b"scribe/entry/v1\n", opening, u64(len(value)), value)
            check(found == commitment, "value: it is not what the leaf commits to")
        return Result(key, index, kind, value, time_ms), opening[:16]

    def match(self, rule: Rule, record: bytes) -> Iterator[Result]:
        index, latest = int.from_bytes(record[40:], "big"), None
        if not self.asked["all"]:
            question, _, versions, opened = self.answer(self.next("latest")["latest"], self.at)
            check(question[:3] == ("latest", 0, 0) and versions and not opened[1], "evidence: it is no redacted latest version")
            latest = versions[0]
        entry, salt = self.entry(latest is None or latest.leaf_index == index)
        check(
            (entry.leaf_index, entry.kind) == (index, "put") and rule.covers(entry.key),
            "evidence: the page names another entry",
        )
        check(
            latest is None or (latest.key == entry.key and latest.leaf_index >= index),
            "evidence: the latest line is about another key",
        )
        if entry.value is not None and entry.time_ms is not None:
            text, time_ms = rule.read(entry.value)
            found = rule.record(text, entry.time_ms if time_ms is None else time_ms, salt, index)
            check(text == self.asked["value"] and found == record, "evidence: the value does not give the index's record")
            self.untimed += bool(rule.time_field) and time_ms is None
            yield entry._replace(time_ms=int.from_bytes(record[16:24], "big"))

    def find(self) -> Iterator[Result]:
        start = place(self.asked["from_ms"])
        while self.first_page is None or start < place(self.asked["until_ms"]):
            proof = self.after_page("answer")
            page = read_search(proof, self.note, self.asked, start, self.at)
            self.first_page, start = self.first_page or page, page.end
            check(page.rule == self.first_page.rule, "question: the pages are of two indexes")
            self.saw_state(page.at)
            self.erased = max(self.erased, page.erased)
            for record in page.matches:
                yield from self.match(page.rule, record)

    def named(self, versions: list[Result]) -> Iterator[Result]:
        for version in versions:
            entry = self.entry()[0] if self.asked["values"] else version
            check(entry[:3] == version[:3], "evidence: the page names another entry")
            yield entry

    def keys(self) -> Iterator[Result]:
        start, stem = self.asked["prefix"], self.asked["prefix"].rstrip(b"\xff")
        last = stem and stem[:-1] + bytes([stem[-1] + 1])
        while self.at is None or start != last:
            (claim, _, subtype, key, end), _, versions, _ = self.answer(self.after_page("answer"), self.at)
            is_inside = not last or (end and end <= last)
            check((claim, subtype, key) == ("list", 0, start) and is_inside, "question: the page lists other keys")
            yield from self.named([version for version in versions if version.kind == "put"])
            start = end

    def history(self) -> Iterator[Result]:
        before = None
        while before != 0:
            (claim, since, subtype, key, _), size, versions, _ = self.answer(self.after_page("answer"), before)
            check((claim, subtype, key) == ("history", 0, self.asked["key"]), "question: the page is about another key")
            check(since < size, "evidence: the page covers no entry")
            yield from self.named(versions[::-1])
            before = since

    def results(self) -> Iterator[Any]:
        """Each is a `Result`, or an `Entry` of signed_result.py."""
        self.read_question()
        if self.signed:
            yield from self.signed.entries()
        else:
            yield from {"find": self.find, "list": self.keys, "history": self.history}[self.asked["proves"]]()
            check(self.after_page("end"), "evidence: the last line is malformed")
        self.line_number += 1
        while rest := self.file.read(1 << 16):
            check(not rest.strip(b"\r\n"), "evidence: something follows the last line")


def show_time(time_ms: int) -> str:
    """Years after 9999 have no date in Python."""
    with contextlib.suppress(OverflowError):
        time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=time_ms)
        return time.isoformat(timespec="milliseconds" if time_ms % 1000 else "seconds") + "Z"
    return f"{time_ms} ms after 1970"


def summary(evidence: Evidence, count: int) -> Iterator[str]:
    asked, page = evidence.asked, evidence.first_page
    cosigners = ", ".join(evidence.cosigners or ["nobody that you asked for"])
    yield f"valid as of the first {evidence.at} entries of {evidence.largest.origin}, cosigned by {cosigners}"
    if page is None:
        about = receipts.show_key(asked["prefix"] if "prefix" in asked else asked["key"])
        yield f"{count} keys begin with {about}. No others" if "prefix" in asked else f"{about} has {count} versions. No others"
        if evidence.erased:
            yield f"{evidence.erased} of their values are erased or lost"
        return
    prefix, field, value = (receipts.show_key(asked[name].encode()) for name in ("prefix", "field", "value"))
    until = "" if asked["until_ms"] == TIME_END else f" and before {show_time(asked['until_ms'])}"
    time = f"a readable {page.rule.time_field}, or else a ledger time," if page.rule.time_field else "a ledger time"
    among = " among those searched" if page.unreadable or evidence.erased else ""
    period = f" and {time} from {show_time(asked['from_ms'])}{until}"
    period = period if asked["from_ms"] or until else ""
    others = "There may be others" if period and page.rule.time_field else f"No others{among}"
    yield f"{count} {'' if asked['all'] else 'current '}versions of {prefix} have {field} = {value}{period}. {others}"
    yield f"not searched, from the period's beginning on: {page.unreadable} unreadable, {evidence.erased} erased or lost"
    if period and page.rule.time_field:
        yield "an event without a readable time is left out, uncounted, if it was appended outside the period"
    if evidence.untimed:
        yield f"{evidence.untimed} results have no time in their time field, so the ledger's time counts"
    warning = "warning: the period ends later. " if until and asked["until_ms"] > page.time_ms else ""
    yield f"{warning}The search covers the ledger up to {show_time(page.time_ms)}"


def row(result: Result, **more: object) -> str:
    fields: dict[str, Any] = {"index": result.leaf_index, "kind": result.kind, **more}
    if result.erased_by is not None:
        fields["erased_by"] = result.erased_by
    for name, data in (("key", result.key), ("value", result.value)):
        if data is not None:
            try:
                fields[name] = data.decode()
            except UnicodeDecodeError:
                fields[f"{name}_base64"] = base64.b64encode(data).decode()
    return json.dumps(fields if result.time_ms is None else {**fields, "time": show_time(result.time_ms)})


def signed_row(entry: Any) -> str:
    return row(Result(*entry[:4]), code=entry.code, ledger_time=show_time(entry.ledger_ms))


def fail(code: int, message: str) -> NoReturn:
    print(f"error: {receipts.visible(message)}", file=sys.stderr)
    sys.exit(code)


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        fail(1, message)


def main() -> None:
    parser = Parser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("evidence", type=argparse.FileType("rb"), help="the file, or - for standard input")
    trust = parser.add_mutually_exclusive_group(required=True)
    trust.add_argument("--vkey", help="the ledger's public key, as text or as a file")
    trust.add_argument("--policy", type=argparse.FileType("rb"), help="a file that says whose signatures you demand")
    parser.add_argument("--results", action="store_true", help="also print each result as a line of JSON")
    lacking = "accept that events lack this field or role, as in @who or @who:LOG; @events or @events:LOG accepts recorded gaps"
    parser.add_argument("--may-lack", action="append", default=[], metavar="FIELD", help=lacking)
    parser.add_argument("--accept-erasures", type=int, default=0, metavar="COUNT", help="accept so many erased versions")
    args = parser.parse_args()
    try:
        policy = receipts.read_trust(args.vkey, args.policy.read() if args.policy else None)
    except (OSError, ValueError) as error:
        fail(1, f"cannot read whom you trust: {error}")
    evidence, count = Evidence(args.evidence, policy), 0
    # The results wait in a file: none is printed before all are proved.
    with tempfile.SpooledTemporaryFile(1 << 20, "w+") as rows:
        try:
            for result in evidence.results():
                count += 1
                if args.results:
                    print(signed_row(result) if evidence.signed else row(result), file=rows)
        except OSError as error:
            fail(1, str(error))
        except ModuleNotFoundError:
            fail(1, "this kind of file needs signed_result.py beside this program")
        except NeedsNewerVersion as error:
            fail(2, f"{error}; it needs a newer version of this program")
        except ValueError as error:
            if evidence.signed and evidence.signed.has_too_few_signers:
                fail(3, f"not verified: line {evidence.line_number}: {error}. A node may have been away: ask again")
            fail(3, f"verification failed: line {evidence.line_number}: {error}")
        signed = evidence.signed
        for line in signed.summary(args.may_lack, show_time, args.accept_erasures) if signed else summary(evidence, count):
            print(receipts.visible(line), file=sys.stderr if args.results else sys.stdout)
        rows.seek(0)
        shutil.copyfileobj(rows, sys.stdout)


if __name__ == "__main__":
    main()
