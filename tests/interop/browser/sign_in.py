"""sign_in.py SCRIBE WORK CHROMIUM CHROMEDRIVER: staff sign in at oidc-provider, and a customer follows a link."""

import json
import re
import shutil
import sys
import time
import urllib.parse
from pathlib import Path
from typing import Any

from console import ENTER, Page
from newcomer import type_person
from rig import Process, free_port
from search import downloads, headline, saved, signed_result
from signing_in.company import ROOT, Company, Provider
from webdriver import Browser

REFUSED = [
    "401 (Unauthorized)",
    "403 (Forbidden)",
    "fonts.googleapis.com",
    "favicon.ico",
    "ERR_NAME_NOT_RESOLVED",
    "/interaction/",
]
# Random values, in which `eyJ` can occur by chance. None has a dot, so the claims of a JWT in their place would still show.
RANDOM_VALUES = r"([?&](state|nonce|code|code_challenge)=|/(interaction|auth)/)[\w-]+"
STAFF = """
[issuers.company]
url = "{url}"
audience = "ledger-console"
console = true
scopes = ["groups"]
record_reads = "reads/staff"

[principals.security]
read = ["t/"]
identities = [{{ issuer = "company", claims = {{ "/groups" = "security" }} }}]

[principals.support]
read = ["t/1007/"]
identities = [{{ issuer = "company", claims = {{ "/groups" = "support" }} }}]
"""
# Runs before the page's own scripts, and changes what the tab remembers of its sign-in.
TAMPER = """if (location.search.includes('code=')) {
  const session = JSON.parse(sessionStorage['scribe-sign-in']);
  session.pending.%s += 'x';
  sessionStorage['scribe-sign-in'] = JSON.stringify(session);
}"""


def log_in(page: Page, user: str) -> None:
    page.button("Sign in")
    page.browser.wait("document.querySelector('[name=login]')")
    page.browser.type("[name=login]", user)
    page.browser.type("[name=password]", f"any{ENTER}")
    page.button("Continue")


def token_of(page: Page) -> Any:
    return page.browser.run("return sessionStorage['scribe-token']")


def main_path(page: Page, company: Company, work: Path) -> None:
    """Also: the console asks for erasures when the ledger has grown, and the record of that must not make it ask forever."""
    page.go("#/search?prefix=t%2F")
    page.shows("80 events")
    type_person(page, "user-17")
    headline(page, "20 events match")
    signed_result(page, str(company.binary.path), work, "20 results", "No others")
    before = len(company.values("reads/staff"))
    for _ in range(4):
        company.operate("append", "ticks", stdin="{}\n")
        time.sleep(1)
    records = company.values("reads/staff")[before:]
    assert len(records) <= 1, records
    print("sign-in: a typed name gives a signed result that verifies; looking for erasures does not flood the records")


def staff(page: Page, company: Company, provider: Provider, work: Path) -> None:
    address = "#/search?prefix=t%2F1042%2F&filter=action%3Ainvoice.paid"
    page.open(address)
    page.shows("This ledger asks who you are")
    page.browser.wait("document.querySelector('button.main')")
    page.check("sign-in", REFUSED)
    provider.set_life(1)
    log_in(page, "ann")
    page.shows("your reads are recorded")
    first = token_of(page)
    provider.set_life(600)
    page.browser.wait(f"sessionStorage['scribe-token'] && sessionStorage['scribe-token'] !== {json.dumps(first)}")
    page.shows("invoice.paid")
    assert page.browser.run("return location.search + location.hash").startswith(address)
    assert company.get("/v1/access/self", first).status == 401
    page.check("signed-in", REFUSED)
    reaches = "const [url, done] = arguments; fetch(url, {mode: 'no-cors'}).then(() => done(true), () => done(false))"
    assert not page.browser.run_async(reaches, f"{provider.url}/jwks"), "the page with entries has the narrow policy"
    page.browser.messages("browser")
    records = [json.loads(value) for value in company.values("reads/staff")]
    assert any((one["sub"], one["question"].get("filter")) == ("ann", "action:invoice.paid") for one in records), records
    print("sign-in: staff sign in at oidc-provider, and again at the token's end, at the same address; the search is recorded")
    main_path(page, company, work)

    # The browser keeps the page that it leaves, and shows it again after Back.
    page.browser.run("window.isKept = true; location.assign('/health')")
    page.browser.wait("location.pathname === '/health'")
    page.browser.run("sessionStorage.clear(); history.back()")
    page.shows("This ledger asks who you are")
    assert not page.browser.run("return window.isKept ?? document.body.innerText.includes('invoice.paid')")
    # A kept page repeats its messages.
    page.browser.messages("browser")
    print("sign-in: Back shows no page from before a sign-out")

    for part, words in (
        ("state", "has not begun"),
        ("nonce", "`nonce`"),
        ("verifier", "invalid_grant"),
        ("provider.issuer", "not from"),
    ):
        script = page.browser.chromium("Page.addScriptToEvaluateOnNewDocument", source=TAMPER % part)
        page.browser.run("sessionStorage.clear()")
        page.open()
        page.button("Sign in")
        page.shows(words.strip("`"))
        assert not token_of(page), part
        page.browser.chromium("Page.removeScriptToEvaluateOnNewDocument", identifier=script["identifier"])
    print("sign-in: another state, nonce, verifier or issuer gives no token")

    page.button("Sign in")
    page.shows("your reads are recorded")
    page.button("Sign out")
    page.shows("This ledger asks who you are")
    page.browser.chromium("Network.clearBrowserCookies")
    log_in(page, "bob")
    page.shows('its claim /groups is ["sales"]')
    page.button("Sign out")
    page.shows("Or use a token")
    page.browser.chromium("Network.clearBrowserCookies")
    log_in(page, "eve")
    page.button("support")
    page.shows("member.added")
    page.check("signed-in-support", [*REFUSED, "400 (Bad Request)"])
    print("sign-in: a person without a group reads why; one with two chooses a principal")


