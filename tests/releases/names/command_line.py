"""Commands, flags and settings, as a binary shows them."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

from rig import Binary

# A flag or an argument begins its paragraph with less indentation than any description has.
HEAD = re.compile(r"^ {2,6}(?=[-<\[])(?!- )", re.M)


def section(text: str, title: str) -> str:
    return "".join(re.findall(rf"^{title}:\n((?:(?: .*)?\n)*)", text, re.M))


def described(name: str, paragraph: str) -> Iterator[str]:
    words = " ".join(paragraph.split())
    # A default of several words is a description.
    yield from (f"{name} default {value}" for value in re.findall(r"\[default: (\S+?)\]", words))
    yield from (f"{name} variable {value}" for value in re.findall(r"\[env: (\w+)", words))
    choices = re.findall(r"^ +- ([\w-]+)(?::|$)", paragraph, re.M)
    for listed in re.findall(r"\[possible values: (.*?)\]", words):
        choices += listed.split(", ")
    yield from (f"{name} choice {choice}" for choice in choices)


def commands(binary: Binary, work: Path, path: tuple[str, ...] = ()) -> Iterator[str]:
    text, command = binary.output(*path, "--help", cwd=work), " ".join(("scribe", *path))
    yield command
    for position, paragraph in enumerate(HEAD.split(section(text, "Arguments"))[1:], 1):
        name, head = f"{command} argument {position}", paragraph.split()[0]
        yield name
        if head.startswith("["):
            yield f"{name} is optional"
        if head.endswith("..."):
            yield f"{name} repeats"
        yield from described(name, paragraph)
    for paragraph in HEAD.split(section(text, "(?!Arguments|Commands|Example)[A-Z][\\w ,]*"))[1:]:
        if head_of_flag := re.match(r"(?:(-\w), )?(--[\w-]+)( <)?", paragraph):
            short, flag, takes_value = head_of_flag.groups()
            name = f"{command} {flag}"
            yield f"{name} VALUE" if takes_value else name
            if short:
                yield f"{name} short {short}"
            yield from described(name, paragraph)
    for below in re.findall(r"^  ([a-z][\w-]*)", section(text, "Commands"), re.M):
        if below != "help":
            yield from commands(binary, work, (*path, below))


def settings(binary: Binary, work: Path) -> Iterator[str]:
    def shown(*arguments: str, **variables: str) -> list[dict[str, str]]:
        text = binary.output("check-config", "--output", "json", *arguments, cwd=work, **variables)
        return [json.loads(line) for line in text.splitlines()]

    defaults = {setting["name"]: setting["value"] for setting in shown()}
    yield from (f"{name} default {json.dumps(value)}" for name, value in defaults.items())
    for setting in shown(**{f"SCRIBE_{name.upper()}": value for name, value in defaults.items()}):
        if setting["source"].startswith("SCRIBE_"):
            yield f"{setting['name']} variable {setting['source']}"
    in_toml = {name: value if re.fullmatch(r"true|false|\d+", value) else json.dumps(value) for name, value in defaults.items()}
    (work / "all.toml").write_text("".join(f"{name} = {value}\n" for name, value in in_toml.items()))
    yield from (f"{setting['name']} in a file" for setting in shown("--config", "all.toml") if "all.toml" in setting["source"])
