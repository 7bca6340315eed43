"""A cluster with an archive and a witness is upgraded under writes and goes back, and no node takes itself for an older copy.

Then a follower is restored from a snapshot, once with each release, while the other members run the other one.
"""

import shutil
from pathlib import Path

from rig import Binary, Node, Server, make_leader, start_cluster, wait_for

from comparison.cluster import Load
from comparison.ledger import path_of
from comparison.trial import Trial

WITNESS = "witness.example/w"
DIRECTORIES = ("scribe-data", "scribe-keys")


def start_witness(binary: Binary, work: Path, ledger_key: str) -> tuple[Server, str]:
    """Returns the witness, and its line for the nodes' settings."""
    witness = Server(work / "witness", "witness", "--name", WITNESS, "--log", ledger_key)
    witness.launch(binary)
    key = wait_for(
        "the witness prints its key",
        lambda: next((line for line in witness.log().splitlines() if line.startswith(f"{WITNESS}+")), None),
    )
    return witness, f"{key} {witness.url}"


def wait_for_sources(node: Node, key: str) -> None:
    node.require("PUT", f"{path_of(key)}?wait=archived", key)
    node.publish()
    # A new checkpoint for each look would nearly always be ahead of the witness.
    wait_for("the witness cosigns", lambda: f"— {WITNESS} ".encode() in node.require("GET", "/checkpoint").body)


def restore_a_follower(trial: Trial, nodes: list[Node], of_copy: Binary, stage: str) -> None:
    leader, other, copy = nodes
    make_leader(nodes, leader)

    def replace_directories(source: Path, target: Path) -> None:
        copy.stop()
        for name in DIRECTORIES:
            shutil.rmtree(target / name, ignore_errors=True)
            shutil.copytree(source / name, target / name, ignore=shutil.ignore_patterns("*.sock"))

    snapshot, newest = (copy.directory / name for name in ("snapshot", "newest"))
    replace_directories(copy.directory, snapshot)
    copy.start(of_copy)
    for _ in range(3):
        wait_for_sources(copy, stage)
    replace_directories(copy.directory, newest)
    replace_directories(snapshot, copy.directory)
    before = len(leader.log())
    copy.launch(of_copy)
    wait_for("a member names the older copy", lambda: "older copy" in leader.log()[before:] + copy.log()[-2000:])
    for node in (leader, other):
        wait_for_sources(node, f"{stage}/later")
        trial.expect(f"archived: {stage}: {node.directory.name} is ready", node.request("GET", "/health/ready").status, 200)
    replace_directories(newest, copy.directory)
    (copy.directory / "log").write_text("")
    copy.start(of_copy)


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    nodes = start_cluster(old, work)
    nodes[0].publish()
    witness, setting = start_witness(old, work, nodes[0].ask(old, "vkey").strip())
    (work / "archive").mkdir()
    for node in nodes:
        node.stop()
        node.arguments += ["--archive", f"file://{work / 'archive'}", "--witness", setting]
    for node in nodes:
        node.launch(old)
    wait_for("the cluster is ready", lambda: all(node.request("GET", "/health/ready").status == 200 for node in nodes))
    load = Load(nodes)
    load.start()
    try:
        for binary, direction in ((new, "upgraded"), (old, "gone-back")):
            for node in nodes:
                # The leader stops, so that its successor looks at the sources.
                make_leader(nodes, node)
                node.stop()
                load.continues()
                node.start(binary)
                make_leader(nodes, node)
                load.continues()
                wait_for_sources(node, direction)
    finally:
        load.ending.set()
        load.join()
    trial.expect("archived: no write is refused", load.refusals[:1], [])
    for node in nodes:
        node.publish()
        name = f"archived: {node.directory.name}"
        trial.check(f"{name} has each acknowledged write", load.fault_at(node))
        alarms = [line for line in node.log().splitlines() if "older copy" in line or "divergent" in line]
        trial.expect(f"{name} reports no older copy", alarms[:1], [])
    trial.succeeds("archived: the old check of the archive", old, nodes[0], "archive", "check", f"file://{work / 'archive'}")
    print(f"archived: {len(load.indexes)} writes were acknowledged during 6 restarts")

    restore_a_follower(trial, nodes, new, "new-copy")
    for node in nodes[:2]:
        node.stop()
        node.start(new)
    restore_a_follower(trial, nodes, old, "old-copy")
    witness.stop()
