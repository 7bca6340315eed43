"""`append` and `find`, against a real node."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
from test_forgery import Liar, liar  # noqa: F401

import scribe_ledger as scribe
from conftest import Node

MARCH = datetime(2026, 3, 1, tzinfo=UTC)
TUTORIAL = Path(__file__).parents[3] / "docs" / "from-qldb.md"


def command(node: Node, *arguments: object) -> str:
    found = [os.environ["SCRIBE"], *map(str, arguments)]
    return subprocess.check_output(found, env={"SCRIBE_SERVER": node.url}, text=True, stderr=subprocess.STDOUT)


def values(ledger: Any, key: str) -> list[bytes]:
    return [entry.value for entry in ledger.unverified.entries() if entry.key == key]


def test_append(ledger: Any) -> None:
    """[WRITE-8] all events in order, also equal ones; a wrong one is found first; the caller's key appends once"""
    found = ledger.append("log", [b"\xff", "same", "same", {"a": "é"}, None], metadata={"by": "me"})
    assert (
        [entry.value for entry in found] == values(ledger, "log") == [b"\xff", b"same", b"same", '{"a":"é"}'.encode(), b"null"]
    )
    assert [entry.content_type for entry in found[2:4]] == ["", "application/json"] and found[0].metadata == {"by": "me"}
    assert ledger.append("log", []) == []
    for wrong in ("text", {"a": 1}, 7, ["a", float("nan")], ["a", {1}], ["a", "\ud800"]):
        with pytest.raises(scribe.InvalidArgument):
            ledger.append("wrong", wrong)
    assert values(ledger, "wrong") == []
    first, again = (ledger.append("once", ["a", "a"], idempotency_key="mine") for _ in range(2))
    assert first == again and again[1].replayed and not first[1].replayed and values(ledger, "once") == [b"a", b"a"]


def test_append_fails_loudly(tmp_path: Path, connect: Any) -> None:
    """[WRITE-8] a refused event is an error that names it, and no later event is appended"""
    node = Node(tmp_path, "--value-length-max", "1KiB")
    try:
        ledger = connect(node.url, vkey=node.vkey)
        with pytest.raises(scribe.Refused, match="event 1 was refused") as refused:
            ledger.append("log", ["a", "b" * 2_000, *["c"] * 1_100])
        assert (refused.value.code, refused.value.operation) == ("value_too_large", 1)
        assert values(ledger, "log") == [b"a"]
    finally:
        node.stop()


