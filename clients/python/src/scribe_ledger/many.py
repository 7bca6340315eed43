"""Any number of writes, a part at a time. One upload runs at a time, so that the entries keep their order."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from .arguments import check_callback, to_flag
from .entries import IncludedValue
from .errors import Erased, OutcomeUnknown, ScribeError, UnexpectedAnswer
from .outcome import WriteProgress
from .sent import Sent, reopen_overtaken
from .steps import END, Both, Emit, Next, Raised, Steps

PART_MAX = 1024 * 1024  # bytes of one part of an upload: the limit of many proxies
LINES_MAX = 1_000
SENT_AHEAD = "the next part of the writes was sent ahead, and may be appended too"

Line = tuple[Sent, bytes]


class Uploader(Protocol):
    """The part of `Core` that an upload uses."""

    def known(self) -> int: ...
    def meet(self) -> Steps[None]: ...
    def confirm(self, sent: Sequence[Sent]) -> Steps[list[IncludedValue | Erased]]: ...
    def _upload(self, part: list[Line]) -> Steps[ScribeError | None]: ...


class _UnreadWarning:
    """Warns when an upload is dropped before its first result was asked for, as Python does for a coroutine."""

    is_read = False

    def __del__(self) -> None:
        if not self.is_read:
            warnings.warn(
                "put_many has sent nothing; hint: it sends while you iterate over its results", RuntimeWarning, stacklevel=2
            )


def put_many(
    core: Uploader, total: int | None, progress: Callable[[int, int | None], object] | None, ahead: bool
) -> Steps[None]:
    """With `ahead`, the next part is sent while one is verified."""
    check_callback(progress, "progress")
    return _put_parts(core, total, progress, to_flag(ahead, "send_ahead"), _UnreadWarning())


def _put_parts(
    core: Uploader, total: int | None, progress: Callable[[int, int | None], object] | None, ahead: bool, unread: _UnreadWarning
) -> Steps[None]:
    unread.is_read = True
    done, failed, is_sent = 0, None, False
    part, waiting = yield from _collect(None)
    while part:
        if not is_sent:
            with _progress_of(part):
                yield from core.meet()
            failed = yield from _send(core, part, core.known())
        appended = [sent for sent, _ in part if sent.index >= 0]
        following: list[Line] = []
        unreadable: Exception | None = None
        # A caller may stop at a refusal, so nothing is sent ahead of one.
        if is_sent := ahead and not failed and len(appended) == len(part):
            try:
                following, waiting = yield from _collect(waiting)
            except Exception as error:
                unreadable = error  # This part is appended, so its results come first.
        with _progress_of(part):
            if following:
                # The next part is looked at only after these indexes are proved.
                known = max(core.known(), *(sent.index + 1 for sent in appended))
                results, failed = yield Both(_caught(core.confirm(appended)), _send(core, following, known))
                if isinstance(results, ScribeError):
                    results.args = (f"{results}; {SENT_AHEAD}",)
                    raise results
                if isinstance(results, Exception):
                    results.add_note(SENT_AHEAD)
                    raise results
            else:
                results = (yield from core.confirm(appended)) if appended else ()
        proved = iter(results)
        for at, (sent, _) in enumerate(part):
            if sent.index < 0 and (sent.error is None or sent.error is failed):
                with _progress_of(part[at:]):
                    if isinstance(failed, OutcomeUnknown):
                        raise OutcomeUnknown(sent.idempotency_key, failed.last)
                    raise failed or UnexpectedAnswer("the node gave no result for a write")
            result = next(proved) if sent.index >= 0 else sent.error
            if isinstance(result, ScribeError):
                own = sent.progress()
                own.is_partial = sent.index < 0 and sent.attempts > 1  # an attempt without an answer may have appended it
                own.label(result)
            done += 1
            if progress:
                progress(done, total)
            yield Emit(result)
        if unreadable is not None:
            raise unreadable
        part, waiting = (following, waiting) if is_sent else (yield from _collect(waiting))


def _progress_of(lines: list[Line]) -> WriteProgress:
    """An error that ends an upload speaks of all lines that have no result yet."""
    may_be_repeat = any(not sent.is_new for sent, _ in lines)
    return WriteProgress(
        lines[0][0].idempotency_key or None, may_be_repeat, is_partial=any(sent.index >= 0 for sent, _ in lines)
    )


def _collect(waiting: Line | None) -> Steps[tuple[list[Line], Line | None]]:
    """The next part, and a line that did not fit into it."""
    part: list[Line] = []
    length, take = 0, Next()
    while len(part) < LINES_MAX:
        if waiting is None:
            write = yield take
            if write is END:
                break
            if isinstance(write, Raised):
                raise write.error
            waiting = Sent.line_of(write)
        if part and length + len(waiting[1]) >= PART_MAX:
            break
        part.append(waiting)
        length, waiting = length + len(waiting[1]), None
    return part, waiting


def _send(core: Uploader, part: list[Line], known: int) -> Steps[ScribeError | None]:
    """Returns why some lines have no result."""
    for sent, _ in part:
        if not sent.may_be_appended:  # other calls may have seen entries after the put's
            sent.known = known
    failed = yield from core._upload(part)
    if not failed and any(sent.attempts > 1 for sent, _ in part):
        failed = yield from core._upload(reopen_overtaken([sent for sent, _ in part]))
    return failed


def _caught(steps: Steps[Any]) -> Steps[Any]:
    """Returns an error in place of the result, so that the upload beside these steps ends first."""
    try:
        return (yield from steps)
    except Exception as error:
        return error
