"""HTTP/1.1 on plain sockets, for the short requests of the blocking client.

httpx spends more processor time on a request than the client spends on its proof. So it keeps what needs it: proxies,
cookies and streams. Failures are those of httpx, so that both ways mean the same to the core.
"""

from __future__ import annotations

import contextlib
import re
import select
import socket
import ssl
import time
from collections import deque
from typing import Any
from urllib.parse import urlsplit
from urllib.request import getproxies

import httpx2

from .address import CONNECT_TIMEOUT
from .steps import PROBLEM_MAX, Answer, Call

HEAD_MAX = 100 * 1024
INTERIM_MAX = 8  # answers such as early hints, which may come before the real one
IDLE_MAX = 20
IDLE_SECONDS = 5.0  # well below the time after which nodes and proxies close a connection
PIECE = 64 * 1024

_PLAIN_URL = re.compile(r"[A-Za-z0-9_.:/\[\]~-]+")
_PLAIN_VALUE = re.compile(r"(?:[^\0- ](?:[^\0-\x1f]*[^\0- ])?)?")
_STATUS = re.compile(r"HTTP/1\.([01]) ([1-9][0-9][0-9])(?: |$)")
_LENGTH = re.compile("[0-9]{1,19}")
_CHUNK = re.compile(rb"([0-9A-Fa-f]{1,16})[ \t]*(?:;.*)?")


class Client(httpx2.Client):
    """An httpx client of one node. `direct` is the fast way to that node, unless a proxy may stand before it."""

    def __init__(self, url: str, *, verify: ssl.SSLContext, headers: dict[str, str], trust_env: bool, **more: Any) -> None:
        super().__init__(verify=verify, headers=headers, trust_env=trust_env, **more)
        self.direct = Direct(url, verify, headers) if is_direct(url, trust_env) else None
        self._url, self._met_cookie = url, False

    def send_directly(self, call: Call, timeout: float) -> Answer | None:
        """None if the call is left to httpx. After a cookie all are: a balancer may choose the node by it."""
        if not self.direct or self._met_cookie or not is_plain(call):
            return None
        answer = self.direct.send(call, timeout)
        if keep_cookies(self.cookies, self._url, call, answer):
            self._met_cookie = True
        return answer

    def send(self, request: httpx2.Request, **options: Any) -> httpx2.Response:
        response = super().send(request, **options)
        if "set-cookie" in response.headers:
            self._met_cookie = True
        return response

    def close(self) -> None:
        if self.direct:
            self.direct.close()
        super().close()


def is_direct(url: str, trust_env: bool) -> bool:
    has_proxy = trust_env and any(getproxies().get(scheme) for scheme in ("http", "https", "all"))
    return bool(_PLAIN_URL.fullmatch(url)) and not has_proxy


def keep_cookies(cookies: httpx2.Cookies, url: str, call: Call, answer: Answer) -> bool:
    """False if the answer sets none."""
    if "set-cookie" not in answer.headers:
        return False
    headers = [(b"set-cookie", cookie.encode()) for cookie in answer.headers["set-cookie"].split("\n")]
    request = httpx2.Request(call.method, url + call.target)
    cookies.extract_cookies(httpx2.Response(answer.status, headers=headers, request=request))
    return True


def is_plain(call: Call) -> bool:
    """Whether the call can go the fast way: it is no stream, and no header needs to be judged."""
    return not call.stream and all(map(_PLAIN_VALUE.fullmatch, call.headers.values()))


class Endpoint:
    """Where a node is, and what each request to it begins with."""

    def __init__(self, url: str, tls: ssl.SSLContext, headers: dict[str, str]) -> None:
        parts = urlsplit(url)
        self.tls = tls if parts.scheme == "https" else None
        self.host, self.port, self._base = parts.hostname or "", parts.port or (443 if self.tls else 80), parts.path
        self._fixed = "".join(f"{name}: {value}\r\n" for name, value in {"host": parts.netloc, **headers}.items())

    def head(self, call: Call) -> bytes:
        body = call.body or b""
        head = f"{call.method} {self._base}{call.target} HTTP/1.1\r\n{self._fixed}"
        for name, value in call.headers.items():
            head += f"{name}: {value}\r\n"
        if body or call.method in ("PUT", "POST"):
            head += f"content-length: {len(body)}\r\n"
        return head.encode() + b"\r\n"


