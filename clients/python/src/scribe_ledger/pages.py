"""The counts of a query, added up over its pages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from .answers import Json, count_of, member, number
from .coverage import Coverage, add_coverage, no_coverage, with_silences
from .described import ROLE_FIELDS, TIME_FIELD, streams_of
from .entries import to_time
from .errors import Refused, UnexpectedAnswer, visible
from .names import NameCounts, Session, add_names, sessions_of
from .rules import is_zone

GROUPS_MAX = 5_000_000
GROUP_BYTES_MAX = 256 * 1024 * 1024
_NOTES_MAX = 100
_UNDECIDED = ("erased", "lost", "unreadable", "untimed")
_COUNTS = ("results", "events", *_UNDECIDED, "zoneless", "early", "ahead", "erased_results", "gaps")
YEAR_10000_MS = 253_402_300_800_000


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


class _Scope(NamedTuple):
    """What all pages of a query have in common."""

    tree_size: int
    from_ms: int | None
    until_ms: int | None
    as_of_ms: int
    zone: Json | None
    sessions: tuple[Session, ...]


@dataclass(frozen=True, kw_only=True)
class QuerySummary:
    """The counts of the pages that were read. All of it is the node's word, and so is that no result is missing."""

    results: int
    events: int
    """Puts with a value that are not known to lie outside the period."""
    erased: int
    """Versions that could match, but are erased. This and the next three are what `undecided=True` lists."""
    lost: int
    unreadable: int
    untimed: int
    zoneless: int
    """Events whose time has no zone, and could therefore be in any. Set `zone` to name it."""
    early: int
    """Undecided versions that were appended over a day before the period began."""
    ahead: int
    """Events whose time is over a day after their appending. An early version could match only with such a time."""
    erased_results: int
    """Results whose value is erased or lost."""
    gaps: int
    """Gaps that the sources of these streams have recorded."""
    fields: tuple[FieldCount, ...]
    missing_fields: tuple[str, ...]
    """Fields of the query that no event has, which may be mistyped, and roles that some event lacks."""
    groups: Mapping[str, int] | None = field(hash=False)
    """With `count_by`: the results for each value, the largest count first."""
    without: int
    """With `count_by`: results that have no text in that field."""
    tree_size: int | None
    """The number of entries that the query looks at; `None` before the first page."""
    from_time: datetime | None
    """The period as the node read it; `None` for an open end."""
    until: datetime | None
    as_of_time: datetime | None
    """The query covers what the ledger had received by this time. `None` before the first page."""
    open: tuple[str, ...]
    """Why a result may be missing: `unproved` (always), `partial`, `empty`, `missing_field`, `undecided`, `recorded_gap`,
    `unlisted_session`."""
    reasons: tuple[str, ...] | None
    """Why a signed result of this query would be inconclusive; empty if it would not. `None` before the last page."""
    notes: tuple[QueryNote, ...] = ()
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


