"""Queries: their questions, what truly matches, and a node that never ends one."""

from __future__ import annotations

import json
from dataclasses import replace
from random import Random
from typing import Any

from searches import NAMES
from wire import Reply, Request

Json = dict[str, Any]
PREFIXES = ["e/", "e/", "e/1", "f/"]
FILTERS = ["", "@kind:delete", "who:ann -boss:bob", *(f"who:{name}" for name in NAMES)]
# After this many pages without progress, the client is in an endless loop.
STALLS_MAX = 50


def some_query(random: Random) -> Json:
    prefix, chosen = random.choice(PREFIXES), random.choice(FILTERS)
    if chosen.startswith("who") and random.random() < 0.2:
        prefix = ""
    paging = {"page": random.choice([2, 5])} if random.random() < 0.5 else {}
    return {"call": "query", "prefix": prefix, "filter": chosen, "oldest_first": random.random() < 0.4} | paging


def restarted(request: Request) -> Request:
    """The request for the first page, which has neither cursor nor carry."""
    headers = {name: text for name, text in request.headers.items() if name != "content-type"}
    return Request("GET", request.path, {name: text for name, text in request.query.items() if name != "cursor"}, headers)


def other_queries(query: dict[str, str]) -> list[dict[str, str]]:
    """The same query, but for one parameter."""
    changes = [{"prefix": prefix} for prefix in PREFIXES] + [{"filter": text} for text in FILTERS if text]
    changes += [{"oldest_first": "false" if query.get("oldest_first") == "true" else "true"}] * 2
    others = [query | change for change in changes]
    others += [{name: text for name, text in query.items() if name != gone} for gone in ("prefix", "filter")]
    # Without its cursor, the node sends the first page again.
    others += [{name: text for name, text in query.items() if name != "cursor"}] * 12
    return [other for other in others if other != query]


def other_page_requests(request: Request) -> list[Request]:
    """The same request for a page, but for one parameter or the carry."""
    others = [replace(request, query=other) for other in other_queries(request.query)]
    uncarried = [replace(request, body=b"")] * 3 if request.body else []
    return [other if "cursor" in other.query else restarted(other) for other in others] + uncarried


def covers(prefix: str, key: str) -> bool:
    return key.startswith(prefix) if prefix[-1:] in ("", "/") else key == prefix


def matches(terms: str, entry: Json) -> bool:
    """Reads only `FILTERS`. A term about a value that is no JSON object is unknown, and so is its negation."""
    text = entry.get("value", "")
    members = json.loads(text) if text.startswith("{") else None
    for term in terms.split():
        name, _, wanted = term.removeprefix("-").partition(":")
        source = {name: entry["kind"]} if name == "@kind" else members
        if source is None or (source.get(name) == wanted) == term.startswith("-"):
            return False
    return True


def stalled(first: Reply, count: int) -> Reply:
    """An empty page with a new cursor, and no more leaves done than the last."""
    page = json.loads(first.body)
    page |= {"entries": [], "next": f"stalled-{count}", "carry": "stalled", "progress": page["progress"] | {"done": 1}}
    page["counts"]["results"] = 0
    page["summary"]["partial"] = True
    return replace(first, body=json.dumps(page).encode())
