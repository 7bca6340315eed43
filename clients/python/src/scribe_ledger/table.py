"""Reads the whole ledger, and proves it as a whole."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable
from typing import NamedTuple

from .answers import json_bytes, json_object, member, number
from .core import PAGE, Core, get
from .entries import Key, prefix_bytes
from .erasure import Erasure, check_covers
from .errors import NeedsNewerVersion, UnexpectedAnswer, VerificationFailed, visible
from .notes import hashed
from .steps import Emit, Steps
from .verify import Tree, commitment, encode_metadata, parse_leaf


class Row(NamedTuple):
    """An entry of a table. It is proved when the root hash over all leaves is compared."""

    leaf_index: int
    leaf_hash: str
    key: bytes
    kind: str
    timestamp_ms: int
    author: str
    content_type: str
    metadata: dict[str, str]
    value: bytes | None
    ground: str | None = None


def check_row(view: object, tree: Tree, erasure: Erasure | None = None) -> Row | None:
    """Adds an entry's leaf to the tree. Key, time and author are the leaf's own, the rest is what the leaf commits to."""
    index = tree.size
    try:
        leaf_bytes = b64decode(member(view, "leaf_base64", str))
        leaf = parse_leaf(leaf_bytes)
    except ValueError as error:
        raise VerificationFailed("receipt", f"entry {index} is malformed: {visible(error)}") from None
    leaf_hash = hashed(b"\0", leaf_bytes)
    tree.add(leaf_hash)
    if leaf is None:
        raise NeedsNewerVersion("later", f"entry {index} is in the ledger, but of a later format", index=index)
    if leaf.kind == 3:
        return None
    author = leaf.author.decode("utf-8", "backslashreplace")
    if erasure:
        check_covers(erasure, leaf, index)
        return Row(index, leaf_hash.hex(), leaf.key, "erased", leaf.timestamp_ms, author, "", {}, None, erasure.ground)
    assert isinstance(view, dict)
    content_type, metadata = view.get("content_type") or "", view.get("metadata") or {}
    value = json_bytes(view, "value") if leaf.kind == 1 else b""
    try:
        salt = b64decode(member(view, "salt_base64", str))
        fits = commitment(salt, encode_metadata(content_type, metadata), value or b"") == leaf.commitment
    except (ValueError, TypeError, AttributeError):
        fits = False
    if not fits:
        raise VerificationFailed("value", f"entry {index} has another value or metadata than its leaf commits to")
    if leaf.kind == 2:
        return Row(index, leaf_hash.hex(), leaf.key, "delete", leaf.timestamp_ms, author, "", {}, None)
    return Row(index, leaf_hash.hex(), leaf.key, "put", leaf.timestamp_ms, author, content_type, metadata, value or b"")


def read_table(core: Core, prefix: Key, progress: Callable[[int, int | None], object] | None) -> Steps[None]:
    """Emits the note of a verified checkpoint, then lists of rows, and ends if all leaves give its root hash."""
    note, begin = (yield from core.read_checkpoint()), prefix_bytes(prefix) or b""
    yield Emit(note)
    tree, later = Tree(), None
    while tree.size < note.size:
        limit = min(PAGE, note.size - tree.size)
        call = get("/v1/entries", {"from": tree.size, "limit": limit, "raw": "true"})
        page = yield from core.send(call, lambda answer: member(json_object(answer), "entries", list))
        if not 0 < len(page) <= limit:
            raise UnexpectedAnswer(f"{limit} entries were asked for, found {len(page)}")
        rows = []
        for view in page:
            by = number(view, "erased_by") if isinstance(view, dict) else None
            erasure = None if by is None else (yield from core.erasure(by))
            try:
                row = check_row(view, tree, erasure)
            except NeedsNewerVersion as error:  # true only if the root hash proves the leaf
                row, later = None, later or error
            if row and row.key.startswith(begin):
                rows.append(row)
        yield Emit(rows)
        if progress:
            progress(tree.size, note.size)
    if tree.root() != note.root:
        text = "the entries do not give the signed root hash: some are wrong, missing or in another order"
        raise VerificationFailed("inclusion", text, note.text)
    if later:
        raise later
