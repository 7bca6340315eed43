#!/usr/bin/env python3
"""Use the console of a real node in a real Chromium, from an empty ledger to a forged entry.

    console.py SCRIBE [--axe FILE] [--chromium FILE] [--chromedriver FILE] [--screenshots DIR]

Starts nodes on free ports of the loopback address. With `--axe` (axe.min.js of npm's axe-core) each page is also searched for
what keeps people out, in light and dark and on a phone. Prints a line for each check; exit 1 at the first that fails.
"""
import argparse
import base64
import contextlib
import datetime
import functools
import gzip
import http.client
import http.server
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from rig import LocalCluster, Serving, free_port
from webdriver import Browser

POLICY = {
    "default-src 'none'", "script-src 'self'", "style-src 'self'", "connect-src 'self'", "img-src 'self' data:", "form-action 'none'",
    "base-uri 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'", "trusted-types lit-html",
}
LARGEST, LARGEST_GZIPPED = 369_000, 121_000
# The console learns from this response that no log is described.
NO_DESCRIPTIONS = re.compile(r"/v1/query\?\S*described=true.* 404 ")
ENTER = "\ue007"
HOSTILE = "<img src=x onerror=alert(1)>"
VERDICT = "document.querySelector('.verdict')?.dataset.kind"
AXE = "const [rules, done] = arguments; axe.run(document, {resultTypes: ['violations'], ...rules}).then((r) => done(r.violations.map((v) => " \
      "`${v.id}: ${v.nodes.map((n) => n.html.slice(0, 200) + ' ' + (n.any[0]?.message || '')).join('; ')}`)))"


def fail(message):
    sys.exit(f"console: {message}")


