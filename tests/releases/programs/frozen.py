"""Runs the frozen programs of a release with some clients against a node."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from rig import Binary, Failed, Node, workplace

PROGRAMS = {"python": "test_client.py", "javascript": "client.test.mjs", "go": "go/main.go"}
GO_MODULE = "github.com/scribe-ledger/scribe-ledger/clients/go"


def output(*command: str | Path, cwd: Path | None = None, **variables: str) -> str:
    done = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, timeout=600)
    if done.returncode != 0:
        raise Failed(f"`{' '.join(map(str, command))}` exits with {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


def uncalled(release: Path) -> Iterator[str]:
    """Functions of the release's lists whose name its programs do not use."""
    for language, program in PROGRAMS.items():
        words = set(re.findall(r"\w+", (release / program).read_text())) if (release / program).exists() else set()
        for name in re.findall(r"^func(?:tion)? ([\w.]+)(?:$|\()", (release / f"{language}.txt").read_text(), re.M):
            if name.split(".")[-1] not in words and not re.search("__|constructor", name):
                yield f"{release.name}/{program} does not call {name}"


def run(language: str, program: Path, clients: Path, directory: Path, variables: dict[str, str]) -> str:
    if language == "python":
        return output(sys.executable, "-B", program, cwd=directory, PYTHONPATH=str(clients / "python/src"), **variables)
    if language == "javascript":
        (directory / "node_modules").mkdir()
        (directory / "node_modules/scribe-ledger").symlink_to(clients / "js")
        return output("node", shutil.copy(program, directory), cwd=directory, **variables)
    shutil.copytree(program.parent, directory, dirs_exist_ok=True)
    output("go", "mod", "edit", f"-replace={GO_MODULE}={clients / 'go'}", cwd=directory)
    # Without paths in the build, the cache serves each copy of the same sources.
    return output("go", "run", "-trimpath", ".", cwd=directory, **variables)


def knows_erasure(release: Path) -> bool:
    return "POST /v1/erasures" in (release / "http.txt").read_text().splitlines()


def open_ledger(binary: Binary, work: Path) -> dict[str, str]:
    """A ledger with a field index. It is open, so the program counts as its operator, and may set holds."""
    node = Node(work / "open").start(binary)
    node.ask(binary, "index", "add", "audit/", "user", "--time", "at")
    node.publish()
    return {"INDEXED_URL": node.url, "INDEXED_VKEY": node.ask(binary, "checkpoint", "--print", "vkey").strip()}


def new_ledgers(release: Path, binary: Binary, work: Path) -> dict[str, str]:
    """Each program gets a new closed ledger with an archive. One that can erase also gets an open ledger."""
    (work / "archive").mkdir()
    node = Node(work / "node", "--archive", f"file://{work}/archive").start(binary)
    node.publish()
    variables = {
        "LEDGER_URL": node.url,
        "LEDGER_VKEY": node.ask(binary, "checkpoint", "--print", "vkey").strip(),
        "LEDGER_POLICY": node.ask(binary, "policy", "show"),
        "LEDGER_TOKEN": node.ask(binary, "access", "add", "program", "--read-all", "--write-all").strip(),
    }
    return variables | open_ledger(binary, work) if knows_erasure(release) else variables


def failures(release: Path, whose: str, clients: Path, binary: Binary) -> Iterator[str]:
    for language, program in PROGRAMS.items():
        what = f"the {language} program of {release.name}, with {whose} client"
        try:
            with workplace() as work:
                (work / "program").mkdir()
                run(language, release / program, clients, work / "program", new_ledgers(release, binary, work))
        except Failed as error:
            yield f"{what}: {error}"
        else:
            print(f"{what}: passed", flush=True)