class Tally:
    """Sums the counts of all pages. Each page must begin where the previous page ended."""

    def __init__(self, prefix: str, has_groups: bool, *, is_continued: bool, is_described: bool, zone: str | None) -> None:
        self._is_described, self._zone = is_described, zone
        self._coverage: Coverage | None = None
        self._names: NameCounts | None = None
        self._reasons: tuple[str, ...] | None = None
        self._coded_notes: list[QueryNote] = []
        self._streams: tuple[Json, ...] | None = None
        self._is_continued = is_continued  # the query began at a cursor, so earlier pages are not counted
        self.is_whole = False
        self.progress = (0, 0)
        self._prefix, self._is_empty = prefix, False
        self._scope: _Scope | None = None
        self._counts: Counter[str] = Counter()
        self._fields: list[FieldCount] = []
        self._notes: list[str] = []
        self._groups = _Groups() if has_groups else None

    @property
    def tree_size(self) -> int | None:
        return self._scope.tree_size if self._scope else None

    def _scope_of(self, page: Json) -> _Scope:
        if (as_of_ms := count_of(page, "as_of_ms")) >= YEAR_10000_MS:
            raise UnexpectedAnswer(f"as_of_ms is not a time, found {as_of_ms}")
        if not is_zone(page.get("zone"), self._zone):
            raise UnexpectedAnswer("a page has another zone than the query")
        period = number(page, "from_ms"), number(page, "until_ms")
        return _Scope(count_of(page, "tree_size"), *period, as_of_ms, page.get("zone"), sessions_of(page))

    def add(self, page: Json) -> None:
        """Takes all of the page, or nothing."""
        counts, progress, following = member(page, "counts", dict), member(page, "progress", dict), page.get("next")
        scope = self._scope_of(page)
        done, total = count_of(progress, "done"), count_of(progress, "total")
        added = {name: count_of(counts, name) for name in _COUNTS}
        fields = [
            FieldCount(member(one, "name", str), count_of(one, "events"), count_of(one, "objects"))
            for one in member(counts, "fields", list)
        ]
        notes = [visible(str(note)) for note in member(page, "notes", list)] if "notes" in page else []
        coded_notes = [_note(one) for one in member(page, "coded_notes", list)] if "coded_notes" in page else []
        reasons = tuple(visible(str(code)) for code in member(page, "reasons", list)) if following is None else None
        streams = streams_of(page, self._is_described)
        if self._scope:
            if streams != self._streams:
                raise UnexpectedAnswer("a page has other descriptions than the first")
            if scope != self._scope or [one.name for one in fields] != [one.name for one in self._fields]:
                raise UnexpectedAnswer("a page has another tree size, period, zone, sessions or fields than the first")
            pairs = zip(fields, self._fields, strict=True)
            fields = [FieldCount(new.name, new.events + old.events, new.objects + old.objects) for new, old in pairs]
        # So a query has no more pages than the ledger has entries.
        if following is not None and not (isinstance(following, str) and self.progress[0] < done <= scope[0]):
            raise UnexpectedAnswer(f"a page does not lead to a next one: {done} leaves are done, after {self.progress[0]}")
        coverage = None if streams is None else add_coverage(self._coverage or no_coverage(streams), page)
        names = None if streams is None else add_names(self._names, page)
        if self._groups is not None:
            groups = member(page, "groups", dict)
            added["without"] = count_of(groups, "without")
            self._groups.add(member(groups, "values", list))
        self._counts.update(added)
        self._notes = list(dict.fromkeys(self._notes + notes))[:_NOTES_MAX]
        self._coded_notes = list(dict.fromkeys(self._coded_notes + coded_notes))[:_NOTES_MAX]
        self._streams, self._coverage, self._names, self._reasons = streams, coverage, names, reasons
        self._scope, self._fields, self._is_empty = scope, fields, page.get("empty") is True
        self.progress, self.is_whole = (done, total), following is None

    def erased_meanwhile(self, is_lost: bool) -> None:
        """Records that a result was erased after the node had sent its page."""
        self._counts["results"] = max(0, self._counts["results"] - 1)
        self._counts["lost" if is_lost else "erased"] += 1

    def _is_role(self, count: FieldCount) -> bool:
        return self._is_described and count.name in ROLE_FIELDS

    def _is_missing(self, count: FieldCount) -> bool:
        if self._is_role(count):
            return count.objects > 0
        # An event without its described time hides nothing: it is undecided if it could match.
        return not count.events and not (self._is_described and count.name == TIME_FIELD)

    def summary(self) -> QuerySummary:
        counts, coverage, is_partial = self._counts, self._coverage, self._is_continued or not self.is_whole
        tree_size, from_ms, until_ms, as_of_ms, zone, sessions = self._scope or (None, None, None, None, None, ())
        if coverage and as_of_ms is not None and not is_partial:
            coverage = with_silences(coverage, from_ms, min(until_ms or YEAR_10000_MS, as_of_ms + 1))
        missing = tuple(one.name for one in self._fields if self._is_missing(one))
        reasons = {
            "unproved": True,
            "partial": is_partial,
            "empty": self._is_empty,
            "missing_field": bool(missing),
            "undecided": any(counts[name] for name in _UNDECIDED),
            "recorded_gap": counts["gaps"] > 0,
            "unlisted_session": bool(self._names and self._names.unlisted_sessions),
        }
        return QuerySummary(
            **{name: counts[name] for name in (*_COUNTS, "without")},
            fields=tuple(self._fields),
            missing_fields=missing,
            groups=None if self._groups is None else self._groups.sorted(),
            tree_size=tree_size,
            from_time=None if from_ms is None else to_time(from_ms),
            until=None if until_ms is None else to_time(until_ms),
            open=tuple(name for name, applies in reasons.items() if applies),
            as_of_time=None if as_of_ms is None else to_time(as_of_ms),
            reasons=self._reasons,
            notes=tuple(self._coded_notes),
            zone=deepcopy(zone),
            coverage=coverage,
            names=self._names,
            sessions=sessions,
            streams=deepcopy(self._streams),
        )

    def warnings(self) -> list[str]:
        """What may be a slip of the finger."""
        # The pages before a cursor may have had the fields that the remaining pages lack.
        return self._notes + ([] if self._is_continued else self._of_names())

    def _of_names(self) -> list[str]:
        if self._is_empty:
            slash = "" if self._prefix[-1:] in ("", "/") else "; a name needs a / at its end to cover the keys below it"
            return [f"nothing was written below «{visible(self._prefix)}»{slash}"]
        among = "of this period" if self.is_whole else "read so far"
        if self._fields and not self._counts["events"]:
            return [f"there is no event {among} with a value to look at"]
        return [self._of_field(one, among) for one in self._fields if self._is_missing(one)]

    def _of_field(self, count: FieldCount, among: str) -> str:
        if self._is_role(count):
            return f"«{count.name}» is missing in {count.objects} of the events {among}"
        advice = "; it is an object: name a field below it" if count.objects else ""
        return f"no event {among} has «{visible(count.name)}»{advice}"


def _note(note: Json) -> QueryNote:
    code, text = member(note, "code", str), visible(member(note, "text", str))
    return QueryNote(code, None if note.get("key") is None else member(note, "key", str), text)
