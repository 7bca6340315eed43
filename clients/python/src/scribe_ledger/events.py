"""Events on their way through `put_many` or a put, as versions of one key."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypedDict
from uuid import UUID

from .arguments import check_items, to_metadata, to_text
from .core import Core, with_values
from .entries import IncludedValue, Key, Write, encode_value, key_bytes
from .errors import Erased, InvalidArgument, OutcomeUnknown, Refused, ScribeError, VerificationFailed, visible
from .outcome import WriteProgress
from .sent import Sent, check_idempotency_key
from .steps import END, Emit, Next, Steps


class AppendOptions(TypedDict, total=False):
    """What `append` takes besides key and events."""

    content_type: str
    """Of each event. Without it, those that the client writes as JSON have `application/json`."""
    metadata: Mapping[str, str]
    idempotency_key: str | UUID | None
    """Yours, if the program may be started again with the same events; else random."""


def append(
    core: Core,
    key: Key,
    events: Iterable[object],
    *,
    content_type: str = "",
    metadata: Mapping[str, str] | None = None,
    idempotency_key: str | UUID | None = None,
) -> Steps[list[IncludedValue]]:
    """Reads all events at once, so that a wrong one is found before any is sent."""
    check_items(events, "append takes a list of events")
    content_type = "" if content_type is None else to_text(content_type, "content_type")
    metadata = to_metadata(metadata)
    name, shared = key_bytes(key), check_idempotency_key(idempotency_key)
    if len(shared) > 200:
        raise InvalidArgument("the idempotency key of append has 1 to 200 visible ASCII characters")
    writes = []
    first_of_type: dict[str, Sent] = {}
    for at, event in enumerate(events):
        try:
            value, kind = encode_value(event)
            if first := first_of_type.get(kind):
                sent = first.next_event(value, f"{shared}.{at}")
            else:
                write = Write(
                    name, value, content_type=content_type or kind, metadata=metadata, idempotency_key=f"{shared}.{at}"
                )
                sent = first_of_type[kind] = Sent.of(write)
                sent.is_new, sent.is_event = idempotency_key is None, True
        except InvalidArgument as error:
            raise InvalidArgument(f"event {at} cannot be sent: {visible(error)}") from None
        writes.append(sent)
    return _with_outcome(_append(core, writes, shared), writes, shared)


def _with_outcome(steps: Steps[list[IncludedValue]], writes: list[Sent], idempotency_key: str) -> Steps[list[IncludedValue]]:
    """The outcome of one event becomes that of the whole call."""
    try:
        return (yield from steps)
    except Erased as error:
        WriteProgress(idempotency_key, index=error.entry.index).label(error)
        raise
    except Exception as error:
        is_partial = getattr(error, "outcome", None) != "not_written"
        is_partial |= any(sent.index >= 0 or sent.may_be_appended for sent in writes)
        WriteProgress(idempotency_key, is_partial=is_partial).label(error)
        raise


def _needs_upload(error: BaseException) -> bool:
    """Whether a put failed for a reason that need not apply to an upload.

    A put carries metadata in headers: HTTP trims their values, and a proxy may drop or limit them. A gateway may also reject
    the put's method, path or content type.
    """
    if isinstance(error, Refused):
        return error.code == "metadata_invalid" or error.status == 431 or (not error.from_node and 400 <= error.status < 500)
    return isinstance(error, InvalidArgument)


def _put_event(core: Core, sent: Sent) -> Steps[None]:
    """Sends a single event as a put, which takes one round trip. Its result and errors are those of `put_many`."""
    with sent.progress():
        yield from core.meet()
    try:
        yield from core.append(sent, "published")
    except ScribeError as error:
        if _needs_upload(error.last if isinstance(error, OutcomeUnknown) else error):
            sent.may_be_appended = isinstance(error, OutcomeUnknown)
            return (yield from core.put_many(None, None))
        if not isinstance(error, Refused):
            raise
        if error.code == "not_published":
            raise OutcomeUnknown(sent.idempotency_key, error, error.current_index) from error
        if error.code == "idempotency_mismatch":  # as for several events, of which the first may match
            error.outcome, error.index = "unknown", None
        raise
    [result] = yield from core.confirm([sent], came=sent.came)
    yield Emit(result)


def _append(core: Core, writes: list[Sent], idempotency_key: str) -> Steps[list[IncludedValue]]:
    if not writes:
        return []
    steps = _put_event(core, writes[0]) if len(writes) == 1 else core.put_many(None, None)
    source = iter(writes)
    results: list[IncludedValue | Erased] = []
    reply: Any = None
    last = -1
    try:
        while len(results) < len(writes):
            step = steps.send(reply)
            if isinstance(step, Next):
                reply = next(source, END)
            elif isinstance(step, Emit):
                entry = found = step.value
                if isinstance(found, ScribeError):
                    if not isinstance(found, Erased):
                        raise found
                    entry = found.entry
                if entry.index <= last:
                    text = f"event {len(results)} is entry {entry.index}, not after the event before it"
                    raise VerificationFailed("sent", text, entry.receipt)
                # The first write records that something was appended, so the memory of the others can be reused.
                writes[len(results)] = writes[0]
                results.append(found)
                reply, last = None, entry.index
            else:
                reply = yield step
    # After the first event, no error may say that nothing was written.
    except Refused as error:
        error.operation = len(results)
        earlier = "; those before it are appended" if results else ""
        error.args = (f"event {len(results)} was refused{earlier}: {error}",)
        raise
    except OutcomeUnknown as error:
        raise OutcomeUnknown(idempotency_key, error.last, error.index) from error
    except ScribeError as error:
        if isinstance(error, VerificationFailed) or not (results or writes[0].may_be_appended):
            raise
        raise OutcomeUnknown(idempotency_key, error) from error
    finally:
        steps.close()
    return with_values(results)
