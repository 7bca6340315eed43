#!/usr/bin/env python3
"""Search with the console in a real Chromium, from `scribe demo` to a signed result that `scribe verify` accepts.

    search.py SCRIBE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR]
    search.py SCRIBE --picture FILE

Prints a line for each check; exit 1 at the first that fails. `--picture` checks nothing: it saves a
picture of the search page on the demo's data, in the font Inter if that is installed.
"""

import argparse
import base64
import collections
import contextlib
import json
import math
import os
import shlex
import struct
import subprocess
import tempfile
import time
import urllib.parse
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from console import ENTER, HOSTILE, LYING, Page, ask, cells, fail, fill, node
from rig import LocalCluster, free_port
from webdriver import Browser

MARCH = {"from": "2026-03-01", "until": "2026-04-01"}
PICTURE_WIDTH, PICTURE_HEIGHT, PICTURE_BYTES_MAX = 1280, 1120, 150_000
# What a shell, an address or a page would change, if it were not quoted.
ODD = f"-it's $(touch owned) `x` \"&a=b#\" {HOSTILE}\n\u202e\x15"

# Changes of the node's responses, for `LYING`.
LINE_REMOVED = """async (answer) => new Response((await answer.text()).replace(/^\\{"entry".*\\n/m, ""), answer)"""
REPLACED = "async (answer) => new Response((await answer.text()).replace(%s), answer)"
BUSY_ONCE = "(answer) => (window.asked = (window.asked ?? 0) + 1) > 1 ? answer : Response.json({}, { status: 429 })"
HELD = "(answer) => new Promise((done) => { window.release = () => done(answer); })"


# A query whose pages never end. Each one waits until the test lets it through, unless `window.flows`.
# Its carry is the number of events so far.
ENDLESS = """const honest = window.fetch;
Object.assign(window, { pages: 0, signals: [], flows: true });
window.fetch = async (url, options) => {
  if (!url.pathname.endsWith("/v1/query")) return honest(url, options);
  window.signals.push(options.signal);
  const isLater = url.searchParams.has("cursor");
  if (isLater && !window.flows) await new Promise((done) => { window.release = done; });
  url.searchParams.delete("cursor");
  const page = await (await honest(url, { signal: options.signal })).json(), events = Number(options.body ?? 0) + 50000;
  window.pages += 1;
  return Response.json({ ...page, next: "more", carry: String(events), progress: { done: window.pages, total: 100 },
    summary: { ...page.summary, partial: true, counts: { ...page.summary.counts, results: events, events } } });
};"""
# Three pages of 6,000 values. `steady` is among the commonest of none of them, but leads their sum.
MANY_VALUES = """async (answer) => Response.json({ ...window.firstPage ??= await answer.json(), carry: "more",
  next: (window.valuePages = (window.valuePages ?? 0) + 1) < 3 ? "more" : null, groups: { without: 0,
    values: [...Array.from({ length: 6000 }, () => ({ value: crypto.randomUUID(), count: 2 })),
      { value: "steady", count: 1 }] } })"""
ENDLESS_VALUES = """async (answer) => Response.json({ ...window.firstPage, next: "more", carry: "more", groups: { without: 0,
  values: Array.from({ length: 6000 }, () => ({ value: crypto.randomUUID().padEnd(4096, "x"), count: 1 })) } })"""
ARROW_RIGHT, ARROW_DOWN = "\ue014", "\ue015"
# Each must find itself and nothing else, as a text and as a name.
TEXTS = ["a*", "ab", "Ab", "a b", " a  b ", 'say "x" \\', "", "null", "OR", "-x", "(x)", "a:b=c", "Zoë 名前",
         "\u202eevil\U000e0041", HOSTILE]


