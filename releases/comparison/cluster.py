"""A cluster of the old release is upgraded node by node under writes, and goes back node by node."""

import contextlib
import itertools
import threading
from pathlib import Path

from nodes import NO_RESPONSE, Binary, Node, start_cluster, wait_for

from comparison.ledger import fill, path_of, seal
from comparison.trial import Trial


class Load(threading.Thread):
    """Writes through each node in turn. It repeats a write under its idempotency key until a node acknowledges it."""

    def __init__(self, nodes: list[Node]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.ending = nodes, threading.Event()
        self.indexes: list[int] = []
        self.refusals: list[bytes] = []

    def run(self) -> None:
        for node in itertools.cycle(self.nodes):
            if self.ending.wait(0.02):
                return
            key = f"load/{len(self.indexes)}"
            with contextlib.suppress(*NO_RESPONSE):
                response = node.request("PUT", path_of(key), key, {"Idempotency-Key": key})
                if response.status == 201:
                    self.indexes.append(response.json()["index"])
                elif response.status not in (503, 504):
                    self.refusals.append(response.body)

    def continues(self) -> None:
        wanted = len(self.indexes) + 9
        wait_for("the cluster acknowledges writes", lambda: len(self.indexes) >= wanted)

    def fault_at(self, node: Node) -> str | None:
        """Each acknowledged write must be there once, at its index, with its value."""
        found: list[tuple[int, str, str]] = []
        start = 0
        while start is not None:
            page = node.require("GET", f"/v1/entries?from={start}&limit=1000").json()
            entries = [entry for entry in page["entries"] if (entry.get("key") or "").startswith("load/")]
            found += [(entry["index"], entry["key"], entry["value"]) for entry in entries]
            start = page.get("next")
        wanted = [(index, f"load/{number}", f"load/{number}") for number, index in enumerate(self.indexes)]
        # The outcome of one last write may be unknown.
        if found[: len(wanted)] == wanted and len(found) <= len(wanted) + 1:
            return None
        return f"{len(wanted)} were acknowledged, {len(found)} are there; these differ: {sorted({*wanted} ^ {*found})[:4]}"


def lead(trial: Trial, nodes: list[Node], leader: Node, stage: str) -> None:
    """Under this leader each node must take each kind of write, and sign what the old policy demands."""
    number = nodes.index(leader) + 1
    wait_for(f"node {number} leads", lambda: leader.request("POST", "/v1/cluster/leader", {"node_id": number}).status == 200)
    name = f"cluster: {stage}, node {number} leads"
    for node in nodes:
        prefix = f"{stage.replace(' ', '-')}-{number}-{node.directory.name}"
        fill(node, prefix)

        def refusal(node: Node = node, prefix: str = prefix) -> int | None:
            status = node.request("PUT", path_of(f"{prefix}/text"), "refused", {"If-None-Match": "*"}).status
            return None if status in (503, 504) else status

        trial.expect(f"{name}: a condition", wait_for("a condition is judged", refusal), 412)
        node.publish()
        trial.succeeds(f"{name}: the old policy", trial.old, node, "policy", "check", "../policy")
    trial.succeeds(f"{name}: an answer", trial.old, leader, "prove", "first/text", "--latest", "--out", f"{stage}.answer")


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    nodes = start_cluster(old, work)
    fill(nodes[0], "first")
    nodes[0].publish()
    (work / "vkey").write_text(nodes[0].ask(old, "cluster", "rotate-key"))
    (work / "first.checkpoint").write_bytes(nodes[0].publish())
    (work / "policy").write_text(nodes[0].ask(old, "policy", "show"))
    load = Load(nodes)
    load.start()

    def restart(node: Node, binary: Binary) -> None:
        node.stop()
        load.continues()
        node.start(binary)
        load.continues()

    try:
        for binary, direction in ((new, "upgraded"), (old, "gone back")):
            for count, node in enumerate(nodes, 1):
                restart(node, binary)
                # Node 1 has changed its version, and node 3 changes last.
                for leader in (nodes[2], nodes[0]) if count < 3 else (nodes[1],):
                    lead(trial, nodes, leader, f"{count} {direction}")
                if count == 2:
                    seal(nodes[0], direction)
    finally:
        load.ending.set()
        load.join()

    trial.expect("cluster: no write is refused", load.refusals[:1], [])
    (work / "last.checkpoint").write_bytes(nodes[0].publish())
    for node in nodes:
        name = f"cluster: {node.directory.name}"
        node.publish()
        trial.check(f"{name} has each acknowledged write", load.fault_at(node))
        audit = ("audit", node.url, "--policy", "../policy", "--checkpoint", "../first.checkpoint")
        trial.succeeds(f"{name} passes the old audit", old, node, *audit)
        # Raft logs each message that arrives while the node stops.
        errors = [line for line in node.log().splitlines() if " ERROR " in line and "raft stopped" not in line]
        trial.expect(f"{name} logs no error", errors[:1], [])
    for node in nodes:
        node.stop()
    for node, (age, binary) in itertools.product(nodes, (("old", old), ("new", new))):
        name = f"cluster: the directory of {node.directory.name} passes the {age} audit"
        trust = ("--vkey", "../vkey", "--checkpoint", "../last.checkpoint")
        trial.succeeds(name, binary, node, "audit", "scribe-data", "--key-dir", "scribe-keys", *trust)
    print(f"cluster: {len(load.indexes)} writes were acknowledged during 6 restarts")
