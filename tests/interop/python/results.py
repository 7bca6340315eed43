#!/usr/bin/env python3
"""Run examples/verify_evidence.py over signed results and files of one value. Exit 1 if it differs.

results.py                    over testdata/vectors/result.json and result3.json
results.py SCRIBE WORK URL    over new files of a ledger with the policy WORK/policy;
                          adds them to WORK/cases.json for the web page
results.py SCRIBE             over described results of a node of its own
"""

from __future__ import annotations

import io
import json
import pathlib
import subprocess
import sys
import tempfile
from typing import Any

from evidence import ROOT, cases, expect, independent, policy_of
from rig import Serving


def check_vector(case: dict[str, Any]) -> None:
    file = independent.Evidence(io.BytesIO(case["evidence"].encode()), policy_of(case["policy"]))
    try:
        results = list(file.results())
    except ValueError as error:
        expect(case, {"valid": False, "line": file.line_number, "needs_filter": None})
        expect(case, {"needs_newer_version": isinstance(error, independent.NeedsNewerVersion)})
        expect(case, {"too_few_signers": bool(file.signed and file.signed.has_too_few_signers)})
        return
    if case.get("needs_filter"):
        return
    rows = [{"index": it.leaf_index, "code": it.code, "value": None if it.value is None else it.value.hex()} for it in results]
    expect(case, {"valid": True, "entries": rows})
    if "open" in case:
        may_lack = [case.get("may_lack"), *(":".join(filter(None, pair)) for pair in case.get("may_lack_in", []))]
        expect(case, {"counts": dict(file.signed.counts), "open": list(file.signed.gaps(may_lack))})
        if "totals" in case:
            totals = [file.signed.totals[name] for name in sys.modules["signed_result"].TOTALS]
            expect(case, {"totals": totals[:2], "names": totals[2:]})
        expect(case, {"acceptable_erasures": file.signed.exceptions(2**64) or None})
        if count := case.get("acceptable_erasures"):
            expect(case, {"open": list(file.signed.gaps(may_lack, count - 1))})
            assert not file.signed.gaps(may_lack, count), case["name"]
        said = "\n".join(file.signed.summary(may_lack, independent.show_time))
        if ("No others" in said) == bool(case["open"]):
            sys.exit(f"python: `{case['name']}` leaves {case['open']} open, but says:\n{said}")


def command(file: str, policy: str, code: int, says: str, *flags: str) -> list[dict[str, Any]]:
    """The results that the program prints."""
    with tempfile.NamedTemporaryFile("w") as trust:
        print(policy, file=trust, flush=True)
        program = [sys.executable, "-B", str(ROOT / "examples/verify_evidence.py"), "-", "--policy", trust.name, "--results"]
        ended = subprocess.run([*program, *flags], input=file, capture_output=True, encoding="utf-8", check=False)
    if ended.returncode != code or says not in ended.stderr or (code and ended.stdout):
        sys.exit(f"python: exit {ended.returncode}, must be {code} and say `{says}`:\n{ended.stdout}{ended.stderr}")
    return [json.loads(line) for line in ended.stdout.splitlines()]


def vectors() -> None:
    named = {case["name"]: case for case in cases("result.json")}
    every = [*named.values(), *cases("result3.json")]
    for case in every:
        # Only the filter shows this fault in the first line. Without it, the note shows that nobody confirms the sessions.
        check_vector(case | ({"line": 3} if case["name"] == "sessions without a name in the filter" else {}))
    for name, code, says in [
        ("only early versions", 0, "No others among the entries appended from 2026-03-05T00:00:00Z up to 2026-03-16"),
        ("a doubtful filter", 0, "does not apply filter and period again, and cannot see whether the filter is doubtful"),
        ("an accepted field", 0, "No others"),
        ("one delete", 0, "DELETED"),
        ("a dropped last entry", 3, "verification failed: line 9"),
        ("one node of three", 3, "not verified: line 3"),
        ("newer rules", 2, "needs a newer version"),
    ]:
        command(named[name]["evidence"], named[name]["policy"], code, says, "--may-lack", "usr")
    unseen = sum("needs_filter" in case for case in every)
    print(f"python: examples/verify_evidence.py agrees on {len(every) - unseen} signed files; {unseen} more need the filter")


def real_files(scribe: str, work: pathlib.Path, url: str) -> None:
    def run(*arguments: str) -> str:
        return subprocess.check_output([scribe, *arguments], encoding="utf-8")

    values = [json.dumps({"user": user, "number": number}) for number, user in enumerate(["ann", "bob", "ann"])]
    for value in values:
        run("put", "signed/app", value, "--server", url)
    policy = (work / "policy").read_text()
    for_page = json.loads((work / "cases.json").read_text())
    for arguments, says, expected in [
        (["query", "signed/", "user:ann"], "No others", [values[2], values[0]]),
        (["prove", "signed/app", "--values"], "with its value", [values[2]]),
    ]:
        path = work / f"{arguments[0]}.evidence"
        run(*arguments, "--out", str(path), "--server", url)
        found = [row["value"] for row in command(path.read_text(), policy, 0, says)]
        if found != expected:
            sys.exit(f"python: {path.name} has {found}, must have {expected}")
        said = json.loads(run("verify", "--conclusive=false", str(path), "--policy", str(work / "policy"), "--output", "json"))
        words = "\n".join(said["sentences"]) if arguments[0] == "query" else says
        for_page.append({"name": path.name, "receipt": str(path), "trust": policy, "verdict": "valid", "says": f" {words}"})
    (work / "cases.json").write_text(json.dumps(for_page))
    print("python: examples/verify_evidence.py takes a new signed result, and a new file of one value")


