"""The names of `who` and `object`: the filter that asks for them, and how the results match them."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar

from .answers import Json, count_of, member
from .errors import InvalidArgument, UnexpectedAnswer, visible

# One more than 100, so that a full list shows that it was cut.
_LISTED_MAX = 101
_TEXT_BYTES_MAX = 256
_SESSIONS_MAX = 10_000
_SESSION_BYTES_MAX = 128
_COUNTS = ("whole", "last_part", "session", "text", "unlisted_sessions")
FILTER_SPACE = " \t\n\f\r"

_BYTE = r"\+?0*(25[0-5]|2[0-4]\d|1?\d?\d)"
_END = r"(-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d{1,3})?|\d{4}-\d\d-\d\d)"
# Without quotes, these would be a negation or a keyword, or look like a regular expression, a range or a network.
_AMBIGUOUS = re.compile(rf"-.*|and|or|not|null|/.*\.\+.*/|{_END}\.\.{_END}|({_BYTE}\.){{3}}{_BYTE}/{_BYTE}", re.IGNORECASE)

K = TypeVar("K", str, tuple[str, str])


class Session(NamedTuple):
    """A session that one of the names opened, such as the access key of an assumed AWS role."""

    name: str
    opened_by: int
    """The index of the event that opened it."""


@dataclass(frozen=True, kw_only=True)
class NameCounts:
    """How the results match the names in the filter. Each result is counted once."""

    whole: int = 0
    last_part: int = 0
    """Results whose actor ends with a name, such as `CORP\\ann` for `ann`."""
    session: int = 0
    """Results that happened in one of the summary's `sessions`."""
    text: int = 0
    """Lines of a text log that contain a name."""
    unlisted_sessions: int = 0
    """Sessions that a name opened, but that the query does not follow."""
    actors: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The results of each distinct actor, so that a namesake shows. With 101 actors, there may be more."""
    mentions: Mapping[tuple[str, str], int] = field(default_factory=dict, hash=False)
    """Events that are not results but have a name in another field, by log and field. With 101, there may be more."""


def _written(name: object, role: str) -> str:
    """A name as a filter must have it (NAME-3 of clients/SPEC.md)."""
    if not isinstance(name, str) or re.search("[\ud800-\udfff]", name) or not name.strip(FILTER_SPACE + "\v"):
        raise InvalidArgument(f"a name in {role} must be text that is not blank, found {visible(repr(name))}")
    if "*" in name:
        hint = f"put a pattern in the filter, as in @{role}:svc-*"
        raise InvalidArgument(f"a name in {role} cannot contain *, found {visible(repr(name))}; hint: {hint}")
    if re.fullmatch("[A-Za-z0-9_.@/+-]+", name) and not _AMBIGUOUS.fullmatch(name):
        return name
    return '"' + re.sub("[\0-\x1f]", lambda found: f"\\u{ord(found[0]):04x}", re.sub(r'["\\]', r"\\\g<0>", name)) + '"'


def _term(role: str, given: object) -> str:
    names = given if isinstance(given, list | tuple) else [given]
    if not names:
        raise InvalidArgument(f"{role} has no names; hint: to select all events, leave it out")
    written = " OR ".join(_written(name, role) for name in names)
    return f"@{role}:({written})" if len(names) > 1 else f"@{role}:{written}"


def filter_with(names: Mapping[str, object], filter: str) -> str:
    """The filter that `scribe query --who` builds from the names of each role and this filter."""
    filter, depth = filter.strip(FILTER_SPACE), 0
    for token in re.findall(r'"(?:\\.|[^"\\])*"|[()]', filter, re.DOTALL):
        depth += (token == "(") - (token == ")")
        if depth < 0:
            raise InvalidArgument(f"the filter closes a parenthesis that it has not opened: {visible(filter)}")
    return " ".join([*(_term(role, given) for role, given in names.items()), *([f"({filter})"] if filter else [])])


def _items(source: Json, name: str, length_max: int) -> list[Json]:
    items = member(source, name, list) if name in source else []
    if len(items) > length_max:
        raise UnexpectedAnswer(f"a page is limited to {length_max} {name}, found {len(items)}")
    return items


def _text(source: Json, name: str, bytes_max: int = _TEXT_BYTES_MAX, bytes_min: int = 0) -> str:
    text = member(source, name, str)
    if not bytes_min <= (length := len(text.encode(errors="replace"))) <= bytes_max:
        raise UnexpectedAnswer(f"a {name} in a page must have {bytes_min} to {bytes_max} bytes, found {length}")
    return text


def sessions_of(page: Json) -> tuple[Session, ...]:
    items = _items(page, "sessions", _SESSIONS_MAX)
    return tuple(Session(_text(one, "name", _SESSION_BYTES_MAX, 1), count_of(one, "index")) for one in items)


def _first(before: Mapping[K, int], added: list[tuple[K, int]]) -> dict[K, int]:
    counts = Counter(before)
    for key, count in added:
        counts[key] += count
    # Code points have the same order as their UTF-8.
    return dict(sorted(counts.items())[:_LISTED_MAX])


def add_names(before: NameCounts | None, page: Json) -> NameCounts | None:
    if page.get("names") is None:
        return before
    names, before = member(page, "names", dict), before or NameCounts()
    actors, mentions = (_items(names, name, _LISTED_MAX) for name in ("actors", "mentions"))
    return NameCounts(
        **{name: getattr(before, name) + count_of(names, name) for name in _COUNTS},
        actors=_first(before.actors, [(_text(one, "value"), count_of(one, "count")) for one in actors]),
        mentions=_first(
            before.mentions, [((member(one, "keys", str), _text(one, "field")), count_of(one, "count")) for one in mentions]
        ),
    )
