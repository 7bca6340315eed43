"""What a search found, and what it leaves open."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from .evidence import Page, Search
from .field import TIME_END, parse_path, read_field


@dataclass(frozen=True, kw_only=True)
class SearchSummary:
    """The counts of a search. Without `complete`, they are the node's word."""

    results: int = 0
    replaced: int = 0
    """Matches that are no results because only current versions were asked for."""
    unreadable: int = 0
    """Versions that were not searched because they have no readable field, from the period's beginning on."""
    erased: int = 0
    """Likewise, because their value is erased or lost."""
    lost: int | None = None
    """How many of `erased` are lost, if that is known. An evidence file does not tell the two apart."""
    time_field: str | None = None
    """The field whose time counted. Without one, the ledger's time did."""
    untimed: int = 0
    """Results whose time field has no readable time. The ledger's time counted for them."""
    open: tuple[str, ...] = ("unproved",)
    """Why an event may be missing: `unproved`, `empty`, `unreadable`, `erased`, `time`, `period`. See docs/indexes.md."""


def with_open(counts: SearchSummary, search: Search, proved: Page | None) -> SearchSummary:
    has_end = search.until_ms < TIME_END
    reasons = {
        "unproved": proved is None,
        "empty": proved is not None and proved.indexed == 0,
        "unreadable": counts.unreadable > 0,
        "erased": counts.erased > 0,
        "time": counts.time_field is not None and (search.from_ms > 0 or has_end),
        "period": proved is not None and has_end and proved.time_ms < search.until_ms,
    }
    names = tuple(name for name, applies in reasons.items() if applies)
    return replace(counts, lost=counts.lost if counts.erased else 0, open=names)


def finer_ns(value: bytes, time_field: str | None) -> int | None:
    """The nanoseconds that an index cuts off an event's time; `None` if the time field has no readable time."""
    if time_field is None:
        return 0
    path = parse_path(time_field)
    read = read_field(value, path, path)
    if read is None or read[1] is None:
        return None
    digits = re.search(r"\.\d{3}(\d{1,6})", read[0])
    return int(digits[1].ljust(6, "0")) if digits else 0
