"""`append` behind proxies and gateways that pass an upload, but change or reject other requests."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import quote, unquote_to_bytes

import pytest

import scribe_ledger as scribe
from conftest import Node

KEY = "audit/app"
PAGE = b"<html>Rejected</html>"
Response = tuple[int, bytes]


class Gateway(ThreadingHTTPServer):
    """Decodes each path, as nginx does if proxy_pass has a path. A rule for a method and path prefix replaces the response."""

    def __init__(self, node: Node) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.node, self.url = node, f"http://127.0.0.1:{self.server_port}"
        self.rules: dict[str, Callable[[Callable[[], Response]], Response]] = {}
        self.asked: list[str] = []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def writes(self) -> list[str]:
        return [request.split()[0] for request in self.asked if request.startswith(("PUT", "POST /v1/entries"))]


class Handler(BaseHTTPRequestHandler):
    server: Gateway

    def respond(self) -> None:
        request, body = f"{self.command} {self.path}", self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.asked.append(request)

        def forward() -> Response:
            path, mark, query = self.path.partition("?")
            with closing(HTTPConnection(self.server.node.address)) as node:
                decoded = quote(unquote_to_bytes(path).replace(b"//", b"/"))
                node.request(self.command, decoded + mark + query, body, dict(self.headers))
                response = node.getresponse()
                return response.status, response.read()

        rule = next((rule for prefix, rule in self.server.rules.items() if request.startswith(prefix)), None)
        status, text = rule(forward) if rule else forward()
        self.send_response(status)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = do_PUT = respond

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def gateway(node: Node) -> Iterator[Gateway]:
    with Gateway(node) as found:
        yield found
        found.shutdown()


@pytest.fixture
def direct(node: Node) -> Iterator[scribe.Ledger]:
    with scribe.connect(node.url, vkey=node.vkey) as found:
        yield found


def stored(ledger: scribe.Ledger) -> list[tuple[bytes, int]]:
    return [(entry.key_bytes, entry.index) for entry in ledger.watch(from_index=0, until_now=True)]


def test_decoded_paths(node: Node, connect: Any, gateway: Gateway, direct: scribe.Ledger) -> None:
    """[WRITE-10] an event reaches its key in one put, and other calls keep their paths"""
    ledger, keys = connect(gateway.url, vkey=node.vkey), [b"/orders", b"audit/app", b"a/../b", b"..", b"\xfb\xff/", b"k" * 1024]
    written = [(key, ledger.append(key, ["a"])[0].index) for key in keys]
    assert (stored(direct), gateway.writes()) == (written, ["PUT"] * len(keys))
    ledger.put("a b", "1")
    assert gateway.asked[-1] == "PUT /v1/keys/a%20b?wait=published"


def test_rejected_put(node: Node, connect: Any, gateway: Gateway, direct: scribe.Ledger) -> None:
    """[WRITE-10] after a gateway's 4xx status, the event is uploaded under the same idempotency key"""
    ledger, written = connect(gateway.url, vkey=node.vkey, deadline=0), []
    own_problem = json.dumps({"type": "about:blank", "title": "Forbidden", "code": "forbidden", "detail": "no PUT"}).encode()
    for number, response in enumerate([*((status, PAGE) for status in (400, 403, 404, 405, 414, 429)), (403, own_problem)]):
        gateway.rules["PUT"], gateway.asked = lambda _, response=response: response, []
        [found] = ledger.append(KEY, ["a"], idempotency_key=f"call-{number}")
        [again] = direct.append(KEY, ["a"], idempotency_key=f"call-{number}")
        assert (gateway.writes(), found.replayed, again.index) == (["PUT", "POST"], False, found.index)
        written.append((KEY.encode(), found.index))
    assert stored(direct) == written


def test_forwarded_put(node: Node, gateway: Gateway, direct: scribe.Ledger) -> None:
    """[WRITE-10] [FRESH-2] the upload replays a put that was forwarded, even if the client has seen later entries since"""
    with scribe.connect(gateway.url, vkey=node.vkey) as ledger:

        def forward_and_reject(forward: Callable[[], Response]) -> Response:
            forward()
            ledger.checkpoint()
            return 403, PAGE

        gateway.rules["PUT"] = forward_and_reject
        [found] = ledger.append(KEY, ["a"])
    assert stored(direct) == [(KEY.encode(), found.index)]


def test_failed_upload(node: Node, connect: Any, gateway: Gateway) -> None:
    """[WRITE-10] [ERROR-5] the outcome is unknown if the put may have been forwarded; a node's rejection is final"""
    ledger = connect(gateway.url, vkey=node.vkey, deadline=0)
    problem = b'{"type": "urn:scribe-ledger:problem:forbidden", "title": "", "code": "forbidden", "detail": ""}'
    gateway.rules["POST /v1/entries"] = lambda _: (403, problem)
    for response, writes, outcome in [
        ((403, PAGE), ["PUT", "POST"], "unknown"),
        ((413, PAGE), ["PUT", "POST"], "not_written"),
        ((403, problem), ["PUT"], "not_written"),
    ]:
        gateway.rules["PUT"], gateway.asked = lambda _, response=response: response, []
        with pytest.raises(scribe.Refused) as raised:
            ledger.append(KEY, ["a"])
        assert (raised.value.code, raised.value.outcome, gateway.writes()) == ("forbidden", outcome, writes)


def test_unreachable_upload(node: Node, connect: Any, gateway: Gateway) -> None:
    """[WRITE-10] [RETRY-3] `Unreachable` would say that a put which may have been forwarded wrote nothing"""

    def stop_and_reject(_: object) -> Response:
        gateway.shutdown()
        gateway.socket.close()
        return 403, PAGE

    ledger = connect(gateway.url, vkey=node.vkey, deadline=0)
    gateway.rules["PUT"] = stop_and_reject
    with pytest.raises(scribe.OutcomeUnknown) as raised:
        ledger.append(KEY, ["a"], idempotency_key="mine")
    assert (raised.value.idempotency_key, type(raised.value.last)) == ("mine", scribe.Unreachable)


def test_erased_event(node: Node, connect: Any, gateway: Gateway, direct: scribe.Ledger) -> None:
    """[WRITE-10] [ERASE-4] the request for an event that was erased before its receipt reaches its key"""

    def erase_first(forward: Callable[[], Response]) -> Response:
        direct.erase(KEY)
        return forward()

    gateway.rules["POST /v1/receipts"] = erase_first
    with pytest.raises(scribe.Erased) as raised:
        connect(gateway.url, vkey=node.vkey).append(KEY, ["a", "b"])
    assert (raised.value.entry.key, raised.value.outcome) == (KEY, "written")
