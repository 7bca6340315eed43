"""Forgets a person: a plan, its order, and the order's file. The node decides what goes."""

from __future__ import annotations

import json
import re
import warnings
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, dataclass, field, fields, is_dataclass
from datetime import datetime
from functools import partial
from typing import Any, TypedDict, TypeVar, get_args, get_origin, get_type_hints

from .answers import Failure, Json, Verdict, load, member, number, refusal
from .core import Core, get
from .entries import Key, key_bytes
from .erasing import wait_done
from .erasure import Erasure, check_done, erasure_of
from .errors import (
    InvalidArgument,
    NeedsNewerVersion,
    NotForgotten,
    OutcomeUnknown,
    ScribeError,
    UnexpectedAnswer,
    Unreachable,
    VerificationFailed,
    visible,
)
from .outcome import WriteProgress
from .query import _moment
from .records import OrderStatus as OrderStatus
from .records import WaitingRequests as WaitingRequests
from .steps import Answer, Steps
from .verify import verify

T = TypeVar("T")


class Period(TypedDict, total=False):
    """As in a query, but without ages. Leave an open end out: `None` is refused."""

    time: str
    zone: str
    from_time: datetime | str
    until: datetime | str


class Places(TypedDict, total=False):
    """Where a person's data is."""

    keys: Iterable[Key]
    """All versions of these keys go, and the keys are deleted."""
    prefixes: Iterable[str]
    """The same for all keys below these names. Each ends in `/`."""
    searches: Iterable[tuple[str, str] | tuple[str, str, Period]]
    """The prefix and filter of a query, and perhaps a period. Its results go, and their keys stay."""
    may_lack: Iterable[str]
    """Fields of the filters that are spelled right, although no event may have them."""


@dataclass(frozen=True, kw_only=True)
class HeldPart:
    """Values that stay because of the hold at the index `hold`. Several holds may keep the same value."""

    hold: int
    reference: str
    place: str
    values: int
    until_ms: int | None


@dataclass(frozen=True, kw_only=True)
class ForgetPlan:
    """What would go, and what would stay, by the node's word. docs/api.md describes the fields."""

    tree_size: int
    values: int
    keys: int
    first_keys: tuple[str, ...]
    would_delete: int
    held: tuple[HeldPart, ...]
    undecided: int
    first_undecided: tuple[int, ...]
    guarded: bool
    notes: tuple[str, ...]
    earlier: OrderStatus
    # For `forget`. The request names the person, so it stays out of logs.
    request: Json = field(repr=False)
    parts: tuple[Json, ...] = field(repr=False)
    since: int = field(repr=False)


@dataclass(frozen=True, kw_only=True)
class Forgotten:
    """An order that is done. `Ledger.forget` says what is proved."""

    file: str = field(repr=False)
    """Keep this text: `scribe verify` checks it offline."""
    values: int
    """How many values the order has erased, in all its runs."""
    held: tuple[HeldPart, ...]
    undecided: int
    notes: tuple[str, ...]
    partial: bool
    """The order has further entries, which the caller may not see."""
    other_places: bool
    """The order also has entries outside these places. Nothing is said of what stays there."""
    may_keep_versions: bool
    """The archive's store may keep old versions of its objects, with the erased values. Its operator must delete them."""


def _read(kind: Any, found: Any) -> Any:
    """Makes a value of this type from JSON."""
    origin = get_origin(kind) or kind
    if is_dataclass(origin) and isinstance(found, dict):
        hints, names = get_type_hints(kind), (it.name for it in fields(kind) if it.name in found or it.default is MISSING)
        return kind(**{name: _read(hints[name], found.get(name)) for name in names})
    if origin is tuple and isinstance(found, list):
        return tuple(_read(get_args(kind)[0], each) for each in found)
    if type(found) in (get_args(kind) if kind == int | None else [origin]):
        return found
    raise UnexpectedAnswer(f"the answer has {type(found).__name__} in place of {kind}")


def _demand(holds: object, rule: str, found: object) -> None:
    if not holds:
        raise InvalidArgument(f"{rule}, found {visible(repr(found))}")


def _text(found: object, name: str) -> object:
    _demand(isinstance(found, str) and re.fullmatch("[^\ud800-\udfff]+", found), f"{name} is text that is not empty", found)
    return found


def _reference(found: str) -> str:
    fits = isinstance(found, str) and re.fullmatch("[A-Za-z0-9][A-Za-z0-9._-]{0,63}", found)
    _demand(fits, "a reference has 1 to 64 of A-Z a-z 0-9 - _ . and begins with a letter or digit", found)
    return found


def _key(key: Key) -> str:
    _demand(isinstance(key, str | bytes), "a key is text or bytes", key)
    return b64encode(key_bytes(key)).decode()


