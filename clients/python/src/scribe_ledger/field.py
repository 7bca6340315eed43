"""Reads a field and a time out of a JSON value, as the nodes do for a field index. No input or output.

The rules are in docs/format-search.md. `json.loads` cannot do it: it hides repeated names, takes NaN, and rounds numbers.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import date

from .notes import check

TIME_END = 2**48
"""Times are milliseconds since 1970, below this."""
DEPTH_MAX = 128

Path = tuple[str, ...]

_SPACE = re.compile("[ \t\n\r]*")
_STRING = r'"(?:[^"\\\x00-\x1f]++|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*+"'
_VALUE = re.compile(rf"[ \t\n\r]*({_STRING}|[{{\[]|true|false|null|-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?)")
_NAME = re.compile(rf"[ \t\n\r]*({_STRING})[ \t\n\r]*:")
_SURROGATE = re.compile("[\ud800-\udfff]")
_TIME = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)[Tt ](\d\d):(\d\d):(\d\d)(?:\.(\d+))?(?:[Zz]|([+-])(\d\d)(?::?(\d\d))?)",
    re.ASCII,
)


class Scanner:
    """Goes through one JSON text (RFC 8259), and raises `ValueError` at anything else."""

    def __init__(self, data: bytes) -> None:
        self._text, self._at = data.decode(), 0

    def _take(self, pattern: re.Pattern[str]) -> re.Match[str]:
        found = pattern.match(self._text, self._at)
        if not found:
            raise ValueError(f"it is no JSON at character {self._at}")
        self._at = found.end()
        return found

    def _takes(self, mark: str) -> bool:
        self._take(_SPACE)
        found = self._text.startswith(mark, self._at)
        self._at += found
        return found

    def value(self, depth: int, each: Callable[[str], object] | None = None) -> str:
        """Reads a value inside `depth` arrays and objects. Returns it as it is written; of these two only the first character.

        `each` reads the value of a member, or of an element, whose name is its number. Without it they are passed over.
        """
        written = self._take(_VALUE)[1]
        if written not in ("{", "["):
            return written
        check(depth < DEPTH_MAX, "it is nested more than 128 deep")
        count = 0
        while not self._takes("}" if written == "{" else "]"):
            check(not count or self._takes(","), "a comma is missing")
            name = self._take(_NAME)[1] if written == "{" else str(count)
            if each:
                each(text_of(name))
            else:
                self.value(depth + 1)
            count += 1
        return written

    def end(self) -> None:
        check(self._take(_SPACE).end() == len(self._text), "something follows its end")


def text_of(written: str) -> str:
    """The text of a string, number or word that the scanner returned."""
    if written[0] != '"':
        return written
    return _SURROGATE.sub("\ufffd", json.loads(written)) if "\\" in written else written[1:-1]


def parse_path(path: str) -> Path:
    """The names on a path such as `a.b` or `/a/b`. Raises `ValueError`."""
    check(len(path.encode()) <= 255, "a path has at most 255 bytes")
    if not path.startswith("/"):
        check(all(path.split(".")), "a path has no empty part")
        return tuple(path.split("."))
    check(not re.search("~(?![01])", path), "in a JSON Pointer, 0 or 1 follows each ~")
    return tuple(part.replace("~1", "/").replace("~0", "~") for part in path[1:].split("/"))


def parse_time(text: str) -> int | None:
    """Milliseconds since 1970; `None` if the text has no time."""
    found = _TIME.fullmatch(text)
    if not found:
        return None
    year, month, day, hour, minute, second, hours, minutes = (int(found[at] or 0) for at in (1, 2, 3, 4, 5, 6, 9, 10))
    try:
        days = (date(year, month, day) - date(1970, 1, 1)).days
    except ValueError:
        return None
    if days < 0 or hour > 23 or minute > 59 or second > 60 or hours > 23 or minutes > 59:
        return None
    offset = (hours * 60 + minutes) * (-1 if found[8] == "-" else 1)
    ms = (((days * 24 + hour) * 60 + minute - offset) * 60 + second) * 1000 + int((found[7] or "")[:3].ljust(3, "0"))
    return ms if ms >= 0 else None


def read_field(value: bytes, field: Path, time_field: Path | None = None) -> tuple[str, int | None] | None:
    """The field's text, and the time of the time field if it has one. `None` if the value is not readable."""
    found: dict[Path | None, str] = {}

    def follow(here: Path, paths: list[Path]) -> None:
        depth, seen = len(here), set[str]()

        def each(name: str) -> None:
            onward = [path for path in paths if path[depth : depth + 1] == (name,)]
            if not onward:
                scanner.value(depth + 1)
                return
            check(name not in seen, "a name on the path is there twice")
            seen.add(name)
            follow((*here, name), onward)

        found[here] = scanner.value(depth, each)

    try:
        scanner = Scanner(value)
        follow((), [field, time_field] if time_field else [field])
        scanner.end()
    except ValueError:
        return None
    written, time = found.get(field, "null"), found.get(time_field, "null")
    if written in ("null", "{", "["):
        return None
    return text_of(written), parse_time(text_of(time)) if time[0] == '"' else None
