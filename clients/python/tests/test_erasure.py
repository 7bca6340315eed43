"""Erasure, with the shared vectors and a real node. The lies about it are in tests/clients/liar."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import VECTORS, Node
from scribe_ledger.erasure import GROUNDS, IN_ARCHIVE, Erasure, check_covers, parse_erasure
from scribe_ledger.verify import parse_leaf

FILE = json.loads((VECTORS / "vectors/erasure.json").read_text())


def raised(kind: type[Exception], call: Callable[..., object], *arguments: Any, **options: Any) -> Any:
    with pytest.raises(kind) as found:
        call(*arguments, **options)
    return found.value


def parsed(leaf: str, index: int) -> Erasure:
    return parse_erasure(parse_leaf(bytes.fromhex(leaf)), index)


def test_vectors() -> None:
    """[ERASE-1]"""
    for case in FILE["cases"]:
        if not case["valid"]:
            with pytest.raises(scribe.NeedsNewerVersion if case["name"] == "version 2" else ValueError):
                parsed(case["leaf"], case["index"])
            continue
        found = parsed(case["leaf"], case["index"])
        detail = GROUNDS.index(found.ground) + 1 if found.ground else IN_ARCHIVE.index(found.in_archive or "none")
        assert case["fields"] == {
            "action": found.action,
            "detail": detail or int(bool(found.second_author)),
            "requested": found.requested,
            "from": found.only_index or found.ends or found.principal or 0,
            "below": found.below or 0,
            "basis": found.basis or 0,
            "age_ms": found.age_ms or 0,
            "key": found.start.hex(),
            "end": found.end and found.end.hex(),
            "reference": found.reference,
        }
    for pair in FILE["pairs"]:
        arguments = parsed(pair["erasure"], pair["erasure_index"]), parse_leaf(bytes.fromhex(pair["leaf"])), pair["index"]
        if pair["covers"]:
            check_covers(*arguments)
        else:
            raised(scribe.VerificationFailed, check_covers, *arguments)


def test_erase_and_read(node: Node, ledger: Any) -> None:
    """[ERASE-2] [ERASE-3] [ERASE-5] [ERASE-6]"""
    old, empty, large = ledger.put("p/1/a", "secret"), ledger.put("p/2/a", ""), ledger.put("p/1/b", "x" * 100_000)
    shown = ledger.erase(prefix="p/1/", dry_run=True)
    assert (shown.values, shown.keys, shown.written, shown.erasures) == (2, 2, False, ())
    assert (shown.would_delete, shown.first_keys) == (2, ("p/1/a", "p/1/b"))
    with pytest.raises(scribe.Refused, match="p/10"):
        ledger.erase(prefix="p/1", dry_run=True)
    later = ledger.put("p/1/a", "later")
    ordered = ledger.erase(prefix="p/1/", below=shown.below, ground="mistake", reference="T-17")
    [erasure] = ordered.erasures
    assert (ordered.values, ordered.deleted, erasure.start, erasure.end, erasure.ground) == (2, 1, b"p/1/", b"p/10", "mistake")

    for read in (
        lambda: ledger.get("p/1/a", index=old.index),
        lambda: ledger.get("p/1/a", at=old.index + 1),
        lambda: ledger.latest("p/1/a", at=old.index + 1),
    ):
        error = pickle.loads(pickle.dumps(raised(scribe.Erased, read)))
        assert (error.entry.index, error.erasure) == (old.index, erasure) and "(mistake, T-17)" in str(error)
    assert raised(scribe.Refused, ledger.unverified.get, "p/1/a", index=old.index).erased_by == erasure.index
    assert [version.erasure for version in ledger.history("p/1/a")] == [None, erasure]
    listed = {entry.index: (entry.value, entry.erased_by) for entry in ledger.unverified.entries()}
    assert (listed[old.index], listed[empty.index]) == ((None, erasure.index), (b"", None))
    for prefix in ("", "p/"):
        erased: list[scribe.Erased] = []
        watched = [(entry.kind, entry.value) for entry in ledger.watch(prefix, until_now=True, on_erased=erased.append)]
        assert watched == [("put", b""), ("put", b"later"), ("delete", b"")]
        assert [error.entry.index for error in erased] == [old.index, large.index]

    done = ledger.wait_erased(erasure.index)
    assert ledger.unverified.erasure_status(erasure.index)["closed_by"] == done.index
    assert scribe.verify_erasure(old.receipt, erasure.receipt, node.vkey, done=done.receipt).erasure == erasure
    for put, order, report in [(later, erasure, done), (empty, erasure, done), (old, done, done), (old, erasure, erasure)]:
        with pytest.raises(scribe.VerificationFailed, match=r"^erasure"):
            scribe.verify_erasure(put.receipt, order.receipt, node.vkey, done=report.receipt)
    again = ledger.erase("p/1/b")
    assert (again.written, again.erasures) == (False, (erasure,))


def test_versions_and_rules(ledger: Any) -> None:
    """[ERASE-4] [ERASE-5]"""
    key = b"k\xff"
    one, two, three = (ledger.put(key, text, wait="appended") for text in "abc")
    for wrong in ({"index": None}, {"indexes": []}, {"indx": 1}, {"prefix": "k"}, {"reference": "a b"}):
        raised(scribe.InvalidArgument, ledger.erase, key, **wrong)
    raised(scribe.InvalidArgument, ledger.erase, prefix="")
    assert [found.only_index for found in ledger.erase(key, indexes=[one.index, two.index]).erasures] == [one.index, two.index]
    assert raised(scribe.Erased, one.verify).entry.index == one.index
    assert three.verify().text == "c"

    [hold] = ledger.order_erasure("hold", prefix="").erasures
    assert raised(scribe.Refused, ledger.erase, key).code == "held"
    ledger.order_erasure("end", basis=hold.index)
    assert [(view["index"], view["state"]) for view in ledger.unverified.erasures(action="hold")] == [(hold.index, "ended")]
    assert ledger.order_erasure("retain", prefix="logs/", age_ms=86_400_000).erasures[0].age_ms == 86_400_000
    ledger.order_erasure("guard", age_ms=1)
    asked = ledger.erase(key)
    assert asked.requested and ledger.get(key).text == "c"
    raised(scribe.InvalidArgument, ledger.wait_erased, asked.erasures[0].index)
    ledger.order_erasure("confirm", basis=asked.erasures[0].index)
    raised(scribe.Erased, ledger.get, key, index=three.index)


def test_a_table_marks_erased_rows(node: Node) -> None:
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        ledger.put("a", "secret")
        ledger.put("b", "")
        ledger.erase("a")
        rows = [(row["key"], row["kind"], row["value"]) for row in ledger.to_arrow().to_pylist()]
    assert rows == [("a", "erased", None), ("b", "put", ""), ("a", "delete", None)]


def test_loss_is_called_loss(node: Node) -> None:
    """[ERASE-7]"""
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        for key, ground, words in (("gone/1", "lost", "is lost"), ("gone/2", "request", "was erased")):
            index = ledger.put(key, "value").index
            ledger.erase(key, ground=ground)
            error = raised(scribe.Erased, ledger.get, key, index=index)
            refused = raised(scribe.Refused, ledger.unverified.get, key, index=index)
            told = list(ledger.unverified.history(key))[-1]
            assert [error.lost, refused.lost, told.lost] == [ground == "lost"] * 3
            assert words in str(error) and words in str(refused)
        assert ledger.to_arrow(prefix="gone/", ground=True)["ground"].to_pylist() == ["lost", None, "request", None]


def test_hold_on_a_near_name_and_the_order_that_its_end_opens(node: Node) -> None:
    """[ERASE-8] [FORGET-5]"""
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        ledger.put("near/okta", "event")
        assert "hold add near/okta" in raised(scribe.Refused, ledger.order_erasure, "hold", prefix="near/okta/").hint
        assert ledger.order_erasure("hold", prefix="near/okta/", exact=True).erasures[0].end == b"near/okta0"
        raised(scribe.Refused, ledger.order_erasure, "retain", prefix="near/ok", age_ms=1, exact=True)
        held = ledger.order_erasure("hold", "near/okta", exact=True)
        ledger.forget("H-1", keys=["near/okta"])
        assert (held.archived, ledger.order_status("H-1").held_values) == (None, 1)
        assert ledger.order_erasure("end", basis=held.erasures[0].index).open_orders == ("H-1",)
        status = ledger.order_status("H-1")
        assert (status.state, status.released_values) == ("open", 1)
        assert (ledger.forget("H-1").values, ledger.order_status("H-1").state) == (1, "done")
