"""An upgrade finishes the release's pending erasure, and can go back."""

import hashlib
from pathlib import Path

from rig import Binary, Node, make_leader, start_cluster, wait_for

from comparison.ledger import packed_below, path_of, segments_of
from comparison.trial import Trial


def erase(node: Node, name: str) -> int:
    """Erases a key, beside a stream whose request has several parts, which all versions must rewrite alike."""
    node.require("POST", "/v1/streams/events", "".join(f"{name} {number}\n" for number in range(2_000)))
    node.require("PUT", path_of(name), "forgotten", {"Idempotency-Key": name})
    return int(node.require("POST", "/v1/erasures", {"action": "erase", "key": name}).json()["entries"][0])


def is_done(node: Node, erasure: int) -> bool:
    return bool(node.require("GET", f"/v1/erasures/{erasure}").json()["state"] == "done")


def compare(trial: Trial, work: Path) -> None:
    nodes = start_cluster(trial.old, work)
    first, second, away = nodes
    (work / "policy").write_text(first.ask(trial.old, "policy", "show"))

    def stored(node: Node) -> bytes:
        return b"".join(segments_of(node))

    def finish(erasure: int, stage: str) -> None:
        wait_for(f"{stage}: the erasure is done", lambda: all(is_done(node, erasure) for node in nodes))
        sealed = [[hashlib.sha256(segment).hexdigest() for segment in segments_of(node)[:-1]] for node in nodes]
        trial.expect(f"pending: {stage}: sealed segments are equal", sealed, [sealed[0] or "some"] * 3)
        trial.expect(f"pending: {stage}: the value is gone", [b"forgotten" in stored(node) for node in nodes], [False] * 3)

    def restart(node: Node, binary: Binary) -> None:
        node.stop()
        node.start(binary)

    make_leader(nodes, first)
    finish(erase(first, "early"), "before")
    first.require("PUT", path_of("pending"), "forgotten")
    wait_for("the third member has the value", lambda: b"forgotten" in stored(away))
    away.stop()
    pending = erase(first, "pending")
    restart(second, trial.new)
    trial.expect("pending: the erasure waits for the third member", is_done(second, pending), False)
    away.start(trial.new)
    make_leader(nodes, second)
    finish(pending, "2 upgraded")
    restart(first, trial.new)
    finish(erase(first, "upgraded"), "3 upgraded")
    for count, node in enumerate(nodes, 1):
        restart(node, trial.old)
        finish(erase(node, f"back-{count}"), f"{count} gone back")
    first.publish()
    trial.succeeds("pending: the old audit", trial.old, first, "audit", first.url, "--policy", "../policy")

    wait_for("segments are packed", lambda: packed_below(away.directory / "scribe-data/log"))
    away.stop()
    trial.succeeds("pending: the old binary checks packed files", trial.old, away, "repair", "--check")
    away.start(trial.new).publish()
    trial.succeeds("pending: the new audit", trial.new, away, "audit", away.url, "--policy", "../policy")
