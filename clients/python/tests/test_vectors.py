"""The vectors that all verifiers share, in testdata/vectors."""

from __future__ import annotations

import json
import subprocess
import sys
from base64 import b64encode
from collections.abc import Callable
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from conftest import VECTORS
from scribe_ledger import VerificationFailed, verify_receipt
from scribe_ledger.answer import HISTORY, LATEST, LIST, Question, verify_answer
from scribe_ledger.judge import judge
from scribe_ledger.notes import Key, Note, check, hashed, signature_fits, unbase64, usable_key
from scribe_ledger.trust import Trust
from scribe_ledger.verify import (
    KINDS,
    Tree,
    check_consistency,
    commitment,
    encode_metadata,
    inclusion_root,
    parse_leaf,
    parse_metadata,
)

Case = dict[str, Any]
hexed = bytes.fromhex


def cases(name: str) -> Any:
    found = json.loads((VECTORS / "vectors" / f"{name}.json").read_text())["cases"]
    assert {case["valid"] for case in found} == {True, False}
    return pytest.mark.parametrize("case", found, ids=[case["name"] for case in found])


def test_each_caller_gets_its_own_metadata() -> None:
    encoded = encode_metadata("text/plain", {"by": "ann"})
    parse_metadata(encoded)[1].clear()
    assert parse_metadata(encoded) == ("text/plain", {"by": "ann"})


def judged(case: Case, verify: Callable[[], object]) -> None:
    """The verdict must be the vector's."""
    try:
        verify()
    except (ValueError, VerificationFailed):
        assert not case["valid"]
    else:
        assert case["valid"], case.get("reason")


@cases("leaf")
def test_leaf(case: Case) -> None:
    """[PROOF-1] leaves"""

    def verify() -> None:
        leaf = parse_leaf(hexed(case["leaf"]))
        check(leaf, "later")
        assert leaf
        fields = case["fields"]
        assert (leaf.kind, leaf.subtype, leaf.timestamp_ms) == (fields["kind"], fields["subtype"], fields["timestamp_ms"])
        assert [leaf.key.hex(), leaf.author.hex(), leaf.body.hex()] == [fields[name] for name in ("key", "author", "body")]

    judged(case, verify)


@cases("commitment")
def test_commitment(case: Case) -> None:
    """[PROOF-1] metadata and commitments"""

    def verify() -> None:
        metadata = hexed(case["metadata"])
        content_type, pairs = parse_metadata(metadata)
        check([*map(list, pairs.items())] == case["pairs"] and content_type == case["content_type"], "other metadata")
        assert encode_metadata(content_type, pairs) == metadata
        check(commitment(hexed(case["salt"]), metadata, hexed(case["value"])) == hexed(case["commitment"]), "other")

    judged(case, verify)


@cases("inclusion")
def test_inclusion(case: Case) -> None:
    """[PROOF-1] inclusion proofs"""

    def verify() -> None:
        found = inclusion_root(hexed(case["leaf_hash"]), case["index"], case["size"], [hexed(h) for h in case["proof"]])
        check(found == hexed(case["root"]), "another root hash")

    judged(case, verify)


@cases("consistency")
def test_consistency(case: Case) -> None:
    """[PROOF-4] consistency proofs"""
    roots = hexed(case["old_root"]), hexed(case["new_root"])
    proof = [hexed(h) for h in case["proof"]]
    judged(case, lambda: check_consistency(case["old_size"], roots[0], case["new_size"], roots[1], proof))


@cases("tree")
def test_tree(case: Case) -> None:
    """[PROOF-1] root hashes"""
    leaves = case.get("leaves")
    data = [hexed(leaf) for leaf in leaves] if leaves is not None else [n.to_bytes(8, "big") for n in range(case["size"])]
    tree = Tree(hashed(b"\0", leaf) for leaf in data)
    assert tree.size == case["size"]
    assert (tree.root() == hexed(case["root"])) == case["valid"]


