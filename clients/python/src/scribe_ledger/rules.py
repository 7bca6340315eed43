"""What the pages of a query and the first line of a signed result have in common: the rules, and the zone."""

from __future__ import annotations

from .errors import UnexpectedAnswer

RULES = 3


def older_rules() -> UnexpectedAnswer:
    """Under older rules the same filter finds fewer events, so a query never falls back to them."""
    return UnexpectedAnswer(
        "the node evaluates queries by older rules, and could miss events; hint: upgrade it to 0.1.6 or later"
    )


def is_zone(found: object, asked: str | None) -> bool:
    """The node corrects the case of a zone's name. Its offsets are not verified."""
    if asked is None:
        return found is None
    return isinstance(found, dict) and isinstance(found.get("name"), str) and found["name"].lower() == asked.lower()
