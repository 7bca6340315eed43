#!/usr/bin/env python3
"""Follow an incident through four logs in the console, and read its signed result in verify.html, in a real Chromium.

    timeline.py SCRIBE --page FILE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR]

`--page` is verify.html. Prints a line for each check; exit 1 at the first that fails.
"""

import argparse
import base64
import csv
import json
import os
import re
import subprocess
import tempfile
import time
import urllib.parse
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import check
from console import AXE, ENTER, HOSTILE, Page, cells, fail, node
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from evidence_page import saved_table
from rig import free_port
from search import (
    address,
    after,
    append,
    downloads,
    expect,
    headline,
    in_address,
    in_all_looks,
    same_csv,
    search_box,
    signed_result,
    submit,
)
from webdriver import Browser

ADDRESS, BEGAN = "203.0.113.50", datetime(2026, 3, 9, 10, tzinfo=UTC)
MARCH = {"from": "2026-03-01", "until": "2026-04-01"}
ESCAPE = "\ue00c"
DESCRIPTIONS = {
    "audit/okta": ("--time=published", "--who=actor.alternateId", "--what=eventType", "--object=target.displayName"),
    "audit/aws": ("--time=eventTime", "--who=userIdentity.arn", "--what=eventName", "--object=requestParameters.name"),
    "audit/m365": (
        "--time=AuditData.CreationTime",
        "--zone=UTC",
        "--who=AuditData.UserId",
        "--what=AuditData.Operation",
        "--object=AuditData.ObjectId",
    ),
    "audit/bank": ("--time=Posted", "--format=%d.%m.%Y %H:%M", "--zone=Europe/Berlin", "--who=User", "--what=Action"),
}
ACCESS = """[issuers.app]
url = "https://app.example.com"
audience = "audit"
jwks_file = "keys.json"

[principals.customers]
read = ["t/"]
identities = [{ issuer = "app", narrow = "/org_id" }]
"""
# A node whose old key no longer signs. With `hidesRotation`, it does not say why.
WITHOUT_OLD_SIGNATURE = """const honest = window.fetch;
window.fetch = async (url, options) => {
  const response = await honest(url, options);
  if (!url.pathname?.endsWith("/v1/ledger")) return response;
  const ledger = await response.json(), id = ledger.rotations[0].split("\\n")[2].split("+")[1];
  const isOld = (line) => line.startsWith("— ") && Uint8Array.fromBase64(line.split(" ")[2]).slice(0, 4).toHex() === id;
  ledger.checkpoint = ledger.checkpoint.split("\\n").filter((line) => !isOld(line)).join("\\n");
  if (%s) ledger.rotations = [];
  return Response.json(ledger);
};"""


def event(log: str, step: int, ip: str) -> str:
    """The step is in the event's action, and is the number of minutes after the incident began."""
    at, who = BEGAN + timedelta(minutes=step), "ann.lee@example.com" if ip == ADDRESS else "bob@example.com"
    iso, padding = at.strftime("%Y-%m-%dT%H:%M:%S"), {f"detail{n}": f"value number {n}" for n in range(50)}
    inner = {
        "CreationTime": iso,
        "UserId": who,
        "Operation": f"FileDownloaded-{step}",
        "ClientIP": ip,
        "ObjectId": "https://example.sharepoint.com/sites/finance/Shared Documents/payroll-2026.xlsx",
    }
    events: dict[str, Any] = {
        "audit/okta": {
            "published": f"{iso}.000Z",
            "actor": {"alternateId": who},
            "eventType": f"user.session.start-{step}",
            "client": {"ipAddress": ip},
            "target": [{"displayName": HOSTILE}],
        },
        "audit/aws": {
            "eventTime": f"{iso}Z",
            "userIdentity": {"arn": f"arn:aws:sts::123456789012:assumed-role/Admin/{who}"},
            "eventName": f"StopLogging-{step}",
            "sourceIPAddress": ip,
            "requestParameters": {"name": "main-trail"},
            "context": padding,
            "outcome": "refused-at-last",
        },
        "audit/m365": {"Workload": "SharePoint", "AuditData": json.dumps(inner)},
        "audit/bank": {
            "Posted": (at + timedelta(hours=1)).strftime("%d.%m.%Y %H:%M"),
            "User": who,
            "Action": f"transfer-{step}",
            "IP": ip,
        },
    }
    text = json.dumps(events[log])
    return text[:-1] + ',"cents":12345678901234567,"tag":"a","tag":"b"}' if log == "audit/bank" else text


