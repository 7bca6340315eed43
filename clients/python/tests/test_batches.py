"""Receipts that are verified one after another share work, and get the verdicts that they would get alone."""

from __future__ import annotations

import dataclasses
import pickle
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import Node
from scribe_ledger.answers import load_lines
from scribe_ledger.trust import Trust
from scribe_ledger.verify import Verifier, verify


def verdict(run: Callable[[str], Any], receipt: str) -> object:
    try:
        return run(receipt)
    except scribe.VerificationFailed as error:
        return error.step


def forgeries(receipt: str, other: str) -> Iterator[str]:
    head, note = receipt.split("\n\n", 1)
    lines, (other_head, other_note) = head.split("\n"), other.split("\n\n", 1)
    other_lines = other_head.split("\n")
    changed = [[*lines, lines[-1]], [*lines[:3], *other_lines[3:]], [*other_lines[:3], *lines[3:]]]
    changed += [[*lines[:2], f"index {index}", *lines[3:]] for index in range(34)]
    changed += [[lines[0], other_lines[1], *lines[2:]]]
    for at in range(3, len(lines)):
        flipped = b64encode(b64decode(lines[at])[::-1]).decode()
        changed += [[*lines[:at], *instead, *lines[at + 1 :]] for instead in ([], [flipped], [lines[at] + " "])]
    yield from ("\n".join(forged) + "\n\n" + note for forged in changed)
    yield f"{head}\n\n{other_note}"
    signature = note.split("\n")[4]
    yield receipt.replace(signature, signature[:-9] + "AAAAAAAA=")


def test_a_receipt_after_another(node: Node) -> None:
    """[PROOF-1] whatever came before it, a true or forged receipt has the verdict that it has alone"""
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        # Two checkpoints, of trees whose right edges are not full.
        receipts = [entry.receipt for count in (4, 14) for entry in ledger.append("log", range(count))]
    trust = Trust(node.vkey)
    verifier, steps = Verifier(trust), set()
    for before, receipt in product(receipts, repeat=2):
        for text in (receipt, *forgeries(receipt, before)):
            verifier.verify(before)
            found = verdict(verifier.verify, text)
            assert found == verdict(partial(verify, trust=trust), text)
            steps.add(found if isinstance(found, str) else "valid")
    assert steps == {"valid", "receipt", "inclusion", "signature"}


def test_results_are_ordinary_records(ledger: Any) -> None:
    """They are filled without their constructor, and share no dictionary."""
    first, second = ledger.append("log", ["a", "b"], metadata={"by": "me"})
    for record, kind in (first, scribe.IncludedValue), (next(ledger.history("log")), scribe.Included):
        assert type(record) is kind
        assert record == dataclasses.replace(record) == pickle.loads(pickle.dumps(record))
        with pytest.raises(dataclasses.FrozenInstanceError):
            record.index = 0
    first.metadata.clear()
    assert second.metadata == ledger.get("log").metadata == {"by": "me"}


def test_a_damaged_line_leaves_the_others() -> None:
    assert load_lines(b'{"a":1}\n\n2\n') == [{"a": 1}, 2]
    assert load_lines(b'{"a":1}\n{"a":') == [{"a": 1}, None]
    assert load_lines(b"1,2\n3\n") == [None, 3]
