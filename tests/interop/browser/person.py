#!/usr/bin/env python3
"""Ask for one person's quarter in the console and in verify.html, in a real Chromium: coverage, names, gaps and zones.

    person.py SCRIBE --page FILE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR]

`--page` is verify.html. Prints a line for each check; exit 1 at the first that fails.
"""

import argparse
import base64
import json
import tempfile
import urllib.parse
from datetime import date, timedelta
from pathlib import Path

import check
from console import HOSTILE, LYING, Page, ask, cells, node
from rig import free_port
from search import (
    address,
    after,
    append,
    expect,
    headline,
    in_address,
    in_all_looks,
    query,
    search_box,
    shown_command,
    signed_result,
    submit,
)
from timeline import Ledger, accessible
from webdriver import Browser

NOOR, NAMESAKE = "noor@birch.example", f"{HOSTILE}\u202e/noor"
FILTER = f"@who:({NOOR} OR noor)"
QUARTER = {"prefix": "audit/", "described": "true", "from": "2026-07-01", "until": "2026-10-01"}
DAYS = [date(2026, 7, 1) + timedelta(days=number) for number in range(92)]
UTC = {"name": "UTC", "offsets": [[0, 0]]}
DESCRIPTIONS = [
    {"keys": "audit/auth", "text": True, "format": "%Y-%m-%dT%H:%M:%S%z"},
    {"keys": "audit/aws", "time": "at", "who": ["arn"], "what": ["action"], "session": ["key"], "opens_session": ["issued"]},
    {"keys": "audit/okta", "time": "at", "who": ["actor"], "what": ["action"], "object": ["app"], "zone": UTC},
    {"keys": "audit/vpn", "time": "at", "who": ["actor"], "what": ["action"], "zone": UTC},
]
# Each row has the log, its results, its events, what a screen reader says of its strip, and its longest silence.
COVERAGE = [
    ["audit/vpn", "0", "0", "Events in 0 of 92 days", "No events"],
    ["audit/okta", "86", "89", "Events in 85 of 92 days", "7 days 2026-08-10 to 2026-08-16"],
    ["audit/auth", "45", "90", "Events in 90 of 92 days", "2 days 2026-09-29 to 2026-09-30"],
    ["audit/aws", "6", "98", "Events in 92 of 92 days", "none"],
]
NAMES = {
    "How the name matched": [
        "As the whole name 85",
        "As an actor’s last part 3",
        "In a session that it opened 4",
        "As a word in a line of text 45",
    ],
    "Actors": [f"{NOOR} 85", f"arn:aws:sts::123456789012:assumed-role/Ops/{NOOR} 2", f"{HOSTILE}\\u{{202e}}/noor 1"],
    "3 other events with the name": ["target.id in audit/okta 3"],
}
LOG_ROWS = """return [...document.querySelectorAll('.logs tbody tr')].map((row) => [...row.cells].map((cell) =>
    cell.querySelector('svg')?.getAttribute('aria-label') ?? cell.textContent))"""
NAME_LISTS = """return Object.fromEntries([...document.querySelectorAll('.names > div')].map((list) =>
    [list.querySelector('h3').textContent, [...list.querySelectorAll('li')].map((item) => item.textContent)]))"""
# The days that the strip of a row paints.
PAINTED = """const strip = document.querySelectorAll('.logs tbody svg')[arguments[0]], path = strip.querySelector(arguments[1]);
    return Array.from({ length: strip.viewBox.baseVal.width }, (_, at) => at)
        .filter((at) => path.isPointInFill({ x: at + .5, y: .5 }))"""
WITH_SUMMARY = "async (answer) => (page => Response.json({ ...page, summary: %s }))(await answer.json())"
# Cuts the search into pages of ten results, and lists its requests. The third page is served only to a stale read.
SHORT_PAGES = """const honest = window.fetch;
window.sent = [];
window.fetch = (url, options) => {
  if (!url.searchParams.has("chart")) return honest(url, options);
  const isStale = url.searchParams.get("consistency") === "stale";
  if (window.sent.length === 2 && !isStale) return Response.json({ code: "unavailable" }, { status: 503 });
  window.sent.push(`${options.method ?? "GET"}${isStale ? " stale" : ""}`);
  url.searchParams.set("limit", 10);
  return honest(url, options);
};"""
COLLECTING = """(answer) => ((window.asked = (window.asked ?? 0) + 1) > 6 ? answer
    : Response.json({ code: "overloaded" }, { status: 429 }))"""


