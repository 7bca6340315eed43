"""One node with an archive is upgraded, uses only what the old release offers, and goes back."""

import signal
from pathlib import Path

from rig import Node

from comparison.ledger import fill, level_of, packed_below, path_of, seal
from comparison.trial import Trial

SOCKET = "unix:scribe-keys/operator.sock"


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    (work / "archive").mkdir()
    archive = f"file://{work}/archive"
    node = Node(work / "node", "--archive", archive).start(old)
    fill(node, "old")
    node.require("PUT", "/v1/keys/old?wait=archived", "1")
    node.stop()
    level = level_of(node)

    node.start(new)
    fill(node, "new")
    (node.directory / "vkey").write_text(node.ask(new, "cluster", "rotate-key"))
    # Until the next checkpoint, a receipt has only the old key's signature.
    node.publish()
    refused = ("PUT", path_of("new/text"), "refused", {"If-None-Match": "*", "Idempotency-Key": "refused"})
    node.request(*refused)
    node.ask(new, "prove", "new/text", "--out", "receipt")
    node.ask(new, "prove", "new/text", "--latest", "--out", "answer")
    token = node.ask(new, "access", "add", "program", "--read-all", "--write-all").strip()
    node.headers = {"Authorization": f"Bearer {token}"}
    seal(node, "new")
    node.require("PUT", "/v1/keys/new?wait=archived", "1")
    (node.directory / "checkpoint").write_bytes(node.publish())
    new.output("export", "--out", "export", "--server", SOCKET, cwd=node.directory)
    node.stop(signal.SIGKILL)
    trial.expect("back: an upgrade alone raises no level", level_of(node), level)
    pieces = packed_below(work / "archive/log/0000000001")
    trial.expect("back: the old binary gets packed pieces to read", bool(pieces), True)

    audit = ("--vkey", "vkey", "--checkpoint", "checkpoint")
    for name, arguments in {
        "verifies a new receipt": ("verify", "receipt", "--vkey", "vkey"),
        "verifies a new answer": ("verify", "answer", "--vkey", "vkey"),
        "imports a new export": ("import", "export", "--data-dir", "imported", "--key-dir", "imported-keys"),
        "checks the archive": ("archive", "check", archive),
        "restores the archive": ("restore", archive, "--data-dir", "restored", "--key-dir", "restored-keys"),
        "checks the directory": ("repair", "--check"),
        "audits the directory": ("audit", "scribe-data", "--key-dir", "scribe-keys", *audit),
    }.items():
        trial.succeeds(f"back: the old binary {name}", old, node, *arguments)

    node.start(old)
    trial.expect("back: a value is there", node.request("GET", path_of("new/text")).body, b"second")
    again = node.request("PUT", path_of("new/text"), "second", {"Idempotency-Key": "new-second"})
    trial.expect("back: an idempotency key is remembered", again.json().get("replayed"), True)
    trial.expect("back: a refused write stays refused", node.request(*refused).status, 412)
    trial.expect("back: the ledger stays closed", node.request("GET", "/v1/keys/new", None, {"Authorization": ""}).status, 401)
    trial.expect("back: the archive continues", node.request("PUT", "/v1/keys/back?wait=archived", "1").status, 201)
    trial.succeeds("back: the old binary audits the node", old, node, "audit", node.url.replace("//", f"//{token}@"), *audit)
    node.stop()

    node.start(new)
    trial.expect("back: a second upgrade", node.request("PUT", "/v1/keys/again?wait=archived", "1").status, 201)
    trial.succeeds("back: the new binary audits the node", new, node, "audit", node.url.replace("//", f"//{token}@"), *audit)
