"""A cluster of the old release is upgraded node by node under writes, and goes back node by node."""

import contextlib
import itertools
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

from rig import NO_RESPONSE, Binary, Node, make_leader, start_cluster, wait_for

from comparison.ledger import entries_of, fill, path_of, seal
from comparison.retries import Retries
from comparison.trial import Trial


class Load(threading.Thread):
    """Writes through each node in turn. It repeats a write under its idempotency key until a node acknowledges it."""

    def __init__(self, nodes: list[Node]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.ending = nodes, threading.Event()
        self.pause = threading.Lock()
        self.indexes: list[int] = []
        self.refusals: list[bytes] = []

    def run(self) -> None:
        for node in itertools.cycle(self.nodes):
            if self.ending.wait(0.02):
                return
            key = f"load/{len(self.indexes)}"
            with self.pause, contextlib.suppress(*NO_RESPONSE):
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
        found = [(entry["index"], entry["key"], entry["value"]) for entry in entries_of(node, "load/")]
        wanted = [(index, f"load/{number}", f"load/{number}") for number, index in enumerate(self.indexes)]
        # The outcome of one last write may be unknown.
        if found[: len(wanted)] == wanted and len(found) <= len(wanted) + 1:
            return None
        return f"{len(wanted)} were acknowledged, {len(found)} are there; these differ: {sorted({*wanted} ^ {*found})[:4]}"


def rotate_key(node: Node, binary: Binary) -> None:
    node.ask(binary, "cluster", "rotate-key")
    node.ask(binary, "policy", "sign", "--owner-key", "../seeds/owner.key", "--yes")


def lead(trial: Trial, nodes: list[Node], leader: Node, stage: str) -> None:
    """Under this leader each node must take each kind of write, and sign what the old policy demands."""
    number = nodes.index(leader) + 1
    make_leader(nodes, leader)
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


def read_at_now(trial: Trial, nodes: list[Node], stage: str) -> None:
    """On an idle ledger, the leader appends a time mark for this read, which members and audits of both versions must skip."""
    nodes[0].require("PUT", path_of("stage"), stage)
    for node in nodes:
        # The time must be later than the newest entry's.
        time.sleep(0.01)
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        found = node.require("GET", f"{path_of('stage')}?at={now}").body.decode()
        trial.expect(f"cluster: {stage}: a read at the present time", found, stage)


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    nodes = start_cluster(old, work)
    fill(nodes[0], "first")
    nodes[0].publish()
    (work / "vkey").write_text(nodes[0].ask(old, "vkey"))
    rotate_key(nodes[0], old)
    (work / "first.checkpoint").write_bytes(nodes[0].publish())
    (work / "policy").write_text(nodes[0].ask(old, "policy", "show"))
    retries = Retries(trial, nodes)
    retries.under(nodes[0])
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
                    with load.pause:
                        retries.under(leader)
                        read_at_now(trial, nodes, f"{count} {direction}, {leader.directory.name} leads")
                if count == 2:
                    seal(nodes[0], direction)
                    rotate_key(nodes[0], binary)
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
        # Raft logs each message that arrives while the node stops. The second line follows one that names the cause.
        harmless = ("raft stopped", "failed to receive from RaftCore")
        errors = [line for line in node.log().splitlines() if " ERROR " in line and not any(text in line for text in harmless)]
        trial.expect(f"{name} logs no error", errors[:1], [])
    for node in nodes:
        node.stop()
        trial.succeeds(f"cluster: the directory of {node.directory.name} passes the old check", old, node, "repair", "--check")
    for node, (age, binary) in itertools.product(nodes, (("old", old), ("new", new))):
        name = f"cluster: the directory of {node.directory.name} passes the {age} audit"
        trust = ("--vkey", "../vkey", "--checkpoint", "../last.checkpoint")
        trial.succeeds(name, binary, node, "audit", "scribe-data", "--key-dir", "scribe-keys", *trust)
    print(f"cluster: {len(load.indexes)} writes were acknowledged during 6 restarts")
    print(f"cluster: {retries.count} retries crossed a change of leader")
