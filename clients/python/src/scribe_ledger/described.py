"""What a described query adds to a page: the descriptions of the streams, and the roles of each result."""

from __future__ import annotations

from .answers import Json, member
from .errors import UnexpectedAnswer

ROLES = ("who", "what", "object")
ROLE_FIELDS = tuple(f"@{role}" for role in ROLES)
TIME_FIELD = "@time"


def streams_of(page: Json, is_described: bool) -> tuple[Json, ...] | None:
    if not is_described:
        if page.get("streams") is not None:
            raise UnexpectedAnswer("a page of a plain query has descriptions")
        return None
    streams = member(page, "streams", list)
    if len({member(stream, "keys", str) for stream in streams}) < len(streams):
        raise UnexpectedAnswer("a page has two descriptions of the same keys")
    return tuple(streams)


def roles_of(view: Json) -> dict[str, tuple[str, ...]]:
    found = member(view, "roles", dict)
    roles = {role: tuple(member(found, role, list)) for role in ROLES}
    if not all(isinstance(text, str) for texts in roles.values() for text in texts):
        raise UnexpectedAnswer("a role of a result is not a list of texts")
    return roles
