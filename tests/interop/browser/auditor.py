#!/usr/bin/env python3
"""Use verify.html as an auditor does, in a real Chromium, with the files of a real node.

    auditor.py SCRIBE --page FILE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR] [--large]

`--large` adds a file with 100,000 events of 2.5 KB, and needs a release build. Needs `pdftotext`.
Prints a line for each check; exit 1 if any fails.
"""

from __future__ import annotations

import argparse
import base64
import csv
import gzip
import hashlib
import io
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import check
from console import AXE, ENTER
from rig import Failed, Serving, wait_for
from signed_page import expect
from webdriver import ELEMENT, Browser

PERSIAN, PRICE = "می\u200cخواهم", "1\u202f000\u00a0€"
FIELDS = ["department", "workstation", "application", "certificate", "destination", "transaction", "environment"]
COUNT = "document.getElementById('results-count').textContent"


def event(number: int) -> dict[str, object]:
    user = {1: "Zoë", 2: "gone", 3: "gone", 4: "left"}.get(number, "ann")
    note = {1: f"{PRICE} {PERSIAN}\nsecond line", 5: "wire approved", 6: "approved no wire", 7: "until 14:00:00.000"}.get(
        number, ""
    )
    at = f"2026-03-05T14:{number:02}:00.{250 * (number % 2):03}Z"
    fields = {name: f"{name}number{number}" for name in FIELDS}
    return {"at": at, "user": user, "did": "transfer", "note": note, **fields, "text": "lorem ipsum " * 30 + f"ending{number}"}


class Ledger:
    """A node with two logs, and the files that its operator hands over."""

    def __init__(self, scribe: str, directory: Path, node: Serving) -> None:
        self.scribe, self.directory, self.node = scribe, directory, node
        self.append("bulk/a", ({"n": number} for number in range(1100)))
        self.append("audit/app", map(event, range(20)))
        self.append("other/app", [{"user": "far"}] * 3)
        self.run("describe", "audit/app", "--time=at", "--who=user", "--what=did")
        self.key = self.write("ledger.vkey", node.vkey.encode())
        self.policy = self.write("policy.txt", self.run("policy", "show").encode())
        self.march = self.query("march", "audit/app", "--time=at")
        self.changed = self.write("changed.evidence", self.changed_proof(self.march.read_text()).encode())
        self.limited = self.query("limited", "audit/app", "--limit=5")
        self.orders = [self.forget("T-17", "audit/app", "gone"), self.forget("T-18", "audit/app", "left")]
        self.unrelated = self.forget("T-19", "other/app", "far")
        self.after = self.query("after", "audit/", "--who=ann", "--from=2026-03-01", "--until=2026-04-01")

    @staticmethod
    def changed_proof(text: str) -> str:
        """Changes the first hash of the first inclusion proof."""
        return re.sub(r"(\\nindex \d+\\n)(.)", lambda found: found[1] + ("B" if found[2] == "A" else "A"), text, count=1)

    def run(self, *arguments: str, text: str = "") -> str:
        variables = {"SCRIBE_SERVER": self.node.url, "HOME": str(self.directory)}
        done = subprocess.run(
            [self.scribe, *arguments], cwd=self.directory, env=variables, input=text, capture_output=True, text=True
        )
        # Exit code 4 is a valid file that is not conclusive.
        expect(f"scribe {arguments}: {done.stderr}", done.returncode in (0, 4), True)
        return done.stdout

    def append(self, key: str, events: Iterable[object]) -> None:
        self.run("append", key, text="".join(f"{json.dumps(one)}\n" for one in events))

    def query(self, name: str, *arguments: str) -> Path:
        self.run("query", *arguments, f"--out={name}.evidence")
        return self.directory / f"{name}.evidence"

    def forget(self, reference: str, key: str, user: str) -> Path:
        self.run("forget", reference, f"--in={key}", f"--filter=user={user}", "--yes")
        return next(self.directory.glob(f"{reference}-*.jsonl"))

    def write(self, name: str, content: bytes) -> Path:
        (self.directory / name).write_bytes(content)
        return self.directory / name


