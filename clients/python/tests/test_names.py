"""Names, sessions, coverage and zones, against a real node and with the pages of testdata/clients/pages.json."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any

import pytest
from test_download import verdict
from test_events import command
from test_forgery import Liar, liar  # noqa: F401
from test_query import pages, short_pages

import scribe_ledger as scribe
from conftest import VECTORS, Node
from scribe_ledger.names import filter_with
from scribe_ledger.pages import CARRY_BYTES_MAX, Pages

pytestmark = pytest.mark.filterwarnings("ignore::scribe_ledger.QueryWarning")

NAMES, PAGES, LOGS = (json.loads((VECTORS / f"clients/{name}.json").read_bytes()) for name in ("names", "pages", "logs"))
PERIOD: dict[str, Any] = {"from_time": "2026-03-01", "until": "2026-03-15"}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node")) as found, scribe.connect(found.url, vkey=found.vkey) as ledger:
        for write in LOGS:
            ledger.put(write["key"], write["value"])
        yield found


def test_whole_person(ledger: Any) -> None:
    """[NAME-1] [QUERY-18] [QUERY-19] [QUERY-20] [QUERY-21] all ways to match a name"""
    results = ledger.query("audit/", who="ann", **PERIOD)
    found, summary = list(results), results.summary
    assert [one.event_time.day for one in found] == [10, 5, 3, 2, 1]
    counts = {"whole": 2, "last_part": 1, "session": 1, "text": 1}
    assert summary.names == scribe.NameCounts(**counts, actors={"Ops/ANN": 1, "ann": 2}, mentions={("audit/okta", "target"): 1})
    assert summary.sessions == (scribe.Session("K1", found[-1].index),) and (summary.reasons, summary.open) == (
        (),
        ("unproved",),
    )
    assert [(log.keys, log.results, log.events, log.others, log.silence) for log in summary.coverage.logs] == [
        ("audit/auth", 1, 1, 0, (date(2026, 3, 6), 9)),
        ("audit/aws", 3, 5, 0, (date(2026, 3, 3), 7)),
        ("audit/okta", 1, 2, 1, (date(2026, 3, 4), 11)),
        ("audit/quiet", 0, 0, 0, (date(2026, 3, 1), 14)),
    ]
    assert found[0].time <= summary.as_of_time <= datetime.now(UTC)
    payroll = ledger.query("audit/aws", "user:role OR user:bob", who=["ann", "cy"], object="payroll", **PERIOD)
    assert [one.json()["key"] for one in payroll] == ["K1"]


def test_any_split(node: Node, liar: Liar, connect: Any) -> None:  # noqa: F811
    """[QUERY-3] [QUERY-5] [QUERY-18] any split into pages gives the same summary"""
    ledger, summaries, counts = connect(liar.url, vkey=node.vkey), [], []
    gone = ledger.put("gapped/app", '{"at":"2026-03-02T10:00:00Z","user":"ann"}')
    ledger.erase("gapped/app", index=gone.index, tombstones=False)
    # At the ledger's end, each query would cover another time.
    options = {"who": "ann", "count_by": "user", "at": gone.index + 1, **PERIOD}
    for size in (1, 2, 4):
        liar.path, seen = lambda path: path.replace("limit=1000", f"limit={size}"), []
        results = ledger.query("", progress=lambda done, _: seen.append(done), **options)
        assert len(list(results)) == 6
        summaries.append(results.summary)
        counts.append(len(seen))
    whole = ledger.query("", **options).count()
    assert summaries == [whole] * 3 and counts[0] > counts[1] > counts[2] > 1
    assert whole.reasons == ("undecided", "recorded_gap") and whole.open == ("unproved", *whole.reasons)
    assert whole.erased and (whole.gaps, whole.coverage.logs[-1].gaps, whole.names.session, whole.groups["ann"]) == (1, 1, 1, 2)
    assert ("undescribed", "gapped/new") in [note[:2] for note in whole.notes] and whole.coverage.logs[0].silence
    assert whole.sentences[0].startswith("6 events")


def test_continued(ledger: Any) -> None:
    """[QUERY-10] [QUERY-18] [QUERY-20] a query that is continued from a cursor is partial, but has the reasons of all pages"""
    first = ledger.query("audit/", who="ann", limit=2, **PERIOD)
    assert len(list(first)) == 2 and first.summary.reasons is None
    rest = ledger.query("audit/", who="ann", cursor=first.cursor, **PERIOD).count()
    assert (rest.results, rest.open, rest.reasons) == (3, ("unproved", "partial"), ())
    assert not any(log.silence for part in (first.summary, rest) for log in part.coverage.logs)


def test_filter_text(node: Node, ledger: Any, tmp_path: Path) -> None:
    """[NAME-2] [NAME-3] the command builds the same text"""
    assert [filter_with({"who": one["name"]}, "") for one in NAMES] == [f"@who:{one['written']}" for one in NAMES]
    names, text, ours, theirs = [one["name"] for one in NAMES], ' a:")" OR (b:1)\n', tmp_path / "ours", tmp_path / "theirs"
    ledger.unverified.download_signed_result(ours, "audit/", text, who=names, object="payroll")
    command(node, "query", "audit/", text, *(f"--who={name}" for name in names), "--object=payroll", "--out", theirs)
    assert len({json.loads(file.read_bytes().split(b"\n")[0])["filter"] for file in (ours, theirs)}) == 1


def test_wrong_arguments(ledger: Any) -> None:
    """[NAME-1] [NAME-2] [QUERY-17] nothing widens a question by mistake"""
    for text, options, said in [
        *(("", {"who": name}, "not blank") for name in ("", " \t", None, 7, b"ann", ["ann", ""], "\ud800")),
        ("", {"object": []}, "no names"),
        ("", {"who": "svc-*"}, "cannot contain"),
        ("a:1) OR (b:2", {"who": "ann"}, "closes a parenthesis"),
        (r'a:"\\") OR (b:"2"', {"who": "ann"}, "closes a parenthesis"),
        ("", {"who": "ann", "time": "at"}, "time and who"),
        ("", {"zone": "UTC"}, "requires time"),
        ("", {"zone": "UTC", "described": True}, "requires time"),
    ]:
        with pytest.raises(scribe.InvalidArgument, match=said):
            ledger.query("audit/", text, **options)


def test_zone(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[QUERY-17] [SIGNED-2] a time without a zone is undecided near an edge, unless the query names one"""
    ledger, file = connect(liar.url, vkey=node.vkey).unverified, tmp_path / "result"
    for zone, results, untimed, name in [
        (None, 0, 1, None),
        ("europe/berlin", 0, 0, "Europe/Berlin"),
        ("-02:00", 1, 0, "-02:00"),
    ]:
        summary = ledger.query("local", time="at", zone=zone, **PERIOD).count()
        assert (summary.results, summary.untimed, summary.zone and summary.zone["name"]) == (results, untimed, name)
        ledger.download_signed_result(file, "local", time="at", zone=zone, **PERIOD)
        assert verdict(file, node.vkey) == (results, list(summary.reasons))
    for changed in ("zone=Asia%2FTokyo&", ""):
        liar.path = lambda path: path.replace("zone=UTC&", changed)
        with pytest.raises(scribe.UnexpectedAnswer, match="another zone"):
            ledger.query("local", time="at", zone="UTC", **PERIOD).count()
        with pytest.raises(scribe.VerificationFailed, match="its zone"):
            ledger.download_signed_result(file, "local", time="at", zone="UTC", **PERIOD)


