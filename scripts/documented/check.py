"""Starts each documented command far enough to know that it exists, and checks the links.

scripts/commands installs the tools and starts this.
"""

import functools
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import cargo
import links
from pages import ROOT, Command, cargo_calls, in_page, in_shell, in_workflow, tracked

PLACEHOLDER = re.compile(r"[$…<]|\.\.\.|^[A-Z_]+$")
# The first line of a stored format, which is no command.
MAGIC = re.compile(r"scribe [a-z ]+ v\d+")


def complaint(*command: str | Path) -> str | None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SCRIBE_")}
    environment["PYTHONDONTWRITEBYTECODE"] = "1"
    with tempfile.TemporaryDirectory() as empty:
        done = subprocess.run(command, cwd=empty, env=environment, input="", capture_output=True, text=True, timeout=120)
    return None if done.returncode == 0 else done.stderr.strip() or f"exit code {done.returncode}"


@functools.cache
def scribe_fault(arguments: tuple[str, ...], in_prose: bool) -> str | None:
    words = list(arguments)
    if "--" in words:
        end = words.index("--")
        # `cluster up` passes the rest to `serve`.
        rest = scribe_fault(("serve", *words[end + 1 :]), in_prose) if words[:2] == ["cluster", "up"] else None
        return rest or scribe_fault(tuple(words[:end]), in_prose)
    said = complaint(sys.argv[1], *words, "--help")
    if said and (refused := re.search(r"(?:invalid value '(.*?)'|a value is required) for '(--[\w-]+)", said)):
        value, flag = refused.groups()
        if flag in words and (PLACEHOLDER.search(value) if value else in_prose):
            at = words.index(flag)
            return scribe_fault((*words[:at], *words[at + (2 if value else 1) :]), in_prose)
    for word in re.findall(r"^error: \w+ \w+ '(.*?)'", said or ""):
        if word in words and PLACEHOLDER.search(word):
            return scribe_fault(tuple(other for other in words if other != word), in_prose)
    return said and said.splitlines()[0]


@functools.cache
def script_fault(script: Path) -> str | None:
    # A script that ignores --help would start its work here.
    if not re.search(r"--help|argparse|usage\.sh|tools\.sh|usage: ", script.read_text()):
        return "the script does not answer --help; hint: source scripts/usage.sh, or use argparse"
    said = complaint(script, "--help")
    return None if said is None or said.startswith("usage: ") else said


def step_fault(steps: tuple[str, ...]) -> str | None:
    # One word, such as `quick`, may stand for several steps.
    if f"[[ $* == {' '.join(steps)} ]]" in (ROOT / ".ci/run").read_text():
        return None
    unknown = [step for step in steps if re.fullmatch("[a-z]+", step) and step not in ci_steps()]
    return f"there is no step `{unknown[0]}`" if unknown else None


def ci_steps() -> list[str]:
    return re.findall(r"^step_(\w+)\(\)", (ROOT / ".ci/run").read_text(), re.M)


@functools.cache
def recipes() -> dict[str, str]:
    """The commands of each recipe, with its default arguments."""
    just = ["just", "--justfile", str(ROOT / "justfile")]
    names = json.loads(subprocess.check_output([*just, "--dump", "--dump-format=json"]))["recipes"]
    dry_run = [*just, "--yes", "--dry-run"]
    return {name: subprocess.check_output([*dry_run, name], stderr=subprocess.STDOUT, text=True) for name in names}


def judge(command: Command) -> Iterator[tuple[str, str | None]]:
    """The kind of the command and its fault. Nothing for a program that is not ours."""
    program, arguments = command.words[0], command.words[1:]
    if Path(program).name == "scribe" and arguments and re.match("[a-z-]", arguments[0]):
        if not MAGIC.fullmatch(" ".join(command.words)):
            yield "scribe", scribe_fault(arguments, command.in_prose)
    elif program == "cargo":
        yield "cargo", cargo.fault(command)
    elif program == "just" and arguments and re.fullmatch(r"[a-z][\w-]*", arguments[0]):
        yield "just", None if arguments[0] in recipes() else f"there is no recipe `{arguments[0]}`"
        if arguments[0] == "measure" and arguments[1:] and not PLACEHOLDER.search(arguments[1]):
            yield "script", complaint(ROOT / "benches/measure", arguments[1], "--help")
    elif "/" in program and not re.match(r"[/~]", program):
        places = [base / program for base in (ROOT, (ROOT / command.file).parent)]
        if script := next((path for path in places if path.is_file() and os.access(path, os.X_OK)), None):
            if os.path.relpath(script, ROOT) in tracked_files():
                yield "script", script_fault(script.resolve()) or (step_fault(arguments) if program == ".ci/run" else None)
        elif not command.in_prose and any(name.startswith(program.split("/")[0] + "/") for name in tracked_files()):
            yield "script", "there is no such program"


@functools.cache
def tracked_files() -> set[str]:
    return set(tracked())


def main() -> int:
    workflows = [command for file in tracked(".github/workflows") for command in in_workflow(file)]
    benchmarks = re.findall(r"^#   (?!just)([a-z-]+)", (ROOT / "benches/measure").read_text(), re.M)
    commands = [
        *(command for file in tracked("*.md") for command in in_page(file)),
        *(command for text in recipes().values() for command in in_shell("justfile", text)),
        *(Command("benches/measure", ("just", "measure", name)) for name in benchmarks),
        *workflows,
        *cargo_calls(),
    ]
    counts: Counter[str] = Counter()
    faults = []
    for command in dict.fromkeys(commands):
        for kind, fault in judge(command):
            counts[kind] += 1
            if fault:
                faults.append(f"{command.file}: `{' '.join(command.words)}`: {fault}")
    run = {word for command in workflows if ".ci/run" in command.words for word in command.words}
    faults += [f"no workflow runs the step `{step}` of .ci/run" for step in ci_steps() if step not in run]
    faults += [f"no {kind} command was found" for kind in ("scribe", "cargo", "just", "script") if not counts[kind]]
    summary = ", ".join(f"{count} {kind}" for kind, count in sorted(counts.items()))
    print(*faults, f"commands: {summary}, {len(recipes())} recipes; {len(faults)} faults", sep="\n")
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(max(main(), links.main()))
