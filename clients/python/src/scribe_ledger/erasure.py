"""Reads erasure entries, and decides which puts they cover. The format is in docs/format-erasure.md. No input or output."""

from __future__ import annotations

import re
import struct

from .errors import NeedsNewerVersion, VerificationFailed
from .notes import check
from .records import Erasure as Erasure
from .verify import Leaf, Proof

ACTIONS = ("erase", "hold", "retain", "guard", "end", "done", "allow")
GROUNDS = ("request", "mistake", "retention", "lost", "again")
IN_ARCHIVE = ("none", "replaced", "may_keep_versions")
REFERENCE = "[A-Za-z0-9._-]{0,64}"

_FIXED = struct.Struct(">BBBBQQQQH")


def parse_erasure(leaf: Leaf, index: int, receipt: str = "") -> Erasure:
    """Raises `ValueError` with the rule that the leaf breaks."""
    body, start = leaf.body, leaf.key
    check(leaf.subtype == 5, "it is of another kind")
    if body[:1] > b"\1":
        raise NeedsNewerVersion("erasure", f"erasure entry {index} is in the ledger, but of a later format", receipt)
    check(len(body) > _FIXED.size, "it is cut short")
    version, number, detail, requested, first, below, basis, age_ms, length = _FIXED.unpack_from(body)
    end, rest = body[_FIXED.size : _FIXED.size + length], body[_FIXED.size + length :]
    check(rest and rest[0] == len(rest) - 1, "it is cut short, or more follows it")
    check(version == 1 and 1 <= number <= len(ACTIONS) and requested <= 1, "it has an unknown version or action")
    check(re.fullmatch(REFERENCE.encode(), rest[1:]), "its reference is malformed")
    check(not end or (start < end and length <= 1025), "its range ends before it begins, or is too long")
    check(not basis or (basis < index and not requested), "its basis is not earlier, or it is a request")
    action, is_plain, has_keys = ACTIONS[number - 1], not (requested or basis), start or end
    fits = {
        "erase": start and 1 <= detail <= len(GROUNDS) and 2 <= below <= index and first in (0, below - 1) and not age_ms,
        "hold": is_plain and not (detail or first or below),
        "retain": start and age_ms and not (detail or first or below),
        "guard": detail <= 1 and not (has_keys or first or below),
        "end": first < index and not (has_keys or detail or below or age_ms),
        "done": is_plain and detail < len(IN_ARCHIVE) and below <= index and not (has_keys or first or age_ms),
        "allow": is_plain and first < index and not (detail or below or age_ms),
    }
    check(fits[action], f"it has a field that the action {action} does not allow")
    return Erasure(
        index=index,
        timestamp_ms=leaf.timestamp_ms,
        author=leaf.author.decode("utf-8", "backslashreplace"),
        action=action,
        requested=requested == 1,
        start=start,
        end=end or None,
        reference=rest[1:].decode(),
        basis=basis or None,
        ground=GROUNDS[detail - 1] if action == "erase" else None,
        below=below if action in ("erase", "done") else None,
        only_index=first if action == "erase" and first else None,
        age_ms=age_ms if action in ("hold", "retain", "guard") else None,
        second_author=detail == 1 if action == "guard" else None,
        ends=first if action == "end" else None,
        principal=first if action == "allow" else None,
        in_archive=IN_ARCHIVE[detail] if action == "done" else None,
        receipt=receipt,
    )


def erasure_of(proof: Proof, step: str = "erasure") -> Erasure:
    """The erasure entry that a verified receipt shows."""
    try:
        return parse_erasure(proof.leaf, proof.leaf_index, proof.text)
    except ValueError as error:
        raise VerificationFailed(step, f"entry {proof.leaf_index} is no erasure entry: {error}", proof.text) from None


def check_covers(erasure: Erasure, leaf: Leaf, index: int, step: str = "erasure") -> None:
    """Tells erasure from loss."""
    if not (leaf.kind == 1 and erasure.covers(leaf.key, index)):
        raise VerificationFailed(step, f"entry {erasure.index} does not erase entry {index}", erasure.receipt)


def check_done(done: Erasure, erasure: Erasure) -> None:
    if done.action != "done" or (done.below or 0) <= erasure.index:
        raise VerificationFailed("erasure", f"entry {done.index} does not report erasure {erasure.index} as done", done.receipt)
