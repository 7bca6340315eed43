"""What the client returns, and what it is given to write."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field, fields
from operator import attrgetter
from typing import Any, Generic, SupportsBytes, TypedDict, TypeVar
from uuid import UUID

from .arguments import buffer_of, json_value, wrong
from .erasure import Erasure, check_covers, check_done, erasure_of
from .errors import Erased, InvalidArgument, VerificationFailed
from .records import EPOCH as EPOCH
from .records import Entry as Entry
from .records import Included as Included
from .records import to_time as to_time
from .trust import Trust
from .verify import KINDS, NOT_ASSERTED, Proof, parse_metadata, restore, verify

Key = str | bytes
Value = str | bytes | Mapping[str, Any] | list[Any] | tuple[Any, ...] | int | float
"""What is neither text nor bytes is stored as JSON."""
T = TypeVar("T")


def key_bytes(key: Key) -> bytes:
    """A key as bytes. Text from `Entry.key` gives the same bytes again."""
    if isinstance(key, str):
        try:
            found = key.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError:
            raise wrong("a key has no lone surrogates", key, "pass bytes") from None
    elif isinstance(key, bytes | bytearray | SupportsBytes) or ((view := buffer_of(key)) and view.itemsize == 1):
        found = bytes(key)
    else:
        raise wrong("a key is text or bytes", key, 'write an id as text, such as f"orders/{id}"')
    if not 1 <= len(found) <= 1024:
        raise InvalidArgument(f"a key has 1 to 1024 bytes, found {len(found)}")
    return found


def prefix_bytes(prefix: Key | None) -> bytes | None:
    return None if prefix in (None, "", b"") else key_bytes(prefix)


def encode_value(value: object) -> tuple[bytes, str]:
    """The bytes of a value, and its content type unless the caller names one."""
    if isinstance(value, str):
        try:
            return value.encode(), ""
        except UnicodeEncodeError:
            raise wrong("a value has no lone surrogates", value, "pass bytes") from None
    if type(value) is bytes:
        return value, ""
    view = buffer_of(value)
    return (json_value(value), "application/json") if view is None else (bytes(view), "")


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Unverified(Entry):
    """What the node says, without a proof."""

    value: bytes | None
    """`None` where the node left it out: in a history, for large values of a watch, and if it is erased."""
    content_type: str
    metadata: Mapping[str, str] = field(hash=False)
    author: str = field(default="", compare=False)
    """Empty where the node does not say it."""
    erased_by: int | None = None
    """The index of the entry that erased the value."""
    lost: bool = False
    """That entry records a loss, and no order to erase."""

    @property
    def text(self) -> str | None:
        return None if self.value is None else self.value.decode()

    def json(self) -> Any:
        """The value, parsed as JSON. `ValueError` if there is no value, or if it is not JSON."""
        return load_value(self.index, self.value)


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class IncludedValue(Included):
    """A version that is in the ledger, with its value: both are proved. It need not be the key's latest version."""

    value: bytes
    content_type: str
    metadata: Mapping[str, str] = field(hash=False)
    replayed: bool = field(default=False, compare=False)
    """Of a write with your idempotency key: an earlier call appended it, so newer versions may exist."""

    @property
    def text(self) -> str:
        """The value as text. `UnicodeDecodeError` if it is not UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """The value, parsed as JSON. `ValueError` if there is no value, or if it is not JSON."""
        return load_value(self.index, self.value)

    def save(self, path: str | os.PathLike[str]) -> None:
        """Writes the value to `path`, and its receipt to `path.tlog-proof`.

        `scribe verify PATH.tlog-proof --value PATH --vkey ledger.vkey` verifies both.
        The receipt shows the metadata to its reader.
        """
        save_with_receipt(path, self.value, self.receipt)


def load_value(index: int, value: bytes | None) -> Any:
    """An erased value must not look like JSON's null."""
    if value is None:
        raise InvalidArgument(f"entry {index} has no value here; hint: check whether it is erased")
    return json.loads(value)


def save_with_receipt(path: str | os.PathLike[str], value: bytes, receipt: str) -> None:
    with open(path, "wb") as file:
        file.write(value)
    with open(os.fspath(path) + ".tlog-proof", "w", encoding="utf-8", newline="\n") as file:
        file.write(receipt)


def _unfrozen(record: type[Included]) -> type:
    """A subclass whose fields can be assigned.

    The constructor of a frozen dataclass calls `object.__setattr__` for each field, which takes longer than all the hashes
    of a receipt. So a record is filled as this subclass, and then gets its own class.
    """
    return type(
        record.__name__, (record,), {"__slots__": (), "__setattr__": object.__setattr__, "__delattr__": object.__delattr__}
    )


_UNFROZEN = {record: _unfrozen(record) for record in (Included, IncludedValue)}


def _draft(record: type[Included], proof: Proof, erasure: Erasure | None = None) -> Any:
    """An unfrozen record with the fields of `Included`."""
    found: Any = object.__new__(_UNFROZEN[record])
    leaf, note = proof.leaf, proof.note
    found.key_bytes = leaf.key
    found.index = proof.leaf_index
    found.kind = KINDS[leaf.kind]
    found.timestamp_ms = leaf.timestamp_ms
    found.author = leaf.author.decode("utf-8", "backslashreplace")
    found.previous = None if leaf.prev == 0 or leaf.prev == NOT_ASSERTED else leaf.prev - 1
    found.leaf_hash = proof.leaf_hash.hex()
    found.tree_size = note.size
    found.origin = note.origin
    found.receipt = proof.text
    found.erasure = erasure
    return found


