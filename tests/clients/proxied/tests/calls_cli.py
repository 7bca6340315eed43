"""calls_cli.py SCRIBE: makes the calls of ../run.py with the Rust client, as `scribe` uses it. Prints `ok` or the error."""

import json
import os
import subprocess
import sys


def command_of(call: str, key: str) -> tuple[list[str], str]:
    """The arguments of `scribe`, and its input."""
    return {
        "put": (["put", key, "a"], ""),
        "delete": (["delete", key], ""),
        "put_many": (["import", "-", "--format=bulk", "--yes"], json.dumps({"key": key, "value": "a"}) + "\n"),
        "append one": (["append", key, "--lines"], "a\n"),
        "append two": (["append", key, "--lines"], "a\nb\n"),
        "get": (["get", key, "--included"], ""),
        "latest": (["get", key], ""),
        "history": (["history", key, "--included"], ""),
        "query": (["query", key], ""),
    }[call]


for each in json.loads(os.environ["CALLS"]):
    arguments, given = command_of(each["call"], each["key"])
    command = [sys.argv[1], *arguments, "--vkey", os.environ["LEDGER_VKEY"], "--server", each["url"]]
    done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    print(repr(done.stderr) if done.returncode else "ok")
