"""`query`, against a real node."""

from __future__ import annotations

import json
import re
import time
import warnings
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from test_events import command
from test_forgery import Liar, liar  # noqa: F401

import scribe_ledger as scribe
from conftest import Node

MARCH: dict[str, Any] = {"time": "at", "from_time": "2026-03-01", "until": datetime(2026, 4, 1, tzinfo=UTC)}
EVENTS = [
    {"user": "ann", "did": "login", "at": "2026-03-02T09:30:00Z"},
    {"user": "bob", "did": "login", "at": "2026-03-03T00:00:00Z", "org": {"id": 1}},
    {"user": "ann", "did": "refund", "at": "2026-03-04 08:00:00"},
    {"user": "ann", "did": "login", "at": "2026-04-01T00:00:00Z"},
    {"user": "ann", "at": "soon"},
    "no JSON",
    {"user": "ann", "did": "erased"},
    {"user": "ann", "did": "lost"},
]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    found = Node(tmp_path_factory.mktemp("node"))
    yield found
    found.stop()


@pytest.fixture(scope="module")
def written(node: Node) -> list[scribe.IncludedValue]:
    """The events, and a delete. The ledger's time differs between the first event, the others, and the delete."""
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        found = ledger.append("log/a", EVENTS[:1])
        time.sleep(0.002)
        found += ledger.append("log/a", EVENTS[1:])
        ledger.put("log/ab", "{}")
        ledger.erase("log/a", index=found[6].index, tombstones=False)
        ledger.erase("log/a", index=found[7].index, ground="lost", tombstones=False)
        return [*found, ledger.delete("log/a")]


def indexes(results: Any) -> list[int]:
    return [result.index for result in results]


def short_pages(path: str) -> str:
    return re.sub(r"limit=\d\d+", "limit=2", path)


def pages(change: Callable[[dict[str, Any]], object]) -> Callable[[str, bytes], bytes]:
    def forge(path: str, body: bytes) -> bytes:
        if " /v1/query" not in path:
            return body
        change(page := json.loads(body))
        return json.dumps(page).encode()

    return forge


def test_results(node: Node, liar: Liar, connect: Any, written: Any, tmp_path: Path) -> None:  # noqa: F811
    """[QUERY-1] [QUERY-2] [QUERY-3] [QUERY-5] each option, over several pages, verified or not"""
    liar.path = short_pages
    ledger, at = connect(liar.url, vkey=node.vkey), indexes(written)
    for client in (ledger, ledger.unverified):
        for text, options, expected in [
            ("user:ann", {}, [4, 3, 2, 0]),
            ("user:ann", {"oldest_first": True, "limit": 3}, [0, 2, 3]),
            ("user:ann", {"from_index": at[2], "at": written[8].index}, [4, 3, 2]),
            ("user:ann", {"at": written[0].time, "from_time": timedelta(hours=1)}, [0]),
            ("user:ann", {"appended_since": written[1].time, "from_time": "24h"}, [4, 3, 2]),
            ("", {"from_time": written[0].time, "until": written[1].time.replace(tzinfo=None).isoformat()}, [0]),
            ("user:ann", MARCH, [2, 0]),
            ("user:ann", {"limit": 0}, []),
        ]:
            assert indexes(client.query("log/a", text, **options)) == [at[n] for n in expected], options
        found = [(result.kind, result.value) for result in client.query("log/a", limit=4)]
        assert found == [("delete", b""), ("put", None), ("put", None), ("put", b"no JSON")]
        undecided = [result.undecided for result in client.query("log/a", "user:ann", undecided=True, **MARCH)]
        assert undecided == ["lost", "erased", "unreadable", "untimed"]

    seen: list[tuple[int, int]] = []
    results = ledger.query("log/a", "user:ann", count_by="did", progress=lambda *both: seen.append(both), oldest_first=True)
    assert results.summary.open == ("unproved", "partial") and not seen
    [first] = islice(results, 1)
    assert (first.text, first.event_time, len(seen)) == (written[0].text, written[0].time, 1)
    assert (results.summary.results, results.summary.open) == (2, ("unproved", "partial"))
    summary = results.count()
    assert (summary.results, list(summary.groups.items()), summary.without) == (4, [("login", 2), ("refund", 1)], 1)
    assert summary.open == ("unproved", "undecided") and seen[-1][0] == seen[-1][1] and list(results) == []
    first.save(tmp_path / "event")
    command(node, "verify", tmp_path / "event.tlog-proof", "--value", tmp_path / "event", "--vkey", node.vkey)

    results = ledger.query("log/a", "user:ann", **MARCH)
    assert [result.event_time.day for result in results] == [4, 2]
    summary = results.summary
    assert (summary.erased, summary.lost, summary.unreadable, summary.untimed, summary.zoneless) == (1, 1, 1, 1, 1)
    assert (summary.events, summary.fields, summary.until) == (5, (("user", 4, 0), ("at", 4, 0)), MARCH["until"])
    erased = ledger.query("log/a", from_index=at[6], at=written[8].index)
    assert [result.erasure.ground for result in erased] == ["lost", "request"]


