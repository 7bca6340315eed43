"""What `query` returns: an iterator with a summary."""

from __future__ import annotations

import sys
import warnings
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterator
from typing import Any, TypeVar

from .pages import QuerySummary
from .query import Scan
from .steps import Steps

T = TypeVar("T")


class QueryWarning(UserWarning):
    """A query names a field that no event has, a role that an event lacks, an empty prefix, or an `at` that is rounded down."""


class _Results:
    def __init__(self, scan: Scan) -> None:
        self._scan, self._has_warned = scan, False

    @property
    def summary(self) -> QuerySummary:
        """The counts of the pages that were read so far."""
        return self._scan.pages.summary()

    @property
    def cursor(self) -> str | None:
        """Pass it as `cursor` to get the next page, also in another process. `None` if nothing is left to read.

        Set `limit` and read all results first: in the middle of a page, this raises `InvalidArgument`.
        """
        return self._scan.cursor()

    def _warn(self, has_ended: bool = True) -> None:
        texts = [self._scan.rounding_warning] if self._scan.rounding_warning else []
        self._scan.rounding_warning = None
        if has_ended and not self._has_warned:
            self._has_warned = True
            texts += self._scan.pages.warnings
        for text in texts:
            caller = sys._getframe(2)
            # `warnings.warn` would keep silent when the same line asks again, as in a notebook.
            warnings.warn_explicit(
                text, QueryWarning, caller.f_code.co_filename, caller.f_lineno, caller.f_globals.get("__name__")
            )


class QueryResults(_Results, Iterator[T]):
    """Fetches a page when its first result is asked for. You may leave the loop at any time."""

    def __init__(self, scan: Scan, verified: bool, drive: Callable[[Steps[None]], Generator[Any, None, None]]) -> None:
        super().__init__(scan)
        self._drive, self._results = drive, drive(scan.results(verified))

    def __next__(self) -> T:
        try:
            found: T = next(self._results)
        except StopIteration:
            self._warn()
            raise
        self._warn(has_ended=False)
        return found

    def count(self) -> QuerySummary:
        """Ends the iteration, lets the node count the rest without sending it, and returns the whole summary."""
        self._results.close()
        next(self._drive(self._scan.count()), None)
        self._warn()
        return self.summary


class AsyncQueryResults(_Results, AsyncIterator[T]):
    """As `QueryResults`, for asyncio."""

    def __init__(self, scan: Scan, verified: bool, drive: Callable[[Steps[None]], AsyncGenerator[Any, None]]) -> None:
        super().__init__(scan)
        self._drive, self._results = drive, drive(scan.results(verified))

    async def __anext__(self) -> T:
        try:
            found: T = await anext(self._results)
        except StopAsyncIteration:
            self._warn()
            raise
        self._warn(has_ended=False)
        return found

    async def aclose(self) -> None:
        """Ends the iteration, as for an asynchronous generator."""
        await self._results.aclose()

    async def count(self) -> QuerySummary:
        """See `QueryResults.count`."""
        await self.aclose()
        await anext(self._drive(self._scan.count()), None)
        self._warn()
        return self.summary
