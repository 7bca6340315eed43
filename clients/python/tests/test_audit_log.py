"""What an application's audit log needs: pages, one request for an event, and few consistency proofs."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import threading
import urllib.request
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from test_forgery import Liar, fails

import scribe_ledger as scribe
from conftest import Node
from scribe_ledger.steps import Answer

TASKS = 16
KEY = "t/c1/events"


class Recorder(Liar):
    """Passes requests on unchanged, and lists them."""

    request_queue_size = 4 * TASKS

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self.dropped = ()
        self.asked: list[str] = []
        self.request = lambda path, body: self.asked.append(path) or body

    def take(self) -> list[str]:
        asked, self.asked = self.asked, []
        return asked


@pytest.fixture
def proxy(node: Node) -> Iterator[Recorder]:
    found = Recorder(node)
    yield found
    found.shutdown()
    found.server_close()


@pytest.fixture
def writer(node: Node) -> Iterator[scribe.Ledger]:
    with scribe.connect(node.url, vkey=node.vkey) as found:
        yield found


@pytest.fixture(params=["threads", "asyncio"])
def together(request: pytest.FixtureRequest) -> Iterator[Callable[..., Any]]:
    """Connects, and returns a function that runs a call for each item at once. It returns the results or errors."""
    runner, opened = asyncio.Runner(), []

    def connect(url: str, vkey: str) -> Callable[..., list[Any]]:
        ledger = (scribe.connect if request.param == "threads" else scribe.connect_async)(url, vkey=vkey)
        opened.append(ledger)

        async def gather(call: Callable[[Any, Any], Any], items: list[Any]) -> list[Any]:
            return await asyncio.gather(*(call(ledger, item) for item in items), return_exceptions=True)

        def run(call: Callable[[Any, Any], Any], items: list[Any]) -> list[Any]:
            if request.param == "asyncio":
                return runner.run(gather(call, items))
            with ThreadPoolExecutor(len(items)) as pool:
                return [done.exception() or done.result() for done in [pool.submit(call, ledger, item) for item in items]]

        return run

    yield connect
    for ledger in opened:
        ledger.close() if request.param == "threads" else runner.run(ledger.aclose())
    runner.close()


def verify(ledger: Any, entry: scribe.Included) -> Any:
    return ledger.verify(entry.receipt)


def indexes(results: Any) -> list[int]:
    return [result.index for result in results]


def write_transaction(ledger: scribe.Ledger, count: int) -> list[int]:
    transaction = ledger.transaction()
    for number in range(count):
        transaction.put(KEY, {"n": number})
    return indexes(transaction.commit())


@pytest.mark.filterwarnings("error::scribe_ledger.QueryWarning")
@pytest.mark.parametrize("oldest_first", [False, True])
def test_pages(node: Node, connect: Any, writer: scribe.Ledger, oldest_first: bool) -> None:
    """[QUERY-10] each event once, with a new client for each page, inside a transaction and beside a writer"""
    written, shown, cursor = write_transaction(writer, 30), [], None
    for number in range(5):
        ledger = connect(node.url, vkey=node.vkey)
        reader = ledger.unverified if number == 1 else ledger
        page = reader.query(KEY, "n:*", from_time="24h", limit=10, oldest_first=oldest_first, cursor=cursor)
        shown += indexes(page)
        assert cursor is None or "partial" in page.count().open
        writer.put(KEY, {"n": "later"})
        if (cursor := page.cursor) is None:
            break
    assert cursor is None and shown == sorted(written, reverse=not oldest_first)


def test_cursor_is_never_wrong(ledger: Any, writer: scribe.Ledger, tmp_path: Path) -> None:
    """[QUERY-10] there is none in the middle of a page; `count` does not move it; it fits only its own query"""
    written = write_transaction(writer, 4)[::-1]
    page = ledger.query(KEY, limit=2)
    results = iter(page)
    for _ in range(2):
        with pytest.raises(scribe.InvalidArgument, match="end of a page"):
            _ = page.cursor
        next(results)
    assert not list(results) and page.count().results == 4 and indexes(ledger.query(KEY, cursor=page.cursor)) == written[2:]
    assert indexes(ledger.query(KEY, cursor="")) == written
    with pytest.raises(scribe.Refused, match="cursor"):
        list(ledger.query(KEY, "n:1", cursor=page.cursor))
    with pytest.raises(scribe.InvalidArgument):
        ledger.query(KEY, cursor=7)
    with pytest.raises(scribe.InvalidArgument):
        ledger.unverified.download_signed_result(tmp_path / "file", KEY, cursor=page.cursor)


def test_repeated_page(node: Node, connect: Any, proxy: Recorder, writer: scribe.Ledger) -> None:
    """[QUERY-10] [QUERY-2] the order is checked across calls"""
    write_transaction(writer, 4)
    page = writer.query(KEY, limit=2)
    assert len(list(page)) == 2
    proxy.path = lambda path: re.sub("&cursor=[^&]*", "", path)
    fails(lambda: list(connect(proxy.url, vkey=node.vkey).query(KEY, cursor=page.cursor, limit=2)), "question")


def test_rounded_at_warns(ledger: Any, writer: scribe.Ledger) -> None:
    """[QUERY-11] once, before the first result, and also without a result"""
    before, written = writer.put(KEY, "before"), write_transaction(writer, 3)
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always", scribe.QueryWarning)
        assert indexes(ledger.query(KEY, at=written[0])) == [before.index] and not warned
        results = iter(ledger.query(KEY, at=written[2]))
        assert next(results).index == before.index and len(warned) == 1
        assert not list(results) and not list(ledger.query(KEY, at=written[2], from_index=written[0]))
    assert [f"rounded down to {written[0]}" in str(one.message) for one in warned] == [True, True]


def test_requests_beside_a_writer(node: Node, connect: Any, proxy: Recorder, writer: scribe.Ledger) -> None:
    """[PROOF-12] [WRITE-10] a put and an event take one request, and a query of 300 results takes three"""
    write_transaction(writer, 300)
    ledger = connect(proxy.url, vkey=node.vkey)
    ledger.put("first", "contact")
    for call, requests in [
        (lambda: ledger.put("a", "1"), 1),
        (lambda: ledger.append("log", [{"n": 1}], metadata={"user_id": "é"}), 1),
        (lambda: list(ledger.query(KEY)), 3),
    ]:
        writer.put("other", "moves the checkpoint")
        proxy.take()
        call()
        assert len(proxy.asked) == requests, proxy.asked


def test_comparisons_are_shared(node: Node, together: Any, proxy: Recorder, writer: scribe.Ledger) -> None:
    """[PROOF-12] a checkpoint costs one proof, however many calls meet it, and however often"""
    run, entries = together(proxy.url, node.vkey), [writer.put("a", str(number)) for number in range(TASKS + 2)]
    run(verify, entries[:1])
    for batch, proofs in [([entries[1]] * TASKS, 1), (entries[2:] * 2, TASKS), (entries, 0)]:
        assert indexes(run(verify, batch)) == indexes(batch)
        assert len(proxy.take()) == proofs


def test_events_of_many_tasks(node: Node, together: Any, proxy: Recorder) -> None:
    """[PROOF-12] [WRITE-10] one put for each event, and at most one proof for each checkpoint"""
    run = together(proxy.url, node.vkey)
    run(lambda ledger, key: ledger.put(key, "contact"), ["first"])
    proxy.take()
    results = run(lambda ledger, number: ledger.append(KEY, [number]), list(range(TASKS)))
    proofs = [path for path in proxy.asked if "/consistency" in path]
    assert len(proxy.asked) - len(proofs) == TASKS
    assert len(set(proofs)) == len(proofs) <= len({entry.tree_size for [entry] in results})


def test_fork_of_an_accepted_checkpoint(together: Any, tmp_path: Path) -> None:
    """[PROOF-12] [PROOF-4] two histories extend an accepted checkpoint, and arrive together: only one is ever accepted"""
    with Node(tmp_path / "one") as node, scribe.connect(node.url, vkey=node.vkey) as ledger:
        common = ledger.put("a", "common")
    shutil.copytree(tmp_path / "one", tmp_path / "two", ignore=shutil.ignore_patterns("*.sock"))
    with Node(tmp_path / "one") as one, Node(tmp_path / "two") as two, Recorder(one) as proxy:
        heads = []
        for node, count in ((one, 1), (two, 9)):
            with scribe.connect(node.url, vkey=node.vkey) as ledger:
                write_transaction(ledger, count)
                heads.append(ledger.put("a", node.url))

        def from_fitting_node(path: str, body: bytes) -> bytes:
            if f"new={heads[0].tree_size}" not in path:
                with urllib.request.urlopen(two.url + path.split()[1]) as answer:
                    return answer.read()
            return body

        proxy.answer = from_fitting_node
        with scribe.connect(one.url, vkey=one.vkey) as ledger:
            write_transaction(ledger, 20)  # so that this node answers for every size
        run = together(proxy.url, one.vkey)
        run(verify, [common])
        results = [result for _ in range(2) for result in run(verify, heads * (TASKS // 2))]
        proxy.shutdown()
    steps = [{getattr(result, "step", "accepted") for result in results[side::2]} for side in (0, 1)]
    assert steps in ([{"accepted"}, {"consistency"}], [{"consistency"}, {"accepted"}])


def test_ledger_went_back(node: Node, connect: Any, proxy: Recorder) -> None:
    """[PROOF-12] [PROOF-4] a read notices a ledger that has gone back to an accepted checkpoint"""
    ledger = connect(proxy.url, vkey=node.vkey)
    old = ledger.put("a", "1")
    ledger.put("b", "2")
    proxy.dropped = ("scribe-prove",)
    proxy.invented["/v1/receipts"] = json.dumps({"receipts": [{"receipt": old.receipt}]}).encode()
    assert ledger.get("a").text == "1"  # a node that is only behind
    proxy.path = lambda path: re.sub(r"new=\d+", "new=1000000", path)
    for call in (lambda: ledger.get("a"), lambda: list(ledger.history("a"))):
        fails(call, "consistency")


def test_cancelled_comparison(node: Node, proxy: Recorder, writer: scribe.Ledger, monkeypatch: pytest.MonkeyPatch) -> None:
    """[PROOF-12] [LIFE-1] neither a cancelled comparison nor a cancelled waiter holds up the other calls"""
    monkeypatch.setattr("scribe_ledger.accepted.WAIT_SECONDS", 3_600)
    old, new = writer.put("a", "1"), writer.put("a", "2")
    arrived, released = threading.Event(), threading.Event()

    def hold_first(_: str, body: bytes) -> bytes:
        if not arrived.is_set():
            arrived.set()
            released.wait(60)
        return body

    async def main() -> None:
        async with scribe.connect_async(proxy.url, vkey=node.vkey) as ledger, asyncio.timeout(30):
            await ledger.verify(old.receipt)
            proxy.request = hold_first
            first, waiter, last = (asyncio.create_task(ledger.verify(new.receipt)) for _ in range(3))
            await asyncio.to_thread(arrived.wait, 30)
            waiter.cancel()
            first.cancel()
            assert (await last).index == new.index

    try:
        asyncio.run(main())
    finally:
        released.set()


def test_event_replays_an_upload(node: Node, connect: Any, proxy: Recorder, writer: scribe.Ledger) -> None:
    """[WRITE-10] the request is the one that release 0a537a7f sends for this call"""
    line = {"key": KEY, "value": '{"n":1}', "content_type": "application/json", "metadata": {"by": "me"}}
    body = json.dumps(line | {"idempotency_key": "mine.0"}).encode() + b"\n"
    headers = {"content-type": "application/x-ndjson", "scribe-in-order": "1"}
    with urllib.request.urlopen(urllib.request.Request(node.url + "/v1/entries", body, headers)) as answer:
        index = json.loads(answer.readline())["index"]
    [found] = connect(proxy.url, vkey=node.vkey).append(KEY, [{"n": 1}], metadata={"by": "me"}, idempotency_key="mine")
    assert (found.index, found.replayed, indexes(writer.history(KEY))) == (index, True, [index])
    assert "POST /v1/entries" not in proxy.asked


def test_errors_of_an_event(ledger: Any) -> None:
    """[WRITE-10] [WRITE-8] [ERROR-5] they are those of an upload"""
    ledger.append(KEY, ["first"], idempotency_key="used")
    with pytest.raises(scribe.Refused):
        ledger.put(KEY, "never", if_absent=True, idempotency_key="failed.0")
    for event, key, code, outcome in [
        ("other", "used", "idempotency_mismatch", "unknown"),
        ("other", "failed", "idempotency_mismatch", "unknown"),
        ("x" * (9 << 20), "large", "value_too_large", "not_written"),
    ]:
        with pytest.raises(scribe.Refused, match="event 0 was refused") as raised:
            ledger.append(KEY, [event], idempotency_key=key)
        error = raised.value
        assert (error.code, error.outcome, error.operation, error.idempotency_key, error.index) == (code, outcome, 0, key, None)


def test_event_without_a_checkpoint(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-10] an event that is appended but not signed has an unknown outcome"""
    problem = {"type": "urn:scribe-ledger:problem:not_published", "code": "not_published", "status": 503, "current_index": 7}
    problem |= {"title": "Not published", "detail": "no checkpoint covers the entry yet"}
    refusal = Answer(503, {"content-type": "application/problem+json"}, json.dumps(problem).encode())
    with scribe.connect(node.url, vkey=node.vkey, deadline=0) as ledger:
        ledger.put("first", "contact")
        monkeypatch.setattr(ledger, "_send", lambda _: (refusal, None))
        with pytest.raises(scribe.OutcomeUnknown) as raised:
            ledger.append(KEY, ["a"], idempotency_key="mine")
    assert (raised.value.outcome, raised.value.idempotency_key, raised.value.index) == ("unknown", "mine", 7)


