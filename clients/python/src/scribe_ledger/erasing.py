"""Orders erasures and their rules, and follows them until they are done."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, TypedDict
from uuid import UUID

from .answers import Json, json_object, member, to_json
from .arguments import to_text, to_whole, wrong
from .core import PAGE, Core, get, prefix_end
from .entries import Key, key_bytes, prefix_bytes
from .erasure import REFERENCE, Erasure, check_done
from .errors import InvalidArgument, OutcomeUnknown, ScribeError, Unreachable, VerificationFailed, visible
from .outcome import WriteProgress
from .sent import check_idempotency_key
from .steps import Emit, Pause, Steps

Rule = Literal["hold", "retain", "guard", "allow", "end", "confirm", "run"]

INDEXES_MAX = 1_024
POLL_SECONDS = 0.25


class OrderOptions(TypedDict, total=False):
    prefix: Key
    """All keys that begin so, in place of one key."""
    reference: str
    """A ticket or a case number. It stays in the ledger for ever."""
    dry_run: bool
    """Only counts what would be erased."""
    tombstones: bool
    """`False` does not delete the keys whose newest version is erased."""
    idempotency_key: str | UUID | None


class EraseOptions(OrderOptions, total=False):
    """What `erase` takes besides the key."""

    index: int
    """Only this version."""
    indexes: Iterable[int]
    """Only these versions, 1 to 1,024."""
    ground: Literal["request", "mistake", "lost", "again"]
    below: int
    """That of a dry run: no more is erased than it has counted."""


class RuleOptions(OrderOptions, total=False):
    """What `order_erasure` takes besides action and key. docs/api.md says which action takes which."""

    age_ms: int
    exact: bool
    """Accepts a hold or a retention rule on `KEY` although `KEY/` has values, and the reverse."""
    second_author: bool
    principal: int
    basis: int


@dataclass(frozen=True, kw_only=True)
class Ordered:
    """What an order has done, or would do. `erasures` are proved; the rest is the node's word."""

    values: int
    """How many values it erases that were not erased before."""
    keys: int
    current: int
    """How many of the values are the newest of their key."""
    deleted: int
    below: int
    requested: bool
    """A guard is in force, so this is only a request. Nothing is erased before it is confirmed."""
    written: bool
    erasures: tuple[Erasure, ...]
    """The entries that were written. If nothing was left to erase, the earlier ones."""
    would_delete: int = 0
    """In a dry run, where `deleted` is 0: how many keys the order would delete."""
    first_keys: tuple[str, ...] = ()
    """The first few of the keys."""
    archived: bool | None = None
    """After a hold is set or ended, if the ledger has an archive. If `False`, a loss of all nodes would undo the change."""
    open_orders: tuple[str, ...] = ()
    """The references of the orders that the end of a hold leaves open. `forget` finishes each."""


def _indexes(index: object, indexes: object) -> list[int]:
    found = [index] if indexes is None else list(indexes) if isinstance(indexes, Iterable) and index is None else []
    numbers = [each for each in found if type(each) is int and each >= 0]
    if not 1 <= len(numbers) == len(found) <= INDEXES_MAX or isinstance(indexes, bytes | bytearray):
        raise InvalidArgument(f"pass one index, or 1 to {INDEXES_MAX} indexes; leave both out to erase all versions")
    return numbers


def _check_types(body: Json) -> None:
    """`None` is refused, too: the node would take it for an option that was left out, and might erase more."""
    for name, found in body.items():
        if name in ("dry_run", "tombstones", "second_author", "exact") and type(found) is not bool:
            raise wrong(f"{name} is True or False", found, "leave out an option that you do not need")
        if name in ("below", "age_ms", "principal", "basis"):
            body[name] = to_whole(found, name)
        if name in ("reference", "ground"):
            body[name] = to_text(found, name)


def order(core: Core, action: str, key: Key | None, options: EraseOptions | RuleOptions) -> Steps[Ordered]:
    body: Json = dict(options)
    action = to_text(action, "an action")
    _check_types(body)
    taken = (EraseOptions if action == "erase" else RuleOptions).__optional_keys__
    if unknown := body.keys() - taken:
        raise InvalidArgument(f"{action} has no option {min(unknown)}; it takes {', '.join(sorted(taken))}")
    idempotency_key, prefix = check_idempotency_key(body.pop("idempotency_key", None)), body.pop("prefix", None)
    if (key is not None) + (prefix is not None) != (action in ("erase", "hold", "retain", "allow")):
        raise InvalidArgument("erase, hold, retain and allow take a key or a prefix; the other actions take neither")
    if not re.fullmatch(REFERENCE, str(body.get("reference", ""))):
        raise InvalidArgument(f"a reference has at most 64 of A-Z a-z 0-9 - _ . found {visible(repr(body['reference']))}")
    # An index that is None by mistake must not erase all versions.
    if body.keys() & {"index", "indexes"}:
        body["indexes"] = _indexes(body.pop("index", None), body.get("indexes"))
    start, end = b"", b""
    if key is not None:
        start = key_bytes(key)
        end, body = start + b"\0", body | to_json("key", start)
    elif prefix is not None:
        if not prefix and action in ("erase", "retain"):
            raise InvalidArgument("an empty prefix would erase the whole ledger")
        start = prefix_bytes(prefix) or b""
        end, body = prefix_end(start), body | to_json("prefix", start)
    if body.pop("exact", False) and (key is not None or start.endswith(b"/")):
        # The node checks a name, but not a range.
        body = {name: value for name, value in body.items() if not name.startswith(("key", "prefix"))}
        body |= to_json("start", start) | to_json("end", end)
    body["action"] = action
    headers = {"content-type": "application/json"} | ({} if body.get("dry_run") else {"idempotency-key": idempotency_key})
    call = get("/v1/erasures", method="POST", headers=headers, body=json.dumps(body).encode())
    with WriteProgress(headers.get("idempotency-key"), options.get("idempotency_key") is not None) as progress:
        yield from core.meet()
        told = yield from core.send(call, json_object, progress.idempotency_key)
        progress.is_partial = not body.get("dry_run")
        return (yield from _verify_order(core, told, body, start, end, idempotency_key))


