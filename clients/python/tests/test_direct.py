"""The client's own HTTP, against a server that sends given bytes."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx2
import pytest

from scribe_ledger.direct import Client, Direct, is_plain
from scribe_ledger.direct_async import AsyncClient
from scribe_ledger.steps import Call
from scribe_ledger.transport import lost

OK = b"HTTP/1.1 200 OK\r\n"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


@contextlib.contextmanager
def serving(*connections: list[bytes]) -> Iterator[tuple[Direct, threading.Semaphore]]:
    """Each connection gives its answers and is closed. The semaphore counts the closed ones."""
    closed = threading.Semaphore(0)

    def serve() -> None:
        for answers in connections:
            with contextlib.suppress(OSError), server.accept()[0] as connection:
                for answer in answers:
                    connection.recv(65_536)
                    connection.sendall(answer)
            closed.release()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        with contextlib.closing(Direct(f"http://127.0.0.1:{server.getsockname()[1]}", TLS, {})) as direct:
            yield direct, closed


def test_bodies_on_one_connection() -> None:
    answers = [
        OK + b"Content-Length: 3\r\n\r\nabc",
        OK + b"Transfer-Encoding: chunked\r\n\r\n1;x=y\r\na\r\n2\r\nbc\r\n0\r\ntrailer: 1\r\n\r\n",
        b"HTTP/1.1 103 Early Hints\r\n\r\n" * 2 + OK + b"content-length: 3\r\n\r\nabc",
        OK + b"\r\nabc",
    ]
    with serving(answers) as (direct, _):
        assert [direct.send(Call("GET", "/"), 10).body for _ in answers] == [b"abc"] * 4


def test_connection_that_cannot_go_on_is_left() -> None:
    """[LIMIT-2] it was closed, has more than was asked for, or has the rest of a long body"""
    two, long = OK + b"content-length: 2\r\n\r\nab", OK + b"content-length: 99999999\r\n\r\nabcdef"
    with serving([two], [two + two, b""], [long, b""], [two]) as (direct, closed):
        assert direct.send(Call("GET", "/"), 10).body == b"ab"
        assert closed.acquire(timeout=10)
        assert [direct.send(Call("GET", "/", limit=3), 10).body for _ in range(3)] == [b"ab", b"abcd", b"ab"]


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"SSH-2.0\r\n\r\n",
        OK + b"content-length: 9\r\n\r\ncut",
        OK + b"content-length: -1\r\n\r\n",
        OK + b"content-length: 1\r\ncontent-length: 2\r\n\r\nab",
        OK + b"transfer-encoding: chunked\r\n\r\n1\r\na\r\n",
        OK + b"transfer-encoding: chunked\r\n\r\nz\r\n",
        OK + b"long: " + b"x" * 300_000 + b"\r\n\r\n",
    ],
    ids=lambda answer: repr(answer[-30:]),
)
def test_broken_answer(answer: bytes) -> None:
    """[RETRY-3] the request may have arrived"""
    with serving([answer]) as (direct, _), pytest.raises(httpx2.HTTPError) as failed:
        direct.send(Call("PUT", "/"), 10)
    assert lost("node", failed.value).kind == "broken"


def test_refusal_before_the_end_of_the_request() -> None:
    with serving([b"HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n"]) as (direct, _):
        assert direct.send(Call("PUT", "/", body=bytes(30_000_000)), 10).status == 413


def test_what_is_left_to_httpx(monkeypatch: pytest.MonkeyPatch) -> None:
    assert is_plain(Call("PUT", "/", {"a": "b é", "empty": ""}))
    assert not any(is_plain(Call("PUT", "/", {"a": value})) for value in ("b\r\nc: d", "b\n", " b"))
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    for trust_env in (True, False):
        with Client("https://ledger.invalid", verify=TLS, headers={}, trust_env=trust_env) as client:
            assert (client.direct is None) == trust_env


@pytest.mark.parametrize("directly", [True, False])
def test_cookies_are_sent_back(directly: bool) -> None:
    """Whichever way they came."""

    class Balancer(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Set-Cookie", "node=2; Path=/; Expires=Fri, 01 Jan 2100 00:00:00 GMT")
            self.send_header("Set-Cookie", "zone=b; Path=/")
            self.end_headers()
            self.wfile.write(self.headers.get("cookie", "").encode())

    with HTTPServer(("127.0.0.1", 0), Balancer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        with contextlib.closing(Client(url, verify=TLS, headers={}, trust_env=False)) as client:
            assert client.send_directly(Call("GET", "/v1/a"), 10) if directly else client.get(url + "/v1/a")
            assert client.send_directly(Call("GET", "/b"), 10) is None
            assert client.get(url + "/b").text == "node=2; zone=b"
        server.shutdown()


def test_puts_with_asyncio(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-3] [LIFE-1] an answer in pieces, a closed connection, a cut answer, silence, a cookie, and `aclose`"""
    monkeypatch.setattr("scribe_ledger.direct_async.FALLBACK_SECONDS", 60)
    put, two = Call("PUT", "/"), OK + b"content-length: 2\r\n\r\nab"
    long, cookie = OK + b"content-length: 600000\r\n\r\n" + bytes(600_000), OK + b"set-cookie: a=b\r\n\r\nab"

    async def failure(client: AsyncClient, timeout: float) -> str:
        with pytest.raises(httpx2.HTTPError) as failed:
            await client.send_directly(put, timeout)
        return lost("node", failed.value).kind

    async def main(url: str) -> None:
        async with AsyncClient(url, verify=TLS, headers={}, trust_env=False) as client:
            assert [len((await client.send_directly(put, 10)).body) for _ in range(2)] == [600_000, 2]
            assert closed.acquire(timeout=10)
            assert (await client.send_directly(put, 10)).body == b"ab"
            assert [await failure(client, 10), await failure(client, 0.01)] == ["broken", "timeout"]
            assert await client.send_directly(put, 10) and await client.send_directly(put, 10) is None
            client.cookies.clear()
            waiting = asyncio.create_task(failure(client, 10))
            while not client._busy and not waiting.done():
                await asyncio.sleep(0)
            await client.aclose()
            assert await waiting == "broken"

    with serving([long, two], [two, two[:-1]], [b"", b""], [cookie], [b"", b""]) as (direct, closed):
        asyncio.run(main(f"http://127.0.0.1:{direct.port}"))
