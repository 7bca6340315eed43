"""Queries by a filter: the question, the requests, and the check of each result. Only the node reads the filter."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields, replace
from datetime import datetime, timedelta
from typing import Any, TypedDict

from .answers import Json, json_object, member, number, unverified_members
from .core import PAGE, Core, get
from .entries import EPOCH, Entry, Included, Unverified, load_value, save_with_receipt, to_time, value_members
from .errors import Erased, InvalidArgument, UnexpectedAnswer, VerificationFailed, visible
from .field import parse_time
from .find import PART_MAX
from .names import filter_with
from .pages import ROLES, YEAR_10000_MS, Pages, texts_of
from .steps import Emit, Steps
from .verify import Proof

Moment = datetime | timedelta | str
_MS = timedelta(milliseconds=1)


class QueryOptions(TypedDict, total=False):
    """What a query takes besides prefix and filter.

    A moment is a `datetime` with its zone, or a `timedelta`: so long ago. As text it is a day, a time (UTC without a zone),
    or an age such as `90s`, `15m`, `24h`, `7d` or `18mo`.
    """

    time: str | None
    """The field with the event's time. Without it, the ledger's time counts."""
    described: bool
    """Takes each event's time and roles from the description of its stream. The filter may name `@who`, `@what`, `@object`
    and `@time`. It excludes `time`."""
    who: str | list[str] | tuple[str, ...]
    """Only the events under any of these names, and in the sessions that they opened. It implies `described`."""
    object: str | list[str] | tuple[str, ...]
    """Only the events whose object has any of these names. It implies `described`."""
    zone: str | None
    """The zone of the times in `time` that have none: a name such as `Europe/Berlin`, `UTC`, or an offset such as `+02:00`."""
    from_time: Moment | None
    """The first moment of the period."""
    until: Moment | None
    """The first moment after the period."""
    from_index: int | None
    """Only entries from this index on."""
    appended_since: Moment | None
    """Only entries that the ledger took from this moment on."""
    at: int | datetime | str | None
    """Only what the ledger had at this tree size or time."""
    limit: int | None
    """At most so many results. With 0 the query only counts."""
    cursor: str | None
    """The `cursor` of earlier results, to continue after them. Pass the same prefix, filter and options; `limit` may differ."""
    oldest_first: bool
    undecided: bool
    """Lists the versions that could match, in place of the results."""
    count_by: str | None
    """A field. The summary's `groups` count the results for each of its values."""
    progress: Callable[[int, int], Any] | None
    """Is called for each page, with the leaves done and their total."""


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class QueryResult(Included):
    """A version that is in the ledger, with its value: both are proved. That it matches the filter is the node's word."""

    value: bytes | None = None
    """Empty for a delete. `None` if it is erased: then `erasure` is set, and proved."""
    content_type: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict, hash=False)
    event_ms: int | None
    undecided: str | None
    """With `undecided=True`, the node's reason: `lost`, `erased`, `unreadable` or `untimed`."""
    roles: Mapping[str, tuple[str, ...]] | None = field(default=None, hash=False)
    """With `described=True`, the texts that the node read for `who`, `what` and `object`."""

    @property
    def text(self) -> str | None:
        """The value as text. `UnicodeDecodeError` if it is not UTF-8."""
        return None if self.value is None else self.value.decode()

    def json(self) -> Any:
        """The value, parsed as JSON. `ValueError` if there is no value, or if it is not JSON."""
        return load_value(self.index, self.value)

    @property
    def event_time(self) -> datetime | None:
        """The ledger's time. With `time` or `described`, it is what the node read in the event, or `None`."""
        return None if self.event_ms is None else to_time(self.event_ms)

    def save(self, path: str | os.PathLike[str]) -> None:
        """As `IncludedValue.save`."""
        if self.value is None:
            raise InvalidArgument(f"the value of entry {self.index} is erased, and cannot be saved")
        save_with_receipt(path, self.value, self.receipt)


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class UnverifiedQueryResult(Unverified):
    """A result of a query by the node's word."""

    event_ms: int | None
    undecided: str | None
    roles: Mapping[str, tuple[str, ...]] | None = field(default=None, hash=False)

    @property
    def event_time(self) -> datetime | None:
        return None if self.event_ms is None else to_time(self.event_ms)


def _text(text: object, name: str) -> str:
    if not isinstance(text, str) or re.search("[\ud800-\udfff]", text):
        raise InvalidArgument(f"the {name} of a query is text, found {visible(repr(text))}")
    return text


def _whole(found: object, name: str, hint: str = "") -> int | None:
    if found is None or (type(found) is int and 0 <= found < 2**64):
        return found
    raise InvalidArgument(f"{name} is a whole number from 0 on, found {visible(repr(found))}{hint}")


def _as_rfc_3339(text: str) -> str:
    """Rewrites a comma before the fraction, and a zone after a space. Field indexes do not read these forms."""
    rest = re.sub(" (UTC|GMT)$", "Z", text[19:].replace(",", "."))
    return text[:19] + rest.replace(" +", "+").replace(" -", "-")


