"""The fast way of `direct.py` for asyncio. It carries short puts and deletes, whose answers are short, too."""

from __future__ import annotations

import asyncio
import socket
import ssl
import time
from dataclasses import dataclass
from typing import Any, cast

import httpx2

from .direct import IDLE_MAX, IDLE_SECONDS, PIECE, Connection, Endpoint, is_direct, is_plain, keep_cookies
from .steps import Answer, Call

RECEIVED_MAX = 1024 * 1024  # room for the longest receipt as JSON
FALLBACK_SECONDS = 0.5  # a slower connection is left to httpx


class AsyncClient(httpx2.AsyncClient):
    """As `direct.Client`. It belongs to one event loop."""

    def __init__(self, url: str, *, verify: ssl.SSLContext, headers: dict[str, str], trust_env: bool, **more: Any) -> None:
        super().__init__(verify=verify, headers=headers, trust_env=trust_env, **more)
        self._url = url
        self._endpoint = Endpoint(url, verify, headers) if is_direct(url, trust_env) else None
        self._idle: list[_AsyncConnection] = []
        self._busy: set[_AsyncConnection] = set()

    async def send_directly(self, call: Call, timeout: float) -> Answer | None:
        """None if the call is left to httpx."""
        body = call.body or b""
        if (
            not self._endpoint
            or call.method not in ("PUT", "DELETE")
            or len(body) > PIECE
            or self.cookies
            or not is_plain(call)
        ):
            return None
        request = self._endpoint.head(call) + body
        try:
            connection = await self._take(self._endpoint)
        except TimeoutError:
            self._endpoint = None  # one address of the name may be silent, and httpx tries them side by side
            return None
        except (OSError, UnicodeError) as error:
            raise httpx2.ConnectError(str(error)) from error
        self._busy.add(connection)
        is_reusable = False
        try:
            if self.is_closed:
                raise httpx2.ConnectError("the client was closed")
            async with asyncio.timeout(timeout):
                answer, is_reusable = await connection.exchange(request, call.limit)
        except TimeoutError as error:
            raise httpx2.ReadTimeout("timed out") from error
        finally:
            self._busy.discard(connection)
            if is_reusable and len(self._idle) < IDLE_MAX:
                self._idle.append(connection)
            else:
                connection.transport.abort()
        keep_cookies(self.cookies, self._url, call, answer)
        return answer

    async def _take(self, endpoint: Endpoint) -> _AsyncConnection:
        while self._idle:
            idle = self._idle.pop()
            if idle.is_usable():
                return idle
            idle.transport.abort()
        async with asyncio.timeout(FALLBACK_SECONDS):
            loop = asyncio.get_running_loop()
            return (await loop.create_connection(_AsyncConnection, endpoint.host, endpoint.port, ssl=endpoint.tls))[1]

    async def aclose(self) -> None:
        for connection in (*self._idle, *self._busy):
            connection.transport.abort()
        await super().aclose()


@dataclass
class _ReceivedBytes:
    """Stands for a socket, so that the blocking client's parser reads what has arrived so far."""

    rest: bytes
    has_ended: bool

    def recv(self, _length: int) -> bytes:
        if not self.rest and not self.has_ended:
            raise BlockingIOError
        piece, self.rest = self.rest, b""
        return piece


class _AsyncConnection(asyncio.Protocol):
    def __init__(self) -> None:
        self._received = b""
        self._has_ended = False
        self._changed = asyncio.Event()
        self._used = 0.0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        self._changed.set()
        if len(self._received) > RECEIVED_MAX:
            self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._has_ended = True
        self._changed.set()

    def is_usable(self) -> bool:
        if self._received or self._has_ended or self.transport.is_closing() or time.monotonic() - self._used >= IDLE_SECONDS:
            return False
        # The event loop may not have run since the other side closed the connection.
        opened = self.transport.get_extra_info("socket")
        return opened is not None and opened.fileno() >= 0 and Connection(opened).is_silent()

    async def exchange(self, request: bytes, limit: int) -> tuple[Answer, bool]:
        """The answer, and whether another request may follow."""
        self.transport.write(request)
        while True:
            await self._changed.wait()
            self._changed.clear()
            received = _ReceivedBytes(self._received, self._has_ended)
            try:
                answer, goes_on = Connection(cast(socket.socket, received)).read(limit)
            except BlockingIOError:  # most answers arrive in one piece, so parsing again costs little
                continue
            self._received = b""
            self._used = time.monotonic()
            return answer, goes_on and not self.transport.is_closing() and not self.transport.get_write_buffer_size()
