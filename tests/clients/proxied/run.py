"""run.py SCRIBE [LANGUAGE...]: makes single calls with each client through nginx, and looks at the keys that they wrote.

Proxies decode `%2F`, reject it, or allow only some methods. A call that needs none of these must work behind such a proxy.
"""

import json
import os
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import Enum
from itertools import product
from pathlib import Path
from typing import NamedTuple

from nginx import DECODING, POST_ONLY, REJECTING, Nginx
from rig import Binary, Node, workplace

HERE = Path(__file__).resolve().parent
PATH_PROXIES = {"decodes paths": DECODING, "rejects %2F": REJECTING}
PROXIES = PATH_PROXIES | {"allows only GET and POST": POST_ONLY}
# A proxy that decodes paths would turn these into other keys or routes, so clients send them as base64url.
REWRITTEN_KEYS = ("/a", "a//b", "a/../b")
# It turns the second key into an unknown route.
KEYS = ("plain", "audit/app", *REWRITTEN_KEYS)
# How many versions each call writes.
WRITES = {"put": 1, "delete": 1, "put_many": 1, "append one": 1, "append two": 2}
# How many the key of each read gets beforehand. A query reads its second page with a POST.
READS = {"get": 1, "latest": 1, "history": 1, "query": 2}


class Case(NamedTuple):
    proxy: str
    call: str
    key: str


class Result(Enum):
    WRITES_TO_ANOTHER_KEY = "writes to another key"
    FAILS = "fails"
    PASSES = "passes"


CASES = [Case(*parts) for parts in product(PROXIES, [*WRITES, *READS], KEYS)]


def expected(case: Case) -> Result:
    if case.proxy not in PATH_PROXIES:
        return Result.FAILS if case.call in ("put", "delete") else Result.PASSES
    if case.key in ("plain", *REWRITTEN_KEYS) or case.call in ("put_many", "append one", "append two", "query"):
        return Result.PASSES
    # The other calls have the percent-encoded key in their path.
    return Result.FAILS


def command_of(language: str, binary: Binary, directory: Path) -> tuple[list[str | Path], Path]:
    """The command, and the directory in which it finds its client."""
    if language == "python":
        return [sys.executable, "-B", HERE / "tests/calls.py"], directory
    if language == "cli":
        return [sys.executable, "-B", HERE / "tests/calls_cli.py", binary.path], directory
    if language == "go":
        return ["go", "run", "."], HERE / "tests/calls"
    (directory / "node_modules").mkdir()
    (directory / "node_modules/scribe-ledger").symlink_to(HERE.parents[2] / "clients/js")
    return ["node", shutil.copy(HERE / "tests/calls.mjs", directory)], directory


def make_calls(language: str, binary: Binary, node: Node, urls: Mapping[str, str], directory: Path) -> list[str]:
    """Makes each call on a key that ends in `@DIRECTORY.POSITION`. Returns `ok` or the error for each."""
    label = directory.name
    calls = [{"url": urls[case.proxy], "call": case.call, "key": f"{case.key}@{label}.{at}"} for at, case in enumerate(CASES)]
    values = "".join((json.dumps({"key": call["key"], "value": "a"}) + "\n") * READS.get(call["call"], 0) for call in calls)
    node.require("POST", "/v1/entries?wait=published", values, {"Content-Type": "application/x-ndjson"})
    directory.mkdir()
    variables = {"LEDGER_VKEY": node.ask(binary, "vkey").strip(), "CALLS": json.dumps(calls)}
    command, cwd = command_of(language, binary, directory)
    return subprocess.check_output(command, cwd=cwd, env=os.environ | variables, text=True, timeout=600).splitlines()


def stored_keys(node: Node) -> dict[str, list[str]]:
    """For each suffix after `@`, the rest of the key of every version that has this suffix."""
    keys = defaultdict(list)
    first: int | None = 0
    while first is not None:
        page = node.require("GET", f"/v1/entries?from={first}&limit=1000").json()
        for entry in page["entries"]:
            key, _, label = entry.get("key", "").partition("@")
            keys[label].append(key)
        first = page["next"]
    return keys


def result_of(case: Case, printed: str, keys: list[str]) -> Result:
    if set(keys) - {case.key}:
        return Result.WRITES_TO_ANOTHER_KEY
    return Result.PASSES if printed == "ok" and len(keys) == (WRITES | READS)[case.call] else Result.FAILS


def faults(binary: Binary, languages: list[str]) -> Iterator[str]:
    with workplace() as work:
        node = Node(work / "node", "--insecure").start(binary)
        node.publish()
        urls = dict(zip(PROXIES, Nginx(work, [(rule, node.url) for rule in PROXIES.values()]).urls, strict=True))
        printed = {language: make_calls(language, binary, node, urls, work / language) for language in languages}
        stored = stored_keys(node)
    for language, lines in printed.items():
        for at, (case, line) in enumerate(zip(CASES, lines, strict=True)):
            found, wanted = result_of(case, line, stored[f"{language}.{at}"]), expected(case)
            # The Rust client has the percent-encoded key in the paths of uploads and receipts too, so these may fail.
            may_fail = language == "cli" and case.proxy in PATH_PROXIES and case.key == "audit/app"
            if found != wanted and not (may_fail and found == Result.FAILS):
                call = f"`{case.call}` of `{case.key}` behind a proxy that {case.proxy}"
                yield f"{language}: {call} {found.value}; expected: {wanted.value}; the client printed: {line}"


if __name__ == "__main__":
    found = list(faults(Binary(Path(sys.argv[1])), sys.argv[2:] or ["python", "go", "js", "cli"]))
    print(*found, f"proxies: {len(CASES)} calls with each client, {len(found)} faults", sep="\n")
    sys.exit(bool(found))