class Ledger:
    def __init__(self, page: Page, scribe: str, directory: Path) -> None:
        self.page, self.scribe, self.directory = page, scribe, directory

    def run(self, *arguments: str) -> str:
        command, variables = [self.scribe, *arguments], os.environ | {"SCRIBE_SERVER": "unix:scribe-keys"}
        done = subprocess.run(command, cwd=self.directory, env=variables, capture_output=True, text=True)
        if done.returncode:
            fail(f"{command}: {done.stderr}")
        return done.stdout


def steps(page: Page) -> list[int]:
    page.browser.wait("document.querySelector('.results') && !document.querySelector('.ask progress')")
    return [int(row[3].rpartition("-")[2]) for row in cells(page, ".results tbody tr:not(.unfolded)")]


def choose_order(page: Page, order: str) -> None:
    choose = "Object.assign(document.querySelector('[name=sort]'), {value: arguments[0]}).dispatchEvent(new Event('change'))"
    page.browser.run(choose, order)
    page.browser.wait(f"document.querySelector('[name=sort]').value === '{order}' && location.hash.includes('sort={order}')")
    page.browser.run_async("setTimeout(arguments[0], 0)")


def one_timeline(ledger: Ledger) -> Path:
    page, logs = ledger.page, list(DESCRIPTIONS)
    # Each log arrives whole, so the order of appending is not that of the incident.
    for at, log in enumerate(logs):
        append(page, [(log, event(log, step, ip)) for step in range(at, 17, 4) for ip in (ADDRESS, "192.0.2.7")])
    page.open(address(prefix="audit/", described="true"))
    page.shows("No log has a description yet.")
    ledger.run("index", "add", "audit/aws", "eventName", "--time=eventTime")
    page.open(address(prefix="audit/aws"))
    page.browser.wait("location.hash.includes('time=eventTime')")
    for log in logs[:3]:
        ledger.run("describe", log, *DESCRIPTIONS[log])
    page.open(address(prefix="audit/", filter=ADDRESS))
    page.shows("audit/bank has no description.")
    page.shows("scribe describe audit/bank")
    after(page, "document.querySelector('.note a').click()")
    submit(page, filter="@who:ann.lee@example.com")
    page.shows("audit/bank has no description.")
    page.shows("A signed result of this search will be inconclusive: undecided versions might also match")
    in_all_looks(page, "timeline-undescribed")

    ledger.run("describe", "audit/bank", *DESCRIPTIONS["audit/bank"])
    page.open()
    page.browser.wait("location.hash.includes('described=true')")
    submit(page, prefix="audit/", filter=f"{search_box(page)} {ADDRESS}")
    headline(page, "17 events match")
    expect("the filter after other keys are chosen", search_box(page), f"~{ADDRESS}")
    expect("the columns", cells(page, ".results thead tr")[0], ["Time", "Log", "Who", "What", "Object", "Entry"])
    expect("the first order", steps(page), list(range(16, -1, -1)))
    page.open(address(prefix="audit/", filter=ADDRESS, described="true", **MARCH))
    steps(page)
    choose_order(page, "oldest")
    expect("the order in a period", steps(page), list(range(17)))
    expect("the title", page.browser.run("return document.title"), f"{ADDRESS} in audit/ – Scribe Ledger")
    expect("a warning", page.browser.run("return document.querySelector('.note')?.innerText"), None)
    same_csv(page, ledger.scribe, ledger.directory, "audit/", ADDRESS, "--described", "--from=2026-03-01", "--until=2026-04-01")
    page.browser.type(".above summary", ENTER + ESCAPE)
    expect("Columns after Escape", page.browser.run("return document.querySelector('.above details').open"), False)
    page.browser.type(".skip", ENTER)
    page.browser.type(":focus", ENTER)
    page.shows("5 minutes around this event")
    in_all_looks(page, "timeline")
    file = signed_result(page, ledger.scribe, ledger.directory, "17 results", "No others match")
    page.shows("get verify.html")
    in_all_looks(page, "timeline-saved")

    page.browser.run("document.querySelector('.unfolded a + a').click()")
    page.shows("Verify in this browser")
    page.browser.run("history.back()")
    page.shows("5 minutes around this event")
    page.open(address(prefix="audit/", filter=ADDRESS, described="true", until="2100-01-01"))
    page.shows("will be inconclusive: the time range had not yet ended.")
    after(page, "document.querySelector('#inconclusive a').click()")
    signed_result(page, ledger.scribe, ledger.directory, "17 results", "No others match")
    submit(page, filter="@object:*trail", until="")
    page.shows("8 events without “@object” in audit/bank might also match")
    append(page, [("audit/aws", event("audit/aws", 20, f"{ADDRESS}1"))])
    submit(page, filter=f'"{ADDRESS}"')
    page.shows(f"1 of the loaded events has “{ADDRESS}” only inside a longer word")
    submit(page, filter="Zoë")
    expect("a name outside ASCII", search_box(page), '"Zoë"')
    page.open(address(prefix="audit/", time=""))
    page.shows("Appended")
    print("timeline: four logs are in true order; the page names undescribed logs, and what makes a file inconclusive")
    return file


