"""Each kind of write, in a form that can be sent again."""

import itertools
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from rig import Binary, Node

from comparison.ledger import path_of
from comparison.trial import Trial

LINES = {"Content-Type": "application/x-ndjson"}
# What a retry must repeat. Other fields may tell it from the first attempt.
STABLE = ("code", "index", "leaf_hash", "entries", "events", "first_index", "last_index", "failed")


class Outcome(NamedTuple):
    status: int
    """Of HTTP, or an exit code."""
    fields: object = None


Send = Callable[[Node], Outcome]


@dataclass
class Write:
    kind: str
    key: str
    send: Send
    status: int
    versions: int
    """How many versions the key has afterwards, however often the write is sent."""
    resend: Send | None = None
    """The retry, if another program sends it."""


def request(method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Send:
    def send(node: Node) -> Outcome:
        response = node.request(method, path, body, headers)
        lines = [json.loads(line) for line in response.body.splitlines()]
        # An upload has 200 also if a line is refused.
        status = max(line.get("error", {}).get("status", response.status) for line in lines)
        return Outcome(status, [{name: line[name] for name in STABLE if name in line} for line in lines])

    return send


def command(binary: Binary, stdin: str, *arguments: str) -> Send:
    def send(node: Node) -> Outcome:
        done = binary.run(*arguments, cwd=node.directory, stdin=stdin, SCRIBE_SERVER=node.url)
        return Outcome(done.returncode, done.stderr if done.returncode else None)

    return send


def named_writes(node: Node, word: str, number: int) -> Iterator[Write]:
    """Under idempotency keys such as `import-17`. The caller sends each write before it takes the next."""
    name = f"{word}-{number}"

    def write(kind: str, method: str, body: str | None, status: int, versions: int, condition: dict[str, str]) -> Write:
        key = f"{name}-{kind.replace(' ', '-')}"
        send = request(method, path_of(key), body, {"Idempotency-Key": key, **condition})
        return Write(f"{kind} under {word}-N", key, send, status, versions)

    for kind, value, status in (("PUT", "40", 201), ("another PUT", "41", 422)):
        yield Write(f"{kind} under {word}-N", name, request("PUT", path_of(name), value, {"Idempotency-Key": name}), status, 1)
    yield write("DELETE", "DELETE", None, 201, 1, {})
    yield write("conditional PUT", "PUT", "1", 201, 1, {"If-None-Match": "*"})

    refused = write("refused PUT", "PUT", "1", 412, 1, {"If-None-Match": "*"})
    node.require("PUT", path_of(refused.key), "0", {"Idempotency-Key": f"before-{name}"})
    yield refused
    # Now the condition is true, and only the ledger's memory refuses the retry.
    node.require("DELETE", path_of(refused.key), None, {"Idempotency-Key": f"after-{name}"})
    refused.versions += 1

    key = f"{name}-transaction"
    operations = [{"put": {"key": key, "value": "1"}}, {"delete": {"key": f"{key}-other"}}]
    send = request("POST", "/v1/transactions", {"operations": operations}, {"Idempotency-Key": key})
    yield Write(f"transaction under {word}-N", key, send, 201, 1)

    key = f"{name}-bulk"
    upload = "".join(json.dumps({"key": key, "value": "1", "idempotency_key": f"{key}-{line}"}) + "\n" for line in range(3))
    yield Write(f"bulk upload under {word}-N", key, request("POST", "/v1/entries", upload, LINES), 200, 3)


def plain_writes(number: int) -> Iterator[Write]:
    for method, body in (("PUT", "on"), ("DELETE", None)):
        key = f"plain-{number}-{method}"
        yield Write(f"plain {method}", key, request(method, path_of(key), body), 201, 1)


def streams(number: int, *, with_parts: bool) -> Iterator[Write]:
    # A part has about 1 MiB.
    sizes = {"one event": ["1"], "equal events": ["1"] * 3} | ({"several parts": ["x" * 400_000] * 4} if with_parts else {})
    for size, events in sizes.items():
        for naming in ("with", "without"):
            key = f"stream-{number}-{len(events)}-{naming}"
            headers = LINES | ({"Idempotency-Key": f"import-{number}"} if naming == "with" else {})
            send = request("POST", f"/v1/streams/{key}?keep_repeats=false", "\n".join(events), headers)
            yield Write(f"stream of {size} {naming} a key", key, send, 200, len(events))


def imports(trial: Trial, node: Node, number: int) -> Iterator[Write]:
    programs = {"old": trial.old, "new": trial.new}
    for first, second in itertools.product(programs, repeat=2):
        key = f"import-{number}-{first}-{second}"
        lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for value in "121")
        arguments = ("import", "-", "--format", "bulk", "--idempotency-key", key)
        send, resend = (command(programs[age], lines, *arguments) for age in (first, second))
        kind = f"import by the {first} program, then the {second}"
        yield Write(kind, key, send, 0, 3, resend)
    key = f"converted-{number}"
    (node.directory / "rows.csv").write_text(f"id,value\n{key},1\n{key},2\n")
    lines = node.ask(trial.old, "convert", "csv", "rows.csv", "--key", "{id}")
    send, resend = (command(program, lines, "import", "-") for program in programs.values())
    yield Write("converted import", key, send, 0, 2, resend)
