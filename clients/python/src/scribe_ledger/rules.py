"""What the pages of a query and the first line of a signed result have in common: the rules, and the zone."""

from __future__ import annotations

# Under older rules the same filter finds fewer events, so no file with them is accepted.
RULES = 3


def is_zone(found: object, asked: str | None) -> bool:
    """The node corrects the case of a zone's name. Its offsets are not verified."""
    if asked is None:
        return found is None
    return isinstance(found, dict) and isinstance(found.get("name"), str) and found["name"].lower() == asked.lower()
