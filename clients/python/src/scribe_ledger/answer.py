"""Verifies answers: what is the latest version of a key, and which keys there are, as of a number of entries.

The format is in docs/format-proof.md. No input or output.
"""

from __future__ import annotations

from base64 import b64encode
from bisect import bisect_left
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from .errors import NeedsNewerVersion, VerificationFailed, visible
from .notes import Note, check, hashed, unbase64
from .trust import Trust
from .verify import KINDS, Proof, check_version, verify

ANSWER_MAX = 2_097_152
LATEST, HISTORY, LIST = 1, 2, 3

Order = tuple[int, bytes, int]
"""Where a record stands: subtype, key, leaf index."""


class Question(NamedTuple):
    claim: int
    key: bytes
    """Of a list, the first possible one."""
    end: bytes = b""
    """Of a list, the first key behind it; nothing for all."""
    since: int = 0
    subtype: int = 0


class Found(NamedTuple):
    question: Question
    """The question that the answer proves. The node may answer only the first part of a long list; `end` is earlier then."""
    at: int
    versions: list[tuple[bytes, int, str]]
    """Key, index and kind."""
    latest: Proof | None
    note: Note


class Reader:
    def __init__(self, data: bytes) -> None:
        self._data, self._at = data, 0

    def take(self, count: int) -> bytes:
        self._at += count
        check(self._at <= len(self._data), "it is cut short")
        return self._data[self._at - count : self._at]

    def number(self, width: int) -> int:
        return int.from_bytes(self.take(width), "big")

    def rest(self) -> bytes:
        return self.take(len(self._data) - self._at)

    def record(self) -> tuple[Order, int, bytes]:
        """Its order, its kind and its hash."""
        start = self._at
        version, subtype = self.number(1), self.number(2)
        key, index, kind = self.take(self.number(2)), self.number(8), self.number(1)
        check(version == 2 and kind in KINDS and (kind == 3) == (subtype != 0), "a record is malformed")
        return (subtype, key, index), kind, hashed(b"\0", self._data[start : self._at])