def test_mistakes(ledger: Any, written: Any) -> None:
    """[QUERY-4] [QUERY-8] a mistyped name is no clean zero, also the second time; a wrong question is refused"""
    for prefix, text, said, name in [
        ("log/a", "usr:ann", "No event has “usr”", "missing_field"),
        ("log/a", "org:1", "it is an object", "missing_field"),
        ("log", "", "Nothing was written to log. Add a trailing", "empty"),
    ]:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("default")
            for client in (ledger, ledger.unverified):
                assert list(client.query(prefix, text)) == []
            assert name in ledger.query(prefix, text).count().open
        assert [said in str(one.message) for one in caught if one.category is scribe.QueryWarning] == [True] * 3
    with pytest.warns(scribe.QueryWarning, match="No event read so far has “usr”"):
        assert len(list(ledger.query("log/a", "-usr:ann", limit=1))) == 1
    with pytest.warns(scribe.QueryWarning, match="only a star"):
        assert list(ledger.query("log/a", 'user:"a*"')) == []
    with pytest.raises(scribe.Refused) as refused:
        list(ledger.query("log/a", "user:ann did!=login"))
    assert refused.value.code == "invalid_argument" and refused.value.hint and refused.value.filter_at[0] >= 9
    for wrong in [
        *({"from_time": moment} for moment in ("yesterday", 5, datetime(2026, 3, 1), timedelta(-1))),
        {"from_time": "2026-03-01", "until": "2026-03-01"},
        {"from_index": "2026-03-01"},
        {"at": "24h"},
        {"limit": -1},
        {"complete": True},
    ]:
        with pytest.raises(scribe.InvalidArgument):
            ledger.query("log/a", **wrong)


def test_lies(node: Node, liar: Liar, connect: Any, written: Any, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    """[QUERY-2] [QUERY-5] [QUERY-6] [QUERY-7] [QUERY-8] a node that drops a bound, never ends, erases meanwhile, or is old"""
    ledger = connect(liar.url, vkey=node.vkey)
    for name, options in [
        ("since", {"from_index": written[1].index}),
        ("at", {"at": written[8].index}),
        ("at", {"at": written[0].time}),
        ("from", {"from_time": written[1].time}),
        ("until", {"until": written[8].time}),
        ("appended_since", {"appended_since": written[1].time, "time": "at"}),
    ]:
        liar.path = lambda path: re.sub(f"&{name}=[^&]*", "", path)
        with pytest.raises(scribe.VerificationFailed, match=r"question: .* was not asked for"):
            list(ledger.query("log/a", **options))

    liar.path, count = short_pages, iter(range(1_000))
    liar.answer = pages(lambda page: page["groups"].update(values=values(next(count), 6_000, 1) + values(-1, 1, 1)))
    results = ledger.unverified.query("log/a", count_by="did")
    list(results)
    groups = results.summary.groups
    assert next(iter(groups.items())) == ("-1.0", sent := next(count))
    assert len(groups) == 6_000 * sent + 1 > 10_000

    monkeypatch.setattr("scribe_ledger.pages.GROUPS_MAX", 10_000)
    monkeypatch.setattr("scribe_ledger.pages.GROUP_BYTES_MAX", 4 * 2**20)
    for change, error, said in [
        (lambda page: page["progress"].update(done=1), scribe.UnexpectedAnswer, "does not lead"),
        (lambda page: page["progress"].update(done=10**9 + next(count)), scribe.UnexpectedAnswer, "does not lead"),
        (lambda page: page.update(tree_size=10**9 + next(count)), scribe.UnexpectedAnswer, "differs from the first"),
        (lambda page: page["entries"].extend(page["entries"] * 500), scribe.UnexpectedAnswer, "may have 1000 entries"),
        (lambda page: page["groups"].update(values=values(next(count), 6_000, 1)), scribe.Refused, "found 12,000 with"),
        (lambda page: page["groups"].update(values=values(next(count), 3, 2**20)), scribe.Refused, "found 6 with"),
    ]:
        liar.answer = pages(change)
        with pytest.raises(error, match=said):
            list(ledger.unverified.query("log/a", count_by="did"))

    direct = connect(node.url, vkey=node.vkey)
    kept, gone = direct.append("raced", [{"a": 1}] * 2)
    liar.path, liar.answer = str, pages(lambda _: command(node, "erase", "raced", "--index", gone.index, "--yes"))
    results = ledger.query("raced", "a:1", from_index=kept.index)
    assert indexes(results) == [kept.index]
    assert (results.summary.results, results.summary.erased, results.summary.open) == (1, 1, ("unproved", "undecided"))

    liar.path, liar.answer = lambda path: path.replace("/v1/query", "/v1/later"), lambda _, body: body
    with pytest.raises(scribe.Refused, match="no_such_path"):
        list(ledger.query("log/a"))


def values(page: int, count: int, length: int) -> list[dict[str, Any]]:
    return [{"value": f"{page}.{n}".ljust(length), "count": 1} for n in range(count)]


def test_early_and_ahead(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[QUERY-8] [QUERY-9] the counts of all pages, which must have them; the forms of time that logs use"""
    ledger = connect(liar.url, vkey=node.vkey)
    since = ledger.append("due", [{"at": "2999-01-02"}, {"at": "soon"}] * 2 + [{"at": "2999-01-03"}])[0].index
    liar.path = short_pages
    for moment in ("2999-01-01 00:00:00,5 UTC", "2999-01-01 01:00:00.500 +01:00", "2998-12-31 23:00:00,500 -0100"):
        results = ledger.unverified.query("due", time="at", from_time=moment, from_index=since)
        assert (len(list(results)), results.summary.early, results.summary.ahead) == (3, 2, 3)
        assert results.summary.from_time == datetime(2999, 1, 1, microsecond=500_000, tzinfo=UTC)
    liar.answer = pages(lambda page: [page["summary"]["counts"].pop(name) for name in ("early", "ahead")])
    with pytest.raises(scribe.UnexpectedAnswer, match="early"):
        ledger.query("due", time="at", from_time="2999-01-01", from_index=since).count()
