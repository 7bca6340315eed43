"""Checks the pages of a query, and reads the summary that the node sends with each. Only the groups are added up here."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field, replace
from datetime import date, datetime, timedelta
from typing import Any, NamedTuple

from .answers import Json, count_of, member, number
from .entries import to_time
from .errors import Refused, UnexpectedAnswer, visible

GROUPS_MAX = 5_000_000
GROUP_BYTES_MAX = 256 * 1024 * 1024
CARRY_BYTES_MAX = 16 * 1024 * 1024
YEAR_10000_MS = 253_402_300_800_000
ROLES = ("who", "what", "object")
# What all pages of a query have in common.
_SCOPE = ("tree_size", "from_ms", "until_ms", "as_of_ms", "zone", "sessions", "streams")
# For each unit of a calendar, the day or month that contains 2^48 ms. No event is later.
_CALENDAR_ENDS = {"day": 3_257_812, "month": 107_035, "none": 0}


class FieldCount(NamedTuple):
    """In how many events a field of the query is."""

    name: str
    events: int
    objects: int
    """Events that have texts only below it, such as `user.id` for `user`. For a role: events that lack it."""


class QueryNote(NamedTuple):
    """A remark of the node about a query. Programs should branch on `code`; docs/api.md lists the codes."""

    code: str
    key: str | None
    text: str


class Silence(NamedTuple):
    """Whole UTC days, or months, without an event."""

    first: date
    length: int


@dataclass(frozen=True, kw_only=True)
class LogCoverage:
    """The counts of one described log. Only `results`, `others` and `lacking` depend on the filter."""

    keys: str
    results: int = 0
    events: int = 0
    """Events that are known to lie inside the period."""
    untimed: int = 0
    erased: int = 0
    gaps: int = 0
    """Gaps that the log's sources have recorded."""
    others: int = 0
    """Events that are not results, but have one of the names in another field."""
    lacking: Mapping[str, int] = field(default_factory=lambda: dict.fromkeys(ROLES, 0), hash=False)
    """The events that are missing `who`, `what` or `object`."""
    runs: tuple[tuple[int, int], ...] = ()
    """When it had events: the first day or month of each run, counted from January 1970, and the run's length."""
    silence: Silence | None = None
    """The longest silence in the period. `None` if there is none, and while the summary is `partial`."""


@dataclass(frozen=True, kw_only=True)
class Coverage:
    """One log for each description, including those without any event."""

    unit: str
    """The unit of `runs` and `silence`: `day`, or for very many logs and days `month`, or else `none`."""
    logs: tuple[LogCoverage, ...]


class Session(NamedTuple):
    """A session that one of the names opened, such as the access key of an assumed AWS role."""

    name: str
    opened_by: int
    """The index of the event that opened it."""