def runs(covered: int) -> list[tuple[int, int]]:
    """The runs of a state, oldest first."""
    cuts = sorted({0, covered} | {max(0, covered - 8**k // 4) // 8**k * 8**k for k in range(4, 21)})
    return list(pairwise(cuts))


def verify_answer(
    text: str, trust: Trust, asked: Question, at: int | None = None, *, may_end_early: bool = False, of_any_key: bool = False
) -> Found:
    """Verifies that this is the answer to `asked`, as of the first `at` entries, or else as of all that its state covers."""

    def need(step: str, holds: object, message: str) -> None:
        if not holds:
            raise VerificationFailed(step, message, text)

    check_version(text)
    try:
        check(len(text) <= ANSWER_MAX, "it is longer than 2097152 bytes")
        header, _, rest = text.partition("\n")
        extra, _, rest = rest.partition("\n")
        check(extra.startswith("extra "), "it is no tlog-proof")
        reader = Reader(unbase64(extra[6:]))
        check(reader.number(1) == 2, "it is of another version, or a receipt")
        leaf = reader.take(reader.number(2))
        claim, since, size, subtype = reader.number(1), reader.number(8), reader.number(8), reader.number(2)
        key = reader.take(reader.number(2))
        end = reader.take(reader.number(2)) if claim == LIST else b""
        check(claim in (LATEST, HISTORY, LIST) and since <= size and (claim == HISTORY or not since), "it has no such question")
        check(not end or end > key, "its list ends before it begins")
    except ValueError as error:
        raise VerificationFailed("receipt", f"the answer is malformed: {visible(error)}", text) from None
    question = Question(claim, key, end, since, subtype)
    if of_any_key:
        asked = asked._replace(key=key)
    shorter = may_end_early and claim == LIST and end and (not asked.end or end < asked.end)
    if may_end_early and claim == HISTORY and asked.since < since < size:  # a long history begins late
        asked = asked._replace(since=since)
    need("question", question == (asked._replace(end=end) if shorter else asked), "the answer is about something else")

    state = verify(f"{header}\nextra {receipt_extra(leaf)}\n{rest}", trust)
    is_last = state.leaf_index == state.note.size - 1
    need("state", is_last and state.leaf.subtype == 4, "the checkpoint does not end with a state")
    if state.leaf.body[:1] > b"\1":
        raise NeedsNewerVersion("state", "the state is in the ledger, but of a later format", text)
    try:
        body = Reader(state.leaf.body)
        check(body.number(1) == 1, "it has no version")
        covered = body.number(8)
        check(0 < covered <= state.leaf_index, "it covers nothing, or itself")
        roots = [body.take(32) for _ in runs(covered)]
        check(not body.rest(), "something follows it")
    except ValueError as error:
        raise VerificationFailed("state", f"the state is malformed: {visible(error)}", text) from None
    need("question", size <= covered and size == (covered if at is None else at), f"the answer is as of {size} entries")

    versions: dict[tuple[bytes, int], tuple[bytes, int, str]] = {}
    latest = None
    try:
        for run, root in reversed(list(zip(runs(covered), roots, strict=True))):
            if run[0] >= size or run[1] <= since:
                continue
            for order, kind in reversed(_shown(reader, run, root, question, size)):
                # Of several versions the newest comes first, and counts, but in a history.
                versions.setdefault((order[1], order[2] if claim == HISTORY else 0), (order[1], order[2], KINDS[kind]))
            if claim == LATEST and versions:
                latest = _read_version(reader, next(iter(versions.values())), state.note, trust)
                break
        check(not reader.rest(), "something follows it")
    except VerificationFailed:
        raise
    except Incomplete as error:
        raise VerificationFailed("complete", str(error), text) from None
    except ValueError as error:
        raise VerificationFailed("receipt", f"the answer is malformed: {visible(error)}", text) from None
    return Found(question, size, [versions[place] for place in sorted(versions)], latest, state.note)


class Incomplete(Exception):
    """Something was left out, or changed."""


def _need(run: tuple[int, int], holds: object, message: str) -> None:
    if not holds:
        raise Incomplete(f"entries {run[0]} to {run[1]}: {message}")


def read_shown(
    reader: Reader, run: tuple[int, int], root: bytes, length: int
) -> tuple[list[int], list[tuple[Order, int, bytes]]]:
    """Places and records that are shown of a run with `length` records. They ascend, belong to it, and lead to its root."""
    need = partial(_need, run)
    stretches: list[tuple[int, int]] = []
    for _ in range(reader.number(2)):
        first, count = reader.number(8), reader.number(4)
        need(count and first + count <= length, "a place is outside")
        need(not stretches or first > stretches[-1][1], "the places are not in order")
        stretches.append((first, first + count))
    places: list[int] = []
    records = []
    for first, behind in stretches:
        for place in range(first, behind):
            records.append(reader.record())
            places.append(place)
    orders = [order for order, _, _ in records]
    need(all(one < two for one, two in pairwise(orders)), "the records are not in order")
    need(all(run[0] <= order[2] < run[1] for order in orders), "an entry is not of this run")
    found = _root(0, length, places, [record[2] for record in records], reader)
    need(found == root, "the records do not lead to the root hash that the state names")
    return places, records


def _shown(reader: Reader, run: tuple[int, int], root: bytes, question: Question, size: int) -> list[tuple[Order, int]]:
    """The records of a run that answer the question. None of them can have been left out."""
    need, length = partial(_need, run), run[1] - run[0]
    places, records = read_shown(reader, run, root, length)
    orders = [order for order, _, _ in records]
    claim, key, end, since, subtype = question
    begin = (subtype, key, {LATEST: size, HISTORY: since, LIST: 0}[claim])
    behind_all = ((subtype, end, 0) if end else (subtype + 1, b"", 0)) if claim == LIST else (subtype, key, size)
    low, high = bisect_left(orders, begin), bisect_left(orders, behind_all)
    need(places and low <= 1 and len(places) - high <= 1, "other neighbours are shown than needed")
    need(low or places[0] == 0, "a record before the first one is missing")
    need(high < len(places) or places[-1] == length - 1, "a record behind the last one is missing")
    for at in range(len(places) - 1):
        one, two = orders[at : at + 2]
        # Between two versions of a key, a list may leave out those that cannot be the latest.
        may_skip = claim == LIST and low <= at and at + 1 < high and one[1] == two[1] and (one[2] < size) == (two[2] < size)
        need(places[at] + 1 == places[at + 1] or may_skip, "a record in between is missing")
    chosen = records[:low] if claim == LATEST else records[low:high]
    return [(order, kind) for order, kind, _ in chosen if order[2] < size and (claim == LIST or order[:2] == (subtype, key))]


def _root(low: int, high: int, places: list[int], hashes: list[bytes], reader: Reader) -> bytes:
    """The root hash over places of a run: shown records are hashed, the hashes beside them are read."""
    if not places:
        return reader.take(32)
    if high - low == 1:
        return hashes[0]
    middle = low + (1 << (high - low - 1).bit_length() - 1)
    at = bisect_left(places, middle)
    left = _root(low, middle, places[:at], hashes[:at], reader)
    return hashed(b"\1", left, _root(middle, high, places[at:], hashes[at:], reader))


def _read_version(reader: Reader, version: tuple[bytes, int, str], note: Note, trust: Trust) -> Proof:
    """Verifies the entry that the state names, as a receipt under the same checkpoint."""
    leaf = reader.take(reader.number(2))
    path = "".join(f"\n{b64encode(reader.take(32)).decode()}" for _ in range(reader.number(1)))
    extra = receipt_extra(leaf, reader.rest())
    proof = verify(f"c2sp.org/tlog-proof@v1\nextra {extra}\nindex {version[1]}{path}\n\n{note.text}", trust)
    if (proof.leaf.key, KINDS[proof.leaf.kind]) != (version[0], version[2]):
        raise VerificationFailed("version", "the proved entry has another key or kind than the state says", proof.text)
    return proof


def receipt_extra(leaf: bytes, opening: bytes = b"") -> str:
    """The extra data of a receipt."""
    return b64encode(b"\1" + len(leaf).to_bytes(2, "big") + leaf + opening).decode()
