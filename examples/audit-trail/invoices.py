#!/usr/bin/env python3
"""A web page with invoices. Who changed them, when and why is kept in a Scribe ledger, where it cannot be changed later.

python invoices.py          serves the page on http://127.0.0.1:8000; another port: variable PORT
python invoices.py check    compares the database with the ledger, and names the invoices that differ
"""

import json
import os
import re
import sqlite3
import sys
from contextlib import closing
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

import scribe_ledger as scribe

PREFIX = "billing/"
# SQLite has no larger numbers.
KEY = re.compile(PREFIX + "(0|[1-9][0-9]{0,17})")
ERASED = {"customer": "(erased)", "amount": "(erased)"}
FORM = """<p><a href=/>All invoices</a><form method=post action=/><input type=hidden name=entry value="{3}">
Invoice <input name=number value="{0}"> customer <input name=customer value="{1}"> amount <input name=amount value="{2}">
your name <input name=user> reason <input name=reason> <button>Save</button></form>"""


def database():
    db = sqlite3.connect("invoices.db", isolation_level=None, timeout=60)
    # `entry` is the index in the ledger of the change that made the row what it is.
    db.execute("CREATE TABLE IF NOT EXISTS invoice (number INTEGER PRIMARY KEY, customer TEXT, amount TEXT, entry INTEGER)")
    db.execute("CREATE TABLE IF NOT EXISTS applied (entry INTEGER PRIMARY KEY)")
    return closing(db)


def record(db, ledger, key=None, value=None, **options):
    """Writes a change to the ledger, and then to the database. Without a change, adds what the database lacks."""
    with db:
        db.execute("BEGIN IMMEDIATE")  # one change after the other
        last = ledger.put(key, value, **options).index if key else None
        # Crash here: the ledger has the change, the database does not. The next start reads the ledger from the last
        # applied entry on, and adds it. In the other order, the database could have a change that the ledger never gets:
        # `check` could not tell it from one made behind the application's back.
        [first] = db.execute("SELECT coalesce(max(entry) + 1, 0) FROM applied").fetchone()
        entries = ledger.watch(PREFIX, from_index=first, until_now=not key, on_erased=lambda gone: apply(db, gone.entry, ERASED))
        for entry in entries:  # in order, each verified
            apply(db, entry, None if entry.deleted else json.loads(entry.text))
            if entry.index == last:
                break
            change = "a delete" if entry.deleted else f"a change by {entry.metadata.get('user')!r}"
            print(f"{entry.key}: added {change} that the database lacked", flush=True)


def apply(db, entry, fields):
    """Gives the entry's invoice these fields. `None` deletes it."""
    if number := KEY.fullmatch(entry.key):
        db.execute("DELETE FROM invoice WHERE number = ?", [number[1]])
        if fields:
            db.execute("INSERT INTO invoice VALUES (?, ?, ?, ?)", [number[1], fields["customer"], fields["amount"], entry.index])
    db.execute("REPLACE INTO applied VALUES (?)", [entry.index])


def newest(ledger, key):
    """An invoice's row as the ledger has it, or `None`."""
    try:
        found = ledger.get(key)
    except scribe.Erased as error:
        return [*ERASED.values(), error.entry.index]
    return found and [*json.loads(found.text).values(), found.index]


def catch_up(db, ledger):
    """Adds what the database lacks, and forgets the erased values. A large application does the second once for each erasure."""
    record(db, ledger)
    for (number,) in db.execute("SELECT number FROM invoice").fetchall():
        row = newest(ledger, f"{PREFIX}{number}")
        if row and row[:2] == list(ERASED.values()):
            db.execute("UPDATE invoice SET customer = ?, amount = ? WHERE entry = ? AND number = ?", [*row, number])


def history(ledger, number):
    """A line for each version of an invoice, newest first. Each names the one before it, so none in between can be left out."""
    expected = None
    for version in ledger.history(f"{PREFIX}{number}"):
        if expected not in (None, version.index):
            break
        expected = version.previous
        try:
            found = None if version.deleted else ledger.get(version.key, index=version.index)
            what = f"{found.text} {found.metadata}" if found else "(deleted)"
        except scribe.Erased:
            what = "(erased)"
        yield f"{version.time:%Y-%m-%d %H:%M:%S} {what}"
    if expected is not None:
        yield f"The ledger does not show version {expected}!"


def check(db, ledger):
    """Returns how many invoices differ."""
    wrong = 0
    with db:
        db.execute("BEGIN IMMEDIATE")  # no change is half done now
        rows = {f"{PREFIX}{number}": row for number, *row in db.execute("SELECT * FROM invoice")}
        for key in sorted({*rows, *ledger.unverified.keys(PREFIX)}):
            recorded = newest(ledger, key)
            if rows.get(key) != recorded:
                print(f"{key} DIFFERS: the database has {rows.get(key)}, the ledger {recorded}")
                wrong += 1
    print(f"{wrong} invoices differ")
    return wrong


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        with database() as db:
            catch_up(db, self.server.ledger)  # an operator may have erased an invoice
            rows = {f"/{row[0]}": [escape(str(cell)) for cell in row] for row in db.execute("SELECT * FROM invoice")}
        if self.path in rows:
            lines = [f"<li>{escape(line)}" for line in history(self.server.ledger, self.path[1:])]
        else:
            lines = [f"<li><a href={path}>Invoice {row[0]}</a> {row[1]}, {row[2]}" for path, row in rows.items()]
        self.answer(200, FORM.format(*rows.get(self.path, [""] * 4)) + "".join(lines))

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode(), keep_blank_values=True))
        with database() as db:
            try:
                key, value = f"{PREFIX}{int(form['number'])}", json.dumps({name: form[name] for name in ("customer", "amount")})
                if not KEY.fullmatch(key):
                    raise ValueError("The number of an invoice has 1 to 18 digits.")
                # A real application knows the user from the login.
                about = {name: form[name].strip() for name in ("user", "reason")}
                # The ledger refuses the change if the user has not seen the invoice's newest version.
                seen = {"if_index": int(form["entry"])} if form["entry"] else {"if_absent": True}
                record(db, self.server.ledger, key, value, metadata=about, **seen)
                self.answer(303, "", f"/{int(form['number'])}")
            except scribe.OutcomeUnknown as error:
                self.answer(504, f"Perhaps saved: load the page again. {escape(str(error))}")
            except (scribe.ScribeError, KeyError, ValueError) as error:
                if isinstance(error, scribe.Refused) and error.code == "condition_failed":
                    record(db, self.server.ledger)  # the database may lack the newest version
                self.answer(400, f"Not saved. {escape(str(error))}")

    def answer(self, status, text, location=None):
        self.send_response(status)
        self.send_header("content-type", "text/html; charset=utf-8")
        if location:
            self.send_header("location", location)
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    command = " ".join(sys.argv[1:]) or "serve"
    server = os.environ.get("SCRIBE_SERVER", "http://127.0.0.1:8001")
    with scribe.connect(server, first_use="ledger.vkey", pin=f"{command}.checkpoint") as ledger, database() as db:
        ledger.checkpoint()  # fails if this is another ledger than before, or has another history
        catch_up(db, ledger)  # what a crash left out
        if command == "check":
            sys.exit(check(db, ledger) > 0)
        with ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8000"))), Page) as web:
            web.ledger = ledger
            print(f"http://127.0.0.1:{web.server_port}", flush=True)
            web.serve_forever()