@cases("note")
def test_note(case: Case) -> None:
    """[PROOF-1] signed notes"""

    def verify() -> None:
        # The texts of these notes need not be checkpoints.
        note = Note.__new__(Note)
        text, separator, block = case["note"].rpartition("\n\n")
        check(separator and case["note"].endswith("\n") and block, "no signatures")
        note.text, note.signed_text = case["note"], text + "\n"
        note.signatures = [Note._signature(line) for line in block[:-1].split("\n")]
        kind = unbase64(case["key"].rpartition("+")[2] if case["key"].count("+") == 2 else case["key"].split("+", 2)[2])[0]
        check(Key(case["key"], kind).signed(note), "not signed")

    judged(case, verify)


@cases("checkpoint")
def test_checkpoint(case: Case) -> None:
    """[PROOF-1] checkpoints"""

    def verify() -> None:
        note = Note(case["note"])
        Trust(case["key"]).evaluate(note)
        check((note.origin, note.root) == (case["origin"], hexed(case["root"])), "another origin or root hash")

    judged(case, verify)


@cases("signers")
def test_signer_list(case: Case) -> None:
    """[PROOF-1] [PROOF-13] signer lists"""

    def verify() -> None:
        trust, note = Trust(case["trust"]), Note(case["checkpoint"])
        trust.evaluate(note)
        if "pin" in case:
            trust.expect_successor(Note(case["pin"]), note)
        assert str(trust.serial(note)) == case["serial"]

    judged(case, verify)


STEPS = {"included but": "later", "entry key": "key"} | {step: step for step in ("value", "inclusion", "origin", "signature")}


def step_of(error: str) -> str:
    """The step for an error of `scribe-proof`, by its first words."""
    return next((step for text, step in STEPS.items() if error.startswith(text)), "receipt")


@cases("receipt")
def test_receipt(case: Case) -> None:
    """[PROOF-1] receipts: verdict and step, from the library and from the judge"""
    expected = "valid" if case["valid"] else step_of(case["error"])
    value = case["value"] and hexed(case["value"])
    members = {"receipt": case["receipt"].encode(), "trust": case["policy"].encode(), "key": hexed(case["key"]), "value": value}
    encoded = {name: None if data is None else b64encode(data).decode() for name, data in members.items()}
    assert judge(json.dumps(encoded)) == expected
    if case["valid"]:
        found = verify_receipt(case["receipt"], case["policy"], key=hexed(case["key"]), value=value)
        assert (found.index, found.tree_size) == (case["index"], case["size"])


@cases("answer")
def test_answer(case: Case) -> None:
    """[PROOF-7] answers: only true ones to the question that was asked"""
    claims = {"latest": LATEST, "history": HISTORY, "list": LIST}
    subtype = 3 if case.get("system") else 0
    asked = Question(claims[case["claim"]], hexed(case["key"]), hexed(case["end"] or ""), case["since"], subtype)
    try:
        found = verify_answer(case["answer"], Trust(case["policy"]), asked, case["at"])
        if case.get("value") is not None and found.latest:
            found.latest.check_value(hexed(case["value"]))
    except VerificationFailed as error:
        assert not case["valid"], error
        return
    assert case["valid"], case["reason"]
    assert [[key.hex(), index, kind] for key, index, kind in found.versions] == [
        [*place, KINDS[kind]] for *place, kind in case["versions"]
    ]


def test_judge_is_a_program() -> None:
    """[PROOF-1] a line in, a word out, for any bytes"""
    lines = [{"receipt": "/w==", "trust": b64encode(b"x").decode(), "key": None, "value": None}] * 2
    lines[1] = lines[0] | {"trust": "/w=="}
    text = "".join(json.dumps(line) + "\n" for line in lines)
    command = [sys.executable, "-m", "scribe_ledger.judge"]
    assert subprocess.run(command, input=text, capture_output=True, text=True).stdout == "trust\ntrust\n"


@cases("ed25519")
def test_ed25519(case: Case) -> None:
    """[PROOF-2] [TRUST-3] OpenSSL accepts some of what must be refused"""
    key, signature = hexed(case["public_key"]), hexed(case["signature"])
    fits = usable_key(key) and signature_fits(Ed25519PublicKey.from_public_bytes(key), signature, case["text"].encode())
    assert fits == case["valid"]


def test_points_of_the_curve() -> None:
    """[TRUST-3] half of all numbers are no point; OpenSSL takes them as keys all the same"""
    assert 70 < sum(usable_key(y.to_bytes(32, "little")) for y in range(2, 202)) < 130