class Auditor:
    def __init__(self, browser: Browser, ledger: Ledger, arguments: argparse.Namespace) -> None:
        page = check.Page(browser, arguments.page)
        self.open: Callable[[], None] = page.open
        self.choose: Callable[[str, Path], None] = page.choose
        self.paste: Callable[[str, str], None] = page.paste
        self.write: Callable[[str, str], None] = page.write
        self.drop: Callable[[list[Path], str], None] = page.drop
        self.expect: Callable[..., str] = page.expect
        self.browser, self.ledger, self.screenshots = browser, ledger, arguments.screenshots
        self.axe = arguments.axe and arguments.axe.read_text()

    def give(self, file: Path, verdict: str, *says: str) -> str:
        """Starts anew with the policy and this file."""
        self.open()
        self.choose("trust", self.ledger.policy)
        self.choose("receipt", file)
        return self.expect(file.name, verdict, says)

    def drop_all(self, files: list[Path], verdict: str, *says: str) -> str:
        self.drop(files, "body")
        return self.expect(f"a drop of {[file.name for file in files]}", verdict, says)

    def text(self, selector: str) -> str:
        return str(self.browser.run("return document.querySelector(arguments[0]).innerText", selector))

    def click(self, selector: str) -> None:
        self.browser.run("document.querySelector(arguments[0]).click()", selector)

    def resize(self, width: int, height: int = 800) -> None:
        self.browser.chromium(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False
        )

    def search(self, text: str) -> int:
        self.browser.run(f"{COUNT} = ''")
        self.paste("results-search", text)
        self.browser.wait(COUNT)
        return int(self.browser.run("return document.querySelectorAll('#results .opener').length"))

    def downloads(self) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self.ledger.directory))
        self.browser.chromium("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))
        return directory

    def printed(self, name: str) -> str:
        """The text of the printout, with single spaces."""
        pdf = base64.b64decode(self.browser.chromium("Page.printToPDF", paperWidth=8.27, paperHeight=11.69)["data"])
        if self.screenshots:
            (self.screenshots / f"page-{name}.pdf").write_bytes(pdf)
        return " ".join(subprocess.check_output(["pdftotext", "-raw", "-", "-"], input=pdf).decode().split())

    def look(self, name: str) -> None:
        """Nothing is wider than the window, and axe-core finds nothing."""
        for theme, width in (("light", 1280), ("dark", 940), ("light", 390)):
            self.browser.chromium("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
            self.resize(width)
            expect(
                f"{name} fits {width} pixels",
                self.browser.run("return document.documentElement.scrollWidth <= innerWidth"),
                True,
            )
            if self.axe and width > 390:
                self.browser.run(self.axe if not self.browser.run("return Boolean(window.axe)") else "")
                expect(f"what axe-core finds in {name}, {theme}", self.browser.run_async(AXE, {}), [])
            if self.screenshots:
                self.browser.screenshot(self.screenshots / f"page-{name}-{width}.png")
        self.resize(1280)


def has(what: str, text: str, *parts: str) -> None:
    expect(f"{what} lacks, in {text[:1500]!r}", [part for part in parts if part not in text], [])


def saved(directory: Path, seconds: float = 20) -> Path:
    return wait_for(
        "a table is saved", lambda: next((it for it in directory.glob("*.csv") if it.stat().st_size), None), seconds
    )


def a_file_chosen_again_is_verified_again(page: Auditor, ledger: Ledger) -> None:
    file = ledger.write("a.evidence", ledger.march.read_bytes())
    page.give(file, "valid")
    # WebDriver reports each choice as a change. A file dialog does so only if the input held another name.
    expect("the choice that the input keeps", page.browser.run("return document.getElementById('receipt-file').value"), "")
    for content, verdict in ((ledger.changed, "mismatch"), (ledger.march, "valid")):
        file.write_bytes(content.read_bytes())
        page.choose("receipt", file)
        page.expect("the same name again", verdict, [hashlib.sha256(content.read_bytes()).hexdigest()])
        expect("the table is hidden", page.browser.run("return document.getElementById('results').hidden"), verdict != "valid")
    file.write_bytes(ledger.limited.read_bytes())
    directory = page.downloads()
    page.click("#save")
    page.browser.wait("document.getElementById('results-saved').textContent.includes('Choose it again')")
    expect("what is saved of a file that changed on disk", list(directory.iterdir()), [])
    page.paste("key", "audit/app")
    page.expect("a file that changed on disk", "unreadable", ["a file has changed"])


def an_order_gets_the_verdict_of_the_command(page: Auditor, ledger: Ledger) -> None:
    order = ledger.orders[0]
    said = page.give(order, "valid", "order T-17 erased 2 values")
    has(
        "the verdict",
        re.sub("“(audit/app|forget)”", r"`\1`", said).lower(),
        *ledger.run("verify", str(order), "--policy=policy.txt").lower().splitlines(),
    )
    page.look("order")
    page.give(ledger.write("cut.jsonl", order.read_bytes().splitlines(True)[0]), "mismatch", "cut off")
    ledger.run("erasure", "list", "--out=list.jsonl")
    page.give(ledger.directory / "list.jsonl", "exists", "receipts about erasures", "on the ground “request” (T-18)")
    page.look("list")


def orders_account_for_erased_versions(page: Auditor, ledger: Ledger) -> None:
    first, second = ledger.orders
    page.give(ledger.after, "open", "3 versions erased on request")
    page.drop_all(
        [first, ledger.write("copy.jsonl", first.read_bytes()), ledger.unrelated], "open", "account for only 2 of the 3"
    )
    forged = ledger.write("forged.jsonl", ledger.changed_proof(second.read_text()).encode())
    page.drop_all([forged], "open", "account for only 2 of the 3", "“forged.jsonl” was not accepted")
    page.look("some-orders")
    page.choose("orders", second)
    page.expect("all orders", "valid", ["except at most 3 erased versions that the orders account for"])
    page.click("#erasures-remove")
    page.expect("no orders", "open")
    page.drop_all([second, ledger.after, first], "valid", "account for all 3")
    page.look("all-orders")
    has("the printout", page.printed("orders"), first.name, hashlib.sha256(second.read_bytes()).hexdigest(), "Coverage")
    page.drop_all([ledger.after], "open")


def only_versions_that_a_result_counts_are_accounted_for(page: Auditor, ledger: Ledger) -> None:
    """Each result has one unexplained erasure, and comes with an order about another version of its key."""
    ledger.append("two/app", [{"user": "old"}])
    since = json.loads(ledger.run("checkpoint", "--output=json"))["tree_size"]
    time.sleep(1)
    began = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    ledger.append("two/app", [{"user": name} for name in ("secret", "later", "kept")])
    old, secret = ledger.forget("T-20", "two/app", "old"), ledger.forget("T-21", "two/app", "secret")
    flags = f"--since={since}", f"--from={began}", f"--appended-since={began}"
    results = [ledger.query(f"two-{at}", "two/app", "user:kept", flag) for at, flag in enumerate(flags)]
    later = ledger.forget("T-22", "two/app", "later")
    page.give(ledger.march, "valid")
    for result in results:
        page.drop_all([result, old, later], "open", "account for only 0 of the 1")
    page.drop_all([results[0], secret], "valid")


def a_printout_can_be_filed(page: Auditor, ledger: Ledger) -> None:
    packed = ledger.write("march.evidence.gz", gzip.compress(ledger.march.read_bytes()))
    page.give(packed, "valid")
    digests = [hashlib.sha256(file.read_bytes()).hexdigest() for file in (packed, ledger.policy)]
    has(
        "the first sheet",
        page.printed("result").partition("Page 2 of")[0],
        packed.name,
        "policy.txt",
        *digests,
        "The question",
        "Page 1 of",
    )
    page.give(ledger.changed, "mismatch")
    text = page.printed("rejected")
    has("the printout", text, "changed.evidence", hashlib.sha256(ledger.changed.read_bytes()).hexdigest(), "Page 1 of 1")
    expect("ticks on a rejected file", "✓" in text or "What a valid" in text, False)


def a_printout_has_whole_events(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    has("the printout", page.printed("events"), *(f'ending{number}"' for number in range(20)))


def added_columns_print_in_whole_words(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    for name in FIELDS:
        page.write("results-field", name + ENTER)
    has("the columns", page.printed("columns"), *(f" {name}number19 " for name in FIELDS))


def saving_outlasts_a_search(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    directory = page.downloads()
    # Each read of the file is followed by a search, so the two meet however small the file is.
    page.browser.run("""const read = Blob.prototype.arrayBuffer;
        Blob.prototype.arrayBuffer = async function () {
          document.getElementById('results-search').dispatchEvent(new Event('input'));
          await new Promise((done) => setTimeout(done, 200));
          return read.call(this);
        };
        document.getElementById('results-search').value = 'wire';""")
    page.click("#save")
    expect("the saved rows", len(list(csv.reader(io.StringIO(saved(directory).read_text())))), 21)
    page.expect("the verdict after saving", "valid", ["2 of 20 shown"])


def a_table_has_a_byte_order_mark_and_its_files_name(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    directory = page.downloads()
    page.write("results-field", "user" + ENTER)
    page.click("#save")
    table = saved(directory)
    expect(
        "the table",
        (table.read_bytes()[:8], ",Zoë,".encode() in table.read_bytes(), table.name),
        (b"\xef\xbb\xbfindex", True, "march.csv"),
    )


def a_double_click_saves_once(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    page.downloads()
    browser = page.browser
    browser.run("const make = URL.createObjectURL; window.saves = 0; URL.createObjectURL = (blob) => (saves += 1, make(blob))")
    button = browser.run("const button = document.getElementById('save'); button.scrollIntoView(); return button")
    press = [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
    moves = [{"type": "pointerMove", "origin": {ELEMENT: button[ELEMENT]}, "x": 0, "y": 0}, *press, *press]
    browser.call("POST", f"{browser.session}/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": moves}]})
    browser.wait("saves && document.getElementById('save').textContent === 'Save as CSV'")
    page.search("ann")
    expect("the saved files", browser.run("return saves"), 1)


def another_ledgers_key_is_no_forgery(page: Auditor, ledger: Ledger) -> None:
    other = json.loads((check.ROOT / "testdata/order-files.json").read_text())["vkey"]
    names = other.partition("+")[0], ledger.node.vkey.partition("+")[0]
    ledger.run("prove", "bulk/a", "--out=bulk.tlog-proof")
    page.open()
    page.paste("trust", other)
    for file in (ledger.directory / "bulk.tlog-proof", ledger.orders[0], ledger.march):
        page.choose("receipt", file)
        page.expect(file.name, "unreadable", ["This key is for ledger “{}”, but the file is from ledger “{}”".format(*names)])
        expect("the jargon", re.findall("origin|checkpoint", page.text("#verdict")), [])
    page.look("other-ledger")


def an_inconclusive_result_says_that_events_may_be_missing(page: Auditor, ledger: Ledger) -> None:
    for file, rows, reason in (
        (ledger.after, 16, "could not be searched"),
        (ledger.limited, 5, "limited the number of events"),
    ):
        page.give(file, "open")
        has("the verdict", page.text("#verdict"), "events may be missing", reason)
        expect("the count", page.text("#results-count"), f"{rows} in this file. Others may be missing.")
    page.look("limited")


def a_policy_dropped_with_a_file_needs_one_click(page: Auditor, ledger: Ledger) -> None:
    page.open()
    page.drop_all([ledger.march, ledger.policy], "waiting", "was not taken")
    page.choose("trust", ledger.key)
    expect("the note after the mistake", "was not taken" in page.expect("the key", "valid"), False)
    page.open()
    page.drop_all([ledger.march, ledger.policy], "waiting", "Trust “policy.txt”")
    page.look("policy-offered")
    page.click("#left-out button")
    page.expect("the accepted policy", "valid")


def the_verdict_comes_into_view(page: Auditor, ledger: Ledger) -> None:
    for width in (940, 390):
        page.resize(width, 600)
        page.open()
        page.paste("trust", ledger.node.vkey)
        page.drop_all([ledger.changed], "mismatch")
        box = page.browser.run("return document.getElementById('verdict-title').getBoundingClientRect()")
        expect(f"the verdict is visible at {width} pixels", box["top"] >= 0 and box["bottom"] <= 600, True)
    page.look("changed")


def the_search_finds_what_the_table_shows(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    entry = page.text("#results .number")
    has("the entry's number", entry, ",")
    searches = "2026-03-05 14:00:00.000", "2026-03-05 14:02:00.000", entry, '"wire approved"', '"1 000 €"', "ZOË"
    expect("the rows found", {text: page.search(text) for text in searches}, dict.fromkeys(searches, 1))


def text_is_shown_as_it_reads(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.march, "valid")
    page.search("second line")
    has("the event's beginning", page.text("#results .preview"), "Zoë")
    page.write("results-field", "note" + ENTER)
    expect("the cell", page.text("#results .cell bdi"), f"{PRICE} {PERSIAN}\nsecond line")
    page.click("#results .opener")
    has("the opened row", page.text("#results .whole"), '"Zoë"', PERSIAN)
    page.look("text")


def damage_is_named_in_plain_words(page: Auditor, ledger: Ledger) -> None:
    page.give(ledger.changed, "mismatch")
    expect("hashes before the advice", re.findall("[0-9a-f]{64}", page.text("#verdict").partition("do not trust")[0]), [])


def a_cut_gzip_file_is_called_cut_off(page: Auditor, ledger: Ledger) -> None:
    packed = gzip.compress(ledger.march.read_bytes())
    for length in (len(packed) // 2, 12):
        page.give(ledger.write(f"cut-{length}.gz", packed[:length]), "unreadable", "cut off")


def the_last_of_many_events_is_found(page: Auditor, ledger: Ledger, count: int = 100_000) -> None:
    ledger.append("large/app", ({"id": f"event-{number}-end", "text": f"{number:09} " * 250} for number in range(count)))
    file = ledger.query("large", "large/app")
    page.open()
    page.choose("trust", ledger.key)
    began = time.monotonic()
    page.choose("receipt", file)
    page.browser.wait(check.SETTLED, 900)
    page.expect("the large file", "valid")
    verified = time.monotonic()
    expect("the first and the last event", [page.search(f"event-{number}-end") for number in (0, count - 1)], [1, 1])
    searched = time.monotonic()
    processes = subprocess.check_output(["pgrep", "-f", f"type=renderer.*{page.browser.profile.name}"], text=True)
    renderers = [Path(f"/proc/{number}/status").read_text() for number in processes.split()]
    peak = max(int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) for status in renderers) // 1024
    print(f"auditor: {count:,} events, {file.stat().st_size >> 20} MiB: verified in {verified - began:.1f} s, "
          f"a search in {(searched - verified) / 2:.1f} s, at most {peak} MiB in the tab")  # fmt: skip
    directory = page.downloads()
    page.click("#save")
    page.search("event-5-end")
    with saved(directory, 900).open() as table:
        expect("the saved rows", sum(1 for _ in table), count + 1)


CHECKS: list[Callable[[Auditor, Ledger], None]] = [
    a_file_chosen_again_is_verified_again,
    an_order_gets_the_verdict_of_the_command,
    orders_account_for_erased_versions,
    only_versions_that_a_result_counts_are_accounted_for,
    a_printout_can_be_filed,
    a_printout_has_whole_events,
    added_columns_print_in_whole_words,
    saving_outlasts_a_search,
    a_table_has_a_byte_order_mark_and_its_files_name,
    a_double_click_saves_once,
    another_ledgers_key_is_no_forgery,
    an_inconclusive_result_says_that_events_may_be_missing,
    a_policy_dropped_with_a_file_needs_one_click,
    the_verdict_comes_into_view,
    the_search_finds_what_the_table_shows,
    text_is_shown_as_it_reads,
    damage_is_named_in_plain_words,
    a_cut_gzip_file_is_called_cut_off,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--page", type=Path, required=True)
    parser.add_argument("--axe", type=Path)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=Path)
    parser.add_argument("--large", action="store_true")
    parser.add_argument("--only", default="", help="a part of the names of the checks to run")
    arguments = parser.parse_args()
    if arguments.screenshots:
        arguments.screenshots.mkdir(parents=True, exist_ok=True)
    scribe, failures = str(arguments.scribe.resolve()), 0
    with (
        tempfile.TemporaryDirectory() as name,
        Serving(scribe, name, "--raft-addr=127.0.0.1:0") as node,
        Browser(arguments.chromium, arguments.chromedriver) as browser,
    ):
        ledger = Ledger(scribe, Path(name), node)
        page = Auditor(browser, ledger, arguments)
        for one in CHECKS + [the_last_of_many_events_is_found] * arguments.large:
            if arguments.only not in one.__name__:
                continue
            try:
                page.resize(1280)
                one(page, ledger)
                print(f"auditor: {one.__name__.replace('_', ' ')}", flush=True)
            except (SystemExit, RuntimeError, Failed) as error:
                failures += 1
                print(f"auditor: FAILED: {one.__name__}: {error}", flush=True)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