def _verify_order(core: Core, told: Json, body: Json, start: bytes, end: bytes, idempotency_key: str) -> Steps[Ordered]:
    erasures = []
    try:
        counts = {name: member(told, name, int) for name in ("values", "keys", "current", "deleted", "below")}
        would_delete = member(told, "would_delete", int) if "would_delete" in told else 0
        first_keys = tuple(map(str, member(told, "first_keys", list))) if "first_keys" in told else ()
        open_orders = tuple(map(str, member(told, "open_orders", list))) if "open_orders" in told else ()
        archived = member(told, "archived", bool) if "archived" in told else None
        requested, written = member(told, "requested", bool), member(told, "written", bool)
        for index in member(told, "entries", list):
            erasures.append((yield from core.erasure(index)))
    except ScribeError as error:
        if isinstance(error, VerificationFailed) or body.get("dry_run"):
            raise
        raise OutcomeUnknown(idempotency_key, error) from error
    if written and not erasures:
        raise VerificationFailed("sent", "the node says that it wrote the order, and names no entry")
    # The requests of one transaction end together.
    if written and body["action"] == "end" and body.get("basis") not in [found.ends for found in erasures]:
        raise VerificationFailed("sent", "the node has ended another entry", erasures[0].receipt)
    for found in erasures:
        if not _is_ordered(found, body, start, end or None, written) or (written and found.requested != requested):
            raise VerificationFailed("sent", f"entry {found.index} is not what was ordered", found.receipt)
    return Ordered(
        **counts,
        requested=requested,
        written=written,
        erasures=tuple(erasures),
        would_delete=would_delete,
        first_keys=first_keys,
        archived=archived,
        open_orders=open_orders,
    )


def _is_ordered(found: Erasure, body: Json, start: bytes, end: bytes | None, written: bool) -> bool:
    action = body["action"]
    if action == "confirm":
        return found.basis is not None
    if action == "run" or found.ground == "retention":  # a new rule of retention runs at once
        return found.action == "erase" and (action in ("run", "retain") or (action == "erase" and not written))
    overlaps = (end is None or found.start < end) and (found.end is None or start < found.end)
    if not written:
        return bool(found.action == action and overlaps)
    if "indexes" in body:
        fits = overlaps and found.only_index in body["indexes"]
    else:
        fits = (found.start, found.end, found.only_index) == (start, end, None)
    pairs = [
        (found.action, action),
        (found.reference, body.get("reference", "")),
        (found.ground, body.get("ground", "request") if action == "erase" else None),
        (found.age_ms or 0, body.get("age_ms", 0)),
        (bool(found.second_author), body.get("second_author", False)),
        (found.principal, body.get("principal")),
    ]
    return fits and all(one == two for one, two in pairs)


def status(core: Core, index: int) -> Steps[Json]:
    return (yield from core.send(get(f"/v1/erasures/{index:d}", missing="possible"), json_object))


def listed(core: Core, from_index: int, action: str | None) -> Steps[None]:
    at: int | None = from_index
    while at is not None:
        page = yield from core.send(get("/v1/erasures", {"from": at, "limit": PAGE, "action": action}), json_object)
        for view in member(page, "erasures", list):
            yield Emit(view)
        at = page.get("next")


def wait_done(core: Core, index: int, timeout: float) -> Steps[Erasure]:
    end = time.monotonic() + timeout
    erasure = yield from core.erasure(index)
    if erasure.action != "erase" or erasure.requested:
        raise InvalidArgument(f"entry {index} erases nothing, so it is never done; hint: a request must be confirmed first")
    while (told := (yield from status(core, index))).get("state") != "done":
        if time.monotonic() >= end:
            holders = json.dumps({name: told.get(name) for name in ("nodes", "archive")})
            raise Unreachable(f"erasure {index} is not done after {timeout:g} s, and goes on: {visible(holders)}")
        yield Pause(POLL_SECONDS)
    done = yield from core.erasure(member(told, "closed_by", int))
    check_done(done, erasure)
    return done