def described_files(scribe: str, node: Serving, home: pathlib.Path) -> None:
    """Each stream under `logs/` is sound. Each other prefix has a reason of its own to be inconclusive."""

    def run(*arguments: str, lines: str = "") -> str:
        variables = {"SCRIBE_SERVER": node.url}
        return subprocess.check_output([scribe, *arguments], input=lines, env=variables, stderr=subprocess.PIPE, text=True)

    def append(key: str, *events: dict[str, str]) -> None:
        run("append", key, "--lines", lines="".join(json.dumps(event) + "\n" for event in events))

    ann, bob = ({"at": "2026-03-02T08:00:00Z", "user": user} for user in ("ann", "bob"))
    for key, events in {"logs/app": [ann, bob, ann], "logs/other": [bob], "new/app": [ann], "renamed/app": [ann]}.items():
        append(key, *events)
        run("describe", key, "--time=at", "--who=user")
    append("logs/bank", {"Posted": "3/4/2026 4:05 PM", "User": "ann"})
    run("describe", "logs/bank", "--time=Posted", "--format=%m/%d/%Y %I:%M %p", "--zone=America/New_York", "--who=User")
    append("logs/position", {"line": "7"})
    run("describe", "logs/position", "--ignore")
    append("nested/app", {"at": ann["at"], "data": json.dumps(ann)})
    run("describe", "nested/app", "--time=at", "--who=data.user")
    append("new/undescribed", ann)
    append("renamed/app", {"at": ann["at"], "actor": "ann"})
    append("nested/app", {"at": ann["at"], "data": json.dumps(ann)[:-1]})

    policy, path = f"log {node.vkey}\nquorum none", home / "described.evidence"
    (home / "policy").write_text(policy + "\n")
    bank = 'logs/bank: results: 1; time "Posted", format "%m/%d/%Y %I:%M %p", zone America/New_York (-05:00 or -04:00), who'
    questions: list[tuple[str, list[str], list[str], list[str]]] = [
        ("logs/", [], [], ["logs/app: results: 2;", "logs/other: results: 0;", "logs/position: ignored", bank, "No others"]),
        ("new/", [], ["undecided"], ["not conclusive: undecided versions"]),
        ("renamed/", [], ["missing_field"], ["not conclusive: @who is missing in 1 of the events"]),
        ("renamed/", ["@who"], [], ["No others", "accepted: @who is missing in 1 of the events"]),
        ("nested/", [], ["undecided"], ["1 unreadable", "not conclusive: undecided versions"]),
    ]
    for prefix, may_lack, gaps, sentences in questions:
        run("query", prefix, "--who=ann", "--from=2026-03-01", "--until=2026-04-01", "--out", str(path))
        flags = [f"--may-lack={name}" for name in may_lack]
        for says in sentences:
            command(path.read_text(), policy, 0, says, *flags)
        file = independent.Evidence(io.BytesIO(path.read_bytes()), policy_of(policy))
        found = (len(list(file.results())), list(file.signed.gaps(may_lack)))
        verdict = json.loads(run(
            "verify", "--conclusive=false", str(path), "--policy", str(home / "policy"), "--output=json", *flags
        ))
        if not found == (verdict["results"], verdict["open"]) == (3 if prefix == "logs/" else 1, gaps):
            sys.exit(f"python: {prefix} has {found}, must leave {gaps} open; `scribe verify` says {verdict}")
        signed = path.read_text()
        path.unlink()
    for old, new, code, says in [
        ('"data.user"', '"data.at"', 3, "line 3: the note answers another question"),
        ('"rules":3', '"rules":2', 3, "line 1: evidence: the first line has no question"),
        ('"rules":3', '"rules":4', 2, "needs a newer version"),
        ('"streams":', '"streams":[],"streams":', 3, "line 1: evidence: the first line has no question"),
        ('"time":"@time"', '"time":"at"', 3, "line 1: no possible question"),
        ('"who":', '"who":[],"who":', 3, "line 1: evidence: a member is there twice"),
        ('"who":', '"where":', 3, "line 1: a description has an unknown member"),
        ('"who":', '"format":"%d.%m.%y","who":', 3, "line 1: a description has an invalid `format`"),
        ('"who":', '"zone":{"name":"X","offsets":[[0,50401]]},"who":', 3, "line 1: a description has an invalid `zone`"),
        ('"streams":[', '"streams":[{"keys":"nested/app","ignore":true},', 3, "line 1: two descriptions have the same"),
    ]:
        command(signed.replace(old, new, 1), policy, code, says)
    print(f"python: examples/verify_evidence.py agrees with `scribe verify` on {len(questions)} described results")