class Direct(Endpoint):
    """Connections to one node. Threads may share them: each request has one for itself."""

    def __init__(self, url: str, tls: ssl.SSLContext, headers: dict[str, str]) -> None:
        super().__init__(url, tls, headers)
        self._idle: deque[Connection] = deque()
        self._busy: set[Connection] = set()
        self._is_closed = False

    def close(self) -> None:
        """Also wakes the threads that wait for an answer."""
        self._is_closed = True
        for connection in self._busy.copy():
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection.socket, socket.SHUT_RDWR)
        while idle := self._pop():
            idle.socket.close()

    def send(self, call: Call, timeout: float) -> Answer:
        """Sends a call once. `timeout` is for each wait."""
        body = call.body or b""
        request = self.head(call)
        connection, is_reusable = self._take(), False
        self._busy.add(connection)
        try:
            if self._is_closed:
                raise httpx2.ConnectError("the client was closed")
            is_whole = connection.write([request + body] if len(body) <= PIECE else [request, body], timeout)
            answer, goes_on = connection.read(call.limit)
            is_reusable = is_whole and goes_on
            return answer
        except TimeoutError as error:
            raise httpx2.ReadTimeout(str(error)) from error
        except OSError as error:
            raise httpx2.ReadError(str(error)) from error
        finally:
            self._busy.discard(connection)
            if is_reusable and len(self._idle) < IDLE_MAX:
                connection.used = time.monotonic()
                self._idle.append(connection)
                if self._is_closed:
                    self.close()
            else:
                connection.socket.close()

    def _pop(self) -> Connection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _take(self) -> Connection:
        while idle := self._pop():
            if time.monotonic() - idle.used < IDLE_SECONDS and idle.is_silent():
                return idle
            idle.socket.close()
        try:
            with socket.create_connection((self.host, self.port), CONNECT_TIMEOUT) as plain:
                plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return Connection(self.tls.wrap_socket(plain, server_hostname=self.host) if self.tls else plain.dup())
        except (OSError, UnicodeError) as error:  # the second: a name that no host can have
            raise httpx2.ConnectError(str(error)) from error


class Connection:
    """A socket, and what was received from it but not yet read."""

    def __init__(self, opened: socket.socket) -> None:
        self.socket, self.used = opened, 0.0
        self._buffer = bytearray()

    def is_silent(self) -> bool:
        """False if the other side has closed the connection, or sent what nobody asked for."""
        if not hasattr(select, "poll"):  # Windows; elsewhere `select` fails for descriptors above 1023
            return not select.select([self.socket], [], [], 0)[0]
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return not poll.poll(0)

    def write(self, parts: list[bytes], timeout: float) -> bool:
        """False if the other side stopped reading. A node that refuses a long request has answered by then."""
        if self.socket.gettimeout() != timeout:
            self.socket.settimeout(timeout)
        try:
            for part in parts:
                rest = memoryview(part)
                while rest:
                    rest = rest[self.socket.send(rest[: 4 * PIECE]) :]
        except TimeoutError:
            raise
        except OSError:
            return False
        return True

    def read(self, limit: int) -> tuple[Answer, bool]:
        """The answer, and whether another request may follow. A body over its limit is not read to its end."""
        version, status, headers = self._head()
        for _ in range(INTERIM_MAX):
            if status < 200:
                version, status, headers = self._head()
        limit = limit if 200 <= status < 300 else PROBLEM_MAX
        goes_on = version == "1" and status >= 200 and "close" not in headers.get("connection", "").lower()
        coding, length = headers.get("transfer-encoding"), headers.get("content-length")
        if status in (204, 304) or status < 200:
            body = b""
        elif coding is not None:
            _expect(coding.lower() == "chunked", "its transfer encoding is not understood")
            body = self._chunks(limit)
        elif length is not None:
            _expect(_LENGTH.fullmatch(length), "its length is no number")
            body = self._exactly(min(int(length), limit + 1))
        else:
            while len(self._buffer) <= limit and (piece := self.socket.recv(PIECE)):
                self._buffer += piece
            body, goes_on = bytes(self._buffer), False
        return Answer(status, headers, body), goes_on and len(body) <= limit and not self._buffer

    def _head(self) -> tuple[str, int, dict[str, str]]:
        first, *lines = self._until(b"\r\n\r\n").decode("utf-8", "replace").split("\r\n")
        found = _STATUS.match(first)
        if not found:
            raise httpx2.RemoteProtocolError("the answer is not HTTP/1.1")
        headers: dict[str, str] = {}
        for line in lines:
            name, colon, value = line.partition(":")
            name, value = name.lower(), value.strip(" \t")
            if not colon or (name == "content-length" and headers.get(name, value) != value):
                raise httpx2.RemoteProtocolError("the answer has a malformed header")
            # Cookies may have commas, so each gets a line.
            headers[name] = f"{headers[name]}\n{value}" if name == "set-cookie" and name in headers else value
        return found[1], int(found[2]), headers

    def _chunks(self, limit: int) -> bytes:
        body = bytearray()
        while True:
            found = _CHUNK.fullmatch(self._until(b"\r\n"))
            if not found:
                raise httpx2.RemoteProtocolError("the answer has a malformed chunk")
            if not (length := int(found[1], 16)):
                break
            body += self._exactly(min(length, limit + 1 - len(body)))
            if len(body) > limit:
                return bytes(body)
            _expect(self._exactly(2) == b"\r\n", "a chunk is longer than it says")
        trailers = 0
        while line := self._until(b"\r\n"):
            trailers += len(line)
            _expect(trailers <= HEAD_MAX, "its trailers are too long")
        return bytes(body)

    def _until(self, end: bytes) -> bytes:
        while (at := self._buffer.find(end)) < 0:
            _expect(len(self._buffer) <= HEAD_MAX, "its head is too long")
            self._receive()
        return self._exactly(at + len(end))[:at]

    def _exactly(self, length: int) -> bytes:
        while len(self._buffer) < length:
            self._receive()
        found = bytes(self._buffer[:length])
        del self._buffer[:length]
        return found

    def _receive(self) -> None:
        if not (piece := self.socket.recv(PIECE)):
            raise httpx2.RemoteProtocolError("it was closed before the end of the answer")
        self._buffer += piece


def _expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise httpx2.RemoteProtocolError(f"the answer cannot be read: {otherwise}")
