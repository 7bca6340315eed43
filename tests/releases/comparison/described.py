"""Voters of two releases sign or refuse a result, and never disagree. Describing a stream changes nothing that is plain."""

import json
import re
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from rig import Binary, Node, make_leader, start_cluster, wait_for

from comparison.ledger import path_of
from comparison.trial import Trial

PERIOD = ("--from", "2026-03-01", "--until", "2026-04-01")
PLAIN = ("audit/", "user=ann", "--time", "at", *PERIOD)
DESCRIBED = ("audit/", "--who", "ann", *PERIOD)
DESCRIPTIONS = {
    "audit/app": ("--time=at", "--who=user"),
    "audit/bank": ("--time=Posted", "--format=%m/%d/%Y %I:%M %p", "--zone=America/New_York", "--who=data.User"),
}


def fill(node: Node) -> None:
    """Ann has 5 events in March in each stream."""
    for number in range(12):
        user, month = ("ann", "bob")[number % 2], 3 if number < 10 else 4
        events = {
            "audit/app": {"at": f"2026-{month:02}-{number + 1:02}T09:00:00Z", "user": user},
            "audit/bank": {"Posted": f"{month}/{number + 1}/2026 4:05 PM", "data": json.dumps({"User": user})},
        }
        for key, event in events.items():
            node.require("PUT", path_of(key), event, {"Idempotency-Key": f"{key}-{number}"})


def size_of(checkpoint: bytes) -> int:
    return int(checkpoint.split(b"\n")[1])


def wait_for_checkpoint(node: Node, size: int) -> None:
    wait_for(f"{node.directory.name} has caught up", lambda: size_of(node.require("GET", "/checkpoint").body) >= size)


def lines_of(file: Path) -> list[Any]:
    return [json.loads(line) for line in file.read_text().splitlines()]


def signers(file: Path) -> set[int]:
    """The nodes that have signed every page."""
    notes = [line["result"] for line in lines_of(file) if "result" in line]
    return set.intersection(*({int(number) for number in re.findall(r"(?m)^— \S+/node/(\d+) ", note)} for note in notes))


def without_signatures(file: Path) -> list[Any]:
    """The question, the notes and the entries, without what depends on the checkpoint or the clock."""
    question, *lines = lines_of(file)
    notes = [re.sub(r"(?m)^(tree|question|—) .*\n", "", line["result"]) for line in lines if "result" in line]
    # The first three lines of a receipt have its leaf and index.
    entries = [line | {"entry": line["entry"].splitlines()[:3]} for line in lines if "entry" in line]
    return [list((question | {"as_of_ms": None}).items()), notes, entries]


def pages(nodes: list[Node], at: int) -> list[Any]:
    """A plain query whose pages come from these nodes in turn."""
    question = {"prefix": "audit/", "filter": "user=ann", "time": "at", "from": "2026-03-01", "at": at, "limit": 2}
    found: list[Any] = []
    while not found or found[-1].get("next"):
        cursor = {"cursor": found[-1]["next"]} if found else {}
        found.append(nodes[len(found) % len(nodes)].require("GET", f"/v1/query?{urlencode(question | cursor)}").json())
    return found