def _moment(moment: object, name: str, takes_age: bool = True) -> tuple[str | None, int | None]:
    """The text for the node, and the milliseconds unless it is an age: only the node's clock says what that means."""
    ms = None
    if moment is None:
        return None, None
    if takes_age and isinstance(moment, timedelta) and moment >= timedelta(0):
        return f"{-(-moment // timedelta(seconds=1))}s", None
    if isinstance(moment, str):
        if takes_age and re.fullmatch("[0-9]+([smhdwy]|mo)", moment):
            return moment, None
        text = _as_rfc_3339(moment)
        ms = next((found for end in ("", "Z", "T00:00:00Z") if (found := parse_time(text + end)) is not None), None)
    elif isinstance(moment, datetime) and moment.utcoffset() is not None:
        ms = (moment - EPOCH) // _MS
    if ms is None or not 0 <= ms < YEAR_10000_MS:
        other = "or an age such as 24h" if takes_age else "or a tree size"
        raise InvalidArgument(
            f"{name} is a datetime from 1970 on with its zone, text such as 2026-03-01 or 2026-03-01T08:00:00Z, {other}; "
            f"found {visible(repr(moment))}"
        )
    return f"{to_time(ms):%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z", ms


def _split_cursor(cursor: object) -> tuple[str | None, int | None]:
    """The node's cursor, and the index of the last result before it (QUERY-10 of clients/SPEC.md)."""
    text = "" if cursor is None else _text(cursor, "cursor")
    if parts := re.fullmatch(r"(.*)\.([0-9]{1,20})", text, re.DOTALL):
        return parts[1], _whole(int(parts[2]), "the index in a cursor")
    return text or None, None