def clicks_leave_no_doubt(ledger: Ledger) -> None:
    page, texts = ledger.page, ["0.0.0.0/0", "1..9", "/a.*/", "a*", "x\\ty", "2026-03-01"]
    append(page, [("odd/list", json.dumps({"t": texts}))])
    page.open(address(prefix="odd/list", column="t"))
    for at in range(len(texts)):
        page.browser.wait("document.querySelector('tbody .term')")
        after(page, f"document.querySelectorAll('tbody .term')[{at}].click()")
    expect("a note on the clicked filter", page.browser.run("return document.querySelector('.note')?.innerText"), None)
    signed_result(page, ledger.scribe, ledger.directory, "1 result", "No others match")
    submit(page, filter='t="1..9"')
    after(page, "document.querySelectorAll('tbody .term')[1].dispatchEvent(new MouseEvent('click', {shiftKey: true}))")
    expect("an excluded value that was included", search_box(page), '-t="1..9"')
    print("timeline: clicks on six values that look like patterns give a conclusive result")


def surroundings(ledger: Ledger) -> None:
    page = ledger.page
    times = [(BEGAN + timedelta(days=1, seconds=number * 7 % 60)).strftime("%Y-%m-%dT%H:%M:%SZ") for number in range(5000)]
    append(
        page, [("busy/a", json.dumps({"at": at, "by": f"u{number}", "did": f"n-{number}"})) for number, at in enumerate(times)]
    )
    ledger.run("describe", "busy/a", "--time=at", "--who=by", "--what=did")
    page.open(address(prefix="busy/", filter="@who:u2525"))
    page.click(".unfold")
    page.shows("5 minutes around")
    after(page, "document.querySelector('.unfolded a').click()")
    page.browser.wait("""(row => row && row.innerText.includes('u2525') && !document.querySelector('.ask progress')
        && (box => box.top > 0 && box.bottom < innerHeight)(row.getBoundingClientRect()))
        (document.querySelector('.results [aria-current]'))""")
    ordered = sorted(range(5000), key=lambda number: (times[number], number))
    first = ordered.index(2525) - 10
    expect("the rows around the mark", (search_box(page), steps(page)), ("", ordered[first : first + 50]))
    page.shows(f"{first:,} events come before these.")
    in_all_looks(page, "timeline-around")
    page.button("Show them")
    page.shows(f"{first - 50:,} events come before these.")

    page.open(address(prefix="busy/", filter="u1", time="", **{"from": "7d"}))
    page.browser.run("navigator.clipboard.writeText = async (text) => { window.copied = text; }")
    page.button("Copy link")
    page.browser.wait("window.copied")
    copied = urllib.parse.parse_qs(page.browser.run("return window.copied").partition("?")[2])
    length = datetime.fromisoformat(copied["until"][0]) - datetime.fromisoformat(copied["from"][0])
    expect("the days of a copied link", round(length / timedelta(days=1), 2), 7)
    print("timeline: a marked row is in sight among 5,000 events of one minute; a copied link has absolute times")