def _search(given: Any) -> Json:
    fits = isinstance(given, tuple | list) and (len(given) == 2 or (len(given) == 3 and isinstance(given[2], Mapping)))
    _demand(fits, "a search is (prefix, filter), or (prefix, filter, period) with a dictionary", given)
    search = {"prefix": _text(given[0], "a prefix"), "filter": _text(given[1], "a filter")}
    for name, value in dict(*given[2:]).items():
        _demand(name in Period.__optional_keys__, "a period takes time, zone, from_time and until", name)
        if name in ("time", "zone"):
            search[name] = _text(value, name)
            continue
        try:
            ms = _moment(value, name)[1]
        except InvalidArgument:
            ms = None
        # An end that is None by mistake must not widen the search.
        _demand(ms is not None, f"{name} is a datetime from 1970 on with its zone, or text such as 2026-03-01", value)
        search["until_ms" if name == "until" else "from_ms"] = ms
    return search


def _call(core: Core, path: str, body: Json | None, read: Callable[[Json], T], reference: str | None = None) -> Steps[T]:
    """A slow call sends its progress each second, and last its result or an error. A write has a `reference`."""

    def last_line(answer: Answer) -> T:
        found = load(answer.body.rstrip().rpartition(b"\n")[2])
        if not isinstance(found, dict):
            raise UnexpectedAnswer("the answer is no JSON object")
        if "error" in found:
            raise refusal(member(found["error"], "status", int), found["error"])
        if "progress" in found:
            raise Failure(Unreachable("the answer ends before its result"), Verdict(True, True, "unknown"))
        return read(found)

    headers = {"accept": "application/x-ndjson", "content-type": "application/json"}
    sent = json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode() if body else None
    call = get(f"/v1/erasures/{path}", method="POST" if body else "GET", headers=headers, body=sent)
    yield from core.meet()
    try:
        return (yield from core.send(call, last_line, reference))
    except OutcomeUnknown as error:
        raise _unknown(error.idempotency_key, error.last) from None


def _unknown(reference: str, last: ScribeError) -> OutcomeUnknown:
    error = OutcomeUnknown(reference, last)
    error.args = (f"order {reference} may be written, and the same call finishes it: {last}",)
    return error


def _send_order(core: Core, action: str, reference: str, **more: object) -> Steps[OrderStatus]:
    body = {"action": action, "reference": _reference(reference), **more}
    status: OrderStatus = yield from _call(core, "orders", body, partial(_read, OrderStatus), reference)
    core._acknowledged = max(core._acknowledged, status.tree_size)
    return status


def plan_forget(core: Core, reference: str, places: Places) -> Steps[ForgetPlan]:
    for name, given in places.items():
        _demand(name in Places.__optional_keys__, "the places are keys, prefixes and searches, with may_lack", name)
        _demand(isinstance(given, Iterable) and not isinstance(given, str | bytes | Mapping), f"{name} is a list", given)
    request = {
        "reference": _reference(reference),
        "keys_base64": [_key(key) for key in places.get("keys", ())],
        "prefixes": [_text(prefix, "a prefix") for prefix in places.get("prefixes", ())],
        "searches": [_search(search) for search in places.get("searches", ())],
        "may_lack": [_text(name, "a field") for name in places.get("may_lack", ())],
    }
    return _call(core, "plans", request, lambda told: _read(ForgetPlan, told | {"request": request}))


def order_status(core: Core, reference: str) -> Steps[OrderStatus]:
    return _call(core, f"orders/{_reference(reference)}", None, partial(_read, OrderStatus))


def decide_order(core: Core, action: str, reference: str, below: int) -> Steps[OrderStatus]:
    _demand(type(below) is int and 0 < below < 2**64, "below is the tree_size of the order's status", below)
    with WriteProgress(_reference(reference), may_be_repeat=True):
        return (yield from _send_order(core, action, reference, below=below))


def forget(core: Core, order: str | ForgetPlan, places: Places, timeout: float, keep_undecided: bool) -> Steps[Forgotten]:
    _demand(type(timeout) in (int, float) and timeout >= 0, "timeout is a number of seconds", timeout)
    _demand(type(keep_undecided) is bool, "keep_undecided is True or False", keep_undecided)
    _demand(not (isinstance(order, ForgetPlan) and places), "a plan takes only timeout and keep_undecided", list(places))
    reference = order.request["reference"] if isinstance(order, ForgetPlan) else _reference(order)
    progress = WriteProgress(reference, may_be_repeat=True)
    with progress:
        plan = order if isinstance(order, ForgetPlan) else (yield from plan_forget(core, order, places))
    # A caller who passes a plan has seen its notes. A filter that makes warnings errors stops the order here.
    for note in plan.notes:
        if note.startswith("warning: ") and plan is not order:
            warnings.warn(f"order {reference}: {visible(note.removeprefix('warning: '))}", stacklevel=1)
    with progress:
        status = yield from _send_order(core, "erase", reference, parts=plan.parts)
        progress.is_partial = status.state != "none"
        return (yield from _finish(core, plan, status, timeout, keep_undecided))


