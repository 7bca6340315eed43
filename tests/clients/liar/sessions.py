"""Lies about what rules 3 add: sessions and coverage, in the pages of a query and in signed results."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Callable
from hashlib import sha256
from random import Random
from typing import Any

from searches import NAMES

Json = dict[str, Any]
PageChange = Callable[[Json], Json]


def session_of(item: Json) -> str | None:
    """The session of an entry in a page, or of a line in a file."""
    text = item.get("value", "")
    return json.loads(text).get("session") if text.startswith("{") else None


def foreign_session(listed: list[str], random: Random) -> str | None:
    """A session that another person opened."""
    return random.choice([f"{name}-1" for name in NAMES if f"{name}-1" not in listed] or [None])


def conceal(first: Json, random: Random) -> PageChange | None:
    if not first.get("sessions"):
        return None
    hidden = random.choice(first["sessions"])["name"]

    def change(page: Json) -> Json:
        entries = [entry for entry in page["entries"] if session_of(entry) != hidden]
        counts = page["counts"] | {"results": max(0, page["counts"]["results"] - len(page["entries"]) + len(entries))}
        sessions = [session for session in page.get("sessions", []) if session["name"] != hidden]
        return page | {"entries": entries, "counts": counts, "sessions": sessions}

    return change


def plant(first: Json, random: Random) -> PageChange | None:
    name = "names" in first and foreign_session([session["name"] for session in first.get("sessions", [])], random)
    return (lambda page: page | {"sessions": [*page.get("sessions", []), {"name": name, "index": 3}]}) if name else None


def paint(first: Json, random: Random) -> PageChange | None:
    if not first["summary"].get("coverage", {}).get("logs"):
        return None
    log = first["summary"]["coverage"]["logs"][0]
    edits: list[Json] = [
        {"events": 900, "runs": [[20_513, 9]]},
        {"runs": [[0, 2**40]]},
        {"runs": [[9, 2], [1, 2]]},
        {"silence": [2**40, 1]},
        {"keys": "g/"},
    ]
    coverage = random.choice([*({"unit": "day", "logs": [log | edit]} for edit in edits), {"unit": "week", "logs": []}, None])
    return lambda page: page | {"summary": page["summary"] | {"coverage": coverage}} if "summary" in page else page


def postdate(first: Json, random: Random) -> PageChange | None:
    return (lambda page: page | {"as_of_ms": first["as_of_ms"] + 60_000}) if "as_of_ms" in first else None


def downgrade(first: Json, random: Random) -> PageChange | None:
    added = ("as_of_ms", "reasons", "coded_notes", "coverage", "names", "sessions")
    removed = random.choice([(*added, "summary", "carry"), added[:1], added[:1], ("summary", "carry"), ("carry",)])
    return lambda page: {name: value for name, value in page.items() if name not in removed}


# Each gets the page at which it begins, and returns the change of that page and all later ones, or None if it does not fit.
PAGE_LIES = {lie.__name__: lie for lie in (conceal, plant, paint, postdate, downgrade)}


def false_details(line: Json, random: Random) -> Json:
    """A page of a signed result with other coverage. Its note has the old hash of the details, or the new one."""
    details, note = line["details"], line["result"]
    changes = [
        # The silent week has events.
        (r"(?m)^(log .* \d+),1,7,1$", r"\1,9"),
        (r"(?m)^(log .* \d+),1,7,1$", r"\1,9"),
        (r"(?m)^(log \d+ \d+) (\d+)", r"\1 9\2"),
        (r"(?m)^log .*\n", ""),
        (r"(?m)^(actor|mention) .*\n", ""),
        (r"^unit day", "unit month"),
    ]
    changed = random.choice(
        [text for change in changes if (text := re.sub(*change, details, count=1)) != details] or ["unit day\n"]
    )
    rehashed = re.sub(r"(?m)^details .*", "details " + b64encode(sha256(changed.encode()).digest()).decode(), note)
    recounted = re.sub(rf"(?m)^({random.choice(['counts [0-9]+', 'totals [0-9]+', 'names'])}) ", r"\1 1", note)
    return line | random.choice([{"details": changed}, {"details": changed, "result": rehashed}, {"result": recounted}])
