"""A node that lies: a server that passes requests to a real node and changes what it likes."""

from __future__ import annotations

import json
import re
import shutil
import threading
from collections.abc import Callable, Iterator
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import Node

Forge = Callable[[str, bytes], bytes]


class Liar(ThreadingHTTPServer):
    """Changes requests and answers on their way; a path with its method tells which one it is."""

    def __init__(self, node: Node) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.node_port, self.url = int(node.url.rpartition(":")[2]), f"http://127.0.0.1:{self.server_port}"
        self.path: Callable[[str], str] = lambda path: path
        self.dropped: tuple[str, ...] = ("scribe-prove",)
        """Headers that the node does not get: it sends no proof along. `test_along.py` has the other lies."""
        self.invented: dict[str, bytes] = {}
        self.overloads = 0
        """So many of the next requests are rejected as `overloaded`."""
        self.request: Forge = lambda path, body: body
        self.answer: Forge = lambda path, body: body
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Forwarder(BaseHTTPRequestHandler):
    server: Liar
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle_one_request(self) -> None:
        self.raw_requestline = self.rfile.readline()
        if not self.raw_requestline or not self.parse_request():
            self.close_connection = True
            return
        name = f"{self.command} {self.path}"
        body = self.server.request(name, self.rfile.read(int(self.headers.get("content-length", 0))))
        status, headers, found = 200, {}, self.server.invented.get(self.path.partition("?")[0])
        if self.server.overloads:
            self.server.overloads -= 1
            status, headers, found = 429, {"content-type": "application/problem+json"}, b'{"status":429,"code":"overloaded"}'
        elif found is None:
            headers = {
                key: value for key, value in self.headers.items() if key.lower() not in ("content-length", *self.server.dropped)
            }
            node = HTTPConnection("127.0.0.1", self.server.node_port)
            node.request(self.command, self.server.path(self.path), body, headers)
            answer = node.getresponse()
            status, headers, found = answer.status, dict(answer.headers), self.server.answer(name, answer.read())
            node.close()
        self.send_response(status)
        for key, value in (headers | {"content-length": str(len(found))}).items():
            if key != "transfer-encoding":
                self.send_header(key, value)
        self.end_headers()
        self.wfile.write(found)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def liar(node: Node) -> Iterator[Liar]:
    found = Liar(node)
    yield found
    found.shutdown()
    found.server_close()


def fails(call: Callable[[], object], step: str) -> scribe.VerificationFailed:
    with pytest.raises(scribe.VerificationFailed) as failed:
        call()
    assert failed.value.step == step
    return failed.value


def test_forged_reads(node: Node, connect: Any, liar: Liar) -> None:
    """[PROOF-1] [PROOF-3] another value, and the receipt of another key or version, are refused"""
    honest = connect(node.url, vkey=node.vkey)
    old, new, other = honest.put("a", "10"), honest.put("a", "20"), honest.put("b", "10")
    ledger = connect(liar.url, vkey=node.vkey)
    assert ledger.get("a") == new

    liar.answer = lambda path, body: b"99" if path.startswith("GET /v1/keys/a") else body
    assert fails(lambda: ledger.get("a"), "value").evidence[0].startswith("c2sp.org/tlog-proof@v1")

    def with_receipt_of(entry: Any) -> Forge:
        return lambda path, body: (
            json.dumps({"receipts": [{"receipt": entry.receipt}]}).encode() if path == "POST /v1/receipts" else body
        )

    for entry in (old, other):
        liar.answer = with_receipt_of(entry)
        fails(lambda: ledger.get("a"), "key")
    liar.answer = with_receipt_of(old)
    fails(lambda: next(ledger.history("b")), "key")
    liar.answer = lambda path, body: re.sub(rb"index \d+", b"index 1", body)
    fails(lambda: ledger.get("a"), "inclusion")
    liar.answer = lambda path, body: re.sub(r"(— \S+ ........)....".encode(), rb"\1AAAA", body)
    fails(lambda: ledger.get("a"), "signature")
    fails(ledger.checkpoint, "signature")


