"""An old member that joins gets a snapshot from a new leader, whose list of segments is longer than one page."""

from pathlib import Path

from rig import Node, wait_for

from comparison.ledger import entries_of, path_of
from comparison.trial import Trial

# A page has 64.
SEGMENTS = 80


def segment_count(node: Node) -> int:
    return len(list(node.directory.glob("scribe-data/log/*.seg")))


def compare(trial: Trial, work: Path) -> None:
    leader = Node(work / "leader", "--member")
    trial.old.output("cluster", "init", cwd=leader.directory, SCRIBE_TEST_SEGMENT_BYTES="4KiB")
    leader.start(trial.old).publish()
    (work / "policy").write_text(leader.ask(trial.old, "policy", "show"))
    leader.stop()
    leader.start(trial.new)
    for number in range(SEGMENTS + 10):
        leader.require("PUT", path_of(f"far/{number}"), f"{number:04}" * 1_100)
    wait_for("the leader has its segments", lambda: segment_count(leader) > SEGMENTS + 5)
    # A start purges the log at once, so the leader has no entries to send in the place of a snapshot.
    leader.stop()
    leader.start(trial.new).publish()
    (work / "token").touch(0o600)
    (work / "token").write_text(max(leader.ask(trial.old, "cluster", "token").split(), key=len))
    behind = Node(work / "behind", "--join", "../token").start(trial.old)
    behind.publish()
    wanted, found = ([(entry["key"], entry["value"]) for entry in entries_of(node, "far/")] for node in (leader, behind))
    trial.expect("snapshot: the old member has each entry", found, wanted)
    # From log entries it would have made one long segment.
    trial.expect("snapshot: it has fetched the segments", segment_count(behind) >= SEGMENTS, True)
    trial.succeeds("snapshot: it passes the old audit", trial.old, behind, "audit", behind.url, "--policy", "../policy")
    print(f"snapshot: the old member has {segment_count(behind)} segments and {len(found)} of {len(wanted)} entries")
