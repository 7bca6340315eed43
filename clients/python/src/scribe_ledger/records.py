"""The records that errors carry. This module imports no other, so that `errors` can import it."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_TIME_MAX = 253_402_300_799_999  # the end of the year 9999, where datetime ends


def to_time(ms: int) -> datetime:
    return EPOCH + timedelta(milliseconds=min(max(ms, 0), _TIME_MAX))


@dataclass(frozen=True, kw_only=True, slots=True)
class Erasure:
    """An erasure entry that is in the ledger: this is proved. What its action does not use is `None`."""

    index: int
    timestamp_ms: int
    author: str
    action: str
    """`erase`, `hold`, `retain`, `guard`, `end`, `done` or `allow`."""
    requested: bool
    """It is only a request, and has no effect."""
    start: bytes
    """The first key of its range."""
    end: bytes | None
    """The first key after its range."""
    reference: str
    basis: int | None
    """The request that it confirms, or the rule of retention that it follows."""
    ground: str | None = None
    below: int | None = None
    """It erases puts below this index. Or it reports the erasures below it as done."""
    only_index: int | None = None
    age_ms: int | None = None
    second_author: bool | None = None
    ends: int | None = None
    principal: int | None = None
    in_archive: str | None = None
    receipt: str = field(default="", repr=False, compare=False)
    """Keep it: it proves the same to anyone, offline."""

    def covers(self, key: bytes, index: int) -> bool:
        """Whether it erases the value of a put with this key and index."""
        in_range = self.start <= key and (self.end is None or key < self.end)
        is_reached = index < (self.below or 0) and self.only_index in (None, index)
        return self.action == "erase" and not self.requested and in_range and is_reached


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Entry:
    """One version of a key."""

    key_bytes: bytes
    index: int
    kind: str
    """`put`, or `delete`; for receipts of the ledger's own entries also `system`."""
    timestamp_ms: int

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r} index={self.index} kind={self.kind} time={self.time.isoformat()}>"

    @property
    def key(self) -> str:
        """The key as text. Bytes that are not UTF-8 become surrogates, as in file names from `os.listdir`."""
        return self.key_bytes.decode("utf-8", "surrogateescape")

    @property
    def time(self) -> datetime:
        """When it was appended, by the ledger's clock."""
        return to_time(self.timestamp_ms)

    @property
    def deleted(self) -> bool:
        """Whether this entry deletes the key. Its value is then empty."""
        return self.kind == "delete"


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Included(Entry):
    """A version that is in the ledger: this is proved. It need not be the key's latest version."""

    author: str
    """Who wrote it, by the ledger's word: `p3` is the principal with this id."""
    previous: int | None
    """Index of the key's previous version, if the write had a condition and there was one."""
    leaf_hash: str
    tree_size: int = field(compare=False)
    """Size of the signed tree that it was verified against."""
    origin: str
    receipt: str = field(compare=False)
    """Keep it: it proves the same to anyone, offline."""
    erasure: Erasure | None = field(default=None, compare=False)
    """In a history: the entry that erased the value. This is proved, too."""


@dataclass(frozen=True, kw_only=True)
class WaitingRequests:
    """One author's requests under one reference. All can be confirmed from `ready_ms` on."""

    author: str
    first: int
    values: int
    places: tuple[str, ...]
    ready_ms: int


@dataclass(frozen=True, kw_only=True)
class OrderStatus:
    """How far an order is, by the node's word. docs/api.md describes the fields."""

    reference: str
    tree_size: int
    state: str
    """`requested`, `unfinished`, `open`, `cancelled`, `in_force`, `done` or `none`."""
    values: int
    newest: int | None
    began_ms: int | None
    places: tuple[str, ...]
    waiting: tuple[WaitingRequests, ...]
    cancelled_values: int
    partial: bool
    held_values: int = 0
    """The values that holds keep from the order."""
    released_values: int = 0
    """The values that holds no longer keep. `forget` erases them, and needs only the reference."""
