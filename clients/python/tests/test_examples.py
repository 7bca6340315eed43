"""The programs in examples/ that use this package, against a real node."""

from __future__ import annotations

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlencode

import pytest
from rig import wait_until

import scribe_ledger as scribe
from conftest import Node

EXAMPLES = Path(__file__).parents[3] / "examples"
INVOICES, PROVENANCE = EXAMPLES / "audit-trail" / "invoices.py", EXAMPLES / "model-provenance" / "provenance.py"

# Runs a program that is killed as soon as the ledger has an invoice.
KILLED = """
import os, runpy, signal, sys
import scribe_ledger as scribe
put = scribe.Ledger.put
def put_and_die(self, key, value, **options):
    put(self, key, value, **options)
    os.kill(os.getpid(), signal.SIGKILL)
scribe.Ledger.put = put_and_die
runpy.run_path(sys.argv.pop(), run_name="__main__")
"""


class Shop:
    """The invoices' web server."""

    def __init__(self, directory: Path, node: Node, *command: str) -> None:
        self.directory, self.log = directory, directory / "log"
        self.environment = os.environ | {"SCRIBE_SERVER": node.url, "PORT": "0"}
        with self.log.open("wb") as log:
            arguments = [sys.executable, *(command or [str(INVOICES)])]
            self.process = subprocess.Popen(arguments, cwd=directory, env=self.environment, stdout=log, stderr=log)
        wait_until("the service starts", lambda: self.process.poll() is not None or "http://" in self.log.read_text())
        assert self.process.poll() is None, self.log.read_text()
        self.url = next(line for line in self.log.read_text().splitlines() if line.startswith("http://"))

    def read(self, path: str = "/", form: dict[str, object] | None = None) -> str:
        with urllib.request.urlopen(self.url + path, form and urlencode(form).encode()) as answer:
            return str(answer.read().decode())

    def save(self, number: int, amount: str, user: str, entry: object = "") -> str:
        form = {"number": number, "customer": "<Ann>", "amount": amount, "user": user, "reason": "order 5 ", "entry": entry}
        return self.read("/", form)

    def sql(self, text: str) -> list[tuple[object, ...]]:
        db = sqlite3.connect(self.directory / "invoices.db", isolation_level=None)
        found = db.execute(text).fetchall()
        db.close()
        return found

    def check(self) -> tuple[int, str]:
        command = [sys.executable, str(INVOICES), "check"]
        ended = subprocess.run(command, cwd=self.directory, env=self.environment, capture_output=True, text=True)
        assert not ended.stderr
        return ended.returncode, ended.stdout


@pytest.fixture
def shop(node: Node, tmp_path: Path) -> Iterator[Shop]:
    found = Shop(tmp_path, node)
    yield found
    found.process.kill()
    found.process.wait()


def test_history_of_an_invoice(shop: Shop) -> None:
    """its page shows each change with user and reason; a change of an older version is refused"""
    shop.save(7, "100", "Zoë")
    [(first,)] = shop.sql("SELECT entry FROM invoice")
    assert f'name=entry value="{first}"' in shop.read("/7")
    page = shop.save(7, "120", "<Bob>", first)
    assert "<Ann>" not in page and "<Bob>" not in page
    assert page.index("&lt;Bob&gt;") < page.index("Zoë") and page.count("order 5&#x27;") == 2
    with pytest.raises(HTTPError) as refused:
        shop.save(7, "90", "Eve", first)
    assert "condition_failed" in refused.value.read().decode()
    assert shop.sql("SELECT amount FROM invoice") == [("120",)] and "120" in shop.read()


def test_rows_changed_behind_the_applications_back(shop: Shop) -> None:
    """`check` names rows that were changed, removed or added by hand, and no other"""
    for number in (1, 2, 3):
        shop.save(number, "100", "Ann")
    assert shop.check() == (0, "0 invoices differ\n")
    shop.sql("UPDATE invoice SET amount = 1 WHERE number = 2")
    shop.sql("DELETE FROM invoice WHERE number = 3")
    shop.sql("INSERT INTO invoice VALUES (4, 'Eve', '100', 1)")
    status, text = shop.check()
    assert status == 1 and "3 invoices differ" in text
    assert [line.partition(" DIFFERS")[0] for line in text.splitlines()[:-1]] == ["billing/2", "billing/3", "billing/4"]


def test_killed_between_ledger_and_database(node: Node, tmp_path: Path) -> None:
    """the next start adds the change that the database lacks, and says so"""
    killed = Shop(tmp_path, node, "-c", KILLED, str(INVOICES))
    with pytest.raises(OSError):
        killed.save(7, "100", "Ann")
    assert killed.process.wait(20) == -signal.SIGKILL
    assert killed.sql("SELECT * FROM invoice") == []
    shop = Shop(tmp_path, node)
    try:
        assert "billing/7: added a change by 'Ann' that the database lacked" in shop.log.read_text()
        assert shop.sql("SELECT number, amount FROM invoice") == [(7, "100")]
        assert shop.check() == (0, "0 invoices differ\n")
    finally:
        shop.process.kill()
        shop.process.wait()