def load_quarter(ledger: Ledger) -> None:
    def event(log: str, day: date, action: str, **fields: object) -> tuple[str, str]:
        return f"audit/{log}", json.dumps({"at": f"{day}T09:00:00Z", "action": action, **fields})

    def line(number: int, day: date) -> tuple[str, str]:
        user, ip = ("noor", "203.0.113.7") if number % 2 else ("noortje", "203.0.113.70")
        return "audit/auth", f"{day}T10:00:00+00:00 db1 sshd[812]: Accepted publickey for {user} from {ip} port 50122 ssh2"

    role = "arn:aws:sts::123456789012:assumed-role"
    rows = [event("aws", day, "ListBuckets", arn=f"{role}/Ops/piet") for day in DAYS]
    for number, day in enumerate(DAYS[3:5]):
        rows.append(event("aws", day, "AssumeRole", arn=f"{role}/Ops/{NOOR}", issued=f"ASIA{number}"))
        rows += [event("aws", day, "DeleteTrail", arn=f"{role}/Admin/cli", key=f"ASIA{number}")] * 2
    rows += [event("okta", day, "session.start", actor=NOOR, app="Mail") for day in DAYS[:40] + DAYS[47:]]
    rows += [event("okta", day, "mfa.reset", actor="piet", app="Admin", target={"id": NOOR}) for day in DAYS[:3]]
    rows += [event("okta", DAYS[0], "session.start", actor=NAMESAKE, app="Mail")]
    rows += [event("vpn", date(2026, 6, 1), "connect", actor="piet")]
    append(ledger.page, rows + [line(number, day) for number, day in enumerate(DAYS[:90])])
    append(ledger.page, [("scribe/descriptions", json.dumps(DESCRIPTIONS))])


def expect_quarter(page: Page) -> None:
    """The console and verify.html show the same."""
    browser, openers = page.browser, sorted(entry["index"] for entry in query(page, prefix="audit/aws", filter="issued:*"))
    browser.wait("document.querySelector('.names')")
    expect("the logs", browser.run(LOG_ROWS), COVERAGE)
    expect("the painted days", browser.run(PAINTED, 1, ".active"), [*range(40), *range(47, 92)])
    expect("the outlined days", browser.run(PAINTED, 1, ".silent"), list(range(40, 47)))
    lists = browser.run(NAME_LISTS)
    expect("the sessions", lists.pop("2 sessions"), [f"ASIA{at} entry {index}" for at, index in enumerate(openers)])
    expect("the names", lists, NAMES)
    made = browser.run("return /\\u202e/.test(document.querySelector('main').innerText) || document.querySelector('img')")
    expect("what a name has made", made, None)


def inconclusive(page: Page) -> str | None:
    page.browser.wait("document.querySelector('.sign') && !document.querySelector('.ask progress')")
    said: str | None = page.browser.run("return document.querySelector('#inconclusive')?.innerText.split(': ')[1]")
    return said


def in_console(ledger: Ledger) -> tuple[Path, Path]:
    page = ledger.page
    page.open(address(filter=FILTER, **QUARTER))
    headline(page, "137 events match")
    expect_quarter(page)
    page.shows("audit/vpn has no events in this period.")
    expect("the reasons", inconclusive(page), None)
    page.browser.run("for (const summary of document.querySelectorAll('.basis summary')) summary.click()")
    page.browser.run("document.querySelector('.basis:not([open]) summary').click()")
    in_all_looks(page, "person")
    whole = signed_result(page, ledger.scribe, ledger.directory, "137 results", "No others")
    contents = "the count of 137 results and no events"
    counts = signed_result(page, ledger.scribe, ledger.directory, contents, "137", "Counts only")
    expect("the events in a file of counts", '"entry"' in counts.read_text(), False)

    for link in (".names li a[href*=filter]", ".names p a"):
        after(page, "document.querySelector(arguments[0]).click()", link)
        headline(page, "3 events match")
        expect("the other events", {row[3] for row in cells(page, ".results tbody tr")}, {"mfa.reset"})
        after(page, "history.back()")
    print("person: the console shows each log's days, how the name matched and the other events; it saves events or counts")
    return whole, counts