@dataclass(frozen=True, kw_only=True)
class NameCounts:
    """How the results match the names in the filter. Each result is counted once."""

    whole: int = 0
    last_part: int = 0
    """Results whose actor ends with a name, such as `CORP\\ann` for `ann`."""
    session: int = 0
    """Results that happened in one of the summary's `sessions`."""
    text: int = 0
    """Lines of a text log that contain a name."""
    unlisted_sessions: int = 0
    """Sessions that a name opened, but that the query does not follow."""
    actors: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The results of each distinct actor, so that a namesake shows. With 101 actors, there may be more."""
    mentions: Mapping[tuple[str, str], int] = field(default_factory=dict, hash=False)
    """Events that are not results but have a name in another field, by log and field. With 101, there may be more."""


@dataclass(frozen=True, kw_only=True)
class QuerySummary:
    """The counts of the pages that were read. All of it is the node's word, and so is that no result is missing."""

    results: int = 0
    events: int = 0
    """Puts with a value that are not known to lie outside the period."""
    erased: int = 0
    """Versions that could match, but are erased. This and the next three are what `undecided=True` lists."""
    lost: int = 0
    unreadable: int = 0
    untimed: int = 0
    zoneless: int = 0
    """Events whose time has no zone, and could therefore be in any. Set `zone` to name it."""
    early: int = 0
    """Undecided versions that were appended over a day before the period began."""
    ahead: int = 0
    """Events whose time is over a day after their appending. An early version could match only with such a time."""
    erased_results: int = 0
    """Results whose value is erased or lost."""
    gaps: int = 0
    """Gaps that the sources of these streams have recorded."""
    fields: tuple[FieldCount, ...] = ()
    missing_fields: tuple[str, ...] = ()
    """Fields of the query that no event has, which may be mistyped, and roles that some event lacks."""
    groups: Mapping[str, int] | None = field(default=None, hash=False)
    """With `count_by`: the results for each value, the largest count first."""
    without: int = 0
    """With `count_by`: results that have no text in that field."""
    tree_size: int | None = None
    """The number of entries that the query looks at; `None` before the first page."""
    from_time: datetime | None = None
    """The period as the node read it; `None` for an open end."""
    until: datetime | None = None
    as_of_time: datetime | None = None
    """The query covers what the ledger had received by this time. `None` before the first page."""
    open: tuple[str, ...] = ("unproved", "partial")
    """Why a result may be missing. QUERY-3 of clients/SPEC.md lists the codes, and later releases may add some."""
    reasons: tuple[str, ...] | None = None
    """Why a signed result of this query would be inconclusive; empty if it would not. `None` before the last page."""
    notes: tuple[QueryNote, ...] = ()
    sentences: tuple[str, ...] = ()
    """The summary for people: the lines that `scribe query` prints. Their wording may change."""
    zone: Mapping[str, Any] | None = field(default=None, hash=False)
    """With `zone`: its `name` and `offsets`, as in docs/format-results.md."""
    coverage: Coverage | None = None
    """With `described`: each log's events and longest silence. `None` before the first page."""
    names: NameCounts | None = None
    """If the filter has a name for `@who` or `@object`: how the results match it."""
    sessions: tuple[Session, ...] = ()
    """The sessions that the names in `who` opened. Their events are results, too."""
    streams: tuple[Mapping[str, Any], ...] | None = field(default=None, hash=False)
    """With `described`: the descriptions that the query uses, as in docs/format-results.md. `None` before the first page."""


class _Groups:
    """The results for each value. Adding a page costs only that page's values."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._length = 0

    def add(self, values: list[Json]) -> None:
        """Takes all of a page's values, or none."""
        page: Counter[str] = Counter()
        for one in values:
            page[member(one, "value", str)] += count_of(one, "count")
        new = [value for value in page if value not in self._counts]
        size, length = len(self._counts) + len(new), self._length + sum(len(value.encode(errors="replace")) for value in new)
        if size > GROUPS_MAX or length > GROUP_BYTES_MAX:
            # A node refuses in the same way if one result has too many.
            limits = f"{GROUPS_MAX:,} values or {GROUP_BYTES_MAX >> 20} MiB"
            detail = f"count_by is limited to {limits}, found {size:,} with {length:,} bytes"
            raise Refused("invalid_argument", 400, detail, "narrow the filter or the period, or count by another field")
        self._counts.update(page)
        self._length = length

    def sorted(self) -> dict[str, int]:
        """The largest count first, then by value."""
        counts = self._counts
        return {value: counts[value] for value in sorted(sorted(counts), key=counts.__getitem__, reverse=True)}