def test_change_that_arrived_late(node: Node, shop: Shop) -> None:
    """the ledger may append a write after the program gave up on it: then the next one is refused, and the page current"""
    shop.save(7, "100", "Ann")
    [(entry,)] = shop.sql("SELECT entry FROM invoice")
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        ledger.put("billing/7", '{"customer": "Ann", "amount": "110"}', metadata={"user": "Bob"})
    with pytest.raises(HTTPError):
        shop.save(7, "120", "Ann", entry)
    assert "110" in shop.read()
    [(entry,)] = shop.sql("SELECT entry FROM invoice")
    assert "120" in shop.save(7, "120", "Ann", entry)


def test_erased_invoice(node: Node, shop: Shop) -> None:
    """the application forgets it and goes on, also from an empty database"""
    shop.save(7, "4711", "Ann")
    shop.save(8, "100", "Ann")
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        ledger.erase("billing/7")
    assert "4711" not in shop.read() and "120" in shop.save(9, "120", "Bob")
    assert "130" in shop.save(7, "130", "Bob")
    rows = shop.sql("SELECT * FROM invoice")
    (shop.directory / "invoices.db").unlink()
    assert shop.check()[0] == 0 and shop.sql("SELECT * FROM invoice") == rows


def test_erased_versions_of_an_invoice(node: Node, shop: Shop) -> None:
    """the other versions stay in its history, and no older amount returns"""
    entries = [""]
    for amount in "1001", "1002", "1003", "1004":
        shop.save(7, amount, "Ann", entries[-1])
        entries += shop.sql("SELECT entry FROM invoice")[0]
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        ledger.erase("billing/7", indexes=entries[2::2], tombstones=False)
    page = shop.read("/7")
    assert [amount in page for amount in ("1001", "1002", "1003", "1004")] == [True, False, True, False]
    assert shop.check() == (0, "0 invoices differ\n")
    (shop.directory / "invoices.db").unlink()
    assert shop.check()[0] == 0 and shop.sql("SELECT amount, entry FROM invoice") == [("(erased)", entries[-1])]
    assert "1005" in shop.save(7, "1005", "Ann", entries[-1])


def test_number_that_the_database_cannot_hold(shop: Shop) -> None:
    with pytest.raises(HTTPError):
        shop.save(10**19, "100", "Ann")
    assert "100" in shop.save(7, "100", "Ann") and shop.check() == (0, "0 invoices differ\n")


def provenance(directory: Path, *arguments: str, server: str = "http://127.0.0.1:1") -> tuple[int, str]:
    command = [sys.executable, str(PROVENANCE), *arguments]
    ended = subprocess.run(command, cwd=directory, env=os.environ | {"SCRIBE_SERVER": server}, capture_output=True, text=True)
    assert "Traceback" not in ended.stderr, ended.stderr
    return ended.returncode, ended.stdout + ended.stderr


def test_provenance_of_a_model(node: Node, tmp_path: Path) -> None:
    """an outsider with model, data and key finds each changed file, without the ledger"""
    trainer, outsider = tmp_path / "trainer", tmp_path / "outsider"
    trainer.mkdir()
    (trainer / "data.csv").write_text("size,rooms,price\n1,1,10\n2,1,20\n3,2,30\n5,1,50\n")
    status, text = provenance(trainer, "train", "prices", "data.csv", "0", server=node.url)
    assert status == 0 and "recorded as models/prices/SHA256SUMS, index 3" in text
    node.stop()
    shutil.copytree(trainer, outsider)
    asked = ("verify", "prices", "data.csv", "ledger.vkey")
    status, text = provenance(outsider, *asked)
    assert status == 0 and text.count("ok ") == 4

    for name in ("data.csv", "prices/provenance.py", "prices/parameters.json", "prices/model.json"):
        file = outsider / name
        data = file.read_bytes()
        file.write_bytes(data + b" ")
        status, text = provenance(outsider, *asked)
        assert status == 1 and f"CHANGED {file.name}" in text and text.count("ok ") == 3
        file.write_bytes(data)

    # Who changes the list as well, or shows the receipt of another model, is found by the receipt.
    shutil.copytree(outsider / "prices", outsider / "costs")
    assert "NOT PROVED: key" in provenance(outsider, "verify", "costs", *asked[2:])[1]
    sums = outsider / "prices" / "SHA256SUMS"
    sums.write_text("0" * 64 + sums.read_text()[64:])
    status, text = provenance(outsider, *asked)
    assert status == 1 and "NOT PROVED: value" in text
