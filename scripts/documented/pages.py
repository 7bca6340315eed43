"""Finds the commands that the project tells people to type."""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The tree whose pages the walk types.
MANUAL = Path(os.environ.get("MANUAL", ROOT))
BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.S | re.M)
# These may name commands of other versions, or commands that were refused.
HISTORY = ("CHANGELOG.md", "docs/decisions/")


@dataclass(frozen=True)
class Command:
    file: str
    words: tuple[str, ...]
    in_prose: bool = False
    """A sentence may name a flag without its value."""


def all_tracked(*patterns: str) -> list[str]:
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    names = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return [name for name in names if (ROOT / name).is_file()]


def tracked(*patterns: str) -> list[str]:
    return [name for name in all_tracked(*patterns) if not name.startswith(HISTORY)]


def simple_commands(line: str) -> Iterator[tuple[str, ...]]:
    """The commands of a shell line, without redirections, variables and what only starts another command."""
    lexer = shlex.shlex(re.sub(r"(?<=\s)\d(?=>)|\s#.*", "", line), posix=True, punctuation_chars=True)
    lexer.whitespace_split, lexer.commenters = True, ""
    try:
        tokens = iter([*lexer, ";"])
    except ValueError:
        # A quotation that continues on the next line.
        return
    words: list[str] = []
    for token in tokens:
        if token in ("<", ">", ">>", ">&", "<<", "<<<"):
            next(tokens, None)
        elif not token or token.strip("();|&<>"):
            words.append(token)
        else:
            if words[:1] == ["kubectl"] and "--" in words:
                words = words[words.index("--") + 1 :]
            while words and re.fullmatch(r"\w+=.*|sudo|-u|time|exec|do|then", words[0]):
                words = words[2 if words[0] == "-u" else 1 :]
            if words:
                yield tuple(words)
            words = []


def in_shell(file: str, text: str) -> Iterator[Command]:
    for line in text.replace("\\\n", " ").splitlines():
        yield from (Command(file, words) for words in simple_commands(line))


def in_page(file: str) -> Iterator[Command]:
    text = (ROOT / file).read_text()
    for language, block in BLOCK.findall(text):
        lines = block.replace("\\\n", " ").splitlines()
        typed = [line.strip()[2:] for line in lines if line.strip().startswith("$ ")]
        if language in ("sh", "bash", "console", "text", ""):
            yield from in_shell(file, "\n".join(typed or (lines if language in ("sh", "bash", "") else [])))
    for span in re.findall(r"`([^`]+)`", BLOCK.sub("", text)):
        yield from (Command(file, words, in_prose=True) for words in simple_commands(" ".join(span.split())))


def in_workflow(file: str) -> Iterator[Command]:
    for line in re.findall(r"\brun: (.*)", (ROOT / file).read_text()):
        yield from in_shell(file, line)


def cargo_calls() -> Iterator[Command]:
    """Each line of a script or a comment that calls cargo, also as a list of Python strings."""
    data = ":!tests/fuzz/corpus", ":!testdata", ":!tests/releases/data"
    for file in tracked(":!*.md", ":!*.lock", ":!*.json", ":!*.patch", *data):
        text = (ROOT / file).read_bytes().decode(errors="replace").replace("\\\n", " ")
        for call in re.findall(r"(?<![\w./-])cargo[\"', ][^`\n|;&]*", text):
            yield Command(file, tuple(re.sub(r"[\"',()\[\]]", " ", call).split()))