def test_hidden_version(node: Node, connect: Any, liar: Liar) -> None:
    """[PROOF-6] a node that hides the newest version is believed: what is returned is included, and says no more"""
    honest = connect(node.url, vkey=node.vkey)
    old = honest.put("a", "10")
    honest.put("a", "20")
    liar.path = lambda path: path.replace("/v1/keys/a", f"/v1/keys/a?index={old.index}")
    found = connect(liar.url, vkey=node.vkey).get("a")
    assert found == old and type(found).__name__ == "IncludedValue"
    assert "need not be the key's latest version" in (scribe.IncludedValue.__doc__ or "")


def test_forged_watch(node: Node, connect: Any, liar: Liar) -> None:
    """[READ-4] a changed value in a stream is refused"""
    honest = connect(node.url, vkey=node.vkey)
    honest.put("a", "10")
    event = {"index": 3, "kind": "put", "key": "a", "timestamp_ms": 1, "value": "99", "value_length": 2}
    liar.invented = {"/v1/watch": f"id: 3-aa\nevent: entry\ndata: {json.dumps(event)}\n\n".encode()}
    fails(lambda: next(connect(liar.url, vkey=node.vkey).watch(from_index=0)), "value")


def test_forged_writes(node: Node, connect: Any, liar: Liar) -> None:
    """[PROOF-5] the ledger must have what was sent"""
    ledger = connect(liar.url, vkey=node.vkey)
    liar.request = lambda path, body: b"99" if path.startswith("PUT") else body
    fails(lambda: ledger.put("a", "10"), "sent")
    liar.request = lambda path, body: body.replace(b"text/plain", b"text/html").replace(b'"10"', b'"99"')
    fails(lambda: list(ledger.put_many([("a", "10")])), "sent")
    fails(lambda: list(ledger.put_many([scribe.Write("a", "1", content_type="text/plain")])), "sent")
    liar.request = lambda path, body: body
    earlier = ledger.put("a", "10")
    told = json.dumps({"index": earlier.index, "timestamp_ms": 1, "leaf_hash": earlier.leaf_hash}).encode()
    liar.invented = {"/v1/keys/a": told}
    fails(lambda: ledger.put("a", "10", if_absent=True), "sent")
    fails(lambda: ledger.put("a", "10", metadata={"a": "b"}), "sent")
    fails(lambda: ledger.delete("a"), "sent")


def test_wrong_ledger(node: Node, connect: Any, liar: Liar) -> None:
    """[TRUST-6] a ledger with another key gets no verified write; the right one is asked for its key once"""
    asked: list[str] = []
    liar.request = lambda path, body: asked.append(path.partition("?")[0]) or body  # type: ignore[func-returns-value]
    stranger = connect(liar.url, vkey="example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c")
    for write in (
        lambda: stranger.put("a", "1"),
        lambda: stranger.delete("a"),
        lambda: list(stranger.put_many([("a", "1")])),
    ):
        fails(write, "origin")
    assert asked == ["GET /v1/ledger"] * 3
    asked.clear()
    ledger = connect(liar.url, vkey=node.vkey)
    assert ledger.put("a", "1").index == 3  # the first behind the ledger's own entries
    ledger.delete("a")
    list(ledger.put_many([("a", "1")]))
    assert asked.count("GET /v1/ledger") == 1 == asked.count("PUT /v1/keys/a")


def test_fork(connect: Any, tmp_path: Path) -> None:
    """[PROOF-4] two histories under one key are found, and the error has both signed checkpoints"""
    first = Node(tmp_path)
    connect(first.url, vkey=first.vkey).put("a", "common")
    first.stop()
    other = tmp_path / "other"
    other.mkdir()
    for name in ("data", "keys"):
        shutil.copytree(tmp_path / name, other / name, ignore=shutil.ignore_patterns("*.sock"))
    first, second = Node(tmp_path), Node(other)
    try:
        for entries in (1, 2, 5):  # the other ledger is smaller, of the same size, larger
            pin = tmp_path / f"pin{entries}"
            ledger = connect(first.url, vkey=first.vkey, pin=pin)
            put = [ledger.put("a", f"{entries} {n}") for n in range(2)]
            forked = connect(second.url, vkey=first.vkey)
            for n in range(entries):
                forked.put("b", str(n))
            failed = fails(connect(second.url, vkey=first.vkey, pin=pin).checkpoint, "consistency")
            pinned, found = failed.evidence
            assert pinned == pin.read_text() and put[-1].tree_size == int(pinned.splitlines()[1])
            assert found.startswith(pinned.splitlines()[0]) and found != pinned
    finally:
        first.stop()
        second.stop()
