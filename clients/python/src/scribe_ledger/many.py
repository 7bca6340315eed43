"""Any number of writes, a part at a time. One upload runs at a time, so that the entries keep their order."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .errors import OutcomeUnknown, ScribeError, UnexpectedAnswer
from .sent import Sent, reopen_overtaken
from .steps import END, Both, Emit, Next, Raised, Steps

if TYPE_CHECKING:
    from .core import Core

PART_MAX = 1024 * 1024  # bytes of one part of an upload: the limit of many proxies
LINES_MAX = 1_000
SENT_AHEAD = "the next part of the writes was sent ahead, and may be appended too"

Line = tuple[Sent, bytes]


def put_many(core: Core, total: int | None, progress: Callable[[int, int | None], object] | None, ahead: bool) -> Steps[None]:
    """With `ahead`, the next part is sent while one is verified."""
    done, failed, is_sent = 0, None, False
    part, waiting = yield from _collect(None)
    while part:
        if not is_sent:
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
        for sent, _ in part:
            if sent.index < 0 and (sent.error is None or sent.error is failed):
                if isinstance(failed, OutcomeUnknown):
                    raise OutcomeUnknown(sent.idempotency_key, failed.last)
                raise failed or UnexpectedAnswer("the node gave no result for a write")
            result = next(proved) if sent.index >= 0 else sent.error
            done += 1
            if progress:
                progress(done, total)
            yield Emit(result)
        if unreadable is not None:
            raise unreadable
        part, waiting = (following, waiting) if is_sent else (yield from _collect(waiting))


def _collect(waiting: Line | None) -> Steps[tuple[list[Line], Line | None]]:
    """The next part, and a line that did not fit into it."""
    part: list[Line] = []
    length = 0
    while len(part) < LINES_MAX:
        if waiting is None:
            write = yield Next()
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


def _send(core: Core, part: list[Line], known: int) -> Steps[ScribeError | None]:
    """Returns why some lines have no result."""
    for sent, _ in part:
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
