"""Reads accepted.toml: the deliberate differences from the last release."""

import sys
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypedDict

PATH = Path(__file__).resolve().with_name("accepted.toml")
HINT = "hint: restore it, or if users gain by the change, add it to tests/releases/accepted.toml with its upgrade step"


class Edit(TypedDict):
    file: str
    old: str
    new: str


@dataclass(frozen=True)
class Difference:
    """The head of accepted.toml describes the fields."""

    gain: str
    upgrade: str
    names: list[str] = field(default_factory=list)
    checks: list[str] = field(default_factory=list)
    edits: list[Edit] = field(default_factory=list)
    rewritten: list[str] = field(default_factory=list)


def differences() -> list[Difference]:
    found = []
    for number, table in enumerate(tomllib.loads(PATH.read_text()).get("difference", []), 1):
        if not (table.get("gain") and table.get("upgrade")):
            sys.exit(f"error: {PATH}: difference {number} lacks `gain` or `upgrade`; hint: copy both from CHANGELOG.md")
        found.append(Difference(**table))
    return found
