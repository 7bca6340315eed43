"""Searches by a field index: the question, the requests, and what is returned."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, TypedDict, TypeVar, overload

from .answers import Json, json_object, member, unverified
from .core import PAGE, Core, get
from .entries import EPOCH, Entry, IncludedValue, Unverified, included_value, to_time
from .errors import InvalidArgument, UnexpectedAnswer, VerificationFailed, visible
from .evidence import Page, Search, verify_evidence
from .field import TIME_END, parse_path, parse_time
from .steps import Emit, Run, Steps
from .summary import SearchSummary, finer_ns, with_open

E = TypeVar("E", bound=Entry)
FieldValue = str | int | bool

# A part ends after 8 MiB of values and one more, and escaped text is longer.
PART_MAX = 128 * 1024 * 1024


class FindOptions(TypedDict, total=False):
    """What a search takes besides prefix, field and value. A time as text has a zone, or is a day in UTC: `2026-03-01`."""

    all: bool
    """Each version that ever matched, not only current ones."""
    from_time: datetime | str | None
    """The first event time."""
    until: datetime | str | None
    """The first event time after the period."""


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Match(IncludedValue):
    """A result of a search: it is in the ledger, and its field has the value."""

    event_ms: int

    @property
    def event_time(self) -> datetime:
        """The time in the index's time field, or else the entry's."""
        return to_time(self.event_ms)


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class UnverifiedMatch(Unverified):
    """A result of a search by the node's word."""

    event_ms: int

    @property
    def event_time(self) -> datetime:
        return to_time(self.event_ms)


@dataclass(frozen=True, kw_only=True)
class Matches(Sequence[Match]):
    """The results of a search, oldest event first. That they are current, and that none is missing, is the node's word."""

    results: tuple[Match, ...]
    time_field: str | None
    """The index's time field, if it has one. Without `complete`, that is the node's word."""
    summary: SearchSummary = field(default_factory=SearchSummary, compare=False)
    """What was not searched, which time counted, and what is open."""

    def __len__(self) -> int:
        return len(self.results)

    def __iter__(self) -> Iterator[Match]:
        return iter(self.results)

    @overload
    def __getitem__(self, at: int) -> Match: ...

    @overload
    def __getitem__(self, at: slice) -> Sequence[Match]: ...

    def __getitem__(self, at: int | slice) -> Match | Sequence[Match]:
        return self.results[at]


@dataclass(frozen=True, kw_only=True)
class CompleteMatches(Matches):
    """All results of a search among the first `as_of` entries: this is proved."""

    as_of: int
    as_of_time: datetime
    """Up to when the search covers the ledger."""
    unreadable: int
    """Versions that were not searched because they have no readable field, from the period's beginning on."""
    erased: int
    """Versions that were not searched because they are erased, from the period's beginning on."""
    evidence: bytes = field(repr=False, compare=False)
    """The evidence file. It proves the same to anyone, offline."""

    def save(self, path: str | os.PathLike[str]) -> None:
        """Writes the evidence file, which `scribe verify` takes."""
        with open(path, "wb") as file:
            file.write(self.evidence)


def _ms(time: datetime | str, name: str) -> int:
    found = None
    if isinstance(time, str):
        found = parse_time(time + "T00:00:00Z" if len(time) == 10 else time)
    elif isinstance(time, datetime) and time.utcoffset() is not None:
        found = (time - EPOCH) // timedelta(milliseconds=1)
    if found is None or not 0 <= found <= (to_time(TIME_END) - EPOCH) // timedelta(milliseconds=1):
        raise InvalidArgument(f"{name} is a time from 1970 on with its time zone, such as datetime.now(UTC); found {time!r}")
    return found


def to_search(
    prefix: str,
    field: str,
    value: FieldValue,
    *,
    all: bool = False,
    from_time: datetime | str | None = None,
    until: datetime | str | None = None,
) -> Search:
    def is_text(text: object, length_max: int) -> bool:
        return isinstance(text, str) and not re.search("[\ud800-\udfff]", text) and len(text.encode()) <= length_max

    # A fraction has many spellings, and only one of them would be found.
    text = str(value).lower() if isinstance(value, bool) else str(int(value)) if isinstance(value, int) else value
    if not is_text(prefix, 1024) or not prefix:
        raise InvalidArgument(f"the prefix of a search is text of 1 to 1024 bytes, found {visible(repr(prefix))}")
    if not _is_path(field):
        raise InvalidArgument(f"a field is a path of 1 to 255 bytes, such as a.b or /a/b; found {visible(repr(field))}")
    if not is_text(text, 4096):
        raise InvalidArgument(f"a search is for text of up to 4096 bytes, an int or a bool; found {visible(repr(value))}")
    from_ms = 0 if from_time is None else _ms(from_time, "from_time")
    until_ms = TIME_END if until is None else _ms(until, "until")
    if from_ms >= until_ms:
        raise InvalidArgument(f"a period ends after it begins, found from {from_time or 1970} until {until}")
    return Search(prefix, field, text, bool(all), from_ms, until_ms)


def _is_path(text: object) -> bool:
    try:
        return isinstance(text, str) and bool(parse_path(text))
    except ValueError:
        return False


def _query(search: Search) -> Json:
    query = {"prefix": search.prefix, "field": search.field, "value": search.value, "all": str(search.all).lower()}
    times = {"from": search.from_ms, "until": search.until_ms}
    return query | {name: f"{to_time(ms):%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z" for name, ms in times.items() if 0 < ms < TIME_END}