def accessible(browser: Browser, axe: str | None, screenshots: Path | None, name: str) -> None:
    for theme, width in (("light", 1280), ("dark", 1280), ("light", 390), ("dark", 390)):
        browser.chromium("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
        browser.chromium("Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=False)
        outside = """return [...document.querySelectorAll('#results td')]
            .filter((td) => td.getBoundingClientRect().right > innerWidth).length"""
        expect(f"the cells beyond {width} pixels", browser.run(outside), 0)
        if axe:
            browser.run(axe)
            expect(f"what axe-core finds in {name}, {theme}", browser.run_async(AXE, {}), [])
        if screenshots:
            browser.screenshot(screenshots / f"{name}-{theme}-{width}.png")
    browser.chromium("Emulation.clearDeviceMetricsOverride")


def auditor(ledger: Ledger, file: Path, verify_html: Path) -> None:
    page, browser = ledger.page, ledger.page.browser
    # The console polls its node, so it must be closed before the requests of verify.html are counted.
    browser.open("about:blank")
    page.requests()
    judge = check.Page(browser, verify_html)
    judge.open()
    (key := ledger.directory / "ledger.vkey").write_text(ledger.run("vkey"))
    judge.choose("trust", key)
    judge.choose("receipt", file)
    judge.expect("the timeline", "valid", ["17 results, and no others", "Whoever made this file chose", HOSTILE])

    def rows() -> list[list[str]]:
        return list(
            browser.run("""return [...document.querySelectorAll('#results tr:not(.whole)')]
            .map((row) => [...row.cells].map((cell) => (cell.querySelector('bdi') ?? cell).textContent))""")
        )

    expect("the heads", rows()[0], ["Time (UTC)", "Log", "Who", "What", "Object", "Entry"])
    expect("the steps", [int(row[3].rpartition("-")[2]) for row in rows()[1:]], list(range(17)))
    accessible(browser, page.axe, page.screenshots, "auditor")
    browser.run("for (const id of ['details', 'meaning']) document.getElementById(id).hidden = true")
    printed = base64.b64decode(browser.chromium("Page.printToPDF", paperWidth=8.27, paperHeight=11.69)["data"])
    if (pages := len(re.findall(rb"/Type\s*/Page\b", printed))) not in range(1, 5):
        fail(f"the verdict and the table may take four pages, found {pages}")
    browser.run("for (const id of ['details', 'meaning']) document.getElementById(id).hidden = false")
    if page.screenshots:
        whole = browser.chromium("Page.printToPDF", paperWidth=8.27, paperHeight=11.69)["data"]
        (page.screenshots / "auditor.pdf").write_bytes(base64.b64decode(whole))

    for name in ("cents", "tag", "Cents"):
        judge.write("results-field", name + ENTER)
    expect("a long number and a repeated name", rows()[4][5:7], ["12345678901234567", "a | b"])
    judge.write("results-search", "TRANSFER ann")
    browser.wait("document.getElementById('results-count').textContent.startsWith('4 of 17 shown')")
    judge.expect("the verdict beside a search", "valid", ["No event in the table has the field “Cents”"])
    browser.type("#results .opener", ENTER)
    judge.expect("an open row", "valid", ['"cents": 12345678901234567,\n  "tag": "a",\n  "tag": "b"'])
    accessible(browser, page.axe, page.screenshots, "auditor-open")
    table = saved_table(judge, downloads(page, ledger.directory) / f"{file.stem}.csv")
    wanted = ledger.directory / "wanted.csv"
    subprocess.run(
        [ledger.scribe, "verify", "--conclusive=false", file, "--vkey", key, "--csv", wanted, "--column=cents", "--column=tag"],
        check=True,
        capture_output=True,
    )
    expect("the saved table", table, list(csv.reader(wanted.read_text("utf-8-sig").splitlines())))
    judge.paste("results-search", "stoplogging-1")
    browser.wait("document.querySelectorAll('#results .opener').length === 2")
    browser.run("document.querySelector('#results tbody tr').click()")
    judge.expect("the end of a long event", "valid", ["refused-at-last"])
    expect("what a text has made", browser.run("return document.querySelector('img')"), None)
    for name in ("client.ipAddress", "sourceIPAddress", "AuditData.ClientIP", "IP", "eventTime", "outcome"):
        judge.write("results-field", name + ENTER)
    browser.chromium("Emulation.setEmulatedMedia", media="print")
    browser.chromium("Emulation.setDeviceMetricsOverride", width=718, height=1000, deviceScaleFactor=1, mobile=False)
    right = browser.run("return document.querySelector('#results table').getBoundingClientRect().right - innerWidth")
    expect("the table is wider than a sheet", right > 0, False)
    browser.chromium("Emulation.setEmulatedMedia", media="")
    browser.chromium("Emulation.clearDeviceMetricsOverride")

    for results, printed_rows, says in ((250, 250, "All 250."), (5000, 3000, "Only the first 3,000 of 5,000 are printed.")):
        many = ledger.directory / f"{results}.evidence"
        append(page, [(f"many/{results}", str(number)) for number in range(results)])
        ledger.run("query", f"many/{results}", f"--out={many}")
        judge.choose("receipt", many)
        judge.expect("many results", "valid", [f"Rows 1 to 100 of {results:,}"])
        browser.run("dispatchEvent(new Event('beforeprint'))")
        expect("the printed rows", len(rows()) - 1, printed_rows)
        judge.expect("the printed count", "valid", [says])
        browser.run("dispatchEvent(new Event('afterprint'))")
    judge.choose("receipt", wanted)
    judge.expect("a CSV file", "unreadable", ["This is a CSV table"])
    expect("the page's connections", [url for url in browser.requests() if not url.startswith(("file:", "data:", "blob:"))], [])
    print(f"timeline: verify.html shows 17 results as a table on {pages} printed page(s); a row opens; search and columns work")


def rotation(ledger: Ledger) -> None:
    page = ledger.page
    ledger.run("prove", "odd/list", "--out=before.tlog-proof")
    page.open("#/ledger")
    page.shows("Consistent with what this browser saw")
    page.browser.open("about:blank")
    ledger.run("cluster", "rotate-key")
    append(page, [("odd/later", "{}")])
    for hides_rotation, says in (
        ("true", "is not signed by the key that is trusted here"),
        ("false", "Consistent with what this browser saw"),
    ):
        script = page.browser.chromium("Page.addScriptToEvaluateOnNewDocument", source=WITHOUT_OLD_SIGNATURE % hides_rotation)
        page.open("#/ledger")
        page.shows(says)
        page.browser.chromium("Page.removeScriptToEvaluateOnNewDocument", identifier=script["identifier"])
    expect(
        "the trusted key",
        page.browser.run("return document.querySelector('.command code').textContent"),
        ledger.run("vkey").strip(),
    )
    page.browser.type(".drop input", str(ledger.directory / "before.tlog-proof"))
    page.verdict("good")
    print("timeline: a browser follows a missed rotation, and still verifies older files; any other key raises the alarm")


def customer(ledger: Ledger) -> None:
    page, key = ledger.page, Ed25519PrivateKey.generate()

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    def link(search: str = "", signer: Ed25519PrivateKey = key, life_s: int = 600, **more: str) -> str:
        now = int(time.time())
        claims = {"iss": "https://app.example.com", "aud": "audit", "sub": "u", "org_id": "c1", "iat": now, "exp": now + life_s}
        claims |= {"scribe_title": f"Shop {HOSTILE}", "scribe_return": "https://app.example.com/settings"} | more
        signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
        return f"#token={signed}.{encoded(signer.sign(signed.encode()))}{search}"

    def header() -> list[str | None]:
        script = "return [document.querySelector('.brand b').textContent, document.querySelector('.back')?.href ?? null]"
        return list(page.browser.run(script))

    append(page, [(f"t/{name}/events", json.dumps({"user": user})) for name in ("c1", "c2") for user in ("ann", "bob")])
    public = {"kty": "OKP", "crv": "Ed25519", "x": encoded(key.public_key().public_bytes_raw())}
    (ledger.directory / "keys.json").write_text(json.dumps({"keys": [public]}))
    (ledger.directory / "access.toml").write_text(ACCESS)
    ledger.run("access", "apply", "access.toml")
    page.open(link("&filter=user%3Aann&column=user"))
    headline(page, "1 event matches")
    expect("the header", header(), [f"Shop {HOSTILE}", "https://app.example.com/settings"])
    expect("the address", in_address(page), {"filter": ["user:ann"], "column": ["user"]})
    page.browser.messages("browser")
    in_all_looks(page, "timeline-customer")
    # The customer may not list this erasure, and must still lose its values.
    ledger.run("erase", "--prefix=t/", "--yes")
    headline(page, "No event matches")
    page.browser.run("sessionStorage['scribe-token'] += 'A'")
    page.shows("Back to app.example.com")
    page.open(link("&prefix=t%2Fc2%2F", scribe_return="javascript:alert(1)"))
    page.shows("This token may not read t/c2/")
    expect("a way back that is not HTTPS", header()[1], None)
    page.open(link(signer=Ed25519PrivateKey.generate()))
    page.shows("This link does not open the log")
    expect("the header of a forged token", header(), ["Scribe Ledger", None])
    print(
        "timeline: a customer's link keeps its search, title and way back; a forged one shows none; other prefixes are refused"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--page", type=Path, required=True)
    parser.add_argument("--axe", type=Path)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=Path)
    arguments = parser.parse_args()
    scribe, axe = str(arguments.scribe.resolve()), arguments.axe and arguments.axe.read_text()
    with tempfile.TemporaryDirectory() as name, Browser(arguments.chromium, arguments.chromedriver) as browser:
        ledger = Ledger(Page(browser, free_port(), axe, arguments.screenshots), scribe, Path(name))
        with node(scribe, ledger.directory, ledger.page.port):
            try:
                file = one_timeline(ledger)
                clicks_leave_no_doubt(ledger)
                surroundings(ledger)
                auditor(ledger, file, arguments.page)
                rotation(ledger)
                customer(ledger)
            except RuntimeError:
                print(browser.run("return location.href + '\\n' + document.body.innerText"), browser.messages("browser"))
                raise


if __name__ == "__main__":
    main()