class Scan:
    """One query, and how far it has come."""

    def __init__(self, core: Core, prefix: str, filter: str, options: QueryOptions) -> None:
        if unknown := sorted(set(options) - set(QueryOptions.__annotations__)):
            raise InvalidArgument(
                f"query has no option {visible(unknown[0])}; it takes {', '.join(QueryOptions.__annotations__)}"
            )
        self._core, self._progress = core, options.get("progress")
        self._prefix = _text(prefix, "prefix").encode()
        self._limit = _whole(options.get("limit"), "limit")
        self._since = _whole(options.get("from_index"), "from_index", "; hint: a period begins with from_time")
        self._oldest_first, self._undecided = bool(options.get("oldest_first")), bool(options.get("undecided"))
        names: Json = {role: options.get(role) for role in ("who", "object") if role in options}
        filter = filter_with(names, _text(filter, "filter")) if names else _text(filter, "filter")
        self._asked: Json = {"prefix": prefix or None, "filter": filter or None, "since": self._since}
        for name in ("time", "count_by", "zone"):
            path = options.get(name)
            self._asked[name] = None if path is None else _text(path, name)
        self._described = bool(options.get("described") or names)
        if self._described and self._asked["time"] is not None:
            other = next(iter(names), "described")
            raise InvalidArgument(f"time and {other} cannot be used together; hint: each description names its time field")
        if self._asked["zone"] is not None and self._asked["time"] is None:
            raise InvalidArgument("zone requires time; hint: a described stream has its zone in its description")
        self._has_ledger_time = not self._described and self._asked["time"] is None
        flags = {"oldest_first": self._oldest_first, "undecided": self._undecided, "described": self._described}
        self._asked |= {name: "true" if is_set else None for name, is_set in flags.items()}
        self._asked["from"], from_ms = _moment(options.get("from_time"), "from_time")
        self._asked["until"], until_ms = _moment(options.get("until"), "until")
        self._asked["appended_since"], appended_ms = _moment(options.get("appended_since"), "appended_since")
        if until_ms is not None and (from_ms or 0) >= until_ms:
            raise InvalidArgument(
                f"a period ends after it begins, found {self._asked['from'] or 1970} until {self._asked['until']}"
            )
        at = options.get("at")
        self._size = _whole(at, "at") if isinstance(at, int) else None
        self._asked["at"], at_ms = (at, None) if isinstance(at, int) else _moment(at, "at", takes_age=False)
        if not self._has_ledger_time:
            from_ms = until_ms = None
        ends = (until_ms, None if at_ms is None else at_ms + 1)
        # The ledger's times that a result can have.
        self._times = range(max(from_ms or 0, appended_ms or 0), min((ms for ms in ends if ms is not None), default=2**64))
        self._cursor, self._last = _split_cursor(options.get("cursor"))
        # The node's cursor after the last result that the caller has taken. It is valid only at the end of a page.
        self._resume_at: str | None = None
        self._can_resume = False
        self.rounding_warning: str | None = None
        """Set by the first page if the node has rounded `at` down. The results issue it and clear it."""
        self.pages = Pages(
            has_groups=self._asked["count_by"] is not None,
            is_continued=self._cursor is not None,
            is_described=self._described,
            zone=self._asked["zone"],
        )

    def cursor(self) -> str | None:
        """The node's cursor with the index of the last result, so that the next call can check the order across calls."""
        if not self._can_resume:
            raise InvalidArgument("the cursor is available only at the end of a page; hint: set limit, and read all results")
        if self._resume_at is None or self._last is None:
            return self._resume_at
        return f"{self._resume_at}.{self._last}"

    def parameters(self) -> Json:
        """The whole question, as parameters of a request."""
        return self._asked | {"limit": self._limit}

    def results(self, verified: bool) -> Steps[None]:
        left = self._limit
        if left == 0:
            yield from self.count()
        while left != 0 and not self.pages.is_whole:
            told = yield from self._page(min(left or PAGE, PAGE))
            self._resume_at, self._can_resume = self._cursor, not told
            proofs = (yield from self._core.prove([(one.key_bytes, one.index) for one in told])) if verified and told else []
            for at, one in enumerate(told):
                result = (yield from self._checked(one, proofs[at])) if verified else one
                self._last, self._can_resume = one.index, at == len(told) - 1
                if result:
                    left = left and left - 1
                    yield Emit(result)

    def count(self) -> Steps[None]:
        """Reads the remaining pages without their entries."""
        while not self.pages.is_whole:
            yield from self._page(0)

    def _page(self, limit: int) -> Steps[list[UnverifiedQueryResult]]:
        call = get("/v1/query", self._asked | {"limit": limit, "cursor": self._cursor}, limit=PART_MAX)
        if (carry := self.pages.carry) is not None:
            call = replace(call, method="POST", headers={"content-type": "text/plain"}, body=carry)
        if self._described:
            # `not_found` says that the ledger has no descriptions.
            call = replace(call, missing="possible")
        page = yield from self._core.send(call, json_object)
        told = [_told(view, self._described) for view in member(page, "entries", list)]
        if len(told) > limit:
            raise UnexpectedAnswer(f"a page may have {limit} entries, found {len(told)}")
        is_first = self.pages.tree_size is None
        self.pages.add(page)
        if is_first and self._size is not None and page["tree_size"] < self._size:
            self.rounding_warning = (
                f"at={self._size} is inside a transaction and was rounded down to {page['tree_size']}; "
                "hint: to get the next page, pass cursor"
            )
        self._cursor = page.get("next")
        if self._progress:
            self._progress(*self.pages.progress)
        return told

    def _checked(self, told: UnverifiedQueryResult, proof: Proof) -> Steps[QueryResult | None]:
        """`None` if the value was erased after the node had read it."""
        index, leaf, prefix, last = proof.leaf_index, proof.leaf, self._prefix, self._last
        is_covered = leaf.key.startswith(prefix) if prefix[-1:] in (b"", b"/") else leaf.key == prefix
        is_next = last is None or (index > last if self._oldest_first else index < last)
        is_seen = index >= (self._since or 0) and (self._size is None or index < self._size)
        for holds, why in [
            (is_covered, "whose key has another prefix"),
            (is_next, "which is out of order, or repeats an earlier result"),
            (is_seen, "whose index was not asked for"),
            (leaf.timestamp_ms in self._times, "whose time was not asked for"),
        ]:
            if not holds:
                raise VerificationFailed("question", f"the node sent entry {index}, {why}", proof.text)
        value = (yield from self._core.erased(proof, told.erased_by)) or told.value
        if value is None:
            value = (yield from self._core._value(proof)) if leaf.kind == 1 else b""
        event_ms = leaf.timestamp_ms if self._has_ledger_time else told.event_ms
        if not isinstance(value, Erased):
            proof.check_content(value)
            members = value_members(proof, value)
            return QueryResult(**members, event_ms=event_ms, undecided=told.undecided, roles=told.roles)
        if told.erased_by is None and not self._undecided:
            self.pages.erased_meanwhile(value.lost)
            return None
        reason = ("lost" if value.lost else "erased") if self._undecided else None
        # The page may still have the roles of a value that was erased since.
        roles = dict.fromkeys(ROLES, ()) if self._described else None
        return QueryResult(**_members(value.entry), event_ms=event_ms, undecided=reason, roles=roles)


def _members(entry: Entry) -> dict[str, Any]:
    return {each.name: getattr(entry, each.name) for each in fields(entry)}


def _told(view: Json, is_described: bool) -> UnverifiedQueryResult:
    member(view, "index", int)  # so it is an object
    reason = member(view, "undecided", str) if view.get("undecided") is not None else None
    members = unverified_members(view)
    members["lost"] |= reason == "lost"
    roles = {role: texts_of(member(view, "roles", dict), role) for role in ROLES} if is_described else None
    return UnverifiedQueryResult(**members, event_ms=number(view, "event_ms"), undecided=reason, roles=roles)
