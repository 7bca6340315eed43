"""Events on their way through `put_many`, as versions of one key."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, TypedDict

from .core import Core, with_values
from .entries import IncludedValue, Key, Write, key_bytes
from .errors import Erased, InvalidArgument, OutcomeUnknown, Refused, ScribeError, VerificationFailed, visible
from .sent import Sent, check_idempotency_key
from .steps import END, Emit, Next, Steps


class AppendOptions(TypedDict, total=False):
    """What `append` takes besides key and events."""

    content_type: str
    """Of each event. Without it, those that the client writes as JSON have `application/json`."""
    metadata: Mapping[str, str]
    idempotency_key: str | None
    """Yours, if the program may be started again with the same events; else random."""


def append(
    core: Core,
    key: Key,
    events: Iterable[object],
    *,
    content_type: str = "",
    metadata: Mapping[str, str] | None = None,
    idempotency_key: str | None = None,
) -> Steps[list[IncludedValue]]:
    """Reads all events at once, so that a wrong one is found before any is sent."""
    if isinstance(events, str | bytes | bytearray | memoryview | Mapping) or not isinstance(events, Iterable):
        raise InvalidArgument(f"append takes a list of events, found {type(events).__name__}; hint: put a single one into [ ]")
    name, shared = key_bytes(key), check_idempotency_key(idempotency_key)
    if len(shared) > 200:
        raise InvalidArgument("the idempotency key of append has 1 to 200 visible ASCII characters")
    writes = []
    for at, event in enumerate(events):
        try:
            if isinstance(event, str | bytes | bytearray | memoryview):
                value, kind = event if isinstance(event, str) else bytes(event), content_type
            else:
                value = json.dumps(event, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
                kind = content_type or "application/json"
            sent = Sent.of(Write(name, value, content_type=kind, metadata=metadata or {}, idempotency_key=f"{shared}.{at}"))
        except (TypeError, ValueError, RecursionError) as error:
            raise InvalidArgument(f"event {at} cannot be sent: {visible(error)}") from None
        sent.is_new, sent.is_event = idempotency_key is None, True
        writes.append(sent)
    return _append(core, writes, shared)


def _append(core: Core, writes: list[Sent], idempotency_key: str) -> Steps[list[IncludedValue]]:
    steps, source = core.put_many(None, None), iter(writes)
    results: list[IncludedValue | Erased] = []
    reply: Any = None
    last = -1
    try:
        while len(results) < len(writes):
            match steps.send(reply):
                case Next():
                    reply = next(source, END)
                case Emit(ScribeError() as error) if not isinstance(error, Erased):
                    raise error
                case Emit(found):
                    entry = found.entry if isinstance(found, Erased) else found
                    if entry.index <= last:
                        text = f"event {len(results)} is entry {entry.index}, not after the event before it"
                        raise VerificationFailed("sent", text, entry.receipt)
                    results.append(found)
                    reply, last = None, entry.index
                case step:
                    reply = yield step
    # After the first event, no error may say that nothing was written.
    except Refused as error:
        error.operation = len(results)
        error.args = (f"event {len(results)} was refused; those before it are appended, and later ones may be: {error}",)
        raise
    except OutcomeUnknown as error:
        raise OutcomeUnknown(idempotency_key, error.last, error.index) from error
    except ScribeError as error:
        if isinstance(error, VerificationFailed) or not results:
            raise
        raise OutcomeUnknown(idempotency_key, error) from error
    return with_values(results)