@contextlib.contextmanager
def demo(scribe: str) -> Iterator[dict[str, str]]:
    command = [scribe, "demo", "--output", "json", "--http-addr", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        try:
            line = running.stdout.readline() if running.stdout else ""
            if not line:
                fail("scribe demo printed nothing")
            told = json.loads(line)
            yield told
        finally:
            running.terminate()


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        fail(f"{what} must be {wanted!r}, found {found!r}")


def address(**query: str) -> str:
    return f"#/search?{urllib.parse.urlencode(query)}"


def in_address(page: Page) -> dict[str, list[str]]:
    return urllib.parse.parse_qs(page.browser.run("return location.hash").partition("?")[2])


def query(page: Page, **asked: str) -> list[Any]:
    """All results, by the API."""
    found: list[Any] = []
    while True:
        answer, text = ask(page.port, "GET", f"/v1/query?{urllib.parse.urlencode(asked)}")
        expect(f"the status of a query ({text[:300]})", answer.status, 200)
        body = json.loads(text)
        found += body["entries"]
        if not body["next"]:
            return found
        asked["cursor"] = body["next"]


def headline(page: Page, wanted: str) -> None:
    page.browser.wait(f"document.querySelector('.found h2')?.innerText.trim() === {json.dumps(wanted)}")


def search_box(page: Page) -> str:
    return str(page.browser.run("return document.querySelector('[name=filter]').value"))


def after(page: Page, script: str, *arguments: object) -> None:
    """Runs a script that leads to another search, and waits for its end."""
    before = page.browser.run("return history.state?.search")
    page.browser.run(script, *arguments)
    page.browser.wait(f"history.state?.search && history.state.search !== {json.dumps(before)}")
    page.browser.run_async("setTimeout(arguments[0])")  # the page is drawn by a timer
    page.browser.wait("!document.querySelector('.ask progress')")


def submit(page: Page, **fields: str) -> None:
    after(page, """const form = document.querySelector('form.ask');
        for (const [name, text] of Object.entries(arguments[0])) form.elements[name].value = text;
        form.requestSubmit();""", fields)


def counted(page: Page) -> dict[str, int]:
    page.browser.wait("document.querySelector('.values li') && !document.querySelector('.values .tag')")
    lines = page.browser.run("""return [...document.querySelectorAll('.values li')]
        .map((line) => [...line.children].map((part) => part.textContent))""")
    return {text: int(number.replace(",", "")) for text, number, *_ in lines}


def in_all_looks(page: Page, name: str) -> None:
    for theme, width in (("light", 1280), ("dark", 1280), ("light", 390)):
        page.browser.chromium("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
        page.browser.chromium("Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=False)
        if page.browser.run("return document.documentElement.scrollWidth > innerWidth"):
            fail(f"the search page is wider than {width} pixels")
        only = {("dark", 1280): ["color-contrast"], ("light", 390): ["target-size", "scrollable-region-focusable"]}
        page.check(f"{name}-{theme}-{width}", rules={"runOnly": only[theme, width]} if (theme, width) in only else None)
    page.browser.chromium("Emulation.clearDeviceMetricsOverride")


def entries(page: Page) -> list[int]:
    return [int(row[-1].replace(",", "")) for row in cells(page, ".results tbody tr:not(.unfolded)")]


def downloads(page: Page, directory: Path) -> Path:
    """A new directory, into which the browser saves from now on."""
    place = Path(tempfile.mkdtemp(dir=directory))
    page.browser.chromium("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(place))
    return place


def saved(place: Path, pattern: str) -> Path:
    deadline = time.monotonic() + 60
    while not (files := list(place.glob(pattern))) or list(place.glob("*.crdownload")):
        if time.monotonic() > deadline:
            fail(f"the page gave only {list(place.iterdir())}")
        time.sleep(0.05)
    return files[0]


def signed_result(page: Page, scribe: str, directory: Path, contents: str, prints: str, button: str = "") -> Path:
    place = downloads(page, directory)
    page.button(button or "Download signed result")
    page.browser.wait("document.querySelector('.saving .command, [role=alert]')")
    expect("a verdict", page.browser.run("return document.querySelector('[role=alert], [data-kind=good]')?.innerText"), None)
    page.shows(f".evidence with {contents},")
    for name in {"policy.txt", "descriptions.json"} & set(shown_command(page).split()):
        page.button(f"Save {name}")
        saved(place, name)
    return run_command(page, scribe, place, prints)


def shown_command(page: Page) -> str:
    return str(page.browser.run("return document.querySelector('.command code').textContent"))


def same_csv(page: Page, scribe: str, directory: Path, *arguments: str) -> str:
    """Downloads the table, which must be that of `scribe query` with these arguments."""
    place = downloads(page, directory)
    page.button("Download CSV")
    table = saved(place, "*.csv").read_bytes()
    command = [scribe, "query", *arguments, "--csv", "wanted", "--server", f"http://127.0.0.1:{page.port}"]
    subprocess.run(command, cwd=place, check=True, capture_output=True)
    of_command = (place / "wanted").read_bytes()
    for found, wanted in zip(table.split(b"\n"), of_command.split(b"\n"), strict=True):
        expect("a line of the table", found, wanted)
    return table.decode()


def run_command(page: Page, scribe: str, place: Path, prints: str) -> Path:
    """Gives the command that the page shows to a shell, and returns the file that it has verified."""
    file = saved(place, "*.evidence")
    files = {file, *place.glob("policy.txt"), *place.glob("descriptions.json")}
    command = shown_command(page)
    script = f'scribe() {{ "$SCRIBE" "$@"; }}; {command}'
    variables = os.environ | {"SCRIBE": scribe}
    done = subprocess.run(["bash", "-c", script], cwd=place, env=variables, capture_output=True, text=True)
    said = done.stdout + done.stderr
    code = 4 if "Inconclusive" in said else 0
    if done.returncode != code or not command.isprintable() or set(place.iterdir()) != files or prints not in said:
        fail(f"{command!r}: {said}")
    return file


def from_newest_to_evidence(page: Page, scribe: str, told: dict[str, str], directory: Path) -> None:
    page.browser.open(told["console"])
    page.browser.wait("document.querySelector('.results')")
    everything = query(page, prefix=told["prefix"], limit="1000")
    events = [json.loads(entry["value"]) for entry in everything]
    page.open()
    page.browser.wait("location.hash.includes('described=true') && document.querySelector('.bars div:nth-child(80)')")
    page.open(address(prefix=told["prefix"], time="stageTimestamp"))
    headline(page, f"{len(events):,} events")
    expect("the first rows", entries(page), [entry["index"] for entry in everything[:50]])
    heads = cells(page, "thead tr")[0]
    expect("the first columns", heads[:3], ["Time", "user.username", "verb"])
    page.button("Show more")
    page.shows("The 100 that were appended last")
    page.browser.run("document.querySelector('.results tr:last-child a').click()")
    page.shows(f"Entry {everything[99]['index']:,}")
    page.browser.run("history.back()")
    page.shows("The 100 that were appended last")
    expect("the rows after a look at an entry", entries(page), [entry["index"] for entry in everything[:100]])

    user = events[1]["user"]["username"]
    page.browser.type(".results tbody .unfold", ARROW_DOWN + ARROW_RIGHT + ENTER)
    hers = [event for event in events if event["user"]["username"] == user]
    headline(page, f"{len(hers):,} events match")
    expect("the box", page.browser.run("return document.activeElement.value"), f'user.username="{user}"')
    page.button("verb")
    expect("the counts of a column", counted(page), collections.Counter(event["verb"] for event in hers))
    after(page, "document.querySelector('[aria-label=\"Leave out verb=get\"]').click()")
    page.button("Custom")
    page.browser.wait("document.querySelector('[name=from]')")
    submit(page, **MARCH)
    march = [event for event in hers if event["verb"] != "get" and event["stageTimestamp"].startswith("2026-03")]
    submit(page, time="")
    submit(page, time="stageTimestamp")
    page.click(".chooser [value=auditID]")
    page.open(page.browser.run("return location.hash"))
    headline(page, f"{len(march):,} events match")
    expect("the reloaded box", search_box(page), f'user.username="{user}" -verb=get')
    expect("the reloaded counts", counted(page), collections.Counter(event["verb"] for event in march))
    expect("the reloaded column", cells(page, "tbody tr")[0][cells(page, "thead tr")[0].index("auditID")], march[0]["auditID"])
    expect("what is green", page.browser.run("return document.querySelector('[data-kind=good]')"), None)
    signed_result(page, scribe, directory, f"{len(march):,} results", f"{len(march):,} events")
    expect("the command's question", shlex.split(shown_command(page))[5:],
           ["--prefix", told["prefix"], "--query", search_box(page), "--time", "stageTimestamp",
            "--from", MARCH["from"], "--until", MARCH["until"]])
    in_all_looks(page, "search")

    days = collections.Counter(event["stageTimestamp"][:10] for event in march)
    page.browser.run("document.querySelector('.bars').scrollIntoView({block: 'center'})")
    x, y = page.browser.run("""const height = (bar) => bar.getBoundingClientRect().height;
        const box = [...document.querySelectorAll('.bars i')].sort((a, b) => height(b) - height(a))[0].getBoundingClientRect();
        return [box.x + box.width / 2, box.y + box.height / 2]""")
    highest = page.browser.run("return document.querySelector('.chart .top').textContent")
    for kind in ("mousePressed", "mouseReleased"):
        page.browser.chromium("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)
    headline(page, f"{highest} events match")
    expect("the count of the highest bar", days[in_address(page)["from"][0]], int(highest))
    until = in_address(page)["until"][0]
    page.browser.run("window.oldChart = document.querySelector('.bars')")
    page.browser.type(".bars", ARROW_RIGHT + ENTER)
    page.browser.wait(f"new URLSearchParams(location.hash).get('until') !== '{until}'")
    page.browser.wait("!window.oldChart.isConnected && document.activeElement.matches('.bars, .empty a')")
    print(f"search: opens on the newest of {len(events):,} events; a cell, a count and a bar narrow it; the address keeps it; "
          "the page's command finds the same events in the signed result")


def append(page: Page, rows: list[tuple[str, str]]) -> None:
    lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in rows)
    _, text = ask(page.port, "POST", "/v1/entries?wait=published", lines)
    expect("the end of an upload", json.loads(text.splitlines()[-1]), {"done": True, "lines": len(rows), "failed": 0})


def own_words(page: Page) -> None:
    """Any text and any name becomes a term that finds exactly it."""
    page.open("#/search")
    page.shows("Nothing was written yet")
    append(page, [("odd/texts", json.dumps({"t": text})) for text in TEXTS])
    append(page, [("odd/texts", '{"t":10.50}'), ("odd/texts", '{"t":10.5}')])
    names = [text for text in TEXTS if text] + ["@key", "@meta.a", "@timestamp"]
    append(page, [("odd/names", json.dumps({name: [{"x": 1}] if name == "ab" else 1})) for name in names])
    for prefix, total, term in (("odd/texts", len(TEXTS) + 2, "td:nth-child(2) .term"),
                                ("odd/names", len(names), "+ .unfolded div:last-child .term")):
        page.open(address(prefix=prefix, column="t"))
        headline(page, f"{total} events")
        page.browser.run("for (const row of document.querySelectorAll('.unfold')) row.click()")
        page.browser.wait("document.querySelector('.unfolded')")
        page.check(f"search-{prefix[4:]}")
        made = page.browser.run("return /[\\u202e]/.test(document.body.textContent) || document.querySelector('img')")
        expect("what a text has made", made, None)
        indexes = entries(page)
        # The page reads its new address only after this script, so each click adds to an empty filter.
        filters = page.browser.run("""return [...document.querySelectorAll(arguments[0])].map((term) => {
            term.click();
            return new URLSearchParams(location.hash).get('filter');
        })""", f".results tbody tr:not(.unfolded) {term}")
        for index, asked in zip(indexes, filters, strict=True):
            found = [entry["index"] for entry in query(page, prefix=prefix, filter=asked)]
            expect(f"the results of {asked!a}", (found, asked.isprintable()), ([index], True))
        headline(page, "1 event matches")
    submit(page, prefix="odd/texts", filter="t=ab or t=Ab")
    after(page, "document.querySelector('tbody .term').dispatchEvent(new MouseEvent('click', {shiftKey: true}))")
    expect("a term beside OR", (search_box(page), len(entries(page))), ("(t=ab or t=Ab) -t=Ab", 1))
    print(f"search: a click on each of {len(TEXTS) + 2} odd texts and {len(names)} odd names finds its event, and no other")


def left_open(page: Page, scribe: str, directory: Path) -> None:
    now = int(time.time())
    append(page, [("log/a", json.dumps({"user": "ann", "at": at})) for at in (now - 60, now - 7200, now - 172800, "soon")])
    append(page, [("log/a", "no JSON"), ("log/gone", '{"user":"ann"}')])
    erase(page, "log/gone")
    page.open(address(prefix="log/", filter="user:ann"))
    headline(page, "4 events match")
    page.shows("2 more could match: 1 erased, 1 that the filter cannot read.")
    submit(page, time="at")
    for period, found in (("7 days", "3 events match"), ("24 hours", "2 events match"), ("Last hour", "1 event matches")):
        page.button(period)
        headline(page, found)
    expect("the period in the address", in_address(page)["from"], ["1h"])
    after(page, "document.querySelector('.undecided a').click()")
    headline(page, "3 undecided versions")
    expect("the reasons", [row[1] for row in cells(page, "tbody tr")], ["erased", "unreadable", "no readable time"])
    signed_result(page, scribe, directory, "3 undecided versions", "undecided")
    same_csv(page, scribe, directory, "log/", "user:ann", "--time=at", "--from=1h", "--undecided",
             "--column=user", "--column=at")
    page.check("search-undecided")
    page.browser.type("[name=filter]", " usr:ann" + ENTER)
    page.shows("No event of this period has “usr”.")
    expect("the caret", page.browser.run("return document.activeElement.selectionStart"), len("user:ann usr:ann"))
    submit(page, filter='user:"Zoë" user!=bob')
    marked = page.browser.run("return ['#mistake p', '#mistake mark'].map((part) => document.querySelector(part).textContent)")
    expect("the mistake", marked, ['user:"Zoë" user!=bob', "!"])
    page.shows("write -a:x")
    page.check("search-mistake", allowed=["400 (Bad Request)"])
    submit(page, prefix="log", filter="")
    page.shows("Nothing was written in log")
    page.go(address(prefix="log/a", count_by="user"))
    expect("the counts of all pages", counted(page), {"ann": 4})
    page.browser.run(LYING % MANY_VALUES, "count_by=")
    submit(page)
    page.shows("The first 100 of 18,001 values.")
    expect("the commonest value", next(iter(counted(page).items())), ("steady", 3))
    page.browser.run(LYING % ENDLESS_VALUES, "count_by=")
    submit(page)
    page.shows("This field has too many values to count")
    headline(page, "5 events")
    page.browser.messages("browser")  # the node has refused the invented cursor
    print("search: periods by a field; undecided versions are listed; a wrong name, prefix or filter is no clean zero")


def long_scan(page: Page) -> None:
    page.open(address(prefix="log/", filter="user:ann"))
    headline(page, "4 events match")
    page.browser.run(ENDLESS)
    submit(page, filter="")
    page.browser.wait("/^At least (50|100),000 events partial/.test(document.querySelector('.found h2').innerText)")
    page.check("search-partial")
    page.browser.run("Object.assign(window, {flows: false, pages: 0})")
    fill(page, filter="user:ann")
    headline(page, "At least 50,000 events match")
    page.browser.wait("window.release")
    page.browser.run("window.release()")
    headline(page, "At least 100,000 events match")
    page.button("Stop")
    headline(page, "At least 100,000 events match partial")
    page.shows("The counts cover the newest 2 % of the ledger")
    page.button("Continue")
    page.browser.wait("!window.signals.at(-1).aborted")
    running = page.browser.run("return window.signals.length - 1")
    fill(page, filter="usr:bob")
    page.shows("No event read so far has “usr”.")
    expect("whether a new search cancels the old one", page.browser.run(f"return window.signals[{running}].aborted"), True)
    print("search: without a question the counts pause; a search fills page by page, stops, continues and is cancelled")


def odd_text(page: Page, scribe: str, directory: Path) -> None:
    """Text that could be taken for code, two spellings of a name, and the entries of an index."""
    append(page, [(f"app/{number % 3}", '{"user":"ann"}') for number in range(1100)])
    append(page, [("app/1", '{"user":"bob"}'), ("app/2", '{"user":"bob"}'), ("app/text", "text")])
    append(page, [("app/odd", json.dumps({"user": ODD, HOSTILE: HOSTILE}))])
    for command in ("index add app/ user", "prove --prefix app/ --where user=bob --all --out bob.evidence"):
        subprocess.run([scribe, *command.split(), "--server", f"http://127.0.0.1:{page.port}"],
                       cwd=directory, check=True, capture_output=True)
    page.open(address(prefix="app/", filter="user=ann"))
    headline(page, "1,100 events match")
    signed_result(page, scribe, directory, "1,100 results", "1,100 events")
    if not any("/v1/evidence" in url and "cursor=" in url for url in page.requests()):
        fail("the signed result of 1,100 events must come in several parts")
    page.go(address(prefix="app/odd", column="user"))
    headline(page, "1 event")
    after(page, "document.querySelector('tbody .term').click()")
    signed_result(page, scribe, directory, "1 result", "1 event")
    append(page, [("app/4", '{"user":"cy"}'), ("app/4", '{"user":"Cy"}')])
    submit(page, prefix="app/", filter="-x:1 user:cy")
    after(page, "document.querySelector('.tabs button:nth-child(2)').click()")
    # The file has both spellings, and nothing that came after the search.
    append(page, [("app/4", '{"user":"CY"}')])
    signed_result(page, scribe, directory, "2 results", "2 events")
    page.check("search-odd")
    page.go("#/live")
    page.shows("a state of an index, for proved searches")
    page.go("#/entries?from=2020-01-01&until=2020-01-02")
    page.shows("There is no such entry.")
    page.go(f"#/entry/{json.loads(ask(page.port, 'GET', '/v1/indexes')[1])['indexes'][0]['index']}")
    page.shows("the index of user in app/ was declared")
    print("search: a signed result in parts; odd text stays text in page and command; the entries of an index are explained")


def erase(page: Page, key: str) -> None:
    body = json.dumps({"action": "erase", "key": key})
    answer, text = ask(page.port, "POST", "/v1/erasures", body, {"Content-Type": "application/json"})
    expect(f"the success of an erasure ({text[:300]})", answer.status < 300, True)


def refused_results(page: Page, scribe: str, directory: Path) -> None:
    append(page, [("due/a", '{"user":"ann","at":"2020-01-01"}'), ("due/b", '{"user":"ann","at":"2020-01-01"}')])
    place = downloads(page, directory)
    page.open(address(prefix="due/", filter="user:ann"))
    for change, says in ((LINE_REMOVED, "it has 1 result, but states 2"),
                         (REPLACED % """'{"end":true}', "" """, "its last line is missing"),
                         (REPLACED % "/.{30}$/s, ''", "a line is cut off"),
                         (REPLACED % "'user:ann', 'user:bob'", "it is about another search")):
        page.browser.run(LYING % change, "/v1/evidence")
        page.button("Download signed result")
        page.shows(f"The file was not saved: {says}")
    page.browser.run(LYING % HELD, "/v1/evidence")
    page.button("Download signed result")
    page.browser.wait("window.release")
    page.button("Cancel")
    page.browser.run("window.release()")
    page.browser.wait("!document.querySelector('.saving')")
    # The console would notice the erasure and search again, unless the click comes first.
    page.browser.run("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
    erase(page, "due/b")
    page.browser.run(LYING % BUSY_ONCE, "/v1/evidence")
    page.button("Download signed result")
    page.shows("it has 1 result, but this search found 2")
    expect("the saved files", list(place.iterdir()), [])
    page.browser.run("delete document.hidden")
    headline(page, "1 event matches")

    page.go(address(prefix="due/", filter="user:ann", time="at", **{"from": "2100-01-01"}))
    early = "1 older version is erased or undecided. It could match only if timestamped over a day ahead."
    page.shows(early)
    signed_result(page, scribe, directory, "0 results", early)
    append(page, [("due/a", '{"user":"ann","at":"2100-02-01"}')])
    submit(page)
    page.shows("1 more could match: 1 erased.")
    print("search: a signed result that is cut, foreign, outdated or cancelled is not saved; early versions are explained")


def tables(page: Page, scribe: str, directory: Path) -> None:
    """More results than a page has, with times that are not in the order of appending."""
    forms = ["2026-03-05 10:%M:%S UTC", "2026-03-05 12:%M:%S +0200", "2026-03-05 10:%M:%S,250"]
    seconds = [number * 37 % 1010 for number in range(1010)]
    append(page, [("pay/a", json.dumps({"at": time.strftime(forms[n % 3], time.gmtime(n)), "n": n})) for n in seconds])
    odd = ["=1+1", " @SUM(A1)", "-2+3", "\tx", "a;b", "\uff1d1", ODD, ["a", "b"], None]
    append(page, [*(("pay/\n", json.dumps({"n": text})) for text in odd), ("pay/b", '{"n":-40.00}'), ("pay/b", "-text")])
    ask(page.port, "PUT", "/v1/keys/pay%2Fb", b"\xff\x00")
    ask(page.port, "DELETE", "/v1/keys/pay%2Fb")
    page.open(address(prefix="pay/", column="n"))
    page.shows("Use the field at")
    same_csv(page, scribe, directory, "pay/", "--column=n")
    choose = "Object.assign(document.querySelector('[name=sort]'), {value: arguments[0]}).dispatchEvent(new Event('change'))"
    for order, wanted in (("oldest", range(100)), ("newest", range(1009, 909, -1))):
        page.browser.run(choose, order)
        page.shows(f"The 50 {order} of 1,023")
        page.button("Show more")
        page.shows(f"The 100 {order} of 1,023")
        expect(f"the {order} events", [int(row[1]) for row in cells(page, "tbody tr")], list(wanted))
    table = same_csv(page, scribe, directory, "pay/", "--column=n", "--time=at")
    expect("a number and a formula", (",-40.00," in table, ",'=1+1," in table), (True, True))
    signed_result(page, scribe, directory, "1,023 results", "1,023")
    if not any("proves=query" in url and "cursor=" in url for url in page.requests()):
        fail("the signed result of 1,023 events must come in several parts")
    page.browser.run(LYING % HELD, "limit=1000&cursor=")
    page.browser.run(choose, "oldest")
    page.shows("Sorted so far: only the 1,000 results appended last.")
    page.button("Stop")
    page.shows("Sort all")
    page.check("search-sorted")
    print("search: all results are sorted by three forms of time; the CSV file is that of scribe query")


def first_columns(page: Page) -> None:
    def cloudtrail(n: int) -> dict[str, Any]:
        arn = f"arn:aws:sts::123456789012:assumed-role/AWSReservedSSO_Administrator_0123456789abcdef/user{n % 3}@example.com"
        return {"eventVersion": f"1.0{n}", "userIdentity": {"arn": arn, "sessionContext": {"creationDate": "2026-03-01"}},
                "eventTime": f"2026-03-0{n}T10:00:00Z", "eventSource": "elasticloadbalancing.amazonaws.com",
                "eventName": "DescribeTargetHealth", "awsRegion": "ap-southeast-2", "sourceIPAddress": f"198.51.100.{n}",
                "userAgent": f"aws-cli/2.{n}", "errorCode": "AccessDenied" if n == 2 else None}

    def okta(n: int) -> dict[str, Any]:
        return {"actor": {"id": f"00u{n}", "alternateId": f"user{n}@example.com"}, "client": {"ipAddress": f"192.0.2.{n}"},
                "eventType": "group.user_membership.add", "outcome": {"result": "SUCCESS"}, "severity": "INFO",
                "published": f"2026-03-0{n}T10:00:00.000Z", "target": [{"displayName": "Ann Lee"}, {"displayName": "Admins"}]}

    for event, field, columns in (
            (cloudtrail, "eventTime", "userIdentity.arn eventName eventSource errorCode sourceIPAddress awsRegion"),
            (okta, "published", "actor.alternateId eventType outcome.result target.displayName client.ipAddress severity")):
        append(page, [(f"cloud/{event.__name__}", json.dumps(event(n))) for n in range(1, 10)])
        page.open(address(prefix=f"cloud/{event.__name__}", count_by=columns.split()[-1]))
        page.shows(f"Use the field {field}")
        expect("the first columns", cells(page, "thead tr")[0][1:-1], columns.split())
        counted(page)
        page.check(f"search-{event.__name__}")
        hidden = page.browser.run("const box = document.querySelector('.results'); return box.scrollWidth - box.clientWidth")
        expect("the pixels of the table that are cut off", hidden, 0)
    print("search: CloudTrail and Okta begin with who, what and outcome, and fit the page")


def without_bookkeeping(page: Page) -> None:
    position = '{"version":1,"stream":"audit/app","splitting":"lines"}'
    append(page, [("audit/app", "{}"), ("sources/web1/1", position), ("shop/public.a/1", "{}"), ("shop/~position/0/x", "{}"),
                  ("shop/position", "{}")])
    page.open()
    headline(page, "2 events")
    for label, months in (("Last month", 1), ("Last quarter", 3)):
        page.button(label)
        page.browser.wait(f"document.querySelector('.tabs [aria-pressed=true]').innerText === {json.dumps(label)}")
        start, end = (12 * int(day[:4]) + int(day[5:7]) - 1 for name in ("from", "until") for day in in_address(page)[name])
        expect(label, [end - start, end % months], [months, 0])
    page.shows("A connector’s own records are left out.")
    print("search: the first page leaves out a connector's keys and says so, and has the last month and quarter")


def dropped_files(page: Page, scribe: str, directory: Path) -> None:
    page.open("#/ledger")
    page.shows("The key that is trusted here")
    for name, command in (("history", "prove pay/b --history --values"), ("signed", "query pay/b")):
        subprocess.run([scribe, *command.split(), "--out", name, "--server", f"http://127.0.0.1:{page.port}"],
                       cwd=directory, check=True, capture_output=True)
        page.browser.run("document.querySelector('.drop input').value = ''")
        page.browser.type(".drop input", str(directory / name))
        page.shows(f"scribe verify ./{name} --policy policy.txt")
        page.shows("Not verified here")
        page.verdict("wait")
    print("search: the Ledger page refers an evidence file to verify.html and scribe verify")


def in_cluster(browser: Browser, scribe: str, directory: Path) -> None:
    with LocalCluster(scribe, Path(tempfile.mkdtemp(dir=directory))) as cluster:
        page = Page(browser, urllib.parse.urlsplit(cluster.urls[0]).port, None, None)
        append(page, [("it's", '{"user":"ann"}')])
        page.open(address(prefix="it's", filter="ann"))
        signed_result(page, scribe, directory, "1 result", "of the 3 nodes in your policy")
    print("search: in a cluster, the page's command verifies by the policy")


def rights(page: Page, scribe: str, directory: Path) -> None:
    def use(name: str, *rights: str) -> None:
        admit = [scribe, "access", "add", name, *rights]
        admitted = subprocess.run(admit, cwd=directory, check=True, capture_output=True, text=True)
        page.browser.run("sessionStorage.setItem('scribe-token', arguments[0])", admitted.stdout.strip())
        page.open()

    use("shipper", "--write", "log/")
    page.shows("This token may read no events")
    page.shows("Append an entry")
    page.check("search-no-right", allowed=["401 (Unauthorized)"])
    use("customer", "--read", "log/")
    page.shows("below log/, at any time")
    expect("the customer's keys", {row[2] for row in cells(page, "tbody tr")}, {"log/a", "log/gone"})
    page.browser.wait("location.hash === '#/search?prefix=log%2F'")
    page.go(address(prefix="app/"))
    page.shows("This token may not read app/. It may search below log/")
    # No request of these pages is refused.
    page.check("search-customer")
    use("reader", "--read", "app/")
    # The first page writes its own address when its events have arrived.
    page.browser.wait("location.hash.startsWith('#/search?prefix=app%2F')")
    page.go(address(prefix="app/", filter="user=bob"))
    headline(page, "2 events match")
    signed_result(page, scribe, directory, "2 results", "2 events")
    page.check("search-customer-signed")
    for place, text in (("#/access", "May read"), ("#/erasures", "Open an erased version"), ("#/ledger", "Checkpoint, signed")):
        page.go(place)
        page.shows(text)
        expect(f"what is for staff on {place}", page.browser.run("""return document.body.innerText.match(/\\d entries/)
            ?? document.querySelector('.counters, .commands, pre[aria-label^=Checkpoint]')?.innerText"""), None)
    print("search: a customer's token opens on its own events and gets evidence; others are told what they lack")


PIXELS = """const [png, done] = arguments, image = new Image();
image.onload = () => {
  const canvas = new OffscreenCanvas(image.width, image.height).getContext("2d"), reader = new FileReader();
  canvas.drawImage(image, 0, 0);
  reader.onload = () => done(reader.result.split(",")[1]);
  reader.readAsDataURL(new Blob([canvas.getImageData(0, 0, image.width, image.height).data]));
};
image.src = `data:image/png;base64,${png}`;"""


def with_palette(rgba: bytes) -> bytes:
    """A PNG file in the 256 most common colours. Chromium's own is much larger."""
    pixels = [rgba[at:at + 3] for at in range(0, len(rgba), 4)]
    colours = [colour for colour, _ in collections.Counter(pixels).most_common()]
    palette = colours[:256]
    nearest = {colour: min((math.dist(colour, other), at) for at, other in enumerate(palette))[1] for colour in colours}
    places = bytes(nearest[pixel] for pixel in pixels)
    rows = (b"\0" + places[at:at + PICTURE_WIDTH] for at in range(0, len(places), PICTURE_WIDTH))
    chunks = [b"IHDR" + struct.pack(">II5B", PICTURE_WIDTH, PICTURE_HEIGHT, 8, 3, 0, 0, 0), b"PLTE" + b"".join(palette),
              b"IDAT" + zlib.compress(b"".join(rows), 9), b"IEND"]
    framed = (struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def picture(browser: Browser, told: dict[str, str], file: Path) -> None:
    page = Page(browser, urllib.parse.urlsplit(told["server"]).port, None, None)
    browser.chromium("Emulation.setScrollbarsHidden", hidden=True)
    browser.chromium("Emulation.setDeviceMetricsOverride", width=PICTURE_WIDTH, height=PICTURE_HEIGHT, deviceScaleFactor=1,
                     mobile=False)
    asked = f"@who:{json.dumps(told['value'])} -@what:(get OR list OR create OR update OR patch)"
    page.open(address(prefix="audit/", filter=asked, described="true", count_by="@what", **MARCH))
    # On a layer of its own, text has no coloured edges, so 256 colours are enough.
    browser.run("Object.assign(document.body.style, {fontFamily: 'Inter, system-ui', willChange: 'transform'})")
    counted(page)
    page.browser.wait("document.querySelector('.sign') && !document.querySelector('progress')")
    shot = browser.chromium("Page.captureScreenshot", format="png")["data"]
    data = with_palette(base64.b64decode(browser.run_async(PIXELS, shot)))
    if len(data) > PICTURE_BYTES_MAX:
        fail(f"the picture may have {PICTURE_BYTES_MAX} bytes, found {len(data)}")
    file.write_bytes(data)
    print(f"search: {len(data)} bytes written to {file}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--picture", type=Path)
    parser.add_argument("--axe", type=Path)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=Path)
    arguments = parser.parse_args()
    scribe, axe = str(arguments.scribe.resolve()), arguments.axe and arguments.axe.read_text()
    with tempfile.TemporaryDirectory() as name, Browser(arguments.chromium, arguments.chromedriver) as browser:
        directory = Path(name)
        with demo(scribe) as told:
            if arguments.picture:
                picture(browser, told, arguments.picture)
                return
            page = Page(browser, urllib.parse.urlsplit(told["server"]).port, axe, arguments.screenshots)
            from_newest_to_evidence(page, scribe, told, directory)
            page = Page(browser, free_port(), axe, arguments.screenshots)
        with node(scribe, directory, page.port):
            own_words(page)
            left_open(page, scribe, directory)
            long_scan(page)
            odd_text(page, scribe, directory)
            refused_results(page, scribe, directory)
            tables(page, scribe, directory)
            first_columns(page)
            dropped_files(page, scribe, directory)
            rights(page, scribe, directory)
        page = Page(browser, free_port(), axe, arguments.screenshots)
        with tempfile.TemporaryDirectory() as empty, node(scribe, Path(empty), page.port):
            without_bookkeeping(page)
        in_cluster(browser, scribe, directory)


if __name__ == "__main__":
    main()
