"""Verifies the evidence file of a search: each result is in the ledger and matches, and the index has no other.

The format is in docs/format-search.md. No input or output.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from .answer import ANSWER_MAX, LATEST, Incomplete, Question, Reader, read_shown, receipt_extra, runs, verify_answer
from .answers import LINE_MAX
from .erasure import check_covers, erasure_of
from .errors import NeedsNewerVersion, VerificationFailed, visible
from .field import TIME_END, Scanner, parse_path, read_field, text_of
from .notes import Note, check, hashed, unbase64
from .trust import Trust
from .verify import Proof, check_consistency, check_version, verify

UNREADABLE, ERASED = bytes(16), b"\xff" * 16


class Search(NamedTuple):
    prefix: str
    field: str
    value: str
    all: bool = False
    from_ms: int = 0
    until_ms: int = TIME_END

    def covers(self, key: bytes) -> bool:
        return key.startswith(self.prefix.encode()) if self.prefix.endswith("/") else key == self.prefix.encode()

    def event_ms(self, proof: Proof, value: bytes, time_field: str | None) -> int | None:
        """The event time of a version; `None` if its field does not have the value."""
        read = read_field(value, parse_path(self.field), parse_path(time_field) if time_field else None)
        if read is None or read[0] != self.value:
            return None
        return min(proof.leaf.timestamp_ms, TIME_END - 1) if read[1] is None else read[1]


class Rule(NamedTuple):
    salt: bytes
    prefix: str
    field: str
    time_field: str


class Page(NamedTuple):
    rule: Rule
    at: int
    end: bytes
    places: list[bytes]
    """Of the matches: time, blind and leaf index."""
    unreadable: int
    erased: int
    state_index: int
    time_ms: int
    indexed: int
    """The versions in the whole index."""


class Verified(NamedTuple):
    search: Search
    first: Page
    reach: int
    largest: Note
    results: list[tuple[Proof, bytes, int]]
    """Proof, value and event time."""
    erased: int
    """The versions that the index knows as erased, and the matches that were erased since."""
    replaced: int


def _need(step: str, holds: object, message: str) -> None:
    if not holds:
        raise VerificationFailed(step, message)


@contextmanager
def _during(step: str, what: str) -> Iterator[None]:
    try:
        yield
    except Incomplete as error:
        raise VerificationFailed("complete", str(error)) from None
    except ValueError as error:
        raise VerificationFailed(step, f"{what}: {visible(error)}") from None


def _place(ms: int) -> bytes:
    """The first place of a millisecond."""
    return ms.to_bytes(8, "big") + bytes(24)


def _read_state(state: Proof) -> tuple[Rule, int, int, list[tuple[tuple[int, int], int, bytes]]]:
    """Rule, covered size, the time up to which it covers the ledger, and each run with its length and root hash."""
    body = Reader(state.leaf.body)
    check(body.number(1) == 1, "it has no version")
    rule = Rule(body.take(16), *(body.take(body.number(2)).decode() for _ in range(3)))
    check(1 <= len(rule.prefix.encode()) <= 1024, "a prefix has 1 to 1024 bytes")
    for path in (rule.field, rule.time_field or rule.field):
        parse_path(path)
    covered, time_ms = body.number(8), body.number(8)
    check(0 < covered <= state.leaf_index, "it covers nothing, or itself")
    found = [(run, body.number(8), body.take(32)) for run in runs(covered)]
    check(all(length <= end - start and (length or root == hashed()) for (start, end), length, root in found), "no such run")
    check(not body.rest(), "something follows it")
    return rule, covered, state.leaf.timestamp_ms if state.leaf_index == covered else time_ms, found


def _verify_page(text: str, trust: Trust, asked: Search, start: bytes, size: int | None) -> Page:
    """Verifies the search answer whose page begins at `start`, as of `size` entries, or else of all that its state covers."""
    check_version(text)
    with _during("receipt", "the answer is malformed"):
        check(len(text) <= ANSWER_MAX, "it is longer than 2097152 bytes")
        header, extra, rest = text.split("\n", 2)
        check(extra.startswith("extra "), "it is no tlog-proof")
        reader = Reader(unbase64(extra[6:]))
        check(reader.number(1) == 3, "it is no answer to a search")
        leaf, at, value = reader.take(reader.number(2)), reader.number(8), reader.take(reader.number(2))
        from_ms, until_ms, first, end = reader.number(8), reader.number(8), reader.take(32), reader.take(32)
        check(at > 0 and len(value) <= 4096 and from_ms < until_ms <= TIME_END, "it has no such question")
        check(_place(from_ms) <= first < end <= _place(until_ms), "its page is outside its period")
        value_text = value.decode()

    state = verify(f"{header}\nextra {receipt_extra(leaf)}\n{rest}", trust)
    is_state = state.leaf.subtype == 9
    _need("state", is_state and state.leaf_index == state.note.size - 1, "the checkpoint does not end with an index state")
    if state.leaf.body[:1] > b"\1":
        raise NeedsNewerVersion("state", "the state of the index is in the ledger, but of a later format", text)
    with _during("state", "the state of the index is malformed"):
        rule, covered, time_ms, state_runs = _read_state(state)
    found = Search(rule.prefix, rule.field, value_text, asked.all, from_ms, until_ms)
    _need("question", found == asked, "the answer is about something else")
    _need("question", first == start, "the page does not begin where it must")
    _need("question", at <= covered and at == (size or covered), f"the answer is as of {at} entries")

    tag = hashed(b"scribe/index/v1\n", rule.salt, value)[:16]
    bounds = [tag + first, tag + end, *(other + _place(ms) for other in (UNREADABLE, ERASED) for ms in (from_ms, TIME_END))]
    places: list[bytes] = []
    unreadable = erased = 0
    with _during("receipt", "the answer is malformed"):
        for run, length, root in reversed(state_runs):
            if length and run[0] < at:
                ranks, between = _read_run(reader, run, length, root, bounds)
                places += [record[16:] for record in between if int.from_bytes(record[40:], "big") < at]
                unreadable, erased = unreadable + ranks[3] - ranks[2], erased + ranks[5] - ranks[4]
        check(not reader.rest(), "something follows it")
    return Page(rule, at, end, sorted(places), unreadable, erased, state.leaf_index, time_ms, sum(run[1] for run in state_runs))


def _read_run(
    reader: Reader, run: tuple[int, int], length: int, root: bytes, bounds: list[bytes]
) -> tuple[list[int], list[bytes]]:
    """The ranks of the bounds in a run, and the records between the first two. None of them can have been left out."""
    where = f"entries {run[0]} to {run[1]}"
    positions, shown = read_shown(reader, run, root, length)
    _need("complete", all(len(order[1]) == 40 and kind == 1 for order, kind, _ in shown), f"{where}: no record of an index")
    records = [key + index.to_bytes(8, "big") for (_, key, index), _, _ in shown]
    cuts = [bisect_left(records, bound) for bound in bounds]
    ranks = [positions[cut] if cut < len(positions) else length for cut in cuts]
    _need("complete", cuts[1] - cuts[0] == ranks[1] - ranks[0], f"{where}: a match is missing")
    demanded = {*range(ranks[0], ranks[1]), *(near for rank in ranks for near in (rank - 1, rank) if 0 <= near < length)}
    _need("complete", set(positions) == demanded, f"{where}: other neighbours are shown than needed")
    return ranks, records[cuts[0] : cuts[1]]


class _Line:
    """One line of a file."""

    def __init__(self, data: bytes) -> None:
        self.members: dict[str, str] = {}

        def each(name: str) -> None:
            check(name not in self.members and len(self.members) < 64, "it has a field twice, or too many")
            self.members[name] = scanner.value(1)

        with _during("evidence", "the line is malformed"):
            check(len(data) - data.endswith(b"\r") <= LINE_MAX, f"it has more than {LINE_MAX} bytes")
            scanner = Scanner(data)
            check(scanner.value(0, each) == "{", "it is no object")
            scanner.end()

    def expect(self, *names: str) -> _Line:
        _need("evidence", self.members.keys() == set(names), f"here belongs a line with exactly: {', '.join(names)}")
        return self

    def _read(self, name: str, fits: bool) -> str:
        _need("evidence", fits, f"the field {name} is missing, or of another type")
        return text_of(self.members[name])

    def text(self, name: str) -> str:
        return self._read(name, self.members.get(name, "").startswith('"'))

    def number(self, name: str) -> int:
        written = self.members.get(name, "")
        return int(self._read(name, written.isdigit() and len(written) <= 20 and int(written) < 2**64))

    def flag(self, name: str) -> bool:
        return self._read(name, self.members.get(name) in ("true", "false")) == "true"

    def base64(self, name: str) -> bytes:
        with _during("evidence", f"the field {name} is malformed"):
            return unbase64(self.text(name))


class _File:
    """The lines of a file. It verifies the checkpoints between them."""

    current: Note | None = None
    largest: Note

    def __init__(self, data: bytes, trust: Trust) -> None:
        self._data, self._trust = data, trust
        self._at = 3 if data.startswith(b"\xef\xbb\xbf") else 0

    def line(self) -> _Line:
        start, end = self._at, self._data.find(b"\n", self._at)
        _need("evidence", start < len(self._data), "the file is cut off")
        self._at = (len(self._data) if end < 0 else end) + 1
        return _Line(self._data[start : self._at - 1])

    def next(self) -> _Line:
        """The next line that is no checkpoint."""
        line = self.line()
        if "checkpoint" in line.members:
            self._take(line.expect("checkpoint", "consistency"))
            line = self.line()
            _need("evidence", "end" not in line.members, "a checkpoint has no proof")
        return line

    def proof(self, line: _Line, name: str, *others: str) -> str:
        """The proof in this field of a line, with its checkpoint."""
        text = line.expect(name, *others).text(name)
        if not self.current:
            raise VerificationFailed("evidence", "no checkpoint is before a proof")
        _need("evidence", 0 <= text.find("\n\n") == len(text) - 2, "a proof ends with its empty line")
        return text + self.current.text

    def _take(self, line: _Line) -> None:
        hashes = line.base64("consistency")
        with _during("receipt", "the checkpoint is malformed"):
            note = self._trust.read(line.text("checkpoint"))
        self._trust.evaluate(note)
        _need("evidence", len(hashes) % 32 == 0, "a hash has 32 bytes")
        _need("evidence", not self.current or note.size != self.current.size, "a checkpoint has the size of the one before it")
        old, new = sorted((self.largest if self.current else note, note), key=lambda found: found.size)
        try:
            check(old.origin == new.origin, "they are of different ledgers")
            check_consistency(old.size, old.root, new.size, new.root, [hashes[i : i + 32] for i in range(0, len(hashes), 32)])
        except ValueError as error:
            raise VerificationFailed("consistency", f"two checkpoints do not fit: {error}", old.text, new.text) from None
        self.current, self.largest = note, new

    def end(self, line: _Line) -> None:
        _need("evidence", line.expect("end").flag("end"), 'the last line is {"end":true}')
        _need("evidence", not self._data[self._at :].strip(b"\r\n"), "something follows the last line")


def _read_search(line: _Line) -> Search:
    version = line.number("scribe_evidence")
    if version == 2 and text_of(line.members.get("proves", '""')) in ("query", "entry"):
        error = NeedsNewerVersion("evidence", "")
        what = "this is a signed result or the file of one value"
        error.args = (f"{what}, which this package does not verify; hint: `scribe verify FILE` does",)
        raise error
    if version > 1:
        raise NeedsNewerVersion("evidence", "the file says that it is of a later format, and is not verified")
    _need("evidence", version == 1 and line.text("proves") in ("find", "list", "history"), "this is no evidence file")
    _need("question", line.text("proves") == "find", f"the file proves a {line.text('proves')}, not a search")
    line.expect("scribe_evidence", "proves", *Search._fields)
    texts = line.text("prefix"), line.text("field"), line.text("value")
    return Search(*texts, line.flag("all"), line.number("from_ms"), line.number("until_ms"))


def _verify_latest(file: _File, trust: Trust, at: int) -> Proof:
    """The latest version of the key that the answer names. The next entry must have this key."""
    text = file.proof(file.next(), "latest")
    latest = verify_answer(text, trust, Question(LATEST, b""), at, of_any_key=True).latest
    if latest is None or latest.metadata is not None:
        raise VerificationFailed("evidence", "the answer must name a version, and be redacted", text)
    return latest


def _check_named(proof: Proof, search: Search, place: bytes, latest: Proof | None) -> None:
    index = int.from_bytes(place[24:], "big")
    is_named = proof.leaf_index == index and proof.leaf.kind == 1 and search.covers(proof.leaf.key)
    is_named &= latest is None or (latest.leaf.key == proof.leaf.key and latest.leaf_index >= index)
    _need("evidence", is_named, f"entry {proof.leaf_index} is not the next one that the page names")


def _verify_erased(file: _File, line: _Line, trust: Trust, search: Search, place: bytes, latest: Proof | None) -> None:
    """Verifies a line that stands for a result whose value is erased."""
    texts = file.proof(line, "erased", "erasure"), file.proof(line, "erasure", "erased")
    proof = verify(texts[0], trust)
    _check_named(proof, search, place, latest)
    is_due = latest is None or latest.leaf_index == proof.leaf_index
    _need("evidence", is_due and proof.metadata is None, "an erased version is redacted, and stands for a result")
    order = verify(texts[1], trust)
    _need("evidence", order.leaf.body[:1] == b"\1", "the erasure is of no known format")
    check_covers(erasure_of(order, "evidence"), proof.leaf, proof.leaf_index, "evidence")


def _verify_entry(
    file: _File, line: _Line, trust: Trust, search: Search, rule: Rule, place: bytes, latest: Proof | None
) -> tuple[Proof, bytes, int] | None:
    """The result that a match is; `None` if a later version replaced it."""
    index = int.from_bytes(place[24:], "big")
    name = "value_base64" if "value_base64" in line.members else "value"
    text = file.proof(line, "entry", *line.members.keys() & {name})
    value = None if name not in line.members else line.text(name).encode() if name == "value" else line.base64(name)
    proof = verify(text, trust)
    _check_named(proof, search, place, latest)
    if latest and latest.leaf_index > index:
        _need("evidence", value is None and proof.metadata is None, "a replaced version must be redacted")
        return None
    if value is None:
        raise VerificationFailed("value", "the line has no value", text)
    proof.check_value(value)
    event_ms = search.event_ms(proof, value, rule.time_field)
    if event_ms is None:
        raise VerificationFailed("evidence", f"the field of entry {index} has another text", text)
    record = event_ms.to_bytes(8, "big") + hashed(b"scribe/blind/v1\n", proof.salt)[:16]
    _need("evidence", record == place[:24], f"entry {index} has another time or salt than its record in the index")
    return proof, value, event_ms


def verify_evidence(data: bytes, trust: Trust, asked: Search | None = None) -> Verified:
    """Verifies a whole file, and that it is about `asked`."""
    file = _File(data, trust)
    search = _read_search(file.line())
    _need("question", asked in (None, search), "the file is about something else")
    first: Page | None = None
    start, reach, erased, replaced, results = _place(search.from_ms), 0, 0, 0, []
    while True:
        line = file.next()
        if first and "state" in line.members:
            state = verify(file.proof(line, "state"), trust)
            _need("evidence", state.leaf.subtype in (4, 9) and state.leaf_index == reach, "it is not the next state entry")
            reach += 1
            continue
        if first and start == _place(search.until_ms):
            break
        page = _verify_page(file.proof(line, "answer"), trust, search, start, first.at if first else None)
        first, start, reach = first or page, page.end, reach or page.at
        _need("question", page.rule == first.rule, "the page is of another index than the first")
        erased = max(erased, page.erased)  # under a newer state, a match that was erased since is gone
        reach += page.state_index == reach  # a state entry changes no key
        for place in page.places:
            latest = None if search.all else _verify_latest(file, trust, page.at)
            reach += latest is not None and latest.note.size - 1 == reach
            line = file.next()
            if "erased" in line.members:
                _verify_erased(file, line, trust, search, place, latest)
                erased += 1
            elif result := _verify_entry(file, line, trust, search, page.rule, place, latest):
                results.append(result)
            else:
                replaced += 1
    file.end(line)
    return Verified(search, first, reach, file.largest, results, erased, replaced)
