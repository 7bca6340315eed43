"""The filter that asks for the names of `who` and `object`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from .errors import InvalidArgument, visible

FILTER_SPACE = " \t\n\f\r"

_BYTE = r"\+?0*(25[0-5]|2[0-4]\d|1?\d?\d)"
_END = r"(-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d{1,3})?|\d{4}-\d\d-\d\d)"
# Without quotes, these would be a negation or a keyword, or look like a regular expression, a range or a network.
_AMBIGUOUS = re.compile(rf"-.*|and|or|not|null|/.*\.\+.*/|{_END}\.\.{_END}|({_BYTE}\.){{3}}{_BYTE}/{_BYTE}", re.IGNORECASE)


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