def ask(port, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request(method, path, body, headers or {})
    answer = connection.getresponse()
    text = answer.read()
    connection.close()
    return answer, text


def put(port, key, value, content_type="text/plain"):
    path = base64.urlsafe_b64encode(key if isinstance(key, bytes) else key.encode()).decode().rstrip("=")
    answer, text = ask(port, "PUT", f"/v1/keys/{path}?key_encoding=base64url&wait=published", value, {"Content-Type": content_type})
    if answer.status != 201:
        fail(f"the node does not take {key}: {text}")


@contextlib.contextmanager
def node(scribe, directory, port):
    with Serving(scribe, directory, port=port) as running:
        yield
        running.stop(seconds=30)


class Page:
    """The console in a browser: goes to its pages, and reads what the browser complains about."""

    def __init__(self, browser, port, axe, screenshots):
        self.browser, self.port, self.axe, self.screenshots = browser, port, axe, screenshots
        self.asked = set()
        # What the page before asked and said, or the browser's own first page, is not this console's.
        browser.open("about:blank")
        browser.requests()
        browser.messages("browser")

    def open(self, address="", path="/ui/"):
        self.browser.open("about:blank")
        self.browser.open(f"http://127.0.0.1:{self.port}{path}{address}")

    def go(self, address):
        self.browser.run("location.hash = arguments[0]", address)

    def click(self, selector):
        self.browser.wait(f"document.querySelector({json.dumps(selector)})?.disabled === false")
        self.browser.run("document.querySelector(arguments[0]).click()", selector)

    def button(self, text):
        """Clicks the button with this text."""
        found = f"[...document.querySelectorAll('button')].find((button) => button.textContent.trim() === {json.dumps(text)})"
        self.browser.wait(found)
        self.browser.run(f"{found}.click()")

    def shows(self, text):
        self.browser.wait(f"document.body.textContent.replace(/\\s+/g, ' ').includes({json.dumps(text)})")

    def verdict(self, wanted, step=None):
        self.browser.wait(f"{VERDICT} === '{wanted}'")
        if step:
            self.browser.wait(f"document.querySelector('[data-step=\"does not hold\"]')?.textContent.includes({json.dumps(step)})")

    def check(self, name, allowed=(), rules=None):
        """No fault for people who cannot see, or see differently; no error in the browser's console; no request elsewhere."""
        if self.axe:
            if not self.browser.run("return Boolean(window.axe)"):
                self.browser.run(self.axe)
            found = self.browser.run_async(AXE, rules or {})
            if found:
                fail(f"{name} is not accessible: {json.dumps(found, indent=2)}")
        if self.screenshots:
            self.screenshots.mkdir(parents=True, exist_ok=True)
            self.browser.screenshot(self.screenshots / f"{name}.png")
        errors = [line["message"] for line in self.browser.messages("browser")
                  if not any(text in line["message"] for text in allowed) and not NO_DESCRIPTIONS.search(line["message"])]
        if errors:
            fail(f"{name}: the browser's console says {errors}")
        self.asked.update(self.browser.requests())

    def requests(self):
        self.asked.update(self.browser.requests())
        others = {url for url in self.asked if not url.startswith((f"http://127.0.0.1:{self.port}/", "data:", "about:", "blob:"))}
        if others:
            fail(f"the console asks others: {others}")
        return self.asked


def served(port):
    """The policy, on every kind of file, and the way to the console from the bare address."""
    for path in ("/ui/", "/ui/app.js", "/ui/style.css"):
        answer, _ = ask(port, "GET", path)
        policy = {rule.strip() for rule in (answer.getheader("Content-Security-Policy") or "").split(";")}
        if answer.status != 200 or policy != POLICY:
            fail(f"{path} has status {answer.status} and the policy {policy}")
    answer, _ = ask(port, "GET", "/", headers={"Accept": "text/html"})
    if answer.status not in (302, 303, 307, 308) or not answer.getheader("Location", "").endswith("/ui/"):
        fail(f"/ does not send browsers to the console: {answer.status}")
    print("console: served with its policy; / leads to it")


def from_start_to_red_letter(page):
    """By keyboard alone: the next thing to do always has the focus."""
    page.open(path="/")
    page.shows("Write something that stays written")
    page.check("start")
    page.browser.type("form input", ENTER)
    page.browser.wait("document.querySelectorAll('.moments [data-reached=yes]').length === 2")
    page.browser.type(".verify:focus", ENTER)
    page.verdict("good")
    page.check("start-verified")
    page.browser.wait("document.querySelector('textarea:focus')")
    page.browser.type(":focus", "!")
    page.verdict("bad", "The value is what the entry commits to")
    page.check("start-forged")
    page.button("Back to the truth")
    page.verdict("good")
    print("console: an empty ledger, an entry, published, verified; one letter more is refused, all by keyboard")


def lies(page):
    for lie, step in (("another time", "The entry leads to the ledger’s root hash"), ("another key", "The entry has this key")):
        page.button(lie)
        page.verdict("bad", step)
        page.button("Back to the truth")
        page.verdict("good")
    page.go("#/key/greeting")
    page.click(".verify")
    page.verdict("good")
    if page.browser.run("return Boolean(document.querySelector('textarea')) || /a lie/.test(document.body.textContent)"):
        fail("the page of a key has parts of the tutorial")
    print("console: in the tutorial, another time and key are refused, each at its step")


# A node that leaves out the first key of each list.
HIDING = """window.honest = window.fetch;
window.fetch = async (url, options) => {
  const answer = await window.honest(url, options);
  if (!String(url).includes("/v1/keys?")) return answer;
  const list = await answer.json();
  list.keys.shift();
  return new Response(JSON.stringify(list));
};"""


def answers(page, port):
    """Latest, absent and complete are proved, not believed."""
    page.go("#/key/greeting")
    page.click(".verify")
    page.shows("It is the latest version of greeting")
    page.browser.wait("/^latest as of [0-9,]+ · proved$/.test(document.querySelector('.proved')?.textContent)")
    first = page.browser.run("return document.querySelector('.versions li:last-child a').hash")
    put(port, "greeting", "hello again")
    page.go("#/keys")
    page.go(first)
    page.click(".verify")
    page.shows("is the latest version of greeting as of the first")
    page.check("proved-older")
    page.go("#/key/nothing%20here")
    page.button("Prove it")
    page.shows("Proved as of the first")
    page.check("proved-absent", allowed=["404 (Not Found)"])
    page.go("#/keys")
    page.button("Prove that nothing is missing")
    page.shows("Nothing is missing here.")
    page.check("proved-list")
    page.browser.run(HIDING)
    page.go("#/keys?hidden")
    page.shows("There is no key here yet.")
    page.button("Prove that nothing is missing")
    page.shows("It differs at greeting.")
    page.browser.run("window.fetch = window.honest")
    # After three state entries in a row the node refuses a fourth, and the last one must do.
    for again in range(3):
        page.go("#/key/greeting")
        page.browser.wait("document.querySelector('.versions')")
        page.go(f"#/keys?again{again}")
        page.button("Prove that nothing is missing")
        page.shows("Nothing is missing here.")
    if not any("429" in line["message"] for line in page.browser.messages("browser")):
        fail("questions alone made more than three state entries in a row")
    print("console: the latest version, an absent key and a whole list are proved; a key that the node hides is missed")


# A node that passes its answers to paths with `part` through a function.
LYING = """const [part] = arguments;
window.honest ??= window.fetch;
window.fetch = async (url, options) => {
  const answer = await window.honest(url, options);
  return String(url).includes(part) ? (%s)(answer) : answer;
};"""
OTHER_FACTS = """(answer) => new Response(answer.body, { headers: { ...Object.fromEntries(answer.headers),
  "scribe-meta-by": "director", "scribe-timestamp": "1000000000000" } })"""
OTHER_AUTHOR = """async (answer) => new Response((await answer.text()).replaceAll('"kind"', '"author":"director","kind"'))"""
NO_PROOF = """() => new Response('{"code": "invalid_argument", "detail": "no"}', { status: 400 })"""
FIRST_ANSWER = "async (answer) => new Response(window.first ??= await answer.text())"


def whole_verdict(scribe, directory, page, port):
    """Green covers all that the page shows: facts, digits, the history, and the age of an answer."""
    def lie(part, change):
        page.browser.run(LYING % change, part)

    def verify(key):
        page.go("#/keys")
        page.shows("Begins with")
        page.go(f"#/key/{key}")
        page.click(".verify")

    value = '{"account":1234567890123456789,"amount":100.10,"to":"a, {b}","to":[ ]}'
    ask(port, "PUT", "/v1/keys/payment?wait=published", value, {"Scribe-Meta-By": "clerk"})
    verify("payment")
    page.verdict("good")
    page.shows('{ "account": 1234567890123456789, "amount": 100.10, "to": "a, {b}", "to": [] }')
    page.shows("It is the latest version of payment")

    lie("&index=", OTHER_FACTS)
    verify("payment")
    page.shows("differs in time and metadata.")
    page.verdict("bad")
    page.browser.wait("/clerk/.test(document.body.textContent) && !/director|2001-09/.test(document.body.textContent)")
    page.check("other-facts")

    lie("/history", OTHER_AUTHOR)
    verify("payment")
    page.shows("differs in author.")
    page.verdict("bad")
    page.browser.wait("!/director/.test(document.body.textContent)")

    lie("/v1/answer", FIRST_ANSWER)
    verify("payment")
    page.shows("It is the latest version of payment")
    put(port, "payment", "later")
    verify("payment")
    page.shows("The node’s answer about the latest version does not hold.")

    lie("/v1/proofs/consistency", NO_PROOF)
    put(port, "payment", "latest")
    verify("payment")
    page.verdict("wait")
    page.check("uncompared")
    page.browser.run("window.fetch = window.honest")

    file = directory / "answer.tlog-proof"
    subprocess.run([scribe, "prove", "payment", "--latest", "--out", file, "--server", f"http://127.0.0.1:{port}"], check=True, capture_output=True)
    text = file.read_text()
    for changed, kind, said in ((text, "good", "This is the latest version of payment"), (text.replace("\nindex ", "\nindex 1"), "bad", "Does not match"),
                                (text.replace("@v1", "@v2"), "wait", "needs a newer version")):
        file.write_text(changed)
        page.go("#/keys")
        page.shows("Begins with")
        page.go("#/ledger")
        page.shows("This browser remembers the ledger from now on.")
        page.browser.type(".drop input", str(file))
        page.verdict(kind)
        page.shows(said)
    page.check("answer-file")
    print("console: no green beside other facts, an old answer or an uncompared checkpoint; JSON keeps its digits; an answer is verified")


def taken_away(scribe, directory, page):
    """The command that the page shows verifies the files that it gives, and so does the page when it gets them back."""
    page.browser.chromium("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))
    page.go("#/key/greeting")
    page.button("Download value")
    page.button("Download receipt")
    files = [directory / "greeting.txt", directory / "greeting.tlog-proof"]
    deadline = time.monotonic() + 30
    while not all(file.exists() for file in files):
        if time.monotonic() > deadline:
            fail(f"the page gave only {list(directory.iterdir())}")
        time.sleep(0.05)
    command = page.browser.run("return document.querySelector('.command code').textContent")
    verified = subprocess.run([scribe, *shlex.split(command)[1:]], cwd=directory, capture_output=True, text=True)
    if verified.returncode != 0:
        fail(f"{command}: {verified.stderr}")
    page.go("#/ledger")
    page.browser.wait("document.querySelector('.drop input')")
    page.browser.type(".drop input", "\n".join(map(str, files)))
    page.verdict("good")
    files[0].write_text("another value")
    page.browser.type(".drop input", "\n".join(map(str, files)))
    page.verdict("bad", "The value is what the entry commits to")
    print("console: value and receipt, taken away, are verified by the command that the page shows, and by the page")


def every_page(page, port):
    for number in range(3):
        put(port, "invoice/42", f"{number}00 EUR\nfor a chair")
    for key, value, content_type in (("invoice/2026/1", "1 EUR", "text/plain"), ("config.json", '{"a": [1, 2]}', "application/json"),
                                     (HOSTILE, HOSTILE, "text/html"), (b"\xff\xfe", b"\0\1\2", "application/octet-stream"),
                                     ("big", b"line\n" * 1_600_000, "text/plain")):
        put(port, key, value, content_type)
    pages = {
        "search": ("#/search", "in all keys"), "keys": ("#/keys", HOSTILE), "folder": ("#/keys?prefix=invoice%2F", "2026/"), "key": ("#/key/invoice%2F42", "Compare with"),
        "json": ("#/key/config.json", "JSON"), "bytes": ("#/key/__4?key_encoding=base64url", "00 01 02"),
        "big": ("#/key/big", "The first 64 KiB of 7.6 MiB"), "live": ("#/live", HOSTILE), "ledger": ("#/ledger", "This browser remembers"),
        "cluster": ("#/cluster", "One node."), "access": ("#/access", "This ledger is open."),
        "entries": ("#/entries", "the ledger began"), "entry": ("#/entry/1", "a ledger key"), "append": ("#/append", "Metadata, one pair"),
    }
    for theme, width in (("light", 1280), ("dark", 1280), ("light", 390)):
        page.browser.chromium("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
        page.browser.chromium("Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=width < 500)
        for name, (address, text) in pages.items():
            page.go(address)
            page.shows(text)
            if page.browser.run("return document.documentElement.scrollWidth > innerWidth"):
                fail(f"{name} is wider than {width} pixels")
            # Another theme changes the colours alone, a phone the place of things.
            page.check(f"{name}-{theme}-{width}", rules={("dark", 1280): {"runOnly": ["color-contrast"]},
                                                        ("light", 390): {"runOnly": ["target-size", "scrollable-region-focusable"]}}.get((theme, width)))
    page.browser.chromium("Emulation.clearDeviceMetricsOverride")
    page.browser.chromium("Emulation.setEmulatedMedia", features=[])
    print(f"console: {len(pages)} pages without an error, in light, in dark and on a phone; "
          + ("axe finds nothing" if page.axe else "axe was not given"))


def fill(page, **fields):
    """Fills the form that has these fields, and sends it."""
    page.browser.wait(f"document.querySelector('[name={next(iter(fields))}]')")
    page.browser.run("""let field;
        for (const [name, text] of Object.entries(arguments[0])) (field = document.querySelector(`[name=${name}]`)).value = text;
        field.form.requestSubmit();""", fields)


def cells(page, selector):
    return page.browser.run("return [...document.querySelectorAll(arguments[0])].map((row) => [...row.cells].map((cell) => cell.innerText))", selector)


def records(directory, page, port):
    """JSON versions, written with the form, and compared field by field."""
    page.go("#/append")
    fill(page, key="order", text='{"2":1,"1":{"a.b":9007199254740993},"status":"sent","n":17,"gone":[true]}', type="application/json",
         metadata="by: Zoë\nno pair")
    page.shows("Line 2 of the metadata must be")
    fill(page, metadata="by: Zoë")
    page.shows('{ "2": 1, "1": { "a.b": 9007199254740993 }, "status": "sent"')
    page.browser.run("document.querySelector('a[href^=\"#/append\"]').click()")
    fill(page, text='{"2":1,"1":{"a.b":9007199254740992},"status":"paid","status":"void","n":"17"}')
    page.shows("2 versions")
    answer, _ = ask(port, "GET", "/v1/keys/order")
    if (answer.getheader("Content-Type"), answer.getheader("Scribe-Meta-By").encode("latin-1")) != ("application/json", "Zoë".encode()):
        fail(f"the second version lost its type or metadata: {answer.headers}")
    page.browser.run("const list = document.querySelector('select'); list.selectedIndex = 1; list.dispatchEvent(new Event('change'))")
    page.shows("4 fields differ, 1 is the same.")
    changes = cells(page, ".changes tbody tr")
    if changes != [["/1/a.b", "9007199254740993", "9007199254740992"], ["status", '"sent"', '"paid", "void"'], ["n", "17", '"17"'],
                   ["gone.0", "true", "absent"]]:
        fail(f"the comparison shows {changes}")
    page.check("compared")

    x, y = page.browser.run("const box = document.querySelector('.verify').getBoundingClientRect(); return [box.x + 5, box.y + 5]")
    colour = "return getComputedStyle(document.querySelector('.verify')).backgroundColor"
    before = page.browser.run(colour)
    page.browser.chromium("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
    page.browser.wait("document.querySelector('.verify:hover')")
    if page.browser.run(colour) != before:
        fail("the main button loses its colour under the pointer")

    file = directory / "bytes.bin"
    file.write_bytes(bytes(range(256)))
    page.go("#/append")
    page.shows("Or a file")
    page.browser.type("[name=file]", str(file))
    fill(page, key="order")
    page.shows("This key has a value already.")
    fill(page, key="scan")
    page.shows("256 B, application/octet-stream")
    if ask(port, "GET", "/v1/keys/scan")[1] != file.read_bytes():
        fail("the file was not appended as it is")
    page.check("appended-file", allowed=["412 (Precondition Failed)"])
    print("console: the form appends text and files with metadata; JSON versions are compared field by field, to the last digit")


def period(page, port):
    """An entry by its number, also an old one of a long history, and the entries of a period."""
    def append(count):
        lines = "".join(json.dumps({"key": "often", "value": f"value {number}"}) + "\n" for number in range(count))
        return json.loads(ask(port, "POST", "/v1/entries?wait=published", lines)[1].splitlines()[0])

    def written(entry):
        time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=entry["timestamp_ms"])
        return time.isoformat(timespec="milliseconds") + "Z"

    def next_millisecond():
        # A read at a time returns when no entry of that time can come any more.
        now = json.loads(ask(port, "PUT", "/v1/keys/tick", str(time.time()))[1])
        ask(port, "GET", f"/v1/keys?limit=1&at={written(now)}")

    next_millisecond()
    first = append(130)
    next_millisecond()
    after = append(1)
    page.go("#/entries")
    page.shows("the ledger began")
    fill(page, **{"from": "2026-02-30"})
    page.shows("“From” must be a time since 1970")
    fill(page, **{"from": written(first), "until": written(after), "prefix": "often"})
    page.shows("value 99")
    page.button("Next →")
    page.shows("Page 2")
    rows = cells(page, "tbody tr")
    if [row[4] for row in rows] != [f"value {number}" for number in range(100, 130)] or not re.fullmatch(r"[-\d]{10} [:\d]{8} UTC", rows[0][1]):
        fail(f"the second page of the period has {rows}")
    fill(page, index=str(first["index"] + 1))
    page.browser.wait("document.querySelector('pre')?.textContent === 'value 1'")
    page.shows("no author")
    page.shows(f"entry {first['index']}, 20")
    print("console: the entries of a period, in pages; an entry by its number")


def live(page, port):
    page.go("#/live?prefix=live%2F")
    page.shows("Nothing yet.")
    put(port, "live/1", "first")
    page.browser.wait("document.querySelectorAll('tbody tr').length === 1")
    page.button("Pause")
    put(port, "other", "not below live/")
    put(port, "live/2", "second")
    page.button("Resume (1 new)")
    page.browser.wait("document.querySelectorAll('tbody tr').length === 2")
    print("console: entries come in by themselves, by prefix, and wait while it is paused")


def erased(page, port):
    """An erased value is called so only after its erasure is verified."""
    put(port, "people/7/name", "Ann")
    index = json.loads(ask(port, "GET", "/v1/keys/people%2F7%2Fname/history")[1])["versions"][0]["index"]
    for order in ({"action": "erase", "prefix": "people/7/", "reference": "T-17"}, {"action": "hold", "prefix": HOSTILE, "age_ms": 86_400_000}):
        answer, text = ask(port, "POST", "/v1/erasures", json.dumps(order), {"Content-Type": "application/json"})
        if answer.status != 201:
            fail(f"the node does not take an order: {text}")
    page.open(f"#/key/people%2F7%2Fname?index={index}")
    page.verdict("good")
    page.shows("its value was erased")
    page.shows("request T-17")
    page.check("erased", allowed=["410 (Gone)"])
    page.browser.run("document.querySelector(arguments[0]).click()", ".verdict a[href^='#/entry/']")
    page.shows("erase keys that begin with people/7/")
    page.shows(f"hold keys that begin with {HOSTILE} (1 day)")
    page.check("erasures")
    page.go("#/entries?prefix=people/7/")
    page.shows("people/7/nameerased")
    first = json.loads(ask(port, "POST", "/v1/streams/visits", "".join(f"{n}\n" for n in range(60)))[1])["first_index"]
    ask(port, "POST", "/v1/erasures", json.dumps({"action": "erase", "key": "visits"}), {"Content-Type": "application/json"})
    page.open(f"#/key/visits?index={first}")
    page.verdict("good")
    page.check("erased-first-batch", allowed=["410 (Gone)", "404 (Not Found)"])

    def post(path, body):
        return json.loads(ask(port, "POST", path, json.dumps(body), {"Content-Type": "application/json"})[1])

    put(port, "invoices/7", "40 EUR")
    [hold] = post("/v1/erasures", {"action": "hold", "key": "invoices/7"})["entries"]
    post("/v1/erasures/files", {"request": {"reference": "T-18", "keys": ["invoices/7"]}})
    post("/v1/erasures", {"action": "end", "basis": hold})
    page.open("#/erasures")
    page.shows("1 order is open")
    page.shows("scribe forget T-18")
    page.check("open-orders")
    print("console: an erased version shows its erasure, verified; erasures, holds and open orders are listed")


def weight(page, port):
    """What the browser was given, from its own requests."""
    files = {url.split("#")[0].split("?")[0] for url in page.requests() if f":{port}/ui/" in url}
    bodies = [ask(port, "GET", url.split(f":{port}", 1)[1])[1] for url in sorted(files)]
    plain, gzipped = sum(map(len, bodies)), len(gzip.compress(b"".join(bodies), 9))
    if len(files) < 10 or plain > LARGEST or gzipped > LARGEST_GZIPPED:
        fail(f"{len(files)} files have {plain} bytes, {gzipped} gzipped together; allowed are {LARGEST} and {LARGEST_GZIPPED}")
    print(f"console: {len(files)} files, {plain / 1000:.0f} kB, {gzipped / 1000:.0f} kB gzipped together; asks its own node and no other")


def rewritten(scribe, directory, page, port):
    """A ledger that goes back to an older copy and writes something else is found out by a browser that was there before."""
    ledger, copy = directory / "ledger", directory / "copy"
    ledger.mkdir()
    with node(scribe, ledger, port):
        put(port, "a", "1")
    shutil.copytree(ledger, copy)
    with node(scribe, ledger, port):
        put(port, "b", "true")
        page.open("#/ledger")
        page.shows("This browser remembers")
    with node(scribe, copy, port):
        put(port, "b", "forged")
        page.open("#/ledger")
        page.shows("This ledger contradicts itself.")
        page.check("contradiction")
        page.go("#/key/b")
        page.click(".verify")
        page.verdict("bad")
    page.requests()
    print("console: a rewritten ledger contradicts what the browser remembers")


def closed(scribe, directory, page, port):
    """Closes the ledger of the running node in `directory`."""
    def admit(*arguments):
        return subprocess.run([scribe, "access", "add", *arguments], cwd=directory, check=True, capture_output=True, text=True).stdout.strip()

    def use(token, address):
        page.go("#/access")
        page.shows("Another token")
        fill(page, token=token)
        page.shows("May also see")
        page.browser.wait(f"sessionStorage.getItem('scribe-token') === '{token}'")
        page.open(address)

    token, auditor = admit("reader", "--read", "invoice/", "--write", "invoice/"), admit("auditor", "--audit")
    bearer = {"Authorization": f"Bearer {token}"}
    index = json.loads(ask(port, "PUT", "/v1/keys/invoice%2F43?wait=published", "9 EUR", bearer)[1])["index"]
    author = f"reader p{json.loads(ask(port, 'GET', '/v1/access/self', headers=bearer)[1])['principal']['id']}"
    page.open()
    page.shows("This ledger asks who you are")
    page.check("closed", allowed=["401 (Unauthorized)"])
    page.browser.type("input[name=token]", token)
    page.button("Use it")
    page.shows("below invoice/, at any time")
    page.shows("9 EUR")
    page.go("#/keys")
    page.shows("invoice/ all keys under it")
    # No request of these pages is refused.
    page.check("closed-first-page")
    page.browser.run("document.querySelector('.folders a').click()")
    page.shows("2026/ 1 key")
    page.shows(author)
    for address, text in (("#/live", "9 EUR"), ("#/entries?from=2020-01-01", "for a chair"), (f"#/entry/{index}", f"Author{author}")):
        page.go(address)
        page.shows(text)
    page.check("closed-key")
    use(auditor, "#/keys?prefix=invoice%2F")
    page.shows(author)
    for address, text in (("#/live", "reader was admitted"), ("#/entries?prefix=invoice%2F43", author), (f"#/entry/{index}", "It gets no values")):
        page.go(address)
        page.shows(text)
    page.shows(author)
    page.check("closed-auditor")
    page.go("#/access")
    page.shows("auditor (p")
    page.check("closed-access", allowed=["401 (Unauthorized)"])
    page.button("Forget it")
    page.shows("This ledger asks who you are")
    page.check("closed-again", allowed=["401 (Unauthorized)"])
    print("console: a closed ledger asks for a token, and shows a reader and an auditor what each may see, with authors by name")


def exported(scribe, directory, page, port):
    """The same files beside an exported ledger, on a web server that knows nothing."""
    site = directory / "site"
    subprocess.run([scribe, "export", "--tiles", site, "--values", "--server", f"http://127.0.0.1:{port}"], check=True, capture_output=True)
    shutil.copytree(pathlib.Path(__file__).parents[3] / "crates/scribe-http/ui", site / "ui")
    handler = functools.partial(QuietFiles, directory=site)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    page = Page(page.browser, server.server_port, page.axe, page.screenshots)
    page.open()
    page.shows("The checkpoint is signed.")
    page.button("Verify entry 3")
    page.shows("In the ledger, with this value")
    page.browser.type("input[name=vkey]", "example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c" + ENTER)
    page.shows("this key did not sign that checkpoint")
    page.verdict("bad")
    page.check("exported", allowed=["/v1/ledger - Failed to load resource"])
    page.requests()
    server.shutdown()
    print("console: the same files show and verify an exported ledger")


def without_majority(scribe, directory, page):
    """One node of three is left: it shows what it has, says so, and verifies it."""
    with LocalCluster(scribe, directory) as cluster:
        port = int(cluster.urls[0].rpartition(":")[2])
        put(port, "a", "1")
        page = Page(page.browser, port, page.axe, page.screenshots)
        page.open("#/ledger")
        page.shows("This browser remembers")
        for pid in cluster.pids[1:]:
            os.kill(pid, signal.SIGKILL)
        page.go("#/key/a")
        page.shows("The connection is slow, or no majority of the nodes answers.")
        # For a moment the node still trusts its rules of access, and serves every request for a fixed version.
        while ask(port, "GET", "/v1/keys/a/receipt?index=0")[0].status == 200:
            time.sleep(0.1)
        page.click(".verify")
        page.verdict("good")
        page.go("#/cluster")
        page.shows("Nothing can be written.")
        page.check("no-majority", allowed=["503 (Service Unavailable)"])
        page.requests()
    print("console: without a majority it shows and verifies what the node has, and says so")


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("scribe")
    parser.add_argument("--axe", type=pathlib.Path)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=pathlib.Path)
    arguments = parser.parse_args()
    scribe = str(pathlib.Path(arguments.scribe).resolve())
    port = free_port()
    with tempfile.TemporaryDirectory() as name, Browser(arguments.chromium, arguments.chromedriver) as browser:
        directory = pathlib.Path(name)
        page = Page(browser, port, arguments.axe and arguments.axe.read_text(), arguments.screenshots)
        first = directory / "first"
        first.mkdir()
        with node(scribe, first, port):
            served(port)
            from_start_to_red_letter(page)
            lies(page)
            answers(page, port)
            taken_away(scribe, directory, page)
            whole_verdict(scribe, directory, page, port)
            every_page(page, port)
            live(page, port)
            records(directory, page, port)
            period(page, port)
            erased(page, port)
            weight(page, port)
            exported(scribe, directory, page, port)
            closed(scribe, first, page, port)
        rewritten(scribe, directory, page, port)
        without_majority(scribe, directory, page)


if __name__ == "__main__":
    main()