class Pages:
    """What a query keeps of the pages that it has read: the last summary and carry, and the groups of all."""

    def __init__(self, *, has_groups: bool, is_continued: bool, is_described: bool, zone: str | None) -> None:
        self._is_continued, self._is_described, self._zone = is_continued, is_described, zone
        self._scope: Json | None = None
        self._summary = QuerySummary()
        self._groups = _Groups() if has_groups else None
        self._without = 0
        # The results that were erased or lost after their page. Each later summary of the node still counts them.
        self._erased = self._lost = 0
        self.is_whole = False
        self.progress = (0, 0)
        self.carry: bytes | None = None
        """The body of the request for the next page."""
        self.warnings: tuple[str, ...] = ()

    @property
    def tree_size(self) -> int | None:
        return self._summary.tree_size

    def add(self, page: Json) -> None:
        """Takes all of the page, or nothing."""
        if page.get("summary") is None:
            raise UnexpectedAnswer("a page has no summary; hint: upgrade the node to 0.1.7 or later")
        summary, is_last = _summary(page, self._is_described), page.get("next") is None
        warnings = (*(note.text for note in summary.notes), *_visible(page["summary"], "warnings"))
        if not is_zone(page.get("zone"), self._zone):
            raise UnexpectedAnswer("a page has another zone than the query")
        scope = {name: page.get(name) for name in _SCOPE}
        if self._scope and (changed := [name for name in _SCOPE if scope[name] != self._scope[name]]):
            raise UnexpectedAnswer(f"a page differs from the first in its {changed[0]}")
        done, total = count_of(page.get("progress"), "done"), count_of(page.get("progress"), "total")
        # So a query has no more pages than the ledger has entries.
        if not is_last and not (isinstance(page["next"], str) and self.progress[0] < done <= page["tree_size"]):
            raise UnexpectedAnswer(f"a page does not lead to a next one: {done} leaves are done, after {self.progress[0]}")
        carry = None if is_last else member(page, "carry", str).encode(errors="replace")
        if carry and len(carry) > CARRY_BYTES_MAX:
            raise UnexpectedAnswer(f"a carry is limited to {CARRY_BYTES_MAX} bytes, found {len(carry)}")
        # If a proxy drops the carry, the node counts from the cursor on.
        if member(page["summary"], "partial", bool) != (self._is_continued or not is_last):
            raise UnexpectedAnswer("a summary does not cover the pages that were read")
        if self._groups is not None:
            without = count_of(page.get("groups"), "without")
            self._groups.add(member(page["groups"], "values", list))
            self._without += without
        self._scope, self._summary, self.warnings, self.carry = scope, summary, warnings, carry
        self.progress, self.is_whole = (done, total), is_last

    def erased_meanwhile(self, is_lost: bool) -> None:
        """Records that a result was erased after the node had sent its page."""
        self._lost += is_lost
        self._erased += not is_lost

    def summary(self) -> QuerySummary:
        told, gone, codes = self._summary, self._erased + self._lost, list(self._summary.open)
        if gone and "undecided" not in codes:
            # The node puts it after the first code, and after those for a page that is left and for missing fields.
            codes.insert(1 + ("partial" in codes) + bool(told.missing_fields), "undecided")
        return replace(
            told,
            results=max(0, told.results - gone),
            erased=told.erased + self._erased,
            lost=told.lost + self._lost,
            open=tuple(codes),
            groups=None if self._groups is None else self._groups.sorted(),
            without=self._without,
            # A caller who changes these must not change what the next page is compared with.
            zone=deepcopy(told.zone),
            streams=deepcopy(told.streams),
        )


def is_zone(found: object, asked: str | None) -> bool:
    """The node corrects the case of a zone's name. Its offsets are not verified."""
    if asked is None:
        return found is None
    return isinstance(found, dict) and isinstance(found.get("name"), str) and found["name"].lower() == asked.lower()