class Cluster:
    def __init__(self, trial: Trial, work: Path) -> None:
        self.trial, self.work, self.binaries = trial, work, {"old": trial.old, "new": trial.new}
        self.nodes = start_cluster(trial.old, work)
        fill(self.nodes[0])
        self.at = size_of(self.nodes[0].publish())
        (work / "policy").write_text(self.nodes[0].ask(trial.old, "policy", "show"))
        self.files = 0

    def upgrade(self, node: Node) -> None:
        node.stop()
        node.start(self.trial.new)
        make_leader(self.nodes, node)
        size = size_of(node.publish())
        for other in self.nodes:
            wait_for_checkpoint(other, size)

    def sign(self, binary: Binary, node: Node, *question: str) -> Path:
        self.files += 1
        file = self.work / f"{self.files}.evidence"
        node.ask(binary, "query", *question, "--out", str(file), "--policy", "../policy")
        return file

    def verify(self, name: str, binary: Binary, file: Path, results: int) -> None:
        done = binary.run("verify", file, "--policy", "policy", "--output", "json", cwd=self.work)
        found = json.loads(done.stdout.splitlines()[-1])["results"] if done.returncode == 0 else done.stderr
        self.trial.expect(f"described: {name}", found, results)

    def audit(self, name: str, file: Path) -> None:
        node = self.nodes[0]
        audit = ("audit", node.url, "--policy", "../policy", "--evidence", str(file))
        self.trial.succeeds(f"described: the new audit recomputes {name}", self.trial.new, node, *audit)

    def plain_outputs(self, node: Node) -> dict[str, Any]:
        plan = node.ask(node.binary, "forget", "T-1", "--in", "audit/", "--filter", "user=ann", "--dry-run", "--output", "json")
        return {
            "signed result": without_signatures(self.sign(node.binary, node, *PLAIN, "--at", str(self.at))),
            "query": pages([node], self.at),
            # `forget` has no `--at`, and each description adds an entry.
            "erasure plan": re.sub(r'"(tree_size|since)":\d+', "", plan),
        }

    def check_plain(self, stage: str) -> None:
        trial, new, old = self.trial, self.nodes[0], self.nodes[2]
        for node in self.nodes:
            for age, binary in self.binaries.items():
                name = f"{stage}: the {age} command's plain result from {node.directory.name}"
                file = self.sign(binary, node, *PLAIN)
                trial.expect(f"described: {name} has all signatures", signers(file), {1, 2, 3})
                for verifier_age, verifier in self.binaries.items():
                    self.verify(f"{name} passes the {verifier_age} verifier", verifier, file, 5)
        wanted = pages([old], self.at)
        trial.expect(f"described: {stage}: the query has several pages", len(wanted) >= 3, True)
        trial.expect(f"described: {stage}: a new node continues an old node's query", pages([old, new], self.at), wanted)
        trial.expect(f"described: {stage}: an old node continues a new node's query", pages([new, old], self.at), wanted)

    def check_refusal(self, name: str, node: Node, *reasons: str) -> None:
        file = self.work / "refused.evidence"
        done = self.trial.new.run("query", *DESCRIBED, "--out", file, cwd=self.work, SCRIBE_SERVER=node.url)
        is_clear = done.returncode == 2 and not file.exists() and all(reason in done.stderr for reason in reasons)
        self.trial.check(f"described: {name}", None if is_clear else f"exit {done.returncode}: {done.stderr}")

    def check_agreement(self, stage: str) -> None:
        """A restart resets the metric."""
        for node in self.nodes:
            counts = re.findall(rb"(?m)^scribe_result_disagreements_total (\S+)", node.require("GET", "/metrics").body)
            self.trial.expect(f"described: {stage}: {node.directory.name} counts no disagreement", counts, [b"0"])


def compare(trial: Trial, work: Path) -> None:
    old, new = trial.old, trial.new
    if old.has("describe"):
        print("described: both binaries know rules 2")
        return
    cluster = Cluster(trial, work)
    first, second, third = cluster.nodes
    released = cluster.sign(old, third, *PLAIN)

    cluster.upgrade(first)
    before = {node: cluster.plain_outputs(node) for node in (first, third)}
    for key, flags in DESCRIPTIONS.items():
        first.ask(new, "describe", key, *flags)
    for node, outputs in before.items():
        for name, output in cluster.plain_outputs(node).items():
            trial.expect(f"described: describing changes no plain {name} of {node.directory.name}", output, outputs[name])
    cluster.check_plain("1 upgraded")
    cluster.check_refusal("one upgraded voter cannot sign, and says why", first, "needs a majority", "newer version")
    cluster.check_refusal("the command reports that a node is too old", third, "too old")
    cluster.check_agreement("1 upgraded")

    cluster.upgrade(second)
    cluster.check_plain("2 upgraded")
    for node in (first, second):
        name = f"the described result from {node.directory.name}"
        file = cluster.sign(new, node, *DESCRIBED)
        trial.expect(f"described: the upgraded voters sign {name}", signers(file), {1, 2})
        cluster.verify(f"the new verifier accepts {name}", new, file, 10)
        cluster.audit(name, file)
        done = old.run("verify", file, "--policy", "policy", cwd=work)
        trial.expect(f"described: the old verifier needs an upgrade for {name}", done.returncode, 2)
    cluster.verify("the new verifier accepts the release's result", new, released, 5)
    cluster.audit("the release's result", released)
    cluster.check_agreement("2 upgraded")
