"""The part of check.py that gives signed results and files of one value to the page."""

from __future__ import annotations

import json
import pathlib
import sys
from collections.abc import Callable
from typing import Any

from evidence_page import ROOT, ROWS, saved_bytes, saved_table


class Auditor:
    def __init__(self, page: Any, directory: pathlib.Path, vectors: str = "result.json") -> None:
        self.page = page
        self.directory = directory
        self.cases = {case["name"]: case for case in json.loads((ROOT / "testdata/vectors" / vectors).read_text())["cases"]}

    def give(self, name: str, verdict: str, *says: str) -> str:
        case = self.cases[name]
        path = self.directory / f"{name.replace(':', '')}.evidence"
        path.write_bytes(case["evidence"].encode())
        self.page.paste("trust", case["policy"])
        self.page.choose("receipt", path)
        said: str = self.page.expect(name, verdict, says)
        rows = [] if name == "one delete" else [entry["index"] for entry in case.get("entries", [])]
        # Described rows are in the order of their event times, which their own check compares.
        order = sorted if name.startswith("described") else list
        expect(f"{name}: the rows", order(self.page.browser.run(ROWS)), order(rows))
        expect(f"{name}: “no others”", "no others" in said.lower(), verdict == "valid" and "open" in case)
        return said

    def sees(self, name: str) -> object:
        return self.page.browser.run("return document.getElementById(arguments[0]).offsetParent !== null", name)


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"browser: {what}: found {found!r}, must be {expected!r}")


def check_queries(auditor: Auditor, shots: Callable[[str], None]) -> None:
    page, give = auditor.page, auditor.give
    give("several pages", "valid", "4 events under log/ match “user:ann”")
    expect("the controls", [auditor.sees(name) for name in ("save", "save-value")], [True, False])
    give("since", "valid", "from a start that the sender chose")
    give("only early versions", "valid", "in the searched keys up to 2026-", "UTC; some older entries are not covered",
         "2 of the 3 nodes in your policy")
    shots("12-signed")
    give("markup in the filter", "valid", "<b>é</b>")
    give("the ledger's key alone", "valid", "Only the ledger’s key vouches")
    give("a limit", "open", "the file reached its limit")
    give("erased results", "open", "erased, as the signers state", "deleted")
    table = saved_table(page, auditor.directory / "erased results.csv")
    expect("the saved entries", [row[0] for row in table], ["index", *map(str, range(15, 0, -1))])
    expect("an erased row", table[-1], ["1", "old/1", "erased", *["2026-03-02T00:00:00.000Z"] * 2, "p1", ""])
    for name, case in auditor.cases.items():
        if "acceptable_erasures" in case:
            give(name, "open")
            page.browser.run("document.querySelector('#erasures-box').click()")
            page.expect("accepted erasures", "valid", [f"except at most {case['acceptable_erasures']} erased version"])
    give("the list of undecided versions", "open", "4 undecided versions")
    shots("13-signed-undecided")
    reasons = [row[-1] for row in saved_table(page, auditor.directory / "the list of undecided versions-undecided.csv")]
    expect("the saved reasons", reasons, ["undecided", "lost", "erased", "untimed", "unreadable"])

    give("a missing field", "open", "“usr” is spelled right")
    shots("14-missing-field")
    for verdict in ("valid", "open", "valid"):
        page.browser.run("document.querySelector('#absent input').click()")
        page.expect("a click on the field's box", verdict, ["“usr” is spelled right"])
    # The next file lacks the same field, and does not inherit the tick.
    give("an accepted field", "open")
    give("an object cannot be accepted", "open")
    expect("a box for an object", auditor.sees("absent"), False)

    give("a dropped last entry", "mismatch", "Line 9", "do not trust")
    for name, says in [("a newer version", "Needs a newer"), ("newer rules", "Needs a newer"), ("one node of three", "node-3")]:
        expect(f"{name}: talk of tampering", "do not trust" in give(name, "unreadable", says), False)
    shots("15-too-few-signers")


def check_described(auditor: Auditor, shots: Callable[[str], None]) -> None:
    page, give = auditor.page, auditor.give
    give("described: several pages", "valid", "4 events under log/ match “@who:ann”", "log/: 4 results", "who “user”")
    shots("17-described")
    head, *table = saved_table(page, auditor.directory / "described several pages.csv")
    times = [row[head.index("event_time")] or "untimed" for row in table]
    expect("the order of the saved times", times, sorted(times))
    expect("the order of the rows", page.browser.run(ROWS), [int(row[0]) for row in table])
    expect("the saved actors", {row[head.index("who")].lower() for row in table}, {"ann"})
    expect("coverage in a file with rules 2", auditor.sees("coverage"), False)
    give("described: a stream without a description", "open")
    give("described: an event lacks the role", "open", "@who")
    page.browser.run("document.querySelector('#absent input').click()")
    page.expect("an accepted role", "valid", ["@who"])


def check_rules_3(auditor: Auditor) -> None:
    for name, case in auditor.cases.items():
        if case["valid"] and "may_lack_in" not in case:
            auditor.give(name, "open" if case["open"] else "valid")
            # The pages that a limit has left out could fill any silence.
            has_logs = name.startswith("described") and "partial" not in case["open"]
            expect(f"{name}: coverage", auditor.sees("coverage"), has_logs)
    auditor.give("described: a hidden session", "open")
    verdict = auditor.page.browser.run("return document.getElementById('verdict-text').innerText")
    expect("whether the verdict has a reason in the verifier's words", "the question omits sessions" in verdict, True)


def check_one_value(auditor: Auditor, shots: Callable[[str], None]) -> None:
    page, path = auditor.page, auditor.directory / "8.value"
    auditor.give("one delete", "valid", "DELETED")
    auditor.give("one value", "valid", "Entry 8 of bad/1, with its value. A newer version may exist.")
    expect("the controls", [auditor.sees(name) for name in ("save", "save-value")], [False, True])
    shots("16-one-value")
    expect("the saved value", saved_bytes(page, "save-value", path), b"\xff\0<b>")
    page.paste("value", "another")
    page.expect("another value beside the file", "mismatch", ["does not have the value you gave"])
    page.choose("value", path)
    page.expect("the saved value beside the file", "valid")


def check(page: Any, directory: pathlib.Path, shots: Callable[[str], None]) -> None:
    directory.mkdir()
    page.open()
    auditor = Auditor(page, directory)
    check_queries(auditor, shots)
    check_described(auditor, shots)
    check_one_value(auditor, shots)
    check_rules_3(Auditor(page, directory, "result3.json"))
    print("browser: a signed result is green only if it is conclusive; the page saves its table, and one value")
