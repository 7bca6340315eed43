"""Voters of both versions sign the release's rules together, only new ones sign rules 3, and old files remain valid."""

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
    "names/app": ("--time=at", "--who=user", "--zone=UTC"),
}
# Rules 3 would count these differently: they ignore the case of Ö, match a last part, and do not assume UTC.
OLD_RULES_EVENTS = (
    {"at": "2026-03-10T09:00:00Z", "user": "özil"},
    {"at": "2026-03-11T09:00:00Z", "user": "ÖZIL"},
    {"at": "2026-03-12T09:00:00Z", "user": "Özil"},
    {"at": "2026-03-13T09:00:00Z", "user": "team/özil"},
    {"at": "2026-03-31 23:00:00", "user": "özil"},
)
OLD_RULES_QUESTIONS = (
    # The rules, the question, its results, and its results with rules 3.
    (1, ("names/", 'user:"özil"', "--time", "at", *PERIOD), 2, 3),
    (2, ("names/", "--who", "özil", *PERIOD), 2, 5),
)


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
    for number, event in enumerate(OLD_RULES_EVENTS):
        node.require("PUT", path_of("names/app"), event, {"Idempotency-Key": f"names-{number}"})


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

    def check_old_node(self, stage: str, node: Node) -> None:
        for kind, question, results in QUESTIONS:
            done = self.trial.new.run("query", *question, "--out", "older.evidence", cwd=self.work, SCRIBE_SERVER=node.url)
            fault = None if done.returncode and "upgrade the node" in done.stderr else f"exit {done.returncode}: {done.stderr}"
            self.trial.check(f"described: the new command does not accept an old node's {kind} result", fault)
            name, file = f"{stage}: an old node's {kind} result", self.sign(self.trial.old, node, *question)
            self.trial.expect(f"described: {name} has all signatures", signers(file), {1, 2, 3})
            for verifier_age, verifier in self.binaries.items():
                self.verify(f"{name} passes the {verifier_age} verifier", verifier, file, results)

    def check_new_minority(self, node: Node) -> None:
        """The query must not fall back to rules that the old voters know."""
        for kind, question, _ in QUESTIONS:
            name, file = f"described: with two old voters, a new node's {kind} query", self.work / "refused.evidence"
            done = self.trial.new.run("query", *question, "--out", file, cwd=self.work, SCRIBE_SERVER=node.url)
            self.trial.expect(f"{name} writes no file", (done.returncode != 0, file.exists()), (True, False))
            named = sorted(re.findall(r"node (\d+): (?:(?!; node ).)*(?:newer version|upgrade)", done.stderr))
            self.trial.check(f"{name} names the members to upgrade", None if named == ["2", "3"] else f"found {done.stderr}")

    def check_new_majority(self, node: Node) -> None:
        trial = self.trial
        for kind, question, results in QUESTIONS:
            name, file = f"a new node's {kind} result", self.sign(trial.new, node, *question)
            trial.expect(f"described: {name} has rules 3", (lines_of(file)[0]["rules"], signers(file)), (3, {1, 2}))
            self.verify(f"{name} passes the new verifier", trial.new, file, results)
            done = trial.old.run("verify", file, "--policy", "policy", cwd=self.work)
            # Exit code 3 would report a forgery.
            asks = done.returncode not in (0, 3, 4) and "newer version" in done.stderr
            trial.check(f"described: {name} needs a newer verifier", None if asks else f"exit {done.returncode}: {done.stderr}")
        command = ("query", *PLAIN, "--out", "old-command.evidence")
        trial.succeeds("described: the old command gets a signed result from a new node", trial.old, node, *command)

    def check_pages(self, stage: str) -> None:
        trial, new, old = self.trial, self.nodes[0], self.nodes[2]
        wanted = pages(old, self.at)
        trial.expect(f"described: {stage}: the query has several pages", len(wanted) >= 3, True)
        trial.check(f"described: {stage}: a new node has the same pages", first_difference(wanted, pages(new, self.at)))
        for name, one, other in (("a new node continues an old", old, new), ("an old node continues a new", new, old)):
            response = other.request("GET", page_path(self.at, pages(one, self.at)[0]["next"]))
            trial.expect(f"described: {name} node's query", response.status, 200)
            trial.expect(f"described: {stage}: {name} node's query, or rejects the cursor", response.status in (200, 400), True)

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
    released = [cluster.sign(trial.old, first, *question) for _, question, _, _ in OLD_RULES_QUESTIONS]
    for count, (node, check_new) in enumerate(((first, cluster.check_new_minority), (second, cluster.check_new_majority)), 1):
        stage = f"{count} upgraded"
        cluster.upgrade(node)
        check_new(node)
        cluster.check_old_node(stage, third)
        cluster.check_pages(stage)
        cluster.check_agreement(stage)
    for file, (rules, question, results, results_today) in zip(released, OLD_RULES_QUESTIONS, strict=True):
        name = f"the release's result of rules {rules}"
        trial.expect(f"described: {name} has these rules", lines_of(file)[0]["rules"], rules)
        cluster.verify(f"the new verifier accepts {name}", trial.new, file, results)
        cluster.audit(name, file)
        again = cluster.sign(trial.old, third, *question)
        trial.expect(f"described: new voters still count by rules {rules}", signers(again), {1, 2, 3})
        today = cluster.sign(trial.new, first, *question)
        cluster.verify(f"rules 3 differ from {name}", trial.new, today, results_today)
    cluster.check_agreement("at the end")
    # These flags are the release's, and the list now has a zone twice.
    first.ask(trial.new, "describe", "audit/bank-2", *DESCRIPTIONS["audit/bank"])
    trial.succeeds("described: an old node reads descriptions that share a zone", trial.old, third, "query", *DESCRIBED)