def lines_and_words(ledger: Ledger) -> None:
    page = ledger.page
    page.open(address(filter="203.0.113.7", **QUARTER))
    headline(page, "90 events match")
    page.shows("only inside a longer word, such as “203.0.113.70”")
    after(page, "[...document.querySelectorAll('.note a')].at(-1).click()")
    headline(page, "45 events match")
    submit(page, filter="sshd 203.0.113.7")
    expect("a typed address", search_box(page), "sshd ~203.0.113.7")
    headline(page, "45 events match")
    submit(page, filter="@who:noortje")
    who, line = cells(page, ".results tbody tr")[0][2:4]
    expect("the name in a line", who, "noortje")
    expect("a line", line.partition(": ")[2], "Accepted publickey for noortje from 203.0.113.70 port 50122 ssh2")
    page.click(".unfold")
    page.browser.wait("document.querySelector('.unfolded .text-line')")
    in_all_looks(page, "person-lines")
    after(page, "document.querySelector('.unfolded .text-line button').click()")
    expect("a clicked address", search_box(page), "@who:noortje ~203.0.113.70")
    submit(page, filter='@who:noortje ~(203.0.113.70 OR "sshd[812]" OR ssh)')
    marked = page.browser.run("return [...document.querySelectorAll('tr:first-child mark')].map((mark) => mark.textContent)")
    expect("the highlighted words", marked, ["sshd[812]", "noortje", "203.0.113.70"])
    print("person: a typed or clicked address is a whole word; a text log shows its lines")


def only_the_node_decides(ledger: Ledger) -> None:
    page = ledger.page
    newer = [{"code": "later", "text": "too soon"}, {"code": "constructor", "text": "<b>newer</b>\u202e"}]
    for reasons, filter, says in (
        (newer, "@who:piet", "too soon; <b>newer</b>\\u{202e}. End the period now"),
        ([], "misspelled:x", None),
    ):
        page.open(address(**QUARTER))
        inconclusive(page)
        page.browser.run(LYING % (WITH_SUMMARY % f"{{ ...page.summary, reasons: {json.dumps(reasons)} }}"), "/v1/query")
        submit(page, filter=filter)
        expect(f"the note for {reasons}", inconclusive(page), says)
    # A node that is too old, and one that has not received the carry.
    for summary in ("undefined", "{ ...page.summary, partial: true }"):
        page.browser.run(LYING % (WITH_SUMMARY % summary), "cursor=")
        submit(page, filter=FILTER)
        page.shows("has no summary of all pages so far")
        expect("the count's mark", page.browser.run("return document.querySelector('.found .tag')?.textContent"), "partial")
    page.open(address(**QUARTER))
    inconclusive(page)
    page.browser.run(LYING % COLLECTING, "/v1/query")
    submit(page, filter=FILTER)
    headline(page, "137 events match")
    print("person: the console shows the node's reasons and no others, and waits while the node collects sessions")


def with_gaps(ledger: Ledger) -> Path:
    page = ledger.page
    logs = ("audit/okta", "audit/aws")
    gap = {"version": 1, "splitting": "lines", "kind": "cut"}
    append(page, [("sources/web1/gaps", json.dumps(gap | {"stream": log})) for log in logs])
    append(page, [(log, '{"at":"2026-07-02T00:00:00Z","action":"renamed"}') for log in logs])
    page.open(address(filter=FILTER, **QUARTER))
    says = (
        "2 events without “@who” in audit/aws, audit/okta might also match; "
        "a source has recorded 2 gaps in audit/aws, audit/okta, so events may be missing."
    )
    expect("the reasons", inconclusive(page), says)
    expect("the first logs", [row[0] for row in page.browser.run(LOG_ROWS)[1:3]], [f"{log} 1 recorded gap" for log in logs])
    return signed_result(page, ledger.scribe, ledger.directory, "137 results", "Inconclusive")


