#!/usr/bin/env python3
"""Use the console as a newcomer would, in a real Chromium: a person's name, the events, the signed result, and usual mistakes.

    newcomer.py SCRIBE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR] [--cluster] [--only CHECK]

`--cluster` only follows the main path, on three nodes over HTTPS. Prints a line for each check, and stops at a failure.
"""

import argparse
import codecs
import json
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable
from pathlib import Path

from console import ENTER, LYING, Page, ask, cells, fill, node, put
from rig import LocalCluster, free_port
from search import address, after, append, downloads, expect, headline, in_address, saved, search_box, signed_result, submit
from timeline import Ledger
from webdriver import Browser

ZOE = "zoë@birch.example"
LOGS = ("audit/app", "audit/okta", "audit/vpn")
DESCRIPTIONS = [{"keys": log, "time": "at", "who": ["user"], "what": ["action"]} for log in LOGS]
MARCH = {"from": "2026-03-01", "until": "2026-04-01"}
# Reports whether a text was ever on the page, however briefly.
WATCH = """const [text] = arguments;
window.wasShown = false;
new MutationObserver(() => { window.wasShown ||= document.body.textContent.includes(text); })
  .observe(document.body, { subtree: true, childList: true, characterData: true });"""
HIDE = """Object.defineProperty(document, 'hidden', { value: arguments[0], configurable: true });
document.dispatchEvent(new Event('visibilitychange'));"""
# Holds the pages of a search until `window.resume()`, and fails the other requests while `window.isAway`.
INTERRUPTED = """window.honest ??= window.fetch;
const resumed = new Promise((done) => { window.resume = done; });
window.fetch = async (url, options) => {
  if (url.searchParams.has("chart")) await resumed;
  else if (window.isAway) throw new TypeError("no connection");
  return window.honest(url, options);
};"""
REFUSED = ["401 (Unauthorized)", "410 (Gone)"]


def event(user: str, number: int = 0, **fields: str) -> str:
    return json.dumps({"at": f"2026-03-{1 + number % 28:02}T09:00:00Z", "user": user, "action": "login", **fields})


def first_events() -> list[tuple[str, str]]:
    """Zoë has 12 events, and is the target of one more."""
    rows = [(LOGS[n % 3], event(ZOE if n % 5 == 0 else f"user{n % 5}", n, ip="10.0.0.15")) for n in range(60)]
    return [*rows, (LOGS[0], event("piet", target=ZOE)), ("scribe/descriptions", json.dumps(DESCRIPTIONS))]


