"""Runs calls of the command line for the lying node: one JSON object a line, as README.md says.

python drive_cli.py SCRIBE
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

Json = dict[str, Any]
ERRORS = {1: "Refused", 2: "UnexpectedAnswer", 3: "VerificationFailed"}


def to_text(ms: int) -> str:
    return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)).isoformat()


def point(call: Json) -> list[str]:
    if "time_ms" in call:
        return ["--at", to_text(call["time_ms"])]
    return [f"--{name}={call[name]}" for name in ("at", "index") if name in call]


def question(call: Json) -> list[str]:
    """The arguments of a query that do not depend on `--out`."""
    flags = [f"--{end}={to_text(call[end + '_ms'])}" for end in ("from", "until") if end + "_ms" in call]
    flags += ["--oldest-first"] * call["oldest_first"] + ["--described"] * ("described" in call)
    return [*flags, call["prefix"], f"--who={call['who']}" if "who" in call else call["filter"]]


def operation(write: Json) -> Json:
    fields: Json = {name: write[name] for name in ("key", "value", "if_index", "if_absent") if name in write}
    fields |= {"metadata": {"by": write["by"]}} if "by" in write else {}
    return {"check" if "check" in write else "put" if "value" in write else "delete": fields}


def command(call: Json) -> tuple[list[str], str] | None:
    """The arguments of `scribe`, and its input."""
    key = call.get("key", "")
    match call["call"]:
        case "get":
            return ["get", key, "--included", "--out=value", *point(call)], ""
        case "latest":
            return ["get", key, "--out=value", *point(call)], ""
        case "keys":
            return ["list", "--all", "--prefix", call["prefix"], *point(call)], ""
        case "history":
            return ["history", key, "--all", "--included"], ""
        case "versions":
            return ["history", key, "--all", *point(call)], ""
        case "find" | "find_complete":
            flags = [f"--{end}={to_text(call[end + '_ms'])}" for end in ("from", "until") if end + "_ms" in call]
            flags += ["--all"] * call["all"] + ["--included"] * (call["call"] == "find")
            return ["find", call["prefix"], f"{call['field']}={call['value']}", *flags], ""
        case "query":
            return ["query", *question(call)], ""
        case "events":
            return ["append", key, "--lines", "--retry-for=1ms"], "".join(event + "\n" for event in call["events"])
        case "watch":
            return ["watch", "--until-now", "--prefix", call["prefix"], f"--from={call['from']}"], ""
        case "put" | "delete":
            flags = [f"--{name.replace('_', '-')}={call[name]}" for name in ("if_index", "idempotency_key") if name in call]
            flags += ["--if-absent"] if "if_absent" in call else []
            flags += [f"--meta=by={call['by']}"] if "by" in call else []
            return [call["call"], key, *([call["value"]] if "value" in call else []), *flags], ""
        case "put_many":
            lines = ({"key": w["key"]} | ({"value": w["value"]} if "value" in w else {"delete": True}) for w in call["writes"])
            return ["import", "-", "--format=bulk", "--yes"], "".join(json.dumps(line) + "\n" for line in lines)
        case "transaction":
            return ["transaction", "--file=-"], json.dumps({"operations": [operation(write) for write in call["writes"]]})
    return None


def shown(printed: Json) -> Json:
    found = {
        name: printed.get(name) for name in ("key", "index", "kind", "value", "replayed", "event_ms", "erased_by", "roles")
    }
    found |= {"time_ms": printed["timestamp_ms"], "tree_size": printed["checkpoint_size"], "author": printed.get("author", "")}
    return found | {"by": printed.get("metadata", {}).get("by")}


def result_of(call: Json, status: int, lines: list[Json], said: str) -> Json:
    result: Json = {"entries": [], "by_event_time": "described" in call}
    if call["call"] in ("get", "latest"):
        lines = [line | {"key": call["key"], "kind": "put", "value": Path("value").read_text()} for line in lines]
    if call["call"] == "keys":
        result["keys"] = [line["key"] for line in lines]
    elif call["call"] == "events":
        # It prints the first index and the last. Nobody else writes meanwhile, so its events are all between them.
        indexes = [index for line in lines for index in range(line["first_index"], line["last_index"] + 1)]
        pairs = zip(indexes, [*call["events"], *[""] * len(indexes)], strict=False)
        result["entries"] = [{"key": call["key"], "index": index, "value": event, "by": None} for index, event in pairs]
    else:
        result["entries"] = [shown(line) for line in lines if "checkpoint_size" in line]
        result["indexes"] = [entry["index"] for entry in result["entries"]]
    # Exit 1 is also the result "no value".
    is_absent = status == 1 and re.search(r"that is proved as of|the node says so, without a proof", said)
    if status and not is_absent:
        code = re.search(r"^error: .* \((\w+)\)$", said, re.MULTILINE)
        name = "NeedsNewerVersion" if "newer version of scribe" in said else ERRORS.get(status, f"exit {status}")
        name = "Erased" if re.search(r"was erased by entry \d+; that is proved", said) else name
        return result | {"error": name, "code": code and code[1], "text": said}
    if as_of := re.search(r"as of the first ([\d,]+) entries", said):
        result["as_of"] = int(as_of[1].replace(",", ""))
        if counts := re.search(r"not searched.*: ([\d,]+) versions? without a readable \w+, ([\d,]+) erased", said):
            result["unreadable"], result["erased"] = (int(text.replace(",", "")) for text in counts.groups())
        if deleted := re.search(r"was deleted at index (\d+)", said):
            result["entries"] = [{"key": call["key"], "index": int(deleted[1]), "kind": "delete", "value": None}]
    return result


def signed_result(scribe: str, call: Json, variables: dict[str, str]) -> Json:
    Path("policy").write_text(call["policy"])
    flags = [f"--{name}={call[name]}" for name in ("time", "zone", "since", "at", "limit") if name in call]
    flags += [*question(call), "--policy=policy", "--output=json"]
    with tempfile.TemporaryDirectory() as folder:
        arguments = [scribe, "query", f"--out={folder}/result", *flags]
        done = subprocess.run(arguments, env=variables, capture_output=True, text=True, check=False)
        files = [file.read_text() for file in Path(folder).iterdir()]
    if done.returncode:
        return {"error": ERRORS.get(done.returncode, f"exit {done.returncode}"), "text": done.stderr, "files": files}
    return {"verdict": json.loads(done.stdout), "files": files}


def main() -> None:
    scribe = sys.argv[1]
    for number, line in enumerate(sys.stdin):
        call = json.loads(line)
        result: Json = {"unsupported": True}
        if call["call"] == "connect":
            # Commands share nothing but the pin.
            if "policy" in call:
                Path("trusted.policy").write_text(call["policy"])
            trust = ["--policy", "trusted.policy"] if "policy" in call else ["--vkey", call["vkey"]]
            flags = ["--proved", *trust, "--pin", call.get("pin", f"pin-{number}"), "--output=json"]
            variables, result = {"SCRIBE_SERVER": call["url"], "SCRIBE_TOKEN": call.get("token", "")}, {}
        elif call["call"] == "signed_result":
            result = signed_result(scribe, call, variables)
        elif found := command(call):
            done = subprocess.run(
                [scribe, *found[0], *flags], input=found[1], env=variables, capture_output=True, text=True, check=False
            )
            result = result_of(call, done.returncode, [json.loads(text) for text in done.stdout.splitlines()], done.stderr)
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        os.chdir(home)
        main()
