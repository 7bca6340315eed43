"""The release and today's binary count from each other's columns, erase in them, and sign the same results."""

import json
from pathlib import Path
from typing import Any

from rig import Node, make_leader, start_cluster, wait_for

from comparison.described import signers, size_of, wait_for_checkpoint
from comparison.trial import Trial

SECRET = "a-person-to-forget"
# A segment has 262,144 entries.
EVENTS, BATCH = 270_000, 10_000
QUESTION = "/v1/query?prefix=audit/&filter=user:*&limit=0&count_by=user"


def fill(node: Node) -> None:
    node.require("PUT", "/v1/keys/audit%2Fsecret", {"user": SECRET})
    for first in range(0, EVENTS, BATCH):
        events = ({"user": "ann" if number % 9_001 == 0 else f"u{number % 7}"} for number in range(first, first + BATCH))
        lines = "".join(json.dumps(event) + "\n" for event in events).encode()
        node.require("POST", "/v1/streams/audit%2Fapp", lines, {"Content-Type": "application/x-ndjson"})


def counts(node: Node) -> dict[str, int]:
    """The events of each person, and the erased ones."""
    found: dict[str, int] = {}
    page: Any = {}
    while not page or page.get("next"):
        page = node.require("GET", QUESTION + (f"&cursor={page['next']}" if page else "")).json()
        for group in [*page["groups"]["values"], {"value": "(erased)", "count": page["counts"]["erased"]}]:
            found[group["value"]] = found.get(group["value"], 0) + group["count"]
    return found


def has_columns(node: Node) -> bool:
    """Whether the first segment has them."""
    return any(b"SCRCOL1" in path.read_bytes() for path in node.directory.glob("**/summaries/0000000000"))


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    nodes = start_cluster(old, work)
    fill(nodes[0])
    wanted = counts(nodes[0])
    wait_for("the release has built columns on the first node", lambda: has_columns(nodes[0]))
    for node in nodes:
        node.stop()
        node.start(new)
    wait_for("each node has columns", lambda: all(map(has_columns, nodes)))
    trial.expect("columns: they give the release's counts", counts(nodes[0]), wanted)

    back = nodes[2]
    back.stop()
    back.start(old)
    make_leader(nodes, back)
    trial.expect("columns: the release counts the same in their directory", counts(back), wanted)
    back.ask(old, "erase", "audit/secret", "--yes", "--wait", "2m")
    wanted |= {"(erased)": wanted.pop(SECRET)}
    files = [path for node in nodes for path in node.directory.glob("**/summaries/0000000000")]
    trial.expect("columns: none has the erased value", [path for path in files if SECRET.encode() in path.read_bytes()], [])
    wait_for("each node has columns after the erasure", lambda: all(map(has_columns, nodes)))
    trial.expect("columns: each node counts the erasure", [counts(node) for node in nodes], [wanted] * 3)

    size = size_of(back.publish())
    for node in nodes:
        wait_for_checkpoint(node, size)
    (work / "policy").write_text(back.ask(old, "policy", "show"))
    for node in (nodes[0], back):
        file = work / f"{node.directory.name}.evidence"
        node.ask(node.binary, "query", "audit/", "user=ann", "--out", str(file), "--policy", "../policy")
        trial.expect(f"columns: the voters sign the result of {node.directory.name}", signers(file), {1, 2, 3})

    back.stop()
    back.start(new)
    wait_for("the columns remain", lambda: has_columns(back))
    trial.expect("columns: they count the release's erasure", counts(back), wanted)