def customer(page: Page, company: Company, work: Path) -> None:
    port = free_port()
    command = [sys.executable, "app.py", "run", "--console", company.node.url, "--port", port]
    with Process(command, company.directory, log="app.log") as app:
        app.wait_for("the application listens", lambda: "open http" in app.text())
        page.browser.open(f"http://127.0.0.1:{port}/")
        page.browser.run("document.querySelector('a').click()")
        page.shows("Log of 1042")
    page.shows("invoice.paid")
    text = page.browser.run("return document.body.innerText")
    assert "1007" not in text and "Cluster" not in text and "Access" not in text, text
    page.check("customer", REFUSED)
    signed_result(page, str(company.binary.path), work, "40 results", "40 events")
    page.check("customer-signed-result", REFUSED)
    place = downloads(page, work)
    page.button("Download CSV")
    assert len(saved(place, "*.csv").read_text().splitlines()) == 41
    token = token_of(page)
    history = page.browser.chromium("Page.getNavigationHistory")["entries"]
    assert all("eyJ" not in entry["url"] and "code=" not in entry["url"] for entry in history), history

    page.go(f"#token={token[:-8]}AAAAAAAA")
    page.shows("This link does not open the log")
    assert "invoice.paid" not in page.browser.run("return document.body.innerText + location.href")
    page.check("customer-wrong-link", REFUSED)
    print("sign-in: a link of examples/customer-links leads to one customer's search, CSV file and signed result")


def main(scribe: str, work: Path, chromium: str, chromedriver: str) -> None:
    company = Company(scribe, work, "pages", "--log=info,scribe=debug")
    provider = Provider(work, f"{company.node.url}/ui/")
    for name, actions in (("1042", ["invoice.paid", "report.exported", "login"]), ("1007", ["member.added"])):
        events = (
            {"at": 1772355600 + n, "user": f"user-{17 + n % 4}", "action": actions[n % len(actions)], "ip": f"10.0.0.{n}"}
            for n in range(40)
        )
        company.operate("append", f"t/{name}/events", stdin="".join(f"{json.dumps(event)}\n" for event in events))
    company.operate("describe", "t/", "--time=at", "--who=user", "--what=action")
    shutil.copytree(ROOT / "examples/customer-links", company.directory, dirs_exist_ok=True)
    assert Process([sys.executable, "app.py", "keys"], company.directory, log="app.log").wait() == 0
    said = company.apply((company.directory / "access.toml").read_text() + STAFF.format(url=provider.url))
    assert "2 issuers and 3 identities are in force on 1 of 1 nodes" in said and "warning" not in said, said
    axe = (work / "node_modules/axe-core/axe.min.js").read_text()
    with Browser(chromium, chromedriver, height=800) as browser:
        page = Page(browser, int(company.node.address.split(":")[1]), axe, work / "screenshots")
        try:
            staff(page, company, provider, work)
            customer(page, company, work)
        except RuntimeError:
            print(browser.run("return location.href + '\\n' + document.body.innerText"), browser.messages("browser"))
            raise
    leaks = [url for url in page.asked if "eyJ" in re.sub(RANDOM_VALUES, "", urllib.parse.urldefrag(url).url)]
    assert not leaks, leaks
    for log in (company.node.log(), (company.directory / "app.log").read_text()):
        assert not re.search("eyJ|[?&]code=", log), log
    print("sign-in: no request's address, no entry of the tab's history and no log has a token")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), *sys.argv[3:])