def _finish(core: Core, plan: ForgetPlan, status: OrderStatus, timeout: float, keep_undecided: bool) -> Steps[Forgotten]:
    reference = plan.request["reference"]
    if status.waiting:
        raise NotForgotten("waiting", "has requests that wait; hint: repeat the call after their confirmation", status)
    try:
        if status.newest is not None:
            yield from wait_done(core, status.newest, timeout)
        file, remains, may_keep_versions = yield from _fetch_file(core, plan, status.newest)
        left, undecided = member(remains, "left", int), member(remains, "undecided", int)
        held = _read(tuple[HeldPart, ...], remains.get("held"))
    except ScribeError as error:
        if isinstance(error, VerificationFailed) and not error.lacks_cosignature:
            raise
        raise _unknown(reference, error) from error
    if left:
        why = f"leaves values that are newer, left a hold, or are in paused retention: {left}; hint: repeat with a new plan"
        raise NotForgotten("left", why, status, file)
    if undecided and not keep_undecided:
        why = f"leaves versions that the filter cannot rule out: {undecided}; hint: erase them, or pass keep_undecided"
        raise NotForgotten("undecided", why, status, file)
    if not file:
        raise NotForgotten("nothing_found", "; ".join(("has found nothing", *plan.notes)), status)
    return Forgotten(
        file=file,
        values=status.values,
        held=held,
        undecided=undecided,
        notes=plan.notes,
        partial=status.partial,
        other_places=remains.get("other_places") is True,
        may_keep_versions=may_keep_versions,
    )


def _fetch_file(core: Core, plan: ForgetPlan, newest: int | None) -> Steps[tuple[str, Json, bool]]:
    """The verified file, what the node says is still there, and whether the archive may keep old versions."""
    trust, check = (yield from core.trust()), _FileCheck(plan.request["reference"], newest)
    asked, texts = {"request": plan.request, "since": plan.since}, []
    while True:
        known = core.known()
        page: Json = yield from _call(core, "files", asked, dict)
        texts.append(member(page, "text", str))
        *lines, rest = texts[-1].split("\n")
        _expect(not rest and (lines or page.get("next") is None), "has a page without whole lines")
        for line in map(load, lines):
            note = member(line, "order", dict)
            if member(note, "format", int) > 1:
                raise NeedsNewerVersion("erasure", "the order's file is of a later format")
            proof = verify(member(line, "erasure", str), trust)
            yield from core.accept(proof.note, known)
            known = 0  # the first receipt shows whether the page is outdated
            check.add(erasure_of(proof), note)
        if page.get("next") is None:
            check.finish(member(page, "remains", dict))
            return "".join(texts), page["remains"], check.may_keep_versions
        asked["cursor"] = page["next"]


def _expect(holds: object, otherwise: str, *evidence: str) -> None:
    if not holds:
        raise VerificationFailed("erasure", f"the order's file {otherwise}", *evidence)


@dataclass
class _FileCheck:
    """Checks that verified entries make up the file of one order. docs/format-erasure.md has the format."""

    reference: str
    awaited: int | None
    lines: int = 0
    newest: Erasure | None = None
    holds: list[int] = field(default_factory=list)
    is_done: bool = False
    may_keep_versions: bool = False
    end: Json | None = None

    def add(self, entry: Erasure, note: Json) -> None:
        fits = (note["format"], note.get("reference"), self.end, self.is_done) == (1, self.reference, None, False)
        if entry.action == "hold":
            fits &= not self.holds or self.holds[-1] < entry.index
            self.holds.append(entry.index)
        elif entry.action == "done" and self.newest:
            check_done(entry, self.newest)
            self.is_done = True
            self.may_keep_versions = entry.in_archive == "may_keep_versions"
        else:
            fits &= entry.ground in ("request", "again") and entry.reference == self.reference and not entry.requested
            fits &= not self.newest or self.newest.index < entry.index
            self.newest, self.awaited = entry, None if entry.index == self.awaited else self.awaited
        _expect(fits, f"has entry {entry.index}, which is of another order or out of place", entry.receipt)
        self.lines, self.end = self.lines + 1, member(note, "end", dict) if "end" in note else None

    def finish(self, remains: Json) -> None:
        end = self.end or {}
        is_whole = self.awaited is None and self.is_done == bool(self.newest) and (number(end, "lines") or 0) == self.lines
        _expect(is_whole, "lacks a line")
        agrees = not self.lines or all(end.get(name) == remains.get(name) for name in ("left", "undecided"))
        agrees &= not self.lines or bool(end.get("other_places")) == bool(remains.get("other_places"))
        holds = [member(held, "hold", int) for held in member(remains, "held", list)]
        _expect(agrees and holds == self.holds, "and the node disagree on what stays")