def short_pages(ledger: Ledger) -> None:
    """A search in many pages shows what the node says in the summary of a single page."""
    page, browser = ledger.page, ledger.page.browser
    asked = urllib.parse.urlencode(QUARTER | {"filter": FILTER, "limit": "0"})
    whole = json.loads(ask(page.port, "GET", f"/v1/query?{asked}")[1])
    summary, names = whole["summary"], whole["summary"]["names"]
    expect("the node's next page, and its number of reasons", (whole["next"], len(summary["reasons"])), (None, 2))
    page.open(address(**QUARTER))
    inconclusive(page)
    browser.run(SHORT_PAGES)
    submit(page, filter=FILTER)
    headline(page, f"{summary['counts']['results']} events match")
    sent = browser.run("return window.sent")
    expect("the first methods", [request.split()[0] for request in sent[:10]], ["GET"] + ["POST"] * 9)
    expect("the request without a majority", sent[2], "POST stale")
    expect("the reasons", inconclusive(page), "; ".join(reason["text"] for reason in summary["reasons"]) + ".")

    rows = {row[0].split()[0]: row[1:] for row in browser.run(LOG_ROWS)}
    expect("the logs", sorted(rows), [log["keys"] for log in summary["coverage"]["logs"]])
    for log in summary["coverage"]["logs"]:
        days = f"Events in {sum(length for _, length in log['runs'])} of {summary['coverage']['period'][1]} days"
        silence = "none" if log["events"] else "No events"
        if log["events"] and "silence" in log:
            first, length = date(1970, 1, 1) + timedelta(days=log["silence"][0]), log["silence"][1]
            silence = f"{length} days {first} to {first + timedelta(days=length - 1)}"
        expect(f"the row of {log['keys']}", rows[log["keys"]], [str(log["results"]), str(log["events"]), days, silence])

    lists = browser.run(NAME_LISTS)
    ways = [int(item.split()[-1]) for item in lists["How the name matched"]]
    expect("how the name matched", ways, [names[way] for way in ("whole", "last_part", "session", "text")])
    actors = {f"{actor['value']} {actor['count']}".replace("\u202e", "\\u{202e}") for actor in names["actors"]}
    expect("the actors", set(lists["Actors"]), actors)
    mentions = [f"{mention['field']} in {mention['keys']} {mention['count']}" for mention in names["mentions"]]
    expect("the other events", lists["3 other events with the name"], mentions)
    print(f"person: {len(sent)} pages, one of them without a majority, show the node's summary of a single page")


def many_actors(ledger: Ledger) -> None:
    """The first page has the last 50 events, so some actors are on two pages."""
    page, actors = ledger.page, [f"team{number:03}/sam" for number in range(120)]
    append(page, [("audit/okta", json.dumps({"at": "2026-07-02", "actor": actor})) for actor in actors + actors[90:110]])
    page.open(address(filter="@who:sam", **QUARTER))
    page.shows("over 100 actors")
    wanted = [f"{actor} 2" for actor in actors[90:100]] + [f"{actor} 1" for actor in actors[:90]]
    expect("the actors", page.browser.run(NAME_LISTS)["Actors"], wanted)
    page.shows("Only the first 100 are listed.")
    print("person: of the actors of several pages, the first 100 are listed")


def zones(ledger: Ledger) -> None:
    page = ledger.page
    append(page, [("plain/a", json.dumps({"at": at})) for at in ("2026-07-01 01:00:00", "2026-07-15 12:00:00")])
    page.open(address(prefix="plain/", time="at", **{"from": "2026-07-01", "until": "2026-08-01"}))
    expect("the reasons without a zone", inconclusive(page), "undecided versions might also match.")
    page.shows("Some times have no zone.")
    submit(page, zone="Europe/Berlin")
    expect("the times in Berlin", [row[0] for row in cells(page, ".results tbody tr")], ["2026-07-15 10:00:00 UTC"])
    signed_result(page, ledger.scribe, ledger.directory, "1 result", "No others")
    expect("the command has the zone", "--zone Europe/Berlin" in shown_command(page), True)
    in_all_looks(page, "person-zone")
    submit(page, zone="-05:00")
    signed_result(page, ledger.scribe, ledger.directory, "2 results", "No others")
    submit(page, zone="Europe/Atlantis")
    page.browser.wait("document.querySelector('[role=alert]')?.innerText.includes('Europe/Atlantis')")
    submit(page, time="")
    expect("a zone without a time field", in_address(page).get("zone"), None)
    page.browser.messages("browser")  # the node has refused the unknown zone
    print("person: a zone decides times near the edge of a period, and is in the file and in the command")