def test_only_counts(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[SIGNED-1] [SIGNED-2] [SIGNED-3] a file with limit 0 has no event, and covers all leaves"""
    download, file = connect(liar.url, vkey=node.vkey).unverified.download_signed_result, tmp_path / "result"
    download(file, "audit/", who="ann", limit=0, **PERIOD)
    assert verdict(file, node.vkey) == (5, []) and b'{"entry"' not in file.read_bytes()
    liar.answer = lambda _, body: re.sub(rb'\{"result".*\n', b"", body)
    with pytest.raises(scribe.UnexpectedAnswer, match="not whole"):
        download(file, "audit/", who="ann", limit=0)
    liar.path = lambda path: path.replace("limit=0", "")
    with pytest.raises(scribe.VerificationFailed, match="its limit"):
        download(file, "audit/", who="ann", limit=0)


def test_older_rules(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[QUERY-16] older rules give no result and no file"""
    ledger = connect(liar.url, vkey=node.vkey).unverified
    liar.answer = pages(lambda page: page.pop("as_of_ms"))
    with pytest.raises(scribe.UnexpectedAnswer, match="as_of_ms"):
        next(iter(ledger.query("audit/", who="ann")))
    for described, rules in [(False, b'"rules":1'), (True, b'"rules":2')]:
        liar.answer = lambda _, body: body.replace(b'"rules":3', rules)
        with pytest.raises(scribe.VerificationFailed, match="its rules"):
            ledger.download_signed_result(tmp_path / "result", "audit/", described=described)
    assert not list(tmp_path.iterdir())


def test_collecting_sessions(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[QUERY-21] [QUERY-22] the client waits while the node collects sessions, and repeats a POST with its carry"""
    ledger = connect(liar.url, vkey=node.vkey).unverified
    liar.path, liar.overloads = short_pages, 2
    results = ledger.query("audit/", who="ann", progress=lambda *_: setattr(liar, "overloads", 1), **PERIOD)
    assert len(list(results)) == results.summary.results == 5
    liar.overloads = 2
    ledger.download_signed_result(tmp_path / "result", "audit/", who="ann", **PERIOD)
    assert verdict(tmp_path / "result", node.vkey) == (5, []) and not liar.overloads


def read(pages: list[dict[str, Any]]) -> Iterator[Pages]:
    """Yields after each page."""
    found = Pages(has_groups=False, is_continued=False, is_described=True, zone=None)
    for done, page in enumerate(pages, 1):
        following = {"next": "more", "carry": "sums"} if done < len(pages) else {}
        summary = PAGES["summary"] | {"partial": bool(following)} | page.get("in_summary", {})
        found.add(PAGES["base"] | following | {"progress": {"done": done, "total": 9}, "summary": summary} | page)
        yield found


def test_valid_pages() -> None:
    """[QUERY-6] [QUERY-18] [QUERY-20] unknown codes are passed on, and a lost result stays out of each later summary"""
    steps = read(PAGES["valid"])
    next(steps).erased_meanwhile(is_lost=True)
    summary = next(steps).summary()
    assert (summary.results, summary.lost, summary.open) == (4, 1, ("unproved", "missing_field", "undecided", "newer"))
    assert (summary.reasons, summary.coverage.logs[0].silence) == (("newer",), (date(2026, 6, 1), 10))
    assert summary.sentences == ("5 events.", "", r"\u{1b}[2J")


def test_invalid_pages() -> None:
    """[QUERY-7] [QUERY-19] [QUERY-21] [QUERY-22] pages that a client refuses"""
    too_long = {"error": "carry is limited", "pages": [{"carry": "x" * (CARRY_BYTES_MAX + 1)}, {}]}
    for case in [*PAGES["invalid"], too_long]:
        with pytest.raises(scribe.UnexpectedAnswer, match=case["error"]):
            list(read(case["pages"]))
