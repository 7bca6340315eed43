"""Which connections a request may use. A pool belongs to one process, one event loop and one node."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
import weakref
from typing import Any, Generic, TypeVar

from .files import renew_after_fork
from .steps import Send

C = TypeVar("C")
Loop = asyncio.AbstractEventLoop | None


class Pool(Generic[C]):
    """An httpx client, and its sockets."""

    def __init__(self, client: C, generation: int) -> None:
        self.client, self.generation = client, generation
        self.users, self.retired = 0, False
        self._sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()

    def trace(self, event: str, info: dict[str, Any]) -> None:
        """What httpx calls at each step of a blocking request."""
        if event.endswith(("connect_tcp.complete", "start_tls.complete")):
            self._sockets.add(info["return_value"].get_extra_info("socket"))

    def interrupt(self) -> None:
        """Wakes threads that wait for these sockets. Closing a socket does not."""
        for found in list(self._sockets):
            with contextlib.suppress(OSError):
                socket.socket.shutdown(found, socket.SHUT_RDWR)


class Pools(Generic[C]):
    """The pools of a client. The caller closes each pool that a method returns as unused."""

    def __init__(self) -> None:
        self.renew()
        renew_after_fork(self)

    def renew(self) -> None:
        """Forgets all pools, and leaves their connections open: after a fork they are the parent's."""
        # Reentrant, because a signal handler may close the client.
        self._lock = threading.RLock()
        self._current: dict[tuple[Loop, int], Pool[C]] = {}
        self._open: dict[Pool[C], Loop] = {}
        self.closed = threading.Event()
        """Set for the calls that run when the client is closed. Later calls get a new one."""

    def take(self, send: Send, loop: Loop = None) -> Pool[C] | None:
        """The pool for a request. None if the request needs a new one."""
        with self._lock:
            pool = self._current.get((loop, send.server))
            if pool is None or pool.generation < send.generation:
                return None
            pool.users += 1
            return pool

    def add(self, send: Send, client: C, loop: Loop = None) -> tuple[Pool[C], Pool[C] | None]:
        """Takes a new pool. Also returns the pool before it, if that is unused."""
        pool = Pool(client, send.generation)
        with self._lock:
            # Connections of a loop that has ended can be neither used nor closed.
            self._current = {key: old for key, old in self._current.items() if not (key[0] and key[0].is_closed())}
            self._open = {old: owner for old, owner in self._open.items() if not (owner and owner.is_closed())}
            before = self._current.get((loop, send.server))
            pool.users, self._current[loop, send.server], self._open[pool] = 1, pool, loop
            if before:
                before.retired = True
            return pool, before if before and self._is_unused(before) else None

    def release(self, pool: Pool[C]) -> bool:
        """Ends one use of a pool. True if it is unused for good."""
        with self._lock:
            pool.users -= 1
            return self._is_unused(pool)

    def _is_unused(self, pool: Pool[C]) -> bool:
        if pool.users or not pool.retired or pool not in self._open:
            return False
        del self._open[pool]
        return True

    def has(self, pool: Pool[C]) -> bool:
        """False after a fork, and after the client was closed."""
        return pool in self._open

    def close(self, loop: Loop = None) -> list[Pool[C]]:
        """Tells running calls to end, and gives up all pools. Returns those that this loop can close."""
        with self._lock:
            closed, self.closed = self.closed, threading.Event()
            closed.set()
            pools, self._open, self._current = self._open, {}, {}
        return [pool for pool, owner in pools.items() if owner is loop]
