"""The commands of a page, each with the output that the page shows."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass

from pages import BLOCK


class Fault(Exception):
    """The page and the program disagree."""


@dataclass
class Step:
    line: int
    """0 for a command of the scene."""
    command: str
    output: list[str] | None = None
    """None if the page does not show it."""


def steps_of_block(first_line: int, body: str) -> Iterator[Step]:
    if not body.startswith("$ "):
        yield Step(first_line, body.rstrip())
        return
    for typed in re.finditer(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", body, re.M):
        yield Step(first_line + body.count("\n", 0, typed.start()), typed[1], typed[2].splitlines())


def steps_of_page(page: str) -> Iterator[Step]:
    for block in BLOCK.finditer(page):
        first, language, body = page.count("\n", 0, block.start()) + 2, block[1], textwrap.dedent(block[2])
        if language == "sh" or (language == "console" and body.startswith("$ ")):
            yield from steps_of_block(first, body)
        elif not (language == "python" and body.startswith("import scribe_ledger")):
            raise Fault(f"line {first}: each block is typed, but this one is `{language}`; allowed: sh, or console with `$ `")