def looks(page: Page, name: str) -> None:
    browser = page.browser
    # Without screenshots, one width in each theme keeps the short CI short.
    widths = [("light", 1280), ("dark", 390), *([("dark", 1280), ("light", 940), ("light", 390)] if page.screenshots else [])]
    for theme, width in widths:
        browser.chromium("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
        browser.chromium("Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=False)
        is_wider = browser.run("return document.documentElement.scrollWidth > innerWidth")
        expect(f"whether {name} is wider than {width} pixels", is_wider, False)
        page.check(f"newcomer-{name}-{theme}-{width}", REFUSED)
    browser.chromium("Emulation.clearDeviceMetricsOverride")


def visit(page: Page, place: str) -> None:
    """Opens a new page of the console. Going by way of another page is much faster than loading the console again."""
    if not page.browser.run("return Boolean(document.querySelector('header nav a'))"):
        page.open(place)
        return
    page.browser.run("delete document.hidden; window.fetch = window.honest ?? window.fetch; location.hash = '#/append'")
    page.browser.wait("document.querySelector('[name=key]')")
    page.go(place)


def type_person(page: Page, name: str) -> None:
    page.browser.wait("document.querySelector('.results')")
    page.browser.type("[name=person]", name + ENTER)


def lacks(page: Page, text: str) -> None:
    values = "[...document.querySelectorAll('textarea')].map((box) => box.value)"
    page.browser.wait(f"!(document.body.textContent + {values}).includes({json.dumps(text)})", 15)


def forget(ledger: Ledger, user: str) -> None:
    ledger.run("forget", f"T-{user}", "--in=audit/app", f"--filter=user={user}", "--keep-undecided", "--yes")


def main_path(ledger: Ledger) -> None:
    """A typed name gives the person's events, and a signed result that verifies."""
    page = ledger.page
    page.open()
    type_person(page, ZOE)
    headline(page, "12 events match")
    expect("the actors", {row[2] for row in cells(page, ".results tbody tr")}, {ZOE})
    looks(page, "person")
    signed_result(page, ledger.scribe, ledger.directory, "12 results", "No others")
    place = downloads(page, ledger.directory)
    page.button("Download CSV")
    table = saved(place, "*.csv").read_bytes()
    expect("the table's first bytes and lines", (table[:8], table.count(b"\n")), (codecs.BOM_UTF8 + b"index", 13))


def person_box(ledger: Ledger) -> None:
    """A name is never syntax, survives a reload, and is found in a log without a description."""
    page = ledger.page
    names = ["Lee, Ann (ext) OR *", 'CORP\\o"neil']
    append(page, [(LOGS[1], event(name)) for name in names] + [("plain/a", event("Ann Lee")), ("plain/a", event("Joann Lee"))])
    visit(page, address(prefix="audit/", time=""))
    page.browser.wait("document.querySelector('.results')")
    for name in names:
        submit(page, person=name)
        headline(page, "1 event matches")
    submit(page, person=ZOE, filter="@key:audit/app OR @key:audit/vpn")
    page.open(page.browser.run("return location.hash"))
    headline(page, "8 events match")
    boxes = page.browser.run("return document.querySelector('[name=person]').value"), search_box(page)
    expect("the boxes after a reload", boxes, (ZOE, "(@key:audit/app OR @key:audit/vpn)"))
    submit(page, prefix="plain/", person="ann lee", filter="")
    headline(page, "1 event matches")
    page.shows("as a whole word anywhere in an event, not only as its actor")
    looks(page, "person-plain")


def role_without_at(ledger: Ledger) -> None:
    """`who:` is no conclusive zero, and leads to `@who:`."""
    page = ledger.page
    visit(page, address(filter="who:user1", prefix="audit/", time=""))
    page.shows("will be inconclusive: no event has a scalar value for “who”")
    page.shows("Did you mean @who?")
    looks(page, "role")
    after(page, "[...document.querySelectorAll('.note a')].find((link) => link.textContent === '@who').click()")
    headline(page, "12 events match")


def address_inside_longer(ledger: Ledger) -> None:
    """A typed address is whole. In a link it is not, which the page says although its rows have only the longer one."""
    page = ledger.page
    append(page, [("net/a", '{"ip":"10.0.0.1"}')] + [("net/a", '{"ip":"10.0.0.15"}')] * 60)
    visit(page, address(prefix="net/"))
    headline(page, "61 events")
    submit(page, filter="10.0.0.1")
    headline(page, "1 event matches")
    page.go(address(prefix="net/", filter="10.0.0.1"))
    headline(page, "61 events match")
    page.shows("“10.0.0.1” also matches inside longer words.")


def undescribed_log(ledger: Ledger) -> None:
    """A log without a description is named, although it is not among the newest results."""
    page = ledger.page
    append(page, [("audit/old", event("piet"))] + [(LOGS[2], event("piet", number)) for number in range(60)])
    visit(page, address(prefix="audit/"))
    page.shows("audit/old has no description.")
    type_person(page, "piet")
    headline(page, "61 events match")
    page.shows("audit/old has no description.")


def empty_filter_box(ledger: Ledger) -> None:
    """The first page leaves out a connector's records, but not by a text to which a typed word would be joined."""
    page = ledger.page
    append(page, [("shop/public.a/1", event("kim")), ("shop/~position/0/x", "{}")])
    page.open()
    page.browser.wait("document.querySelector('.results')")
    expect("the box of the first page", search_box(page), "")
    page.shows("A connector’s own records are left out.")
    page.browser.type("[name=filter]", "kim" + ENTER)
    headline(page, "1 event matches")
    expect("the filter", in_address(page)["filter"], ["kim"])


def back_after_erasure(ledger: Ledger) -> None:
    """Back shows no erased value, not even until the console next asks the node."""
    page = ledger.page
    append(page, [(LOGS[0], event("ida", number, action="secret")) for number in range(3)] + [("other/a", "1")])
    visit(page, address(prefix="audit/app", filter="user:ida", described="true"))
    page.shows("secret")
    page.go("#/key/other%2Fa")
    page.shows("Verify in this browser")
    page.browser.run("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")  # no polling
    forget(ledger, "ida")
    page.browser.run(WATCH + "history.back()", "secret")
    page.browser.wait("document.querySelector('.sign')")
    expect("whether an erased value was shown", page.browser.run("return window.wasShown"), False)
    headline(page, "No event matches")


def open_tabs(ledger: Ledger) -> None:
    """Each page that shows a value drops it when it is erased, and a hidden tab is blank until it has done so."""
    page = ledger.page
    for name in ("search", "live", "entries", "key", "entry", "append"):
        put(page.port, f"tabs/{name}", "secret")
        index = json.loads(ask(page.port, "GET", f"/v1/keys/tabs%2F{name}/history")[1])["versions"][0]["index"]
        places = {"key": "key/tabs%2Fkey?index=", "entry": "entry/", "append": "append/tabs%2Fappend?after="}
        visit(page, f"#/{places[name]}{index}" if name in places else f"#/{name}?prefix=tabs/")
        page.browser.wait("(document.body.textContent + document.querySelector('textarea')?.value).includes('secret')")
        if name == "search":
            page.browser.type("[name=filter]", "unsent")
        if name == "entries":
            page.browser.run(HIDE, True)
        order = json.dumps({"action": "erase", "key": f"tabs/{name}", "reference": f"T-{name}"})
        expect("an erasure", ask(page.port, "POST", "/v1/erasures", order, {"Content-Type": "application/json"})[0].status, 201)
        if name == "entries":
            opacity = "getComputedStyle(document.querySelector('main')).opacity"
            expect("the opacity on return", page.browser.run(f"{HIDE} return {opacity}", False), "0")
            page.browser.wait(f"{opacity} === '1'")
        lacks(page, "secret")
        if name in ("search", "live", "entries"):
            page.shows(f"erased by order T-{name}")
        if name == "search":
            expect("what was being typed", search_box(page), "unsent")
            looks(page, "erased")


def short_table(ledger: Ledger) -> None:
    """A CSV file with fewer rows than the page has counted is not saved."""
    page = ledger.page
    visit(page, address(prefix="audit/", filter="@who:user1", described="true"))
    headline(page, "12 events match")
    shorter = "async (answer) => (page => Response.json({ ...page, entries: page.entries.slice(1) }))(await answer.json())"
    page.browser.run(LYING % shorter, "limit=1000")
    page.button("Download CSV")
    page.shows("The file was not saved: it has 11 results, but this search found 12")


def inconclusive_beyond_rows(ledger: Ledger) -> None:
    """The warning does not depend on the loaded rows."""
    page = ledger.page
    append(page, [(LOGS[0], event("eva", number)) for number in range(3)])
    forget(ledger, "eva")
    append(page, [(LOGS[0], event("user9", number)) for number in range(60)])
    for asked, reason in (
        ({}, "results is erased or lost"),
        ({"from": "2020-01-01", "until": "2020-02-01"}, "nothing was appended there before the time range ended"),
        ({"filter": "at:2026-03-01"}, "the filter may not do what you intended"),
    ):
        visit(page, address(prefix="audit/app", time="", **asked))
        page.browser.wait(f"document.querySelector('#inconclusive')?.textContent.includes({json.dumps(reason)})")


def erasure_list(ledger: Ledger) -> None:
    """An order is one row with links, and the list turns both ways."""
    page = ledger.page
    append(page, [(LOGS[0], event(user, number)) for number in range(4) for user in ("uma", "user9")])
    forget(ledger, "uma")
    for number in range(50):
        hold = json.dumps({"action": "hold", "prefix": f"held/{number}/"})
        ask(page.port, "POST", "/v1/erasures", hold, {"Content-Type": "application/json"})
    visit(page, "#/erasures")
    page.shows("T-uma")
    expect("the rows of an order", [row[3] for row in cells(page, "tbody tr") if "T-uma" in row[4]], ["erase 4 versions"])
    page.browser.run("[...document.querySelectorAll('details')].at(-1).open = true")
    looks(page, "erasures")
    page.button("Next →")
    page.shows("held/49/")
    page.button("← Previous")
    page.shows("T-uma")
    page.browser.run("[...document.querySelectorAll('details a')].at(-1).click()")
    page.shows("its value was erased")


def back_to_entries(ledger: Ledger) -> None:
    """Back returns to the same page of Entries."""
    page = ledger.page
    append(page, [("paged/a", str(number)) for number in range(110)])
    visit(page, "#/entries?prefix=paged/")
    page.button("Next →")
    page.shows("Page 2")
    page.browser.run("document.querySelector('td:nth-child(4) a').click()")
    page.shows("Verify in this browser")
    page.browser.run("history.back()")
    page.shows("Page 2")


def columns(ledger: Ledger) -> None:
    """A role's field is not shown twice, and a link keeps a choice of no columns."""
    page = ledger.page
    visit(page, address(prefix="audit/vpn", filter="action:*"))
    page.browser.wait("document.querySelector('.results')")
    expect("the columns", cells(page, ".results thead tr")[0], ["Time", "Log", "Who", "What", "Object", "Entry"])
    submit(page, time="")
    while page.browser.run("const box = document.querySelector('.above :checked[name]'); box?.click(); return Boolean(box)"):
        page.browser.run_async("setTimeout(arguments[0])")
    page.open(page.browser.run("return location.hash"))
    page.browser.wait("document.querySelector('.results')")
    expect("no columns", cells(page, ".results thead tr")[0], ["Appended", "Value", "Entry"])


def lost_connection(ledger: Ledger) -> None:
    """A search that has chosen its own time goes on after a lost connection, and a slow one drops no question."""
    page = ledger.page
    visit(page, "#/append")
    page.browser.run(INTERRUPTED)
    page.go(address(prefix="audit/vpn", filter="user:user1"))
    page.browser.wait("location.hash.includes('described=true') && document.querySelector('.ask progress')")
    page.browser.run("window.isAway = true")
    page.shows("The node is not responding.")
    page.browser.run("window.isAway = false")
    lacks(page, "The node is not responding.")
    page.browser.run("window.resume()")
    headline(page, "4 events match")
    page.browser.run(LYING % "(answer) => (answer.url.includes('stale') ? answer : new Promise(() => {}))", "/v1/indexes")
    submit(page, prefix="audit/okta", filter="user:user2")
    page.shows("in audit/okta, at any time")


def bad_times(ledger: Ledger) -> None:
    """A bad time is explained in the words of its box."""
    page = ledger.page
    visit(page, address(prefix="audit/", **MARCH))
    fill(page, until="31.03.2026")
    page.shows("“Until” must be a time since 1970, such as 2026-03-01")
    looks(page, "bad-time")
    submit(page, **{"from": "18mo", "until": ""})
    page.go("#/keys?at=garbage")
    page.shows("“As of” must be a time")
    lacks(page, "9999")
    looks(page, "bad-time-keys")


def phone(ledger: Ledger) -> None:
    """On a phone, the Time box has room for its text, and each period is in view."""
    page = ledger.page
    page.browser.chromium("Emulation.setDeviceMetricsOverride", width=390, height=800, deviceScaleFactor=1, mobile=False)
    visit(page, address(prefix="audit/vpn", described="true"))
    page.browser.wait("document.querySelector('.results')")
    cut = page.browser.run("""const tabs = document.querySelector('.scope .tabs'), time = document.querySelector('[name=time]');
        const width = time.offsetWidth;
        time.style.width = 'max-content';
        return [tabs.scrollWidth > tabs.clientWidth, time.offsetWidth > width]""")
    expect("whether the periods and the Time box are cut", cut, [False, False])
    page.browser.chromium("Emulation.clearDeviceMetricsOverride")


def verifier_link(ledger: Ledger) -> None:
    """The link beside a signed result downloads verify.html from the node."""
    page = ledger.page
    visit(page, address(prefix="audit/vpn", filter="user1"))
    page.button("Counts only")
    page.shows("get verify.html")
    place = downloads(page, ledger.directory)
    page.browser.run("const link = document.querySelector('.saving a'); link.target = ''; link.click()")
    expect("the verifier", saved(place, "verify.html").read_text().lower().startswith("<!doctype html>"), True)


def not_a_token(ledger: Ledger) -> None:
    """Text that no header can hold is called no token, and the form remains. This enables authentication, so it comes last."""
    page, token = ledger.page, ledger.run("access", "add", "reader", "--read", "audit/").strip()
    page.open()
    for text in ("…", "токен"):
        fill(page, token=text)
        page.shows("This is not a token")
        page.open()
        page.shows("This is not a token")
    looks(page, "token")
    fill(page, token=token)
    page.browser.wait("document.querySelector('.results')")


CHECKS: list[Callable[[Ledger], None]] = [
    main_path, person_box, role_without_at, address_inside_longer, undescribed_log, empty_filter_box, back_after_erasure,
    open_tabs, short_table, inconclusive_beyond_rows, erasure_list, back_to_entries, columns, lost_connection, bad_times, phone,
    verifier_link, not_a_token,
]  # fmt: skip


def over_https(browser: Browser, scribe: str, directory: Path) -> None:
    certificate, key = directory / "cert.pem", directory / "key.pem"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    more = ["-addext", "basicConstraints=CA:FALSE", "-out", str(certificate), "-keyout", str(key)]
    subprocess.run([*request.split(), *more], check=True, capture_output=True)
    flags = f"--cacert={certificate}", "--", f"--http-tls-cert={certificate}", f"--http-tls-key={key}"
    with LocalCluster(scribe, directory, *flags) as cluster:
        ports = [int(url.rpartition(":")[2]) for url in cluster.urls]
        trusted = ssl.create_default_context(cafile=certificate)
        lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in first_events())
        upload = f"https://127.0.0.1:{ports[0]}/v1/entries?wait=published"
        urllib.request.urlopen(upload, lines.encode(), context=trusted).close()
        # The browser's profile does not have this new certificate.
        browser.chromium("Security.setIgnoreCertificateErrors", ignore=True)
        for port in ports:
            page = Page(browser, port, None, None)
            browser.open(f"https://127.0.0.1:{port}/ui/")
            type_person(page, ZOE)
            headline(page, "12 events match")
            signed_result(page, scribe, directory, "12 results", "of the 3 nodes in your policy")
    print(f"newcomer: on each of {len(ports)} nodes over HTTPS, a typed name gives a signed result that verifies by the policy")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--axe", type=Path)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=Path)
    parser.add_argument("--cluster", action="store_true")
    parser.add_argument("--only", choices=[check.__name__ for check in CHECKS])
    arguments = parser.parse_args()
    scribe, axe = str(arguments.scribe.resolve()), arguments.axe and arguments.axe.read_text()
    with tempfile.TemporaryDirectory() as name, Browser(arguments.chromium, arguments.chromedriver) as browser:
        try:
            if arguments.cluster:
                over_https(browser, scribe, Path(name))
                return
            ledger = Ledger(Page(browser, free_port(), axe, arguments.screenshots), scribe, Path(name))
            with node(scribe, ledger.directory, ledger.page.port):
                append(ledger.page, first_events())
                for check in CHECKS:
                    if arguments.only in (None, check.__name__):
                        check(ledger)
                        print(f"newcomer: {check.__doc__}", flush=True)
        except RuntimeError:
            print(browser.run("return location.href + '\\n' + document.body.innerText.slice(0, 1500)"))
            print(browser.messages("browser"))
            raise


if __name__ == "__main__":
    main()
