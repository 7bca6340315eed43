"""A write stores what the caller meant, or sends nothing."""

from __future__ import annotations

import ctypes
import enum
import math
import uuid
from collections import namedtuple
from pathlib import Path
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import Node


class Model:
    """As one of pydantic, it iterates over its fields."""

    def model_dump(self) -> None: ...

    def __iter__(self) -> Any:
        yield "user", "ann"


NEVER = [object(), math.nan, {"a"}, "\ud800", Model(), ctypes.c_int64(42)]
TEXT = [*NEVER, 42, 0, True, ["a"], b"a"]
KEY = [*NEVER, 42, 0, True, [107], ("k",), None, uuid.uuid4()]
VALUE = [*NEVER, [math.inf], {"a": b"b"}, {1: "a", "1": "b"}, {"a": "\udc80"}, iter("a")]
FLAG = [*NEVER, "false", "", 2, []]
WHOLE = [*NEVER, "3", True, 3.0, -1, 2**64]
LIST = [object(), "ab", b"ab", 42, None, {"a": "b"}, Model(), namedtuple("Row", "a b")("a", "b")]
METADATA = [*TEXT, [("a", "b")], {None: "a"}, {b"a": "a"}, *({"a": each} for each in [*NEVER, None, b"a", ["a"], {}, "a\n"])]

CONTENT = {"content_type": TEXT, "metadata": METADATA}
CONDITION = {"if_absent": FLAG, "if_index": WHOLE}
ONCE = {"idempotency_key": [*TEXT, "", "a b"]}
PUT = {"key": KEY, "value": [*VALUE, None], **CONTENT}
ORDER = {"reference": TEXT, "dry_run": [*FLAG, None], "tombstones": [*FLAG, None], "dryrun": [True], **ONCE}
PLACES = {name: ["k", None, 42, [42], [None], ["\ud800"]] for name in ("keys", "prefixes", "searches", "may_lack")}


def test_wrong_types_write_nothing(ledger: Any) -> None:
    """[WRITE-9]"""

    def put_one(**write: Any) -> None:
        [result] = ledger.put_many([scribe.Write(**write)])
        if isinstance(result, Exception):
            raise result

    def committed(name: str) -> Any:
        def call(**arguments: Any) -> None:
            found = getattr(ledger.transaction().put("other", "v"), name)(**arguments)
            result = found if name == "commit" else found.commit()
            getattr(ledger, "_wait", id)(result)

        return call

    key, pair = {"key": "k"}, {"key": "k", "value": "v"}
    table = [
        (ledger.put, pair, PUT | CONDITION | ONCE | {"wait": TEXT, "ifabsent": [True]}),
        (ledger.put, {"key": "k", "value": None}, {"delete": [True]}),
        (ledger.put, pair | {"wait": "appended"}, PUT | CONDITION | {"content_type": [" a/b"]}),
        (ledger.delete, key, {"key": KEY, "wait": TEXT, "index": [3]} | CONDITION | ONCE),
        (put_one, pair, PUT | ONCE | {"delete": [*FLAG, True]}),
        (
            lambda **given: list(ledger.put_many(**given)),
            {"writes": [("k", "v")]},
            {"writes": LIST, "progress": TEXT, "send_ahead": FLAG},
        ),
        (
            ledger.append,
            key | {"events": ["e"]},
            {"key": KEY, "events": LIST + [["e", each] for each in VALUE]} | CONTENT | ONCE,
        ),
        (committed("put"), pair, PUT | CONDITION),
        (committed("delete"), key, {"key": KEY, "if_index": WHOLE}),
        (committed("check"), key, CONDITION),
        (committed("check"), {"if_absent": True}, {"key": KEY}),
        (committed("commit"), {}, ONCE | {"wait": TEXT}),
        (
            ledger.erase,
            key,
            ORDER | {"key": KEY, "below": [*WHOLE, None], "index": ["3", True, None], "indexes": LIST, "ground": TEXT},
        ),
        (
            ledger.order_erasure,
            {"action": "hold", "prefix": "k/"},
            ORDER | {"action": TEXT, "prefix": KEY, "age_ms": [*WHOLE, None]},
        ),
        (ledger.order_erasure, {"action": "guard"}, {"second_author": FLAG, "principal": WHOLE, "basis": WHOLE}),
        (
            ledger.forget,
            {"reference": "T-1", "keys": ["k"]},
            PLACES | {"reference": TEXT, "timeout": NEVER, "keep_undecided": FLAG},
        ),
        *(
            (call, {"reference": "T-1", "below": 9}, {"reference": TEXT, "below": WHOLE})
            for call in (ledger.confirm_order, ledger.cancel_order)
        ),
    ]
    last = ledger.put("k", "v").index
    for row, (call, right, wrong) in enumerate(table):
        for name, values in wrong.items():
            for value in values:
                with pytest.raises(scribe.InvalidArgument) as refused:
                    print(row, name, ascii(value))  # pytest shows it after a failure
                    call(**right | {name: value})
                assert refused.value.outcome == "not_written"
    assert [entry.index for entry in ledger.unverified.entries(last)] == [last]


def test_one_shape(node: Node, connect: Any, tmp_path: Path) -> None:
    """[WRITE-9] [TRUST-1] [PROOF-11]"""
    file = tmp_path / "ledger.vkey"
    file.write_text(node.vkey + "\r\n")
    ledger, request = connect([node.url, node.url], vkey=file), uuid.uuid4()
    state = enum.Enum("State", {"PAID": "paid"}, type=str).PAID
    put = ledger.put("k", {"a": ["é", 1]}, metadata={"state": state, "id": request}, idempotency_key=request)
    assert (put.text, put.content_type, put.metadata) == (
        '{"a":["é",1]}',
        "application/json",
        {"state": "paid", "id": str(request)},
    )
    later = connect(node.url, vkey=str(file)).put("k", 7)
    assert [each.text for each in ledger.query("k", from_index=later.index)] == ["7"]
    for call in (
        lambda: ledger.query("k", since=1),
        lambda: ledger.find("k", "a", 1, from_time="2026-02-01", until="2026-01-01"),
    ):
        with pytest.raises(scribe.InvalidArgument):
            call()
    mailed = "\ufeff " + put.receipt.replace("\n", "\r\n").strip()
    assert ledger.verify(mailed, key="k", value={"a": ["é", 1]}).receipt == put.receipt
    with pytest.warns(UserWarning, match="without a condition"):
        ledger.put("k", "v", if_index=None)
    with pytest.warns(RuntimeWarning, match="sent nothing"):
        ledger.put_many([("k", "v")])
