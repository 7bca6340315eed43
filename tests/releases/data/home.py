"""Runs a release in a directory, and records what it serves there."""

import base64
import hashlib
import json
import os
import signal
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from rig import Binary, Process, free_address, launch_node, wait_for

DIRECTORIES = ["--data-dir", "data", "--key-dir", "keys"]
OPERATOR = ["--server", "unix:keys/operator.sock"]
ODD_KEYS = [b"\x00\xff\x01", b"tab\there", "größe".encode(), b'"quoted"', b"base64:YQ==", b"k" * 1024]


def wait_until(what: str, holds: Callable[[], object]) -> None:
    wait_for(what, holds, 300)


def two_days_ago() -> dict[str, str]:
    """Variables that set a node's clock back, so that a sweep of its erasures is due at each later start."""
    library = subprocess.check_output(["faketime", "-m", "now", "printenv", "LD_PRELOAD"], text=True).strip()
    return {"LD_PRELOAD": library, "FAKETIME": "-2d", "DONT_FAKE_MONOTONIC": "1"}


class Home:
    """A directory in which the release runs, and its server while that runs."""

    def __init__(self, binary: Path, path: Path) -> None:
        path.mkdir(parents=True, exist_ok=True)
        self.binary, self.path, self.address = binary, path, free_address()
        self.url = f"http://{self.address}"

    def run(self, *arguments: str, stdin: str = "") -> str:
        return Binary(self.binary).output(*arguments, cwd=self.path, stdin=stdin, SCRIBE_SERVER=self.url)

    def keep(self, name: str, *arguments: str) -> None:
        (self.path / name).write_text(self.run(*arguments))

    def erase_matches(self, key: str, terms: str, *flags: str) -> None:
        self.keep("matches", "query", key, terms)
        self.run("erase", key, "--indexes-from", "matches", "--yes", *flags)
        (self.path / "matches").unlink()

    def serving(self, *settings: str, stop: signal.Signals = signal.SIGTERM, variables: Mapping[str, str] = {}) -> Process:
        settings += ("--http-addr", self.address)
        return launch_node(self.binary, self.path, *settings, log=os.devnull, end=stop, variables=variables)

    def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> bytes:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        request = urllib.request.Request(self.url + path, body, named, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as response:
            return bytes(response.read())

    def put(self, key: bytes, value: bytes, query: str = "", **headers: str) -> None:
        self.ask("PUT", f"/v1/keys/{urllib.parse.quote(key, safe='')}{query}", value, **headers)

    def wait_ready(self) -> None:
        wait_until("the node is ready", lambda: self.ask("GET", "/health/ready"))

    def size(self) -> int:
        return int(json.loads(self.ask("GET", "/v1/ledger"))["tree_size"])

    def fill(self, name: str) -> None:
        """Entries of every kind. Ends with a published one."""
        prefix = name.encode() + b"/"
        self.put(prefix + b"a", b"one", Content_Type="text/plain", Scribe_Meta_Who="shop")
        self.put(prefix + b"a", b"two", Idempotency_Key=name)
        for key, value in [(b"empty", b""), (b"binary", bytes(range(256))), (b"gone", b"soon")]:
            self.put(prefix + key, value)
        self.ask("DELETE", f"/v1/keys/{name}%2Fgone")
        for key in ODD_KEYS:
            self.put(key, prefix)
        operations = [{"put": {"key": f"{name}/t1", "value": "1", "if_absent": True}}, {"delete": {"key": f"{name}/t2"}}]
        self.ask("POST", "/v1/transactions", json.dumps({"operations": operations}).encode(), Content_Type="application/json")
        lines = "".join(json.dumps({"key": f"{name}/n{number % 200}", "value": str(number)}) + "\n" for number in range(300))
        self.ask("POST", "/v1/entries", lines.encode(), Content_Type="application/x-ndjson")
        self.put(prefix + b"last", b"published", "?wait=published")

    def fill_large(self, count: int) -> None:
        for number in range(count):
            self.put(b"large/%d" % number, bytes([65 + number]) * (8 << 20))

    def keep_entries(self, **headers: str) -> None:
        """Writes `entries`: each leaf as the release served it, and the hash of its value."""
        size, lines = json.loads(self.ask("GET", "/v1/ledger", None, **headers))["tree_size"], list[str]()
        while len(lines) < size:
            page = self.ask("GET", f"/v1/entries?from={len(lines)}&limit=1000&raw=true", None, **headers)
            for entry in json.loads(page)["entries"]:
                value = entry["value"].encode() if "value" in entry else base64.b64decode(entry.get("value_base64", ""))
                lines.append(f"{entry['leaf_base64']} {hashlib.sha256(value).hexdigest()}\n")
        (self.path / "entries").write_text("".join(lines))

    def send_events(self) -> None:
        """Two streams and an index. The request without a name has two parts."""
        users = {3: "ann", 500: "ann", 1050: "ann", 7: "forgotten-bob", 1060: "forgotten-bob"}
        events = [{"user": {"name": users.get(n, "cy")}, "at": f"2026-0{2 + n % 2}-09T10:15:00+01:00"} for n in range(1100)]
        body = "".join(f"{json.dumps(event)}\n" for event in events) + "no JSON\n"
        (self.path / "events").write_text(body)
        self.ask("POST", "/v1/streams/audit/app?keep_repeats=false", body.encode(), Content_Type="application/x-ndjson")
        self.ask("POST", "/v1/streams/audit/named", b"1\n1\n", Content_Type="application/x-ndjson", Idempotency_Key="batch-1")
        self.run("index", "add", "audit/app", "user.name", "--time", "at")

    def order(self, action: str, **fields: object) -> int:
        """Appends an erasure entry, and returns its index."""
        body = json.dumps({"action": action, **fields}).encode()
        self.ask("POST", "/v1/erasures", body, Content_Type="application/json")
        return int(json.loads(self.ask("GET", f"/v1/erasures?action={action}"))["erasures"][-1]["index"])

    def keep_evidence(self, **questions: str) -> None:
        """Writes each evidence file, and what the release makes of it."""
        self.keep("policy", "policy", "show")
        for name, question in questions.items():
            self.run("prove", *question.split(), "--out", f"{name}.evidence")
            verify = [
                "verify", "--conclusive=false", f"{name}.evidence", "--policy", "policy",
                "--csv", f"{name}.csv", "--output", "json",
            ]
            self.keep(f"{name}.verified", *verify)

    def keep_outputs(self, *commands: str) -> None:
        """Writes `outputs`: the JSON lines that each command prints."""
        outputs = {command: [json.loads(line) for line in self.run(*command.split()).splitlines()] for command in commands}
        (self.path / "outputs").write_text(json.dumps(outputs, indent=1))

    def keep_ledger(self, *paths: str) -> None:
        """Writes the ledger's exports, its `entries`, and its `responses` to these paths."""
        self.put(b"end", b"1", "?wait=published")
        self.keep("ledger.vkey", "checkpoint", "--print", "vkey")
        self.keep("last.checkpoint", "checkpoint")
        self.run("export", "--out", "export")
        self.run("export", "--tiles", "tiles", "--values")
        self.keep_entries()
        responses: dict[str, Any] = {}
        for path in paths:
            try:
                responses[path] = json.loads(self.ask("GET", path))
            except urllib.error.HTTPError as refusal:
                responses[path] = json.load(refusal)
        (self.path / "responses").write_text(json.dumps(responses, indent=1))
