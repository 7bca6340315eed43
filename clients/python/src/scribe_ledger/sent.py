"""A write on its way, and its comparison with the entry in the ledger."""

from __future__ import annotations

import json
import math
import re
import secrets
import warnings
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, replace
from json.encoder import encode_basestring
from typing import Any
from uuid import UUID

from .along import Along, along
from .answers import member, to_json
from .arguments import check_names, to_condition, to_flag, to_metadata, to_text, wrong
from .entries import IncludedValue, Key, PutOptions, Value, Write, encode_value, included_value, key_bytes
from .errors import InvalidArgument, ScribeError, VerificationFailed
from .outcome import WriteProgress
from .verify import Proof, encode_metadata

# No ledger can be configured to take longer values. A longer line would end an upload.
VALUE_MAX = 32 * 1024 * 1024
# Escaped text can be six times as long as the value, and then too long for a line.
AS_TEXT_MAX = 1024 * 1024


def check_idempotency_key(key: str | UUID | None) -> str:
    """The caller's key, or a random one."""
    if key is None:
        return secrets.token_hex(16)
    text = to_text(str(key) if isinstance(key, UUID) else key, "an idempotency key")
    if not re.fullmatch("[!-~]{1,255}", text):
        raise wrong("an idempotency key has 1 to 255 visible ASCII characters", key, "pass the id of your request, or a UUID")
    return text


