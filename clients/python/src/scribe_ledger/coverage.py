"""What each log of a described query had in the period: its counts, its days with events, and its longest silence."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from typing import NamedTuple

from .answers import Json, count_of, member
from .described import ROLES
from .errors import UnexpectedAnswer, visible
from .field import TIME_END

_UNITS = ("day", "month", "none")
_COUNTS = ("results", "events", "untimed", "erased", "gaps", "others")
# The days or months of all logs together.
_CALENDAR_MAX = 100_000
_DAY_MS = 86_400_000
_EPOCH = date(1970, 1, 1)

Runs = tuple[tuple[int, int], ...]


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
    runs: Runs = ()
    """When it had events: the first day or month of each run, counted from January 1970, and the run's length."""
    silence: Silence | None = None
    """The longest silence in the period. `None` if there is none, and while the summary is `partial`."""


@dataclass(frozen=True, kw_only=True)
class Coverage:
    """One log for each description, including those without any event."""

    unit: str
    """The unit of `runs` and `silence`: `day`, or for very many logs and days `month`, or else `none`."""
    logs: tuple[LogCoverage, ...]


def _month_of(day: int) -> int:
    # The calendar repeats after 400 years, and Python has no dates after 9999.
    cycles, rest = divmod(day, 146_097)
    found = _EPOCH + timedelta(rest)
    return (cycles * 400 + found.year - 1970) * 12 + found.month - 1


def _number_at(ms: int, unit: str) -> int:
    return ms // _DAY_MS if unit == "day" else _month_of(ms // _DAY_MS)


def _united(runs: Iterable[tuple[int, int]]) -> Runs:
    united: list[tuple[int, int]] = []
    for first, length in sorted(runs):
        if united and first <= sum(united[-1]):
            start, before = united.pop()
            first, length = start, max(before, first + length - start)
        united.append((first, length))
    return tuple(united)


def _length(coverage: Coverage) -> int:
    return sum(length for log in coverage.logs for _, length in log.runs)


def _in_unit(coverage: Coverage, unit: str) -> Coverage:
    """`unit` is no finer than that of the coverage."""
    if unit == coverage.unit:
        return coverage

    def coarsened(runs: Runs) -> Runs:
        months = ((_month_of(first), _month_of(first + length - 1)) for first, length in runs)
        return () if unit == "none" else _united((first, last + 1 - first) for first, last in months)

    return Coverage(unit=unit, logs=tuple(replace(log, runs=coarsened(log.runs)) for log in coverage.logs))


def _read_log(log: Json, unit: str) -> LogCoverage:
    runs, end, last = member(log, "runs", list), 0, -1 if unit == "none" else _number_at(TIME_END, unit)
    for run in runs:
        is_pair = isinstance(run, list) and [type(number) for number in run] == [int, int]
        if not (is_pair and end <= run[0] < sum(run) <= last):
            raise UnexpectedAnswer(f"the coverage of a page has an invalid run: {visible(repr(run))}")
        end = sum(run)
    return LogCoverage(
        keys=member(log, "keys", str),
        **{name: count_of(log, name) for name in _COUNTS},  # type: ignore[arg-type]
        lacking={role: count_of(log.get("lacking"), role) for role in ROLES},
        runs=tuple((first, length) for first, length in runs),
    )


def no_coverage(streams: Iterable[Json]) -> Coverage:
    """The coverage before the first page."""
    names = sorted(stream["keys"] for stream in streams if not stream.get("ignore"))
    return Coverage(unit="day", logs=tuple(LogCoverage(keys=keys) for keys in names))


def add_coverage(before: Coverage, page: Json) -> Coverage:
    found = member(page, "coverage", dict)
    if (unit := member(found, "unit", str)) not in _UNITS:
        raise UnexpectedAnswer(f"the coverage of a page has an unknown unit: {visible(unit)}")
    added = Coverage(unit=unit, logs=tuple(_read_log(log, unit) for log in member(found, "logs", list)))
    if _length(added) > _CALENDAR_MAX:
        raise UnexpectedAnswer(f"the coverage of a page is limited to {_CALENDAR_MAX} {unit}s, found {_length(added)}")
    unit = max(unit, before.unit, key=_UNITS.index)
    logs = {log.keys: log for log in _in_unit(before, unit).logs}
    for log in _in_unit(added, unit).logs:
        if (old := logs.get(log.keys)) is None:
            raise UnexpectedAnswer(f"the coverage of a page has a log without a description: {visible(log.keys)}")
        logs[log.keys] = replace(
            log,
            **{name: getattr(old, name) + getattr(log, name) for name in _COUNTS},
            lacking={role: old.lacking[role] + log.lacking[role] for role in ROLES},
            runs=_united(old.runs + log.runs),
        )
    coverage = Coverage(unit=unit, logs=tuple(logs.values()))
    while _length(coverage) > _CALENDAR_MAX:
        coverage = _in_unit(coverage, _UNITS[_UNITS.index(coverage.unit) + 1])
    return coverage


def with_silences(coverage: Coverage, from_ms: int | None, end_ms: int) -> Coverage:
    """Adds each log's longest silence among the days or months that lie wholly between these times."""
    if (unit := coverage.unit) == "none":
        return coverage
    end = _number_at(end_ms, unit)

    def silence(runs: Runs) -> Silence | None:
        start = _number_at(from_ms - 1, unit) + 1 if from_ms is not None else runs[0][0] if runs else end
        first = longest = 0
        for following, length in (*runs, (end, 0)):
            if min(following, end) - start > longest:
                first, longest = start, min(following, end) - start
            start = max(start, following + length)
        day = _EPOCH + timedelta(first) if unit == "day" else date(1970 + first // 12, first % 12 + 1, 1)
        return Silence(day, longest) if longest else None

    return replace(coverage, logs=tuple(replace(log, silence=silence(log.runs)) for log in coverage.logs))
