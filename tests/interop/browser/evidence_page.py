"""The part of check.py that gives the evidence files of testdata/vectors to the page."""

from __future__ import annotations

import csv
import json
import pathlib
import sys
import time
from collections.abc import Callable
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[3]
ROWS = "return [...document.querySelectorAll('#results .number')].map((cell) => Number(cell.textContent.replaceAll(',', '')))"
SAYS = {
    "find: all versions in a period": [
        "3 versions below “log/” have user = “ann”, with a readable t, or else a ledger time, "
        "from 2026-03-01 00:00:10 UTC and before 2026-03-01 00:00:40 UTC.",
        "the first 40 entries, 2026-03-01 00:00:40 UTC",
        "node-1, node-2",
        "2 versions without a readable user, and 1 erased or lost",
        "is left out, uncounted",
        "A signed result accounts for it",
    ],
    "find: an index without records": ["contains no versions", "The period ends after 2026-03-01 00:00:05 UTC"],
    "find: current versions": ["2 current versions", "matched, too"],
    "find: an index of one key": ["7 versions of “log/1”", "1 result: the ledger’s time counts"],
    "find: a text with escapes": ["9 versions"],
    "list: keys": ["3 keys with the prefix “log/” have a value"],
    "history: pages with values": ["“log/1” has 15 versions", "deleted"],
    "find: the last entry left out": ["Line 6", "do not trust"],
    "find: a later file": ["Needs a newer version"],
}


def lacks_cosignature(case: dict[str, Any]) -> bool:
    return "is not met" in case.get("error", "")


def verdict_of(case: dict[str, Any]) -> str:
    if not case["valid"]:
        return "unreadable" if case["needs_newer_version"] or lacks_cosignature(case) else "mismatch"
    if case["asked"]["proves"] != "find":
        return "open" if any("erased_by" in result for result in case["results"]) else "valid"
    start, end = case["asked"]["from_ms"], case["asked"]["until_ms"]
    by_field = case["time_field"] and (start > 0 or end < 2**48)
    return "open" if case["unreadable"] or case["erased"] or by_field or case["time_ms"] < end < 2**48 else "valid"


def saved_table(page: Any, path: pathlib.Path) -> list[list[str]]:
    """Presses "Save as CSV", and reads the file."""
    return list(csv.reader(saved_bytes(page, "save", path).decode("utf-8-sig").splitlines()))


def saved_bytes(page: Any, button: str, path: pathlib.Path) -> bytes:
    page.browser.chromium("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(path.parent))
    page.browser.run("document.getElementById(arguments[0]).click()", button)
    deadline = time.monotonic() + 30
    while not (path.exists() and path.stat().st_size):
        if time.monotonic() > deadline:
            sys.exit(f"browser: the page did not save {path.name}")
        time.sleep(0.05)
    return path.read_bytes()


def check(page: Any, directory: pathlib.Path, shots: Callable[[str], None]) -> None:
    cases = json.loads((ROOT / "testdata/vectors/evidence.json").read_text())["cases"]
    # A browser is slow. judge.mjs gives all forged files to the page's verifier.
    cases = [case for number, case in enumerate(cases) if case["name"] in SAYS or lacks_cosignature(case) or number % 8 == 0]
    files = {case["name"]: directory / f"{number}.evidence" for number, case in enumerate(cases)}
    page.open()
    for case in cases:
        name = case["name"]
        files[name].write_bytes(case["evidence"].encode())
        page.paste("trust", case["policy"])
        page.choose("receipt", files[name])
        said = page.expect(name, verdict_of(case), SAYS.get(name, []))
        results = case.get("results", [])
        if case["asked"]["proves"] == "find":
            results.sort(key=lambda result: (result["event_ms"], result["index"]))
        if page.browser.run(ROWS) != [result["index"] for result in results]:
            sys.exit(f"browser: {name}: the table has the entries {page.browser.run(ROWS)}")
        ends_later = case["valid"] and case.get("time_ms", 2**48) < case["asked"].get("until_ms", 0) < 2**48
        if ("The period ends after" in said) != ends_later:
            sys.exit(f"browser: {name}: the warning about the period is wrong:\n{said}")
    if not SAYS.keys() <= files.keys():
        sys.exit(f"browser: the vectors lack {SAYS.keys() - files.keys()}")

    page.open()
    page.drop([files["find: a text with escapes"]])
    page.paste("trust", cases[0]["policy"])
    page.expect("an evidence file dropped anywhere", "open", ["What a valid evidence file proves"])
    shots("7-evidence")
    page.browser.chromium("Emulation.setEmulatedMedia", media="print")
    shots("8-evidence-printed")
    page.browser.chromium("Emulation.setEmulatedMedia", media="")
    page.paste("key", "other/")
    page.expect("evidence about another prefix", "mismatch", ["about log/, not about the key you gave"])
    page.paste("key", "log/")
    page.paste("trust", cases[0]["policy"].splitlines()[1].removeprefix("log "))
    page.expect("evidence with the ledger's key alone", "open", ["Only the ledger’s key vouches"])
    valid = sum(case["valid"] for case in cases)
    print(f"browser: the page takes {valid} evidence files, and refuses {len(cases) - valid} without showing a row")
