"""The proof that comes along with a write or a read. Nothing in it counts before it is verified as any other receipt."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

from .answers import load, member
from .errors import UnexpectedAnswer
from .steps import Answer


class Along(NamedTuple):
    receipts: list[Any]
    sizes: tuple[int, int] | None
    """The smaller and the larger tree size, between which `hashes` is the consistency proof."""
    hashes: list[Any]


def along(proof: object) -> Along | None:
    """Reads the member `proof` of a response. A node that could not generate it sends none."""
    if proof is None:
        return None
    receipts = member(proof, "receipts", list)
    link = proof.get("consistency") if isinstance(proof, dict) else None
    if link is None:
        return Along(receipts, None, [])
    return Along(receipts, (member(link, "old_size", int), member(link, "new_size", int)), member(link, "hashes", list))


def split_value(answer: Answer) -> tuple[Along | None, bytes]:
    """The proof at the beginning of a read's body, and the value behind it."""
    length = answer.headers.get("scribe-proof-length")
    if length is None:
        return None, answer.body
    proof = load(answer.body[: int(length)]) if re.fullmatch("[0-9]{1,9}", length) else None
    if proof is None:
        raise UnexpectedAnswer("the proof before the value cannot be read")
    return along(proof), answer.body[int(length) :]
