"""Ledgers with what 0.1.5 was the first to store. None of it needs a format level."""

import hashlib
import json
import os
import signal
import time

from home import DIRECTORIES, Home, two_days_ago, wait_until
from level_7 import keep_signed_result, run_with_status, table

MARCH = "--from 2026-03-01 --until 2026-04-01"


def send_logs(home: Home, month: int) -> None:
    """Ann has 4 of 200 events in each log. Each `trace` is unique, so its column is thinned."""
    app, bank = "", ""
    for number in range(200):
        user, day = "ann" if number % 50 == 0 else f"u{number % 7}", 1 + number % 28
        trace = hashlib.sha256(b"%d/%d" % (month, number)).hexdigest()
        app += json.dumps({"at": f"2026-{month:02}-{day:02}T09:00:00Z", "user": user, "did": "login", "trace": trace}) + "\n"
        data = json.dumps({"User": user.upper(), "Account": number % 3})
        bank += json.dumps({"Posted": f"{month}/{day}/2026 4:05 PM", "Type": "Refund", "data": data}) + "\n"
    home.ask("POST", "/v1/streams/audit/app", app.encode(), Content_Type="application/x-ndjson")
    home.ask("POST", "/v1/streams/audit/bank", bank.encode(), Content_Type="application/x-ndjson")


def described(home: Home) -> None:
    """Descriptions with each option, signed results, and two sealed segments with columns."""
    with home.serving(*DIRECTORIES, stop=signal.SIGKILL):
        home.wait_ready()
        home.put(b"audit/notes", b"not an event")
        home.put(b"audit/payroll", b'{"at":"2026-03-02T09:00:00Z","user":"kept-in-a-column"}', Scribe_Meta_By="ann")
        for month in (2, 3):
            send_logs(home, month)
            # Each erasure seals a segment.
            home.put(b"secret/%d" % month, b"forgotten")
            home.run("erase", f"secret/{month}", "--yes", "--wait", "5m")
        home.run("describe", "audit/", "--time=at", "--who=user", "--who=@meta.by")
        home.run("describe", "audit/app", "--time=at", "--who=user", "--what=did")
        local_time = ("--time=Posted", "--format=%m/%d/%Y %I:%M %p", "--zone=America/New_York")
        home.run("describe", "audit/bank", *local_time, "--who=data.User", "--what=Type", "--object=data.Account")
        home.run("describe", "audit/notes", "--ignore")
        home.run("describe", "audit/payroll", "--ignore")
        home.run("describe", "audit/payroll", "--remove")
        summaries = [home.path / f"data/summaries/{number:010}" for number in range(2)]
        wait_until("both segments have columns", lambda: all(b"SCRCOL1" in path.read_bytes() for path in summaries))

        home.put(b"published", b"1", "?wait=published")
        home.keep("policy", "policy", "show")
        home.keep("descriptions.json", "describe", "audit/", "--output", "json")
        keep_signed_result(home, "search", f"audit/ --who ann {MARCH}")
        keep_signed_result(home, "roles", "audit/bank --described @object=2 --who ann")
        trace = hashlib.sha256(b"3/17").hexdigest()
        home.keep_outputs(
            "describe audit/ --output json",
            f"query audit/ --who ann {MARCH} --output json",
            "query audit/ --described --count-by @who --output json",
            f"query audit/app trace={trace} --output json",
        )
        home.keep_ledger("/v1/keys/scribe%2Fdescriptions/history")


def repeated(home: Home) -> None:
    """A source with a repeated row key, and one with a pending line. The source NAME sends exports/NAME/ to audit/NAME."""
    for name in ("repeats", "pending"):
        (home.path / "exports" / name).mkdir(parents=True)
    export = home.path / "exports/repeats/0.csv"
    export.write_bytes(table(0, 70) + b"7,u7\n7,again\n")
    os.utime(export, (time.time() - 3 * 86_400,) * 2)
    (home.path / "exports/pending/0.log").write_bytes(b"whole\nwithout a newline")
    with home.serving(*DIRECTORIES, stop=signal.SIGKILL, variables=two_days_ago()):
        home.wait_ready()
        home.run("append", "audit/repeats", "exports/repeats/", "--source=repeats", "--csv", "--row-key=id")
        run_with_status(home, 2, "append audit/pending exports/pending/0.log --source pending --lines")
        home.keep_entries()


LEDGERS = (described, repeated)