def many_logs(ledger: Ledger) -> tuple[Path, list[list[str]]]:
    """Events on more than 100,000 days of all logs together, so that the calendars have months."""
    page, weeks = ledger.page, [date(2024, 1, 3) + timedelta(weeks=number) for number in range(104)]
    logs = [f"shops/{number:03}" for number in range(1000)]
    for week in weeks:
        silent = {"shops/500"} | ({"shops/777"} if date(2024, 5, 1) <= week < date(2024, 8, 1) else set())
        append(page, [(log, f'{{"at":"{week}T12:00:00Z"}}') for log in logs if log not in silent])
    append(page, [("scribe/descriptions", json.dumps([{"keys": log, "time": "at"} for log in logs]))])
    page.open(address(prefix="shops/", described="true", **{"from": "2024-01-01", "until": "2026-01-01"}))
    page.browser.wait("document.querySelector('.logs')", 300)
    rows = page.browser.run(LOG_ROWS)
    wanted = [
        ["shops/500", "0", "0", "Events in 0 of 24 months", "No events"],
        ["shops/777", "90", "90", "Events in 21 of 24 months", "3 months 2024-05 to 2024-07"],
        ["shops/000", "104", "104", "Events in 24 of 24 months", "no whole month"],
    ]
    expect("the first of the logs, and their number", (rows[:3], len(rows)), (wanted, 1000))
    in_all_looks(page, "person-months")
    contents = "the count of 103,882 results and no events"
    file = signed_result(page, ledger.scribe, ledger.directory, contents, "103,882", "Counts only")
    print("person: of 1,000 logs, the silent ones come first, and the strips have months")
    return file, rows


def auditor(ledger: Ledger, verify_html: Path, files: dict[str, Path], rows_of_many: list[list[str]]) -> None:
    page, browser = ledger.page, ledger.page.browser
    judge = check.Page(browser, verify_html)
    judge.open()
    judge.paste("trust", ledger.run("vkey"))
    judge.choose("receipt", files["whole"])
    judge.expect("the quarter", "valid", ["137 results, and no others", "1 log has no events", "publickey for noor from"])
    expect_quarter(page)
    accessible(browser, page.axe, page.screenshots, "person-auditor")
    judge.choose("receipt", files["counts"])
    judge.expect("the counts", "valid", ["137 results, and no others", "the file has only counts"])
    expect_quarter(page)
    expect("a table without events", browser.run("return document.getElementById('results').hidden"), True)

    judge.choose("receipt", files["gaps"])
    judge.expect("gaps and roles", "open")
    accessible(browser, page.axe, page.screenshots, "person-auditor-gaps")
    tick = "[...document.querySelectorAll('label')].find((label) => label.textContent.trim() === arguments[0]).click()"
    for label, verdict in (
        ("Accept 1 gap in audit/okta", "open"),
        ("Accept 1 event without “@who” in audit/okta", "open"),
        ("Accept 1 event without “@who” in audit/aws", "open"),
        ("Accept 1 gap in audit/aws", "valid"),
        ("Accept 1 event without “@who” in audit/aws", "open"),
        ("Accept 2 events without “@who” in all logs", "valid"),
        ("Accept 1 gap in audit/okta", "open"),
        ("Accept 2 gaps in all the searched keys", "valid"),
    ):
        browser.run(tick, label)
        judge.expect(f"a click on {label}", verdict)
    judge.expect("what was accepted", "valid", ["apart from what you accepted"])
    if page.screenshots:
        printed = browser.chromium("Page.printToPDF", paperWidth=8.27, paperHeight=11.69)["data"]
        (page.screenshots / "person-auditor.pdf").write_bytes(base64.b64decode(printed))
    judge.choose("receipt", files["many"])
    judge.expect("1,000 logs", "valid")
    expect("the 1,000 logs equal the console's", browser.run(LOG_ROWS) == rows_of_many, True)
    accessible(browser, None, page.screenshots, "person-auditor-months")
    browser.chromium("Emulation.setEmulatedMedia", media="print")
    hidden = browser.run("const box = document.querySelector('.logs'); return box.scrollHeight - box.clientHeight")
    expect("the pixels of the logs that are not printed", hidden, 0)
    browser.chromium("Emulation.setEmulatedMedia", media="")
    judge.choose("receipt", files["gaps"])
    judge.expect("the same file again, without its ticks", "open")
    print("person: verify.html shows the same, also from counts alone; a role and a gap are accepted for one log")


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
                load_quarter(ledger)
                whole, counts = in_console(ledger)
                lines_and_words(ledger)
                only_the_node_decides(ledger)
                gaps = with_gaps(ledger)
                short_pages(ledger)
                many_actors(ledger)
                zones(ledger)
                many, rows = many_logs(ledger)
                auditor(ledger, arguments.page, {"whole": whole, "counts": counts, "gaps": gaps, "many": many}, rows)
            except RuntimeError:
                print(browser.run("return location.href + '\\n' + document.body.innerText.slice(0, 5000)"))
                raise


if __name__ == "__main__":
    main()
