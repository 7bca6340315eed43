"""The counts of a query, added up over its pages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from .answers import Json, member, number
from .described import ROLE_FIELDS, TIME_FIELD, streams_of
from .entries import to_time
from .errors import Refused, UnexpectedAnswer, visible

GROUPS_MAX = 10_000
GROUP_BYTES_MAX = 4 * 1024 * 1024
_NOTES_MAX = 100
_COUNTS = ("results", "events", "erased", "lost", "unreadable", "untimed", "zoneless", "early", "ahead")


class FieldCount(NamedTuple):
    """In how many events a field of the query is."""

    name: str
    events: int
    objects: int
    """Events that have texts only below it, such as `user.id` for `user`. For a role: events that lack it."""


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
    """Events whose time has no zone, and counted as UTC."""
    early: int
    """Undecided versions that were appended over a day before the period began."""
    ahead: int
    """Events whose time is over a day after their appending. An early version could match only with such a time."""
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
    open: tuple[str, ...]
    """Why a result may be missing: `unproved` (always), `partial`, `empty`, `missing_field`, `undecided`."""
    streams: tuple[Mapping[str, Any], ...] | None = field(default=None, hash=False)
    """With `described`: the descriptions that the query uses, as in docs/format-results.md. `None` before the first page."""


def _count(source: object, name: str) -> int:
    found = member(source, name, int)
    if found < 0:
        raise UnexpectedAnswer(f"{name} is a count, found {found}")
    return found


class Tally:
    """Sums the counts of all pages. Each page must begin where the previous page ended."""

    def __init__(self, prefix: str, has_groups: bool, is_continued: bool = False, is_described: bool = False) -> None:
        self._is_described = is_described
        self._streams: tuple[Json, ...] | None = None
        self._is_continued = is_continued  # the query began at a cursor, so earlier pages are not counted
        self.is_whole = False
        self.progress = (0, 0)
        self._prefix, self._is_empty = prefix, False
        self._scope: tuple[int, int | None, int | None] | None = None
        self._counts: Counter[str] = Counter()
        self._fields: list[FieldCount] = []
        self._notes: list[str] = []
        self._groups: Counter[str] | None = Counter() if has_groups else None

    @property
    def tree_size(self) -> int | None:
        return self._scope and self._scope[0]

    def add(self, page: Json) -> None:
        """Takes all of the page, or nothing."""
        counts, progress, following = member(page, "counts", dict), member(page, "progress", dict), page.get("next")
        scope = _count(page, "tree_size"), number(page, "from_ms"), number(page, "until_ms")
        done, total = _count(progress, "done"), _count(progress, "total")
        added = {name: _count(counts, name) for name in _COUNTS}
        fields = [
            FieldCount(member(one, "name", str), _count(one, "events"), _count(one, "objects"))
            for one in member(counts, "fields", list)
        ]
        notes = [visible(str(note)) for note in member(page, "notes", list)] if "notes" in page else []
        streams = streams_of(page, self._is_described)
        if self._scope:
            if streams != self._streams:
                raise UnexpectedAnswer("a page has other descriptions than the first")
            if scope != self._scope or [one.name for one in fields] != [one.name for one in self._fields]:
                raise UnexpectedAnswer("a page has another tree size, period or fields than the first")
            pairs = zip(fields, self._fields, strict=True)
            fields = [FieldCount(new.name, new.events + old.events, new.objects + old.objects) for new, old in pairs]
        # So a query has no more pages than the ledger has entries.
        if following is not None and not (isinstance(following, str) and self.progress[0] < done <= scope[0]):
            raise UnexpectedAnswer(f"a page does not lead to a next one: {done} leaves are done, after {self.progress[0]}")
        if self._groups is not None:
            groups = member(page, "groups", dict)
            added["without"] = _count(groups, "without")
            self._groups = _joined(self._groups, member(groups, "values", list))
        self._counts.update(added)
        self._notes = list(dict.fromkeys(self._notes + notes))[:_NOTES_MAX]
        self._streams = streams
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
        counts, (tree_size, from_ms, until_ms) = self._counts, self._scope or (None, None, None)
        missing = tuple(one.name for one in self._fields if self._is_missing(one))
        reasons = {
            "unproved": True,
            "partial": self._is_continued or not self.is_whole,
            "empty": self._is_empty,
            "missing_field": bool(missing),
            "undecided": any(counts[name] for name in ("erased", "lost", "unreadable", "untimed")),
        }
        return QuerySummary(
            **{name: counts[name] for name in (*_COUNTS, "without")},
            fields=tuple(self._fields),
            missing_fields=missing,
            groups=None if self._groups is None else dict(sorted(self._groups.items(), key=lambda pair: (-pair[1], pair[0]))),
            tree_size=tree_size,
            from_time=None if from_ms is None else to_time(from_ms),
            until=None if until_ms is None else to_time(until_ms),
            open=tuple(name for name, applies in reasons.items() if applies),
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


def _joined(before: Counter[str], values: list[Json]) -> Counter[str]:
    groups = before.copy()
    for one in values:
        groups[member(one, "value", str)] += _count(one, "count")
    length = sum(len(value.encode(errors="replace")) for value in groups)
    if len(groups) > GROUPS_MAX or length > GROUP_BYTES_MAX:
        # A node refuses in the same way if one page has so many.
        detail = f"count_by takes a field with up to 10,000 values of 4 MiB in all, found {len(groups)} of {length} bytes"
        raise Refused("invalid_argument", 400, detail, "narrow the filter or the period, or count by another field")
    return groups
