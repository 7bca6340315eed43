"""Checks a caller's arguments before anything is sent. Python converts much without a word, and an entry stays for ever."""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import fields, is_dataclass
from datetime import date, datetime
from decimal import Decimal
from numbers import Number
from typing import Any
from uuid import UUID

from .errors import InvalidArgument, visible

_SURROGATE = re.compile("[\ud800-\udfff]")


class UnknownOption(InvalidArgument, TypeError):
    """Also a `TypeError`, as an unknown keyword is in any Python function."""


def wrong(rule: str, found: object, hint: str) -> InvalidArgument:
    """Shows only the type of what may be a person's data."""
    shown = repr(found) if found is None or isinstance(found, int | float) else type(found).__name__
    return InvalidArgument(f"{rule}, found {visible(shown)}; hint: {hint}")


def check_names(call: str, options: Iterable[str], taken: Collection[str]) -> None:
    for name in options:
        if name not in taken:
            raise UnknownOption(f"{call} has no option {visible(name)}; hint: it takes {', '.join(sorted(taken))}")


def check_callback(found: object, name: str) -> None:
    if found is not None and not callable(found):
        raise wrong(f"{name} is a function", found, "pass the function, not its result")


def check_items(found: object, rule: str) -> None:
    """Refuses one item in place of a list. Text, models, rows and tables can be iterated, but give their parts."""
    has_names = hasattr(found, "keys") and not hasattr(found, "tolist")  # a column of pandas has both, and is a list
    is_record = has_names or any(name in dir(type(found)) for name in ("model_dump", "__fields__", "_fields"))
    is_iterable = isinstance(found, Iterable) or hasattr(found, "__getitem__")
    if is_record or not is_iterable or isinstance(found, str | bytes | bytearray | memoryview):
        raise wrong(rule, found, "put a single one into [ ]")


def to_flag(found: object, name: str) -> bool:
    if found is not None and found not in (False, True):
        raise wrong(f"{name} is True or False", found, "compare it first, because even the text 'false' is true")
    return bool(found)


def to_whole(found: Any, name: str) -> int:
    if isinstance(found, bool) or not hasattr(found, "__index__") or not 0 <= operator.index(found) < 2**64:
        raise wrong(f"{name} is a whole number from 0 to 2^64 - 1", found, "convert text with int()")
    return operator.index(found)


def to_text(found: object, name: str) -> str:
    if not isinstance(found, str) or _SURROGATE.search(found):
        raise wrong(f"{name} is text without lone surrogates", found, "pass a str that UTF-8 can hold")
    return str.__str__(found)  # of an enum, its value and not its name


def to_condition(if_absent: object, if_index: object) -> tuple[bool, int | None]:
    must_be_absent = to_flag(if_absent, "if_absent")
    if must_be_absent and if_index is not None:
        raise InvalidArgument("a write has one condition: if_absent or if_index")
    return must_be_absent, None if if_index is None else to_whole(if_index, "if_index")


def buffer_of(found: Any) -> memoryview | None:
    """None if it holds no bytes. A number of NumPy has a buffer, too, and that of an array of objects holds addresses."""
    try:
        view = memoryview(found)
    except (TypeError, ValueError):
        return None
    return view if view.ndim and view.format != "O" else None


def to_metadata(given: Mapping[str, object] | None) -> dict[str, str]:
    """Names in lower case, as HTTP makes them."""
    if given is None:
        return {}
    if not hasattr(given, "items"):
        raise wrong("metadata is a dict", given, 'write {"name": "text"}')
    found: dict[str, str] = {}
    for name, value in given.items():
        text = _own_text(value, f"the metadata value of {visible(repr(name))}")
        if found.setdefault(_own_text(name, "a metadata name").lower(), text) != text:
            raise InvalidArgument(f"metadata names are stored in lower case, and must differ then; found {name!r} twice")
    return found


def _own_text(found: object, name: str) -> str:
    """A number, a UUID or a date has a text of its own. Of None, bytes or a list, `str` gives only Python's notation."""
    has_text = isinstance(found, Number) or type(found).__str__ is not object.__str__
    if has_text and not isinstance(found, str | bytes | bytearray) and found == found:  # NaN differs from itself
        found = str(found)
    return to_text(found, name)


def json_value(value: object) -> bytes:
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_as_json)
        _NAMES_CHECK.decode(text)
        return text.encode()
    except (TypeError, ValueError, RecursionError) as error:
        rule = f"a value is text, bytes or what JSON can hold ({visible(error)})"
        raise wrong(rule, value, "convert it to dicts, lists, text and finite numbers") from None


def _as_json(value: object) -> object:
    """The JSON form of the standard types that `json` rejects. A `Decimal` becomes a string, which keeps every digit."""
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError("a datetime needs a time zone")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, UUID) or (isinstance(value, Decimal) and value.is_finite()):
        return str(value)
    if is_dataclass(value) and not isinstance(value, type):
        return {each.name: getattr(value, each.name) for each in fields(value)}
    raise TypeError(f"JSON has no {type(value).__name__}")


def _refuse_repeated_names(pairs: list[tuple[str, object]]) -> None:
    if len(dict(pairs)) != len(pairs):
        raise ValueError("two keys of a dict become the same name")


_NAMES_CHECK = json.JSONDecoder(object_pairs_hook=_refuse_repeated_names)