def included(proof: Proof, erasure: Erasure | None = None) -> Included:
    found: Included = _draft(Included, proof, erasure)
    found.__class__ = Included
    return found


def erased(proof: Proof, erasure: Erasure) -> Erased:
    """The only place that makes this error: after the erasure is seen to cover the entry."""
    check_covers(erasure, proof.leaf, proof.leaf_index)
    return Erased(included(proof, erasure), erasure)


def included_value(proof: Proof, value: bytes) -> IncludedValue:
    """The caller has checked the value: then the metadata is proved, too."""
    found = _draft(IncludedValue, proof)
    found.value, found.replayed = value, False
    found.content_type, found.metadata = parse_metadata(proof.metadata or b"\0\0")
    found.__class__ = IncludedValue
    return found  # type: ignore[no-any-return]


_VALUE_MEMBERS = [each.name for each in fields(IncludedValue) if each.name != "replayed"]
_get_value_members = attrgetter(*_VALUE_MEMBERS)


def value_members(proof: Proof, value: bytes) -> dict[str, Any]:
    """The fields of `included_value`, for a record of another class."""
    return dict(zip(_VALUE_MEMBERS, _get_value_members(included_value(proof, value)), strict=True))


def verify_receipt(receipt: str | bytes, trust: str, *, key: Key | None = None, value: Value | None = None) -> Included:
    """Verifies a receipt offline. `trust` is a verifier key or a policy. With `value` the result is an `IncludedValue`."""
    return check_receipt(receipt, Trust(trust), key, value)[1]


def verify_erasure(receipt: str | bytes, erasure: str | bytes, trust: str, *, done: str | bytes | None = None) -> Included:
    """Verifies offline that the entry of `receipt` was erased by that of `erasure`, and that `done` reports it carried out."""
    trusted = Trust(trust)
    put, order, *reports = (verify(restore(text), trusted) for text in (receipt, erasure, done) if text is not None)
    if any(other.note.origin != put.note.origin for other in (order, *reports)):
        raise VerificationFailed("origin", "the receipts are of different ledgers")
    found = erased(put, erasure_of(order))
    for report in reports:
        check_done(erasure_of(report), found.erasure)
    return found.entry


def check_receipt(receipt: str | bytes, trust: Trust, key: Key | None, value: Value | None) -> tuple[Proof, Included]:
    proof = verify(restore(receipt), trust)
    if key is not None:
        proof.check_key(key_bytes(key))
    if value is None:
        return proof, included(proof)
    data = encode_value(value)[0]
    proof.check_value(data)
    return proof, included_value(proof, data)


@dataclass(frozen=True, kw_only=True)
class Latest:
    """The latest version of a key, proved, as of a number of entries. Newer entries are not considered."""

    as_of: int
    version: IncludedValue | None
    """`None` if the key has no value: it never had one, or was deleted."""
    deleted: Included | None
    """The entry that deleted the key, if one did."""
    answer: str = field(repr=False)
    """Keep it: `scribe verify` checks it offline."""


@dataclass(frozen=True, kw_only=True)
class Keys:
    """All keys with a value, in byte order, proved complete as of a number of entries."""

    as_of: int
    keys: tuple[str, ...]
    answers: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """Keep them: `scribe verify` checks each offline. A long list has several."""


@dataclass(frozen=True)
class Versions:
    """The indexes of all versions of a key, newest first, proved complete as of a number of entries."""

    as_of: int
    indexes: tuple[int, ...]
    answers: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """Keep them: `scribe verify` checks each offline. A long history has several."""


@dataclass(frozen=True)
class Checkpoint:
    """A verified state of the ledger: its name, number of entries and root hash."""

    origin: str
    size: int
    root: str
    note: str = field(repr=False)
    """The signed text."""


@dataclass(frozen=True)
class Appended(Generic[T]):
    """The node's word that a write is durable on a majority. `verify()` proves it."""

    index: int
    timestamp_ms: int
    leaf_hash: str
    verify: Callable[[], T] = field(repr=False)
    """Waits until a signed checkpoint covers the entry, and verifies it."""


@dataclass(frozen=True)
class Write:
    """One write of `put_many`: a value, or `delete=True`."""

    key: Key
    value: Value | None = None
    _: KW_ONLY
    delete: bool = False
    content_type: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict)
    idempotency_key: str | UUID | None = None
    """Yours, if the program may be started again with the same writes; else random."""


class DeleteOptions(TypedDict, total=False):
    """What `delete` takes besides the key."""

    if_index: int | None
    """Only if the key's newest version has this index. `None` is no condition."""
    idempotency_key: str | UUID | None
    """Yours, if the program may be started again with the same write; else random."""


class PutOptions(DeleteOptions, total=False):
    """What `put` takes besides key and value."""

    content_type: str
    metadata: Mapping[str, str]
    if_absent: bool
    """Only if the key has no value."""