def test_append_doubles_nothing(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[WRITE-8] after a lost response; also if the node had refused an event in it, which then comes too late"""
    ledger, uploads = connect(liar.url, vkey=node.vkey), []

    def lose_first(path: str, body: bytes) -> bytes:
        return b"" if path == "POST /v1/entries" and len(uploads) == 1 else body

    def note(path: str, body: bytes) -> bytes:
        if path == "POST /v1/entries":
            uploads.append(body)
        return body.partition(b"\n")[2] if b"late" in body and uploads == [body] else body

    liar.request, liar.answer = note, lose_first
    assert len(ledger.append("log", ["a", "a", "b"])) == 3 and len(uploads) == 2
    assert values(ledger, "log") == [b"a", b"a", b"b"]
    uploads.clear()
    with pytest.raises(scribe.VerificationFailed, match=r"^sent"):
        ledger.append("late", ["a", "b", "c"])
    assert values(ledger, "late") == [b"b", b"c", b"a"]


def test_append_goes_on_under_its_key(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[WRITE-8] the error of a call that ends half way has the key with which it is finished"""
    events = [str(n % 7) for n in range(1_010)]
    liar.answer = lambda path, body: b"" if path == "POST /v1/entries" and body.count(b"\n") < 100 else body
    with pytest.raises(scribe.OutcomeUnknown) as unknown:
        connect(liar.url, vkey=node.vkey, deadline=0).append("log", events)
    ledger = connect(node.url, vkey=node.vkey)
    ledger.append("log", events, idempotency_key=unknown.value.idempotency_key)
    assert values(ledger, "log") == [event.encode() for event in events]


def test_find(node: Node, ledger: Any, tmp_path: Path) -> None:
    """[FIND-2] [FIND-3] [FIND-4] [FIND-5] current and all versions, periods, counts, and a file that `scribe verify` takes"""
    with pytest.raises(scribe.Refused) as refused:
        ledger.find("cars/", "owner.id", "17")
    assert refused.value.code == "no_index"
    command(node, "index", "add", "cars/", "owner.id", "--time", "at")

    def put(key: str, owner: object, day: int) -> int:
        value = json.dumps({"owner": {"id": owner}, "at": (MARCH + timedelta(day)).isoformat()})
        return int(ledger.put(key, value).index)

    sold, kept, early = put("cars/a", 17, 2), put("cars/b", "17", 3), put("cars/c", 17, 1)
    put("cars/a", "a b+é&", 4)
    put("carsx", 17, 1)
    ledger.put("cars/d", '{"owner":{"id":17},"owner":{"id":18}}')
    period = {"from_time": (MARCH + timedelta(2)).astimezone(timezone(timedelta(hours=2))), "until": "2026-03-04"}
    for value, options, expected in [
        ("17", {}, [early, kept]),
        (17, {"all": True}, [early, sold, kept]),
        ("17", {"all": True} | period, [sold]),
        ("a b+é&", {"all": True}, [early + 1]),
        ("", {"all": True}, []),
    ]:
        question = ("cars/", "owner.id", value)
        found, complete = ledger.find(*question, **options), ledger.find(*question, **options, complete=True)
        assert [match.index for match in found] == expected and list(found) == list(complete) and len(complete) == len(expected)
        told = [(match.index, match.value, match.event_time) for match in ledger.unverified.find(*question, **options)]
        assert told == [(match.index, match.value, match.event_time) for match in found]
        assert (complete.unreadable, complete.erased, complete.time_field, found.time_field) == (1, 0, "at", "at")
    last = put("cars/e", 17, 9)
    complete = ledger.find("cars/", "owner.id", "17", complete=True)
    assert (
        complete[-1].event_time == MARCH + timedelta(9) and complete.as_of > last and complete.as_of_time >= complete[-1].time
    )
    assert scribe.verify_receipt(complete[-1].receipt, node.vkey, value=complete[-1].value).index == last
    complete.save(tmp_path / "cars.evidence")
    assert "valid" in command(node, "verify", "--conclusive=false", tmp_path / "cars.evidence", "--vkey", node.vkey)


def test_summary(node: Node, ledger: Any) -> None:
    """[FIND-6] [FIND-7] the counts, what is open, and the order within a millisecond"""
    command(node, "index", "add", "sum", "who", "--time", "at")
    assert ledger.find("sum", "who", "ann", complete=True).summary.open == ("empty",)
    events = [{"who": "ann", "at": f"2026-03-01T00:00:00.000{micro}Z"} for micro in ("2", "11", "", "", "", "")]
    at = [entry.index for entry in ledger.append("sum", [*events, {"who": ["ann"]}, {"who": "ann", "at": 17}])]
    command(node, "erase", "sum", "--index", str(at[5]), "--ground", "lost", "--yes")
    for complete, lost, left in [(False, 1, "unproved unreadable erased time"), (True, None, "unreadable erased time period")]:
        found = ledger.find("sum", "who", "ann", all=True, until="2999-01-01", complete=complete)
        assert [match.index for match in found] == [at[n] for n in (2, 3, 4, 1, 0, 7)]
        counts = {"results": 6, "unreadable": 1, "erased": 1, "lost": lost, "time_field": "at", "untimed": 1}
        assert found.summary == scribe.SearchSummary(**counts, open=tuple(left.split()))
        assert ledger.find("sum", "who", "ann", complete=complete).summary.replaced == 5


def test_find_in_parts(node: Node) -> None:
    """[FIND-2] [FIND-3] [WRITE-8] more results than one page has"""
    command(node, "index", "add", "log", "who")
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        appended = ledger.append("log", ({"who": "ann", "n": n} for n in range(1_100)))
        for complete in (False, True):
            found = ledger.find("log", "who", "ann", all=True, complete=complete)
            assert [match.index for match in found] == [entry.index for entry in appended]


@pytest.mark.parametrize(
    "wrong",
    [
        {"from_time": datetime(2026, 3, 1)},
        {"until": "2026-03-01T00:00:00"},
        {"from_time": MARCH, "until": MARCH},
        {"from_time": 5},
        {"prefix": ""},
        {"field": "a..b"},
        {"value": 1.5},
        {"value": "x" * 4_097},
    ],
)
def test_wrong_question(wrong: dict[str, Any]) -> None:
    """[FIND-5] no request is sent"""
    ledger = scribe.connect(
        "http://127.0.0.1:1", vkey="example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"
    )
    ledger.close()
    with pytest.raises(scribe.InvalidArgument):
        ledger.find(**{"prefix": "a/", "field": "b", "value": "c"} | wrong)


def test_tutorial(node: Node, tmp_path: Path) -> None:
    """The vehicle tutorial runs as it stands, and prints what its comments say; only the port differs."""
    page = TUTORIAL.read_text("utf-8").partition("## The vehicle registration")[2]
    blocks = re.findall(r"```(sh|python)\n(.*?)```", page, re.S)
    program = "".join(text for kind, text in blocks if kind == "python").replace("http://127.0.0.1:8001", node.url)
    before, after = [text for kind, text in blocks if kind == "sh"]
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "scribe").symlink_to(Path(os.environ["SCRIBE"]).resolve())
    variables = os.environ | {"SCRIBE_SERVER": node.url, "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
    commands = [["sh", "-ec", before], [sys.executable, "-c", program], ["sh", "-ec", after]]
    _, printed, verified = (subprocess.check_output(each, cwd=tmp_path, env=variables, text=True) for each in commands)
    assert printed.splitlines() == re.findall(r"print\(.*\)  # (.*)", program) and "VIN9" in printed
    assert verified.startswith("valid") and "3 current versions" in verified
