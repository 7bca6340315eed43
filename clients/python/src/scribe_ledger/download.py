"""Downloads a signed result (docs/format-results.md). No signature, receipt or value is verified here."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from functools import partial

from .answers import Json, member
from .core import Core, get
from .draft import Draft
from .errors import InvalidArgument, UnexpectedAnswer, VerificationFailed, visible
from .field import parse_time
from .find import PART_MAX
from .names import FILTER_SPACE
from .pages import is_zone
from .query import QueryOptions, Scan
from .steps import Answer, Run, Steps

# Under older rules the same filter finds fewer events, so no file with them is accepted.
RULES = 3
_PAGE_RANGE = re.compile(rb'^\{"result":".*?\\nrange (\d{1,20}) (\d{1,20})\\n', re.MULTILINE)


def download(core: Core, draft: Draft, prefix: str, filter: str, options: QueryOptions) -> Steps[None]:
    asked = Scan(core, prefix, filter, options).parameters() | {"proves": "query"}
    if asked["count_by"] is not None:
        raise InvalidArgument("a signed result has no count_by; hint: count with query")
    if options.get("cursor"):
        raise InvalidArgument("a signed result cannot begin at a cursor; hint: leave it out to get all results")
    part = yield from _fetch(core, asked)
    total = _check_question(part.body, asked)
    done = 0
    while True:
        cursor = part.headers.get("scribe-next")
        leaves = sum(int(end) - int(start) for start, end in _PAGE_RANGE.findall(part.body))
        done += leaves
        if cursor and not (leaves > 0 and done < total and part.body.endswith(b"\n")):
            raise UnexpectedAnswer("a part of the signed result does not lead to a next one")
        is_covered = done <= total if asked["limit"] else done == total
        if not cursor and not (is_covered and part.body.endswith(b'\n{"end":true}\n')):
            raise UnexpectedAnswer("the signed result is not whole, so no file was written")
        yield Run(partial(draft.write, part.body))
        if progress := options.get("progress"):
            progress(done, total)
        if not cursor:
            break
        part = yield from _fetch(core, asked | {"cursor": cursor})
    yield Run(draft.finish)


def _fetch(core: Core, parameters: Json) -> Steps[Answer]:
    call = get("/v1/evidence", parameters, limit=PART_MAX)
    if parameters["described"]:
        # `not_found` says that the ledger has no descriptions.
        call = replace(call, missing="possible")
    return (yield from core.send(call, lambda answer: answer))


def _check_question(part: bytes, asked: Json) -> int:
    """Compares the first line with the request. Returns how many leaves the file must cover."""
    found = _json_or_none(part[: part.find(b"\n") + 1])
    if not isinstance(found, dict) or (found.get("scribe_evidence"), found.get("proves")) != (2, "query"):
        raise UnexpectedAnswer("the answer does not begin as a signed result")
    at = member(found, "at", int)
    is_described = bool(asked["described"])
    fitting = {
        "rules": found.get("rules") == RULES,
        "streams": isinstance(found.get("streams"), list) if is_described else "streams" not in found,
        "sessions": isinstance(found.get("sessions"), list) if is_described else "sessions" not in found,
        "zone": ("zone" in found) != is_described and is_zone(found.get("zone"), asked["zone"]),
        "prefix": found.get("prefix") == (asked["prefix"] or ""),
        "filter": found.get("filter") == (asked["filter"] or "").strip(FILTER_SPACE),
        "time": found.get("time") == "@time" if is_described else _unquoted(found.get("time")) == _unquoted(asked["time"]),
        # A node rounds a size down to the end of a transaction.
        "at": not isinstance(asked["at"], int) or at <= asked["at"],
    }
    fitting |= {name: found.get(name) == asked[name] for name in ("since", "limit")}
    fitting |= {name: found.get(name) is (asked[name] == "true") for name in ("oldest_first", "undecided")}
    fitting |= {f"{name}_ms": _is_moment(found.get(f"{name}_ms"), asked[name]) for name in ("from", "until", "appended_since")}
    for name, fits in fitting.items():
        if not fits:
            shown = visible(json.dumps(found.get(name)))
            raise VerificationFailed("question", f"the node's file answers another question: its {name} is {shown}")
    return max(0, at - (asked["since"] or 0))


def _is_moment(found_ms: object, asked: str | None) -> bool:
    """Any time fits an age: only the node's clock says what that means."""
    return found_ms is None if asked is None else isinstance(found_ms, int) and parse_time(asked) in (None, found_ms)


def _unquoted(name: object) -> object:
    """The node puts a field's name in quotes only if a filter would need them."""
    inner = _json_or_none(name) if isinstance(name, str) else None
    return inner if isinstance(inner, str) else name


def _json_or_none(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
