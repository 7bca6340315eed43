"""A shop that records each change in its customers' audit logs. docs/customers.md explains each part."""

import argparse
import json
import os
import sqlite3
import sys
import time
import uuid
from datetime import UTC, datetime
from typing import Any

import scribe_ledger as scribe

SCHEMA = """
CREATE TABLE IF NOT EXISTS invoices (id INTEGER PRIMARY KEY, customer_id INTEGER NOT NULL, state TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS outbox (position INTEGER PRIMARY KEY, id TEXT NOT NULL, key TEXT NOT NULL, body TEXT NOT NULL);
"""


def open_database(path: str) -> sqlite3.Connection:
    database = sqlite3.connect(path)
    database.executescript(SCHEMA)
    return database


def record(database: sqlite3.Connection, customer_id: int, user_id: int, action: str, target: str) -> None:
    """Call it inside the transaction that makes the change."""
    event = {
        "id": str(uuid.uuid4()),
        "at": datetime.now(UTC).isoformat(timespec="milliseconds"),
        "actor": f"user-{user_id}",
        "action": action,
        "target": target,
    }
    row = (event["id"], f"t/{customer_id}/events", json.dumps(event))
    database.execute("INSERT INTO outbox (id, key, body) VALUES (?, ?, ?)", row)


def pay_invoice(database: sqlite3.Connection, customer_id: int, user_id: int, invoice_id: int) -> None:
    with database:
        database.execute("INSERT INTO invoices VALUES (?, ?, 'paid')", (invoice_id, customer_id))
        record(database, customer_id, user_id, "invoice.paid", f"invoice-{invoice_id}")


def deliver(database: sqlite3.Connection, ledger: scribe.Ledger) -> None:
    """Sends the outbox, oldest first. After an error, the event is still there for the next call."""
    while row := database.execute("SELECT position, id, key, body FROM outbox ORDER BY position").fetchone():
        position, event_id, key, body = row
        try:
            ledger.append(key, [body], idempotency_key=event_id)
        except scribe.Refused as error:
            if error.code != "erased":  # an earlier attempt stored this event, and it was erased since
                raise
        with database:
            database.execute("DELETE FROM outbox WHERE position = ?", (position,))


def work(database: sqlite3.Connection) -> None:
    while True:
        try:
            with connect() as ledger:
                while True:
                    deliver(database, ledger)
                    time.sleep(1)
        except scribe.VerificationFailed:
            raise  # a wrong proof is for the operator
        except scribe.ScribeError as error:
            print(f"the outbox waits: {error}", file=sys.stderr)
            time.sleep(5)


def audit_page(ledger: scribe.Ledger, customer_id: int, since: str | None, cursor: str | None = None) -> dict[str, Any]:
    """Up to 25 events, newest first. For the next page, pass the same `since`, and this page's `next` as `cursor`."""
    page = ledger.query(f"t/{customer_id}/", "action:*", from_time=since or None, limit=25, cursor=cursor)
    return {"events": [result.json() for result in page], "next": page.cursor}


def connect() -> scribe.Ledger:
    return scribe.connect(os.environ["LEDGER_URL"], vkey="ledger.vkey")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    pay, log = commands.add_parser("pay", help="pay an invoice"), commands.add_parser("log", help="print a customer's log")
    commands.add_parser("worker", help="send the outbox to the ledger, until it is stopped")
    for name in ("customer", "user", "invoice"):
        pay.add_argument(name, type=int)
    log.add_argument("customer", type=int)
    arguments, database = parser.parse_args(), open_database("shop.db")
    if arguments.command == "pay":
        pay_invoice(database, arguments.customer, arguments.user, arguments.invoice)
    elif arguments.command == "worker":
        work(database)
    else:
        with connect() as ledger:
            print(json.dumps(audit_page(ledger, arguments.customer, since=None), indent=2))


if __name__ == "__main__":
    main()