@pytest.mark.parametrize("metadata", [{"note": " padded "}, {"user_id": "7"}])
def test_metadata_that_headers_lose(node: Node, connect: Any, proxy: Recorder, metadata: dict[str, str]) -> None:
    """[WRITE-10] such an event is uploaded"""
    proxy.dropped = ("scribe-meta-user_id",)
    ledger = connect(proxy.url, vkey=node.vkey)
    [found] = ledger.append(KEY, ["a"], metadata=metadata)
    assert found.metadata == metadata and indexes(ledger.history(KEY)) == [found.index]


def test_json_in_and_out(ledger: Any) -> None:
    """[WRITE-9] standard types are stored as JSON, and `json` reads a value back"""

    @dataclass
    class Refund:
        at: datetime
        day: date
        id: UUID
        eur: Decimal

    [found] = ledger.append(KEY, [Refund(datetime(2026, 3, 1, tzinfo=UTC), date(2026, 3, 1), UUID(int=1), Decimal("1.10"))])
    expected = {"at": "2026-03-01T00:00:00+00:00", "day": "2026-03-01", "id": str(UUID(int=1)), "eur": "1.10"}
    assert [each.json() for each in (found, *ledger.query(KEY), ledger.unverified.get(KEY))] == [expected] * 3
    for wrong in (datetime(2026, 3, 1), Decimal("NaN"), Refund):
        with pytest.raises(scribe.InvalidArgument):
            ledger.append(KEY, [wrong])
    ledger.erase(KEY, tombstones=False)
    with pytest.raises(ValueError, match="erased"):
        [found.json() for found in list(ledger.query(KEY))]
