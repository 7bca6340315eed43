"""The proof that comes with a write or a read, and what else saves the client time."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from test_forgery import Liar, fails

import scribe_ledger as scribe
from conftest import Node
from scribe_ledger import notes
from scribe_ledger.steps import Both, Call, Pause, Run, Send, Step, Steps


@pytest.fixture
def proxy(node: Node) -> Iterator[Liar]:
    found = Liar(node)
    found.dropped = ()
    yield found
    found.shutdown()
    found.server_close()


@pytest.mark.parametrize(("dropped", "requests"), [((), 1), (("scribe-prove",), 3)])
def test_requests(node: Node, connect: Any, proxy: Liar, dropped: tuple[str, ...], requests: int) -> None:
    """[PROOF-10] one request, also when the pin moves; a node that sends no proof is asked for receipt and consistency proof"""
    asked: list[str] = []
    proxy.dropped = dropped
    proxy.request = lambda path, body: asked.append(path) or body
    ledger, other = connect(proxy.url, vkey=node.vkey), connect(node.url, vkey=node.vkey)
    size = ledger.put("a", "1", content_type="a/b", metadata={"m": "1"}).tree_size
    wait = getattr(ledger, "_wait", lambda result: result)
    for call in (
        lambda: ledger.put("b", "2"),
        lambda: ledger.get("a"),
        lambda: ledger.delete("b"),
        lambda: wait(ledger.transaction().put("b", "3").put("c", "4").commit())[1],
    ):
        other.put("other", "moves the checkpoint")
        asked.clear()
        found = call()
        assert len(asked) == requests and found.tree_size > size, asked
        size = found.tree_size
    found = ledger.get("a")
    assert (found.value, found.content_type, found.metadata) == (b"1", "a/b", {"m": "1"})


def test_forged_proof(node: Node, connect: Any, proxy: Liar) -> None:
    """[PROOF-10] [PROOF-3] [PROOF-4] it is verified as any other"""
    ledger = connect(proxy.url, vkey=node.vkey)
    old = ledger.put("a", "1")

    def with_old_receipt(_: str, body: bytes) -> bytes:
        return json.dumps(json.loads(body) | {"proof": {"receipts": [old.receipt]}}).encode()

    proxy.answer = with_old_receipt
    fails(lambda: ledger.put("a", "1"), "sent")
    proxy.answer = lambda _, body: re.sub(rb'(?<="hashes":\[")\w{64}', b"0" * 64, body)
    fails(lambda: ledger.put("a", "1"), "consistency")
    fails(lambda: ledger.get("a"), "consistency")
    proxy.answer = lambda _, body: body[:-1] + b"9"
    fails(lambda: ledger.get("a"), "value")


def test_signatures_are_checked_once(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[PROOF-10] also if checkpoints come in turn"""
    checked, fits = [], notes.signature_fits
    monkeypatch.setattr(notes, "signature_fits", lambda *given: checked.append(given) or fits(*given))
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        for entry in [ledger.put("a", "1"), ledger.put("a", "2")] * 2:
            ledger.verify(entry.receipt)
    assert len(checked) == 2


@pytest.mark.parametrize(
    ("kind", "options", "appended"),
    [(list, {}, 1_000), (list, {"send_ahead": True}, 2_000), (iter, {"send_ahead": True}, 2_000)],
)
def test_next_part_is_sent_ahead(ledger: Any, kind: Any, options: dict[str, bool], appended: int) -> None:
    """[WRITE-7] [WRITE-4] only on request, and in order"""
    results = ledger.put_many(kind([("k", str(number)) for number in range(2_100)]), **options)
    first = next(results)
    assert ledger.unverified.get("k").text == str(appended - 1)
    assert [(entry.index - first.index, entry.text) for entry in results] == [(n, str(n)) for n in range(1, 2_100)]


@pytest.mark.parametrize("send_ahead", [False, True])
def test_failed_proof_tells_of_the_next_part(node: Node, connect: Any, proxy: Liar, send_ahead: bool) -> None:
    """[WRITE-7]"""
    ledger = connect(proxy.url, vkey=node.vkey)
    old = ledger.put("a", "1")
    forged = json.dumps({"receipts": [{"receipt": old.receipt}] * 1_000}).encode()
    proxy.answer = lambda path, body: forged if path == "POST /v1/receipts" else body
    error = fails(lambda: next(ledger.put_many([("a", "2")] * 1_000 + [("a", "3")], send_ahead=send_ahead)), "sent")
    assert ("may be appended too" in str(error)) == send_ahead
    assert ledger.unverified.get("a").text == ("3" if send_ahead else "2")


def test_results_come_before_an_error_of_the_writes(ledger: Any) -> None:
    """[WRITE-7] the part is appended by then"""

    def writes() -> Iterator[Any]:
        yield from [("k", "1")] * 1_000
        raise TypeError

    results = ledger.put_many(writes(), send_ahead=True)
    assert [next(results).text for _ in range(1_000)] == ["1"] * 1_000
    with pytest.raises(TypeError):
        next(results)


@pytest.mark.parametrize("step", [Send(0, Call("GET", "/checkpoint"), 10), Pause(0)], ids=["send", "pause"])
def test_interruption_stops_the_upload_beside(node: Node, step: Step) -> None:
    """[WRITE-7] another attempt could replace a later write"""
    interrupted, threads, went_on = threading.Event(), [], []
    started = threading.Event()

    def first() -> Steps[None]:
        yield Run(lambda: started.wait(10))
        raise KeyboardInterrupt

    def second() -> Steps[None]:
        threads.append(threading.current_thread())
        started.set()
        interrupted.wait(10)
        went_on.append((yield step))

    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        with pytest.raises(KeyboardInterrupt):
            ledger._both(Both(first(), second()), threading.Event())
        interrupted.set()
        threads[0].join(10)
        assert not threads[0].is_alive() and not went_on
