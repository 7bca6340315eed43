"""Described queries and their signed results, against a real node."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from test_download import verdict
from test_events import command
from test_forgery import Liar, liar  # noqa: F401
from test_query import pages, short_pages

import scribe_ledger as scribe
from conftest import Node

MARCH: dict[str, Any] = {"described": True, "from_time": "2026-03-01", "until": "2026-04-01"}
ANN = {"at": "2026-03-02T08:00:00Z", "user": "ann", "did": "login"}
EVENTS = {
    "log/app": [ANN, ANN | {"user": "bob"}, ANN, ANN | {"at": "2026-04-01T00:00:00Z"}],
    "log/bank": [{"Posted": "3/4/2026 4:05 PM", "User": "ann"}],
    "renamed": [ANN, {"at": ANN["at"], "actor": "ann"}],
    "unknown": [ANN],
}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node")) as found, scribe.connect(found.url, vkey=found.vkey) as ledger:
        for key, events in EVENTS.items():
            ledger.append(key, events)
        for key in ("log/app", "renamed", "raced/"):
            command(found, "describe", key, "--time=at", "--who=user", "--what=did")
        command(
            found,
            "describe",
            "log/bank",
            "--time=Posted",
            "--format=%m/%d/%Y %I:%M %p",
            "--zone=America/New_York",
            "--who=User",
        )
        yield found


def test_results(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[QUERY-12] times, roles and descriptions over several pages; a plain query sends and shows none of them"""
    ledger, paths = connect(liar.url, vkey=node.vkey), []
    liar.path = lambda path: paths.append(path) or short_pages(path)
    plain = ledger.query("log/", "user:ann", described=False)
    assert [one.roles for one in plain] == [None] * 3 and plain.summary.streams is None and "described" not in str(paths)
    login = (datetime(2026, 3, 2, 8, tzinfo=UTC), {"who": ("ann",), "what": ("login",), "object": ()})
    transfer = (datetime(2026, 3, 4, 21, 5, tzinfo=UTC), {"who": ("ann",), "what": (), "object": ()})
    for client in (ledger, ledger.unverified):
        results = client.query("log/", "@who:ann", **MARCH)
        assert [(one.event_time, one.roles) for one in results] == [transfer, login, login]
        assert list(results.summary.streams) == json.loads(command(node, "describe", "log/", "--output=json"))
        assert results.summary.open == ("unproved",)
    with pytest.raises(scribe.InvalidArgument, match="time and described"):
        ledger.query("log/", described=True, time="at")


@pytest.mark.filterwarnings("ignore::scribe_ledger.QueryWarning")
def test_erased_meanwhile(node: Node, liar: Liar, connect: Any, request: pytest.FixtureRequest) -> None:  # noqa: F811
    """[QUERY-12] an erased version has no roles, although its page had them"""
    key = f"raced/{request.node.callspec.id}"
    [gone] = connect(node.url, vkey=node.vkey).append(key, [ANN | {"at": "soon"}])
    liar.answer = pages(lambda _: command(node, "erase", key, "--index", gone.index, "--yes"))
    [found] = connect(liar.url, vkey=node.vkey).query(key, "@who:ann", undecided=True, **MARCH)
    assert (found.undecided, found.roles) == ("erased", {"who": (), "what": (), "object": ()})


def test_missing(ledger: Any) -> None:
    """[QUERY-14] a role that an event lacks is a missing field"""
    with pytest.warns(scribe.QueryWarning) as told:
        summary = ledger.query("renamed", "@who:ann", described=True).count()
    assert summary.missing_fields == ("@who",) and "missing_field" in summary.open
    assert "“@who” is missing in 1 of" in str(told[-1].message)


def test_wrong_pages(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[QUERY-13] descriptions or roles that are missing, change or repeat"""
    ledger, numbers = connect(liar.url, vkey=node.vkey).unverified, count()
    liar.path = short_pages
    for described, change, said in [
        (True, lambda page: page.pop("streams"), "no streams"),
        (True, lambda page: page["streams"][0].update(time=f"t{next(numbers)}"), "first in its streams"),
        (True, lambda page: page["streams"].append(page["streams"][0]), "two descriptions"),
        (True, lambda page: page["streams"].append(None), "no keys"),
        (True, lambda page: page["entries"][0].pop("roles"), "no roles"),
        (True, lambda page: page["entries"][0]["roles"].update(who=[1]), "list of texts"),
        (False, lambda page: page.update(streams=[]), "plain query has descriptions"),
    ]:
        liar.answer = pages(change)
        with pytest.raises(scribe.UnexpectedAnswer, match=said):
            list(ledger.query("log/", described=described))


def test_refusals(connect: Any, tmp_path: Path) -> None:
    """[QUERY-15] [SIGNED-7] a ledger without descriptions"""
    with Node(tmp_path) as empty:
        ledger, said = connect(empty.url, vkey=empty.vkey), "not_found: no stream has a description"
        with pytest.raises(scribe.Refused, match=said):
            list(ledger.query("log/", described=True))
        with pytest.raises(scribe.Refused, match=said):
            ledger.unverified.download_signed_result(tmp_path / "result", "log/", described=True)


def test_download(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[SIGNED-7] the file has the rules that were requested"""
    download, file = connect(liar.url, vkey=node.vkey).unverified.download_signed_result, tmp_path / "result"
    for described, old, new in [(True, "described=true", "described=false"), (False, "proves=", "described=true&proves=")]:
        liar.path = lambda path: path.replace(old, new)
        with pytest.raises(scribe.VerificationFailed, match=r"question: .* its streams"):
            download(file, "log/", described=described)
    liar.path = str
    for described, old, new, name in [
        (True, '"rules":3', '"rules":4', "rules"),
        (True, '"sessions":', '"other":', "sessions"),
        (True, '"rules":3', '"rules":3,"zone":null', "zone"),
        (False, '"zone":', '"other":', "zone"),
        (False, '"rules":3', '"rules":3,"sessions":[]', "sessions"),
        (True, '"streams":', '"other":', "streams"),
        (False, '"rules":3', '"rules":3,"streams":[]', "streams"),
        (True, '"time":"@time"', '"time":null', "time"),
    ]:
        liar.answer = lambda _, body: body.replace(old.encode(), new.encode())
        with pytest.raises(scribe.VerificationFailed, match=f"question: .* its {name}"):
            download(file, "log/", described=described)
    assert not list(tmp_path.iterdir())
    liar.answer = lambda _, body: body
    download(file, "log/", "@who:ann", **MARCH)
    assert verdict(file, node.vkey) == (3, [])
