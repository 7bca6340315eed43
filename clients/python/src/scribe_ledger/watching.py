"""What a watch follows, where it is, and how it outlasts an outage."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any, TypeVar

from .answers import Json
from .arguments import check_callback, to_flag, to_whole
from .entries import Key, key_bytes, prefix_bytes
from .errors import Erased, InvalidArgument, ScribeError
from .steps import Pause, Steps

T = TypeVar("T")

OUTAGE_PAUSE_SECONDS = 0.4


class WatchState:
    """The arguments of one watch, and its position."""

    def __init__(
        self,
        prefix: Key = "",
        key: Key | None = None,
        from_index: int | None = None,
        until_now: bool = False,
        on_erased: Callable[[Erased], object] | None = None,
    ) -> None:
        self.prefix = prefix_bytes(prefix)
        self.key = None if key is None else key_bytes(key)
        if self.prefix and self.key:
            raise InvalidArgument("a watch takes a prefix or a key, found both; hint: open one watch for each")
        check_callback(on_erased, "on_erased")
        self.on_erased = on_erased
        self.until_now = to_flag(until_now, "until_now")
        self.next_index = None if from_index is None else to_whole(from_index, "from_index")
        """The caller has all entries before this index."""
        self.is_filtered = bool(self.prefix or self.key)
        self.outlasts = False

    def covers(self, key: bytes) -> bool:
        return key == self.key if self.key else key.startswith(self.prefix or b"")

    def key_range(self) -> Json:
        """The parameters of a list that needs the same right as the watch. For one key, an empty range is enough."""
        return {"start": self.key, "end": self.key} if self.key else {"prefix": self.prefix}

    def node_answered(self, deadline: float) -> None:
        """Before the first answer, silence may be a wrong address. A watch with an end keeps its deadline."""
        self.outlasts = deadline > 0 and not self.until_now

    def retrying(self, read: Callable[..., Steps[T]], *arguments: object) -> Steps[T]:
        """Repeats a read for as long as an outage lasts."""
        while True:
            try:
                return (yield from read(*arguments))
            except ScribeError as error:
                if not (self.outlasts and error._may_pass):
                    raise
            yield Pause(OUTAGE_PAUSE_SECONDS)

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if isinstance(error, ScribeError):
            error.next_index = self.next_index


class AsyncWatch(AsyncGenerator[T, None]):
    """The entries of a watch of the asyncio client. After a cancelled read, as by `wait_for`, the next one continues."""

    def __init__(self, follow: Callable[[], AsyncGenerator[T, None]], begun: Callable[[], Awaitable[object]]) -> None:
        self._follow = follow
        self._entries = follow()
        self._begun = begun

    async def ready(self) -> None:
        """Waits until the watch knows its first index. Later calls of the same client wait for that by themselves."""
        await self._begun()

    async def asend(self, value: None) -> T:
        try:
            return await self._entries.asend(value)
        except asyncio.CancelledError:
            # The cancellation has ended the generator and its connection. The new one sends nothing until it is read.
            self._entries = self._follow()
            raise

    async def athrow(self, *error: Any) -> T:
        return await self._entries.athrow(*error)

    async def aclose(self) -> None:
        await self._entries.aclose()