def _summary(page: Json, is_described: bool) -> QuerySummary:
    told = member(page, "summary", dict)
    counts = member(told, "counts", dict)
    if (as_of_ms := count_of(page, "as_of_ms")) >= YEAR_10000_MS:
        raise UnexpectedAnswer(f"as_of_ms is not a time, found {as_of_ms}")
    from_ms, until_ms = number(page, "from_ms"), number(page, "until_ms")
    return QuerySummary(
        **_counts(counts, "results events erased lost unreadable untimed zoneless early ahead erased_results gaps"),
        fields=tuple(
            FieldCount(member(one, "name", str), **_counts(one, "events objects")) for one in member(counts, "fields", list)
        ),
        missing_fields=texts_of(told, "missing_fields"),
        tree_size=count_of(page, "tree_size"),
        from_time=None if from_ms is None else to_time(from_ms),
        until=None if until_ms is None else to_time(until_ms),
        as_of_time=to_time(as_of_ms),
        open=_visible(told, "open"),
        # Unlike the summary's reasons, the page's also cover the pages before a cursor.
        reasons=_visible(page, "reasons") if page.get("next") is None else None,
        notes=tuple(map(_note, member(told, "notes", list))),
        sentences=_visible(told, "sentences"),
        zone=page.get("zone"),
        streams=_streams(page, is_described),
        coverage=_coverage(member(told, "coverage", dict)) if is_described else None,
        names=_names(member(told, "names", dict)) if is_described and told.get("names") is not None else None,
        sessions=tuple(Session(member(one, "name", str), count_of(one, "index")) for one in _optional(page, "sessions")),
    )


def _counts(source: object, names: str) -> dict[str, Any]:
    return {name: count_of(source, name) for name in names.split()}


def _optional(source: Json, name: str) -> list[Json]:
    return member(source, name, list) if name in source else []


def texts_of(source: Json, name: str) -> tuple[str, ...]:
    texts = tuple(member(source, name, list))
    if not all(isinstance(text, str) for text in texts):
        raise UnexpectedAnswer(f"{name} of a page is not a list of texts")
    return texts


def _visible(source: Json, name: str) -> tuple[str, ...]:
    return tuple(map(visible, texts_of(source, name)))


def _note(note: Json) -> QueryNote:
    code, text = member(note, "code", str), visible(member(note, "text", str))
    return QueryNote(code, None if note.get("key") is None else member(note, "key", str), text)


def _streams(page: Json, is_described: bool) -> tuple[Json, ...] | None:
    if not is_described:
        if page.get("streams") is not None:
            raise UnexpectedAnswer("a page of a plain query has descriptions")
        return None
    streams = member(page, "streams", list)
    if len({member(stream, "keys", str) for stream in streams}) < len(streams):
        raise UnexpectedAnswer("a page has two descriptions of the same keys")
    return tuple(streams)


def _coverage(coverage: Json) -> Coverage:
    if (unit := member(coverage, "unit", str)) not in _CALENDAR_ENDS:
        raise UnexpectedAnswer(f"the coverage of a page has an unknown unit: {visible(unit)}")
    logs = (
        LogCoverage(
            keys=member(log, "keys", str),
            **_counts(log, "results events untimed erased gaps others"),
            lacking={role: count_of(log.get("lacking"), role) for role in ROLES},
            runs=tuple(_run(run, unit) for run in member(log, "runs", list)),
            silence=None if log.get("silence") is None else _silence(log["silence"], unit),
        )
        for log in member(coverage, "logs", list)
    )
    return Coverage(unit=unit, logs=tuple(logs))


def _run(run: object, unit: str) -> tuple[int, int]:
    if isinstance(run, list) and [*map(type, run)] == [int, int] and 0 <= run[0] < sum(run) <= _CALENDAR_ENDS[unit]:
        return run[0], run[1]
    raise UnexpectedAnswer(f"the coverage of a page has an invalid run: {visible(repr(run))}")


def _silence(run: object, unit: str) -> Silence:
    first, length = _run(run, unit)
    try:
        day = date(1970, 1, 1) + timedelta(first) if unit == "day" else date(1970 + first // 12, first % 12 + 1, 1)
    except (OverflowError, ValueError):
        raise UnexpectedAnswer(f"the coverage of a page has a silence after the year 9999: {run}") from None
    return Silence(day, length)


def _names(names: Json) -> NameCounts:
    return NameCounts(
        **_counts(names, "whole last_part session text unlisted_sessions"),
        actors={member(one, "value", str): count_of(one, "count") for one in _optional(names, "actors")},
        mentions={
            (member(one, "keys", str), member(one, "field", str)): count_of(one, "count")
            for one in _optional(names, "mentions")
        },
    )
