"""A transaction on its way: writes that take effect together, and conditions on other keys."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, Generic, Literal, Self, TypeVar
from uuid import UUID

from .answers import to_json
from .arguments import to_condition, to_metadata
from .entries import Key, Value, Write, key_bytes
from .errors import InvalidArgument
from .sent import Sent, check_idempotency_key

T = TypeVar("T")

OPERATIONS_MAX = 1_024


class Transaction(Generic[T]):
    """Collects operations, and sends nothing before `commit`. A key with a condition may appear only once."""

    def __init__(self, commit: Callable[[bytes, list[Sent], str], T]) -> None:
        self._commit = commit
        self._operations: list[dict[str, Any]] = []
        self._writes: list[tuple[Write, bool, int | None]] = []

    def put(
        self,
        key: Key,
        value: Value,
        *,
        content_type: str = "",
        metadata: Mapping[str, str] | None = None,
        if_absent: bool = False,
        if_index: int | None = None,
    ) -> Self:
        """Appends a version. The options are those of `Ledger.put`."""
        return self._write(
            "put", Write(key, value, content_type=content_type, metadata=to_metadata(metadata)), if_absent, if_index
        )

    def delete(self, key: Key, *, if_index: int | None = None) -> Self:
        """Appends a tombstone."""
        return self._write("delete", Write(key, delete=True), False, if_index)

    def check(self, key: Key, *, if_absent: bool = False, if_index: int | None = None) -> Self:
        """A condition on a key that is not written. It leaves no entry, so that it held is the node's word."""
        if_absent, if_index = to_condition(if_absent, if_index)
        if if_absent == (if_index is not None):
            raise InvalidArgument("a check has one condition: if_absent or if_index")
        self._operations.append({"check": to_json("key", key_bytes(key)) | _condition(if_absent, if_index)})
        return self

    def commit(self, *, idempotency_key: str | UUID | None = None, wait: Literal["published", "archived"] = "published") -> T:
        """Sends all operations. Returns a verified entry for each put and delete, in their order.

        If a condition fails, nothing is written, and `Refused.operation` is the operation's number, from 0.
        """
        if wait not in ("published", "archived"):
            raise InvalidArgument(f'wait is "published" or "archived", found {wait!r}')
        if not self._writes or len(self._operations) > OPERATIONS_MAX:
            found = f"{len(self._operations)} operations and {len(self._writes)} writes"
            raise InvalidArgument(f"a transaction has 1 to {OPERATIONS_MAX} operations, with a put or delete; found {found}")
        writes = [Sent.of(*write) for write in self._writes]
        key = check_idempotency_key(idempotency_key)
        for sent in writes:
            sent.idempotency_key, sent.is_new = key, idempotency_key is None
        return self._commit(json.dumps({"operations": self._operations}, ensure_ascii=False).encode(), writes, wait)

    def _write(self, name: str, write: Write, if_absent: bool, if_index: int | None) -> Self:
        sent = Sent.of(write, if_absent, if_index)
        self._operations.append({name: sent.fields() | _condition(sent.if_absent, sent.if_index)})
        # A copy: the caller may change its buffer or its metadata before the commit.
        value = None if sent.delete else sent.value
        copy = Write(sent.key, value, delete=sent.delete, content_type=sent.content_type, metadata=sent.metadata)
        self._writes.append((copy, if_absent, if_index))
        return self


def _condition(if_absent: bool, if_index: int | None) -> dict[str, Any]:
    return {"if_absent": True} if if_absent else {} if if_index is None else {"if_index": if_index}
