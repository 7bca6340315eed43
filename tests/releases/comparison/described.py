"""Voters of both versions sign results together, and each binary accepts the other's files, cursors and descriptions."""

import itertools
import json
import re
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from rig import Binary, Node, make_leader, start_cluster, wait_for

from comparison.difference import first_difference
from comparison.ledger import path_of
from comparison.trial import Trial

PERIOD = ("--from", "2026-03-01", "--until", "2026-04-01")
PLAIN = ("audit/", "user=ann", "--time", "at", *PERIOD)
DESCRIBED = ("audit/", "--who", "ann", *PERIOD)
QUESTIONS = (("plain", PLAIN, 5), ("described", DESCRIBED, 10))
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


def page_path(at: int, cursor: str | None) -> str:
    question = {"prefix": "audit/", "filter": "user=ann", "time": "at", "from": "2026-03-01", "at": at, "limit": 2}
    return f"/v1/query?{urlencode(question | ({'cursor': cursor} if cursor else {}))}"


def pages(node: Node, at: int) -> list[Any]:
    found = [node.require("GET", page_path(at, None)).json()]
    while cursor := found[-1].get("next"):
        found.append(node.require("GET", page_path(at, cursor)).json())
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
        found = json.loads(done.stdout.splitlines()[-1])["results"] if done.returncode in (0, 4) else done.stderr
        self.trial.expect(f"described: {name}", found, results)

    def audit(self, name: str, file: Path) -> None:
        node = self.nodes[0]
        audit = ("audit", node.url, "--policy", "../policy", "--evidence", str(file))
        self.trial.succeeds(f"described: the new audit recomputes {name}", self.trial.new, node, *audit)

    def check_results(self, stage: str) -> None:
        nodes = {"new": self.nodes[0], "old": self.nodes[2]}
        for (node_age, node), (age, binary) in itertools.product(nodes.items(), self.binaries.items()):
            for kind, question, results in QUESTIONS:
                name = f"{stage}: the {age} command's {kind} result from the {node_age} node"
                file = self.sign(binary, node, *question)
                self.trial.expect(f"described: {name} has all signatures", signers(file), {1, 2, 3})
                for verifier_age, verifier in self.binaries.items():
                    self.verify(f"{name} passes the {verifier_age} verifier", verifier, file, results)
            self.audit(name, file)

    def check_pages(self, stage: str) -> None:
        trial, new, old = self.trial, self.nodes[0], self.nodes[2]
        wanted = pages(old, self.at)
        trial.expect(f"described: {stage}: the query has several pages", len(wanted) >= 3, True)
        trial.check(f"described: {stage}: a new node has the same pages", first_difference(wanted, pages(new, self.at)))
        for name, one, other in (("a new node continues an old", old, new), ("an old node continues a new", new, old)):
            response = other.request("GET", page_path(self.at, pages(one, self.at)[0]["next"]))
            trial.expect(f"described: {stage}: {name} node's query", response.status, 200)

    def check_agreement(self, stage: str) -> None:
        """A restart resets the metric."""
        for node in self.nodes:
            counts = re.findall(rb"(?m)^scribe_result_disagreements_total (\S+)", node.require("GET", "/metrics").body)
            self.trial.expect(f"described: {stage}: {node.directory.name} counts no disagreement", counts, [b"0"])


def compare(trial: Trial, work: Path) -> None:
    cluster = Cluster(trial, work)
    first, second, third = cluster.nodes
    for key, flags in DESCRIPTIONS.items():
        first.ask(trial.old, "describe", key, *flags)
    for count, node in enumerate((first, second), 1):
        stage = f"{count} upgraded"
        cluster.upgrade(node)
        cluster.check_results(stage)
        cluster.check_pages(stage)
        cluster.check_agreement(stage)
    first.ask(trial.new, "describe", "audit/bank-2", *DESCRIPTIONS["audit/bank"])
    trial.succeeds("described: an old node reads the new command's descriptions", trial.old, third, "query", *DESCRIBED)
