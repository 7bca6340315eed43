"""Members of both versions search and erase together, and no retry under a named key brings an erased value back."""

import json
from pathlib import Path

from rig import make_leader, start_cluster

from comparison.ledger import path_of, segments_of, versions_of
from comparison.retries import settled
from comparison.trial import Trial
from comparison.writes import LINES, request

EVENTS = "".join(json.dumps({"user": user}) + "\n" for user in ("ann", "forgotten", "ann"))


def compare(trial: Trial, work: Path) -> None:
    nodes = start_cluster(trial.old, work)
    new, _, old = nodes
    old.ask(trial.old, "index", "add", "audit/", "user")
    (work / "policy").write_text(old.ask(trial.old, "policy", "show"))
    new.stop()
    new.start(trial.new)

    for age, first, second in (("new", new, old), ("old", old, new)):
        name, stream = f"erasure: written and erased by the {age} leader", f"audit/{age}"
        keys = [f"job-{age}", f"import-{17 if first is new else 18}"]
        puts = {key: request("PUT", path_of(f"{age}/{key}"), "forgotten", {"Idempotency-Key": key}) for key in keys}
        batch = request("POST", f"/v1/streams/{stream}", EVENTS, LINES | {"Idempotency-Key": "batch"})
        make_leader(nodes, first)
        appended = settled(batch, first)
        for key, put in puts.items():
            trial.expect(f"{name}: a PUT under {key}", settled(put, first).status, 201)
        event = json.loads(first.ask(first.binary, "query", stream, "user=forgotten", "--output=json"))
        first.ask(first.binary, "erase", stream, f"--index={event['index']}", "--yes")
        first.ask(first.binary, "erase", "--prefix", f"{age}/", "--no-delete", "--yes", "--wait", "2m")

        for leader in (second, first):
            make_leader(nodes, leader)
            for node in (new, old):
                for key, put in puts.items():
                    found = (settled(put, node).status, len(versions_of(node, f"{age}/{key}")))
                    trial.expect(f"{name}: the retry under {key} writes nothing", found, (410, 1))
                again = settled(batch, node)
                trial.expect(f"{name}: the stream's retry gets its first outcome", again, appended)
                trial.expect(f"{name}: the stream's retry writes nothing", len(versions_of(node, stream)), 3)
        search = ("--prefix", "audit/", "--where", "user=ann", "--all")
        first.ask(first.binary, "prove", *search, "--out", "evidence")
        # The erased events make the result inconclusive.
        verify = ("verify", "evidence", "--conclusive=false")
        for check in (verify, ("audit", first.url), ("audit", first.url, "--evidence", "evidence")):
            trial.succeeds(f"{name}: `{check[0]}` of the other version", second.binary, first, *check, "--policy", "../policy")

    make_leader(nodes, old)
    settled(request("PUT", path_of("people/7/name"), "forgotten", {"Idempotency-Key": "name"}), old)
    settled(request("POST", "/v1/streams/audit/order", EVENTS, LINES | {"Idempotency-Key": "order"}), old)
    places = ("--prefix=people/7/", "--in=audit/", "--filter=user=forgotten")
    file = json.loads(new.ask(trial.new, "forget", "T-17", *places, "--yes", "--json"))["file"]
    for order_check in (("verify", file, "--done", file), ("audit", old.url)):
        name = f"erasure: `forget` under the old leader, and the old `{order_check[0]}`"
        trial.succeeds(name, trial.old, new, *order_check, "--policy", "../policy")

    new.stop()
    new.start(trial.old).publish()
    trial.succeeds("erasure: a member goes back", trial.old, new, "audit", new.url, "--policy", "../policy")
    segments = [segment for node in nodes for segment in segments_of(node)]
    stored = tuple(any(value in segment for segment in segments) for value in (b'"ann"', b"forgotten"))
    trial.expect("erasure: the segments have the kept values, and no erased one", stored, (True, False))