def whole_person_files(scribe: str, node: Serving, home: pathlib.Path) -> None:
    """What rules 3 add: sessions, coverage, recorded gaps, zones, and files without events."""

    def run(*arguments: str) -> str:
        return subprocess.check_output([scribe, *arguments], env={"SCRIBE_SERVER": node.url}, stderr=subprocess.PIPE, text=True)

    for write in json.loads((ROOT / "testdata/clients/logs.json").read_text()):
        run("put", write["key"], write["value"])
    policy, path = f"log {node.vkey}\nquorum none", home / "person.evidence"
    ann = [
        "audit/aws: results: 3, events: 5; longest silence: 7 days, 2026-03-03 to 2026-03-09",
        "audit/quiet: results: 0, events: 0; longest silence: 14 days",
        "2 by the whole name, 1 by an actor's last part, 1 in a session, 1 in lines of text",
        "audit/okta, field target: 1",
        "No others",
    ]
    questions: list[tuple[list[str], list[str], list[str], list[str]]] = [
        (["gapped/app", "--who=ann"], [], ["recorded_gap"], ["not conclusive: a source has recorded a gap"]),
        (["gapped/app", "--who=ann"], ["@events:gapped/app"], [], ["accepted: recorded gaps"]),
        (["audit/", "--object=payroll"], ["@object:audit/aws"], ["missing_field"], ["not conclusive: @object is missing"]),
        (["audit/aws", "--object=payroll"], ["@object:audit/aws"], [], ["accepted: @object is missing in 3"]),
        (["local", "--time=at"], [], ["undecided"], ["1 untimed"]),
        (["local", "--time=at", "--zone=-02:00"], [], [], ["without their own: -02:00"]),
        (["audit/", "--who=ann", "--limit=1"], [], ["partial"], ["no coverage: the file stops"]),
        (["audit/", "--who=ann", "--limit=0"], [], [], [*ann, "lists no event"]),
        (["audit/", "--who=ann"], [], [], ann),
    ]
    for question, may_lack, gaps, sentences in questions:
        path.unlink(missing_ok=True)
        run("query", *question, "--from=2026-03-01", "--until=2026-03-15", "--out", str(path))
        flags = [f"--may-lack={name}" for name in may_lack]
        for says in sentences:
            command(path.read_text(), policy, 0, says, *flags)
        evidence = independent.Evidence(io.BytesIO(path.read_bytes()), policy_of(policy))
        list(evidence.results())
        file = evidence.signed
        verdict = json.loads(run("verify", "--conclusive=false", str(path), "--vkey", node.vkey, "--output=json", *flags))
        silences = {keys: {"first": gap[0], "length": len(gap)} for at, keys in file.logs.items() if (gap := file.silence(at))}
        theirs = {log["keys"]: log["silence"] for log in (verdict.get("coverage") or {}).get("logs", []) if log.get("silence")}
        if not (list(file.gaps(may_lack)) == verdict["open"] == gaps and (file.is_partial or silences == theirs)):
            sys.exit(f"python: {question} leaves {file.gaps(may_lack)} open, with {silences}; `scribe verify` says {verdict}")
    for old, new, says in [
        ("20513,2,7,2", "20513,11", "line 3: the details are not those that the note has signed"),
        (',"details":', ',"other":', "line 3: evidence: the line has other fields"),
        ('"sessions":[', '"sessions":[["K2",5],', "line 3: the note answers another question"),
        ('"sessions":[', '"sessions":[["K1",5],', "line 1: `sessions` is invalid"),
        ('"sessions":[', '"sessions":[["K2",500],', "line 1: `sessions` is invalid"),
        ('"text":true', '"text":true,"who":["user"]', "line 1: the description of a text log has a field"),
        ('"text":true', '"text":true,"zone":"UTC"', "line 1: a description has an invalid `zone`"),
    ]:
        command(path.read_text().replace(old, new, 1), policy, 3, says)
    print(f"python: examples/verify_evidence.py agrees with `scribe verify` on {len(questions)} results with rules 3")


def described(scribe: str) -> None:
    with tempfile.TemporaryDirectory() as home, Serving(scribe, pathlib.Path(home)) as node:
        described_files(scribe, node, pathlib.Path(home))
        whole_person_files(scribe, node, pathlib.Path(home))


if __name__ == "__main__":
    if len(sys.argv) == 4:
        real_files(sys.argv[1], pathlib.Path(sys.argv[2]), sys.argv[3])
        described(sys.argv[1])
    elif len(sys.argv) == 2 and not sys.argv[1].startswith("-"):
        described(sys.argv[1])
    elif sys.argv[1:]:
        print(__doc__)
    else:
        vectors()