def _with_time(kind: type[E], entry: Entry, event_ms: int) -> E:
    members: dict[str, Any] = {each.name: getattr(entry, each.name) for each in fields(entry)}
    members["event_ms"] = event_ms
    return kind(**members)


def _in_order(results: list[Match], counts: SearchSummary, search: Search, proved: Page | None) -> Matches:
    """Counts the results, and sorts those of one millisecond: an index has them in random order."""
    finer = {match.index: finer_ns(match.value, counts.time_field) for match in results}
    results = sorted(results, key=lambda match: (match.event_ms, finer[match.index] or 0, match.index))
    counts = replace(counts, results=len(results), untimed=sum(ns is None for ns in finer.values()))
    return Matches(results=tuple(results), time_field=counts.time_field, summary=with_open(counts, search, proved))


def _told(counts: SearchSummary, page: Json) -> SearchSummary:
    """Takes the counts of a further page. Values may be erased between two pages."""
    if (erased := member(page, "erased", int)) > counts.erased:
        counts = replace(counts, erased=erased, lost=member(page, "lost", int) if "lost" in page else None)
    return replace(counts, unreadable=max(counts.unreadable, member(page, "unreadable", int)))


def _page(core: Core, search: Search, cursor: str | None) -> Steps[tuple[list[UnverifiedMatch], Json, str | None]]:
    """The node's word: entries, the whole page, and the next cursor."""
    call = get("/v1/find", _query(search) | {"limit": PAGE, "cursor": cursor}, limit=PART_MAX)
    page = yield from core.send(call, json_object)
    time_field, following = page.get("time_field"), page.get("next")
    if time_field is not None and not _is_path(time_field):
        raise UnexpectedAnswer(f"the time field is no path: {visible(time_field)}")
    if following is not None and (not isinstance(following, str) or following == cursor):
        raise UnexpectedAnswer("a page does not lead to a next one")
    views = [(member(view, "event_ms", int), view) for view in member(page, "entries", list)]
    return [_with_time(UnverifiedMatch, unverified(view), event_ms) for event_ms, view in views], page, following


def find_unverified(core: Core, search: Search) -> Steps[None]:
    cursor = None
    while True:
        entries, _, cursor = yield from _page(core, search, cursor)
        for entry in entries:
            yield Emit(entry)
        if cursor is None:
            return


def find_included(core: Core, search: Search) -> Steps[Matches]:
    results: list[Match] = []
    seen: set[int | bytes] = set()
    entries, page, cursor = yield from _page(core, search, None)
    time_field = page.get("time_field")
    counts = SearchSummary(time_field=time_field)
    while True:
        counts = _told(counts, page)
        proofs = (yield from core.prove([(entry.key_bytes, entry.index) for entry in entries])) if entries else []
        for entry, proof in zip(entries, proofs, strict=True):
            if (yield from core.erased(proof, entry.erased_by)):
                continue
            value, name = entry.value or b"", entry.index if search.all else entry.key_bytes
            proof.check_value(value)
            event_ms, last = search.event_ms(proof, value, time_field), results[-1].event_ms if results else search.from_ms
            for holds, why in [
                (search.covers(proof.leaf.key), "whose key has another prefix"),
                (event_ms is not None, "whose field has another text"),
                (last <= (event_ms or 0) < search.until_ms, "which is out of the period, or out of order"),
                (name not in seen, "which repeats an earlier result"),
            ]:
                if not holds:
                    raise VerificationFailed("question", f"the node sent entry {entry.index}, {why}", proof.text)
            seen.add(name)
            results.append(_with_time(Match, included_value(proof, value), event_ms or 0))
        if cursor is None:
            replaced = 0 if search.all else max(0, member(page, "matches", int) - len(results))
            found: Matches = yield Run(partial(_in_order, results, replace(counts, replaced=replaced), search, None))
            return found
        entries, page, cursor = yield from _page(core, search, cursor)
        if page.get("time_field") != time_field:
            raise VerificationFailed("question", "a page has another time field than the first")


def find_complete(core: Core, search: Search) -> Steps[CompleteMatches]:
    trust = yield from core.trust()
    known, cursor, parts = core.known(), None, []
    while True:
        call = get("/v1/evidence", {"proves": "find"} | _query(search) | {"known": known, "cursor": cursor}, limit=PART_MAX)
        answer = yield from core.send(call, lambda answer: answer)
        parts.append(answer.body)
        following = answer.headers.get("scribe-next")
        if not following:
            break
        if following == cursor or b"{" not in answer.body:
            raise UnexpectedAnswer("a part of the evidence does not lead to a next one")
        cursor = following
    evidence = b"".join(parts)
    # A long file takes seconds, which an event loop must not wait for.
    found = yield Run(partial(verify_evidence, evidence, trust, search))
    yield from core.accept(found.largest, known)
    if found.reach < known:
        text = f"the evidence is as of {found.first.at} entries, and the ledger has {known} or more"
        raise VerificationFailed("stale", text, found.largest.text)
    results = [_with_time(Match, included_value(proof, value), event_ms) for proof, value, event_ms in found.results]
    time_field = found.first.rule.time_field or None
    counts = SearchSummary(
        replaced=found.replaced, unreadable=found.first.unreadable, erased=found.erased, time_field=time_field
    )
    matches = yield Run(partial(_in_order, results, counts, search, found.first))
    return CompleteMatches(
        results=matches.results,
        time_field=time_field,
        summary=matches.summary,
        as_of=found.first.at,
        as_of_time=to_time(found.first.time_ms),
        unreadable=found.first.unreadable,
        erased=found.erased,
        evidence=evidence,
    )