@dataclass(slots=True)
class Sent:
    """A write, and what the node said of it."""

    key: bytes
    value: bytes
    delete: bool
    content_type: str
    metadata: Mapping[str, str]
    idempotency_key: str
    if_absent: bool = False
    if_index: int | None = None
    index: int = -1
    timestamp_ms: int = 0
    leaf_hash: str = ""
    error: ScribeError | None = None
    is_new: bool = True
    """The client made the idempotency key, so no earlier call can have appended the write."""
    is_event: bool = False
    """It is never appended a second time, not even to stay the latest version. In a path, its key is in base64url."""
    may_be_appended: bool = False
    """A put of this event has an unknown outcome, so its upload may replay that put."""
    known: int = 0
    """How many entries the client knew of before the first attempt."""
    replayed: bool = False
    attempts: int = 0
    """How often an upload sent it."""
    came: Along | None = None
    """The proof that came with the acknowledgement."""
    line_start: str = ""
    """The beginning of its line of an upload, once it is known: the key, the content type and the metadata."""

    @staticmethod
    def of_call(call: str, key: Key, value: Value | None, options: Mapping[str, Any]) -> Sent:
        """The write of a `put` or a `delete`."""
        check_names(call, options, PutOptions.__optional_keys__)
        more = dict(options)
        # The README allows None for no condition, but it may also be the index of a key that was not found.
        if more.get("if_index", 0) is None and "if_absent" not in more:
            hint = "also pass if_absent: True for a new key, or False to replace any version"
            warnings.warn(f"if_index=None writes without a condition; hint: {hint}", stacklevel=3)
        condition = more.pop("if_absent", False), more.pop("if_index", None)
        return Sent.of(Write(key, value, delete=call == "delete", **more), *condition)

    @staticmethod
    def of(write: Write, if_absent: bool = False, if_index: int | None = None) -> Sent:
        delete = to_flag(write.delete, "delete")
        if delete == (write.value is not None) or (delete and (write.content_type or write.metadata)):
            raise InvalidArgument("a write has a value, or delete=True and then nothing else")
        value, content_type = (b"", "") if delete else encode_value(write.value)
        if write.content_type not in (None, ""):
            content_type = to_text(write.content_type, "content_type")
        _check_length(value)
        metadata = to_metadata(write.metadata)
        try:
            encode_metadata(content_type, metadata)
        except ValueError as error:
            raise InvalidArgument(str(error)) from None
        key = check_idempotency_key(write.idempotency_key)
        sent = Sent(key_bytes(write.key), value, delete, content_type, metadata, key, *to_condition(if_absent, if_index))
        sent.is_new = write.idempotency_key is None
        return sent

    def next_event(self, value: bytes, idempotency_key: str) -> Sent:
        """An event like this one, whose key, content type and metadata are checked and encoded already."""
        _check_length(value)
        sent = Sent(self.key, value, False, self.content_type, self.metadata, idempotency_key)
        sent.is_new, sent.is_event, sent.line_start = self.is_new, True, self.line_start or self._start_line()
        return sent

    @staticmethod
    def line_of(write: object) -> tuple[Sent, bytes]:
        """For an upload: a write with a wrong argument does not end it."""
        if isinstance(write, Sent):
            return write, write.line()
        try:
            if isinstance(write, tuple) and len(write) == 2:
                write = Write(*write)
            if not isinstance(write, Write):  # text of two letters would unpack, too
                raise InvalidArgument(f"a write is a scribe.Write or a tuple of key and value, found {type(write).__name__}")
            sent = Sent.of(write)
            return sent, sent.line()
        except InvalidArgument as error:
            return Sent(b"", b"", False, "", {}, "", error=error), b""

    def progress(self) -> WriteProgress:
        return WriteProgress(self.idempotency_key or None, not self.is_new, self.index if self.index >= 0 else None)

    def acknowledged(self, result: object) -> None:
        self.index, self.timestamp_ms = member(result, "index", int), member(result, "timestamp_ms", int)
        self.leaf_hash = member(result, "leaf_hash", str)
        self.replayed = isinstance(result, dict) and result.get("replayed") is True
        self.came = along(result.get("proof")) if isinstance(result, dict) else None

    def check_leaf(self, proof: Proof) -> None:
        """Compares the leaf with what was sent. Of an erased value, nothing else is left."""
        leaf = proof.leaf
        if leaf.kind != (2 if self.delete else 1):
            raise _differs("kind", proof)
        if proof.leaf_hash.hex() != self.leaf_hash:
            raise _differs("leaf hash", proof)
        # With `if_absent`, a previous version must be a tombstone; that it is one is not proved.
        if (self.if_absent and leaf.prev == 2**64 - 1) or (self.if_index is not None and leaf.prev != self.if_index + 1):
            raise _differs("condition", proof)
        is_old = self.index < self.known
        if self.is_new and is_old:
            text = f"the node names entry {self.index} as the write, and the ledger had {self.known} entries before it"
            raise VerificationFailed("sent", text, proof.text)

    def check(self, proof: Proof) -> IncludedValue:
        """After `check_leaf`, compares value and metadata with what was sent."""
        found = included_value(proof, self.value)
        # A node may fill in HTTP's default type.
        if found.content_type != self.content_type and (self.content_type or found.content_type != "application/octet-stream"):
            raise _differs("content type", proof)
        if found.metadata != self.metadata:
            raise _differs("metadata", proof)
        proof.check_content(self.value)
        return replace(found, replayed=True) if not self.is_new and (self.index < self.known or self.replayed) else found

    def fields(self) -> dict[str, Any]:
        """Key, value and metadata, as uploads and transactions take them."""
        return self._fields_but_value() | self._value_field()

    def _value_field(self) -> dict[str, str]:
        if len(self.value) > AS_TEXT_MAX:
            return {"value_base64": b64encode(self.value).decode()}
        return {} if self.delete else to_json("value", self.value)

    def _fields_but_value(self) -> dict[str, Any]:
        found = to_json("key", self.key)
        if self.content_type:
            found["content_type"] = self.content_type
        if self.metadata:
            found["metadata"] = self.metadata
        return found

    def _start_line(self) -> str:
        fields = self._fields_but_value() | ({"delete": True} if self.delete else {})
        self.line_start = json.dumps(fields, ensure_ascii=False, separators=(",", ":")).removesuffix("}")
        return self.line_start

    def line(self) -> bytes:
        """The write as a line of a bulk upload."""
        start = self.line_start or self._start_line()
        value = ""
        for name, text in self._value_field().items():
            value = f',"{name}":{encode_basestring(text)}'
        return f'{start}{value},"idempotency_key":{encode_basestring(self.idempotency_key)}}}\n'.encode()


def _check_length(value: bytes) -> None:
    if len(value) > VALUE_MAX:
        raise InvalidArgument(f"a value has {VALUE_MAX} bytes at most, found {len(value)}")


def _differs(what: str, proof: Proof) -> VerificationFailed:
    return VerificationFailed("sent", f"the entry in the ledger has another {what} than the write", proof.text)


def reopen_overtaken(writes: list[Sent]) -> list[tuple[Sent, bytes]]:
    """The lines that must be appended once more, so that the last version of each key stays the latest.

    A node may refuse a line, append later ones, and lose its response. The next attempt appends the refused line after them.
    """
    newest: dict[bytes, float] = {}
    lines = []
    for sent in writes:
        if not sent.is_new or sent.is_event or sent.index < 0:
            continue
        if sent.index < newest.get(sent.key, 0):
            newest[sent.key], sent.index, sent.idempotency_key = math.inf, -1, check_idempotency_key(None)
            lines.append((sent, sent.line()))
        else:
            newest[sent.key] = sent.index
    return lines
