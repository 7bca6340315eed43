"""Run these with `pytest`."""

import app
import pytest
import scribe_ledger as scribe
import shop
from conftest import operate


@pytest.fixture
def ledger(backend):
    with shop.connect() as connected:
        yield connected


@pytest.fixture
def database():
    return shop.open_database(":memory:")


def targets(ledger, customer_id, since=None):
    found, cursor = [], None
    while True:
        page = shop.audit_page(ledger, customer_id, since, cursor)
        found += [event["target"] for event in page["events"]]
        if (cursor := page["next"]) is None:
            return found


def test_failed_change_leaves_no_event(database, ledger):
    shop.pay_invoice(database, 42, 17, 1)
    with pytest.raises(ZeroDivisionError), database:
        shop.record(database, 42, 17, "invoice.split", "invoice-1")
        divmod(100, 0)
    shop.deliver(database, ledger)
    assert targets(ledger, 42) == ["invoice-1"]


def test_event_is_stored_once_if_the_worker_dies_after_sending(database, ledger):
    shop.pay_invoice(database, 42, 17, 1)
    row = database.execute("SELECT * FROM outbox").fetchone()
    shop.deliver(database, ledger)
    database.execute("INSERT INTO outbox VALUES (?, ?, ?, ?)", row)
    shop.deliver(database, ledger)
    assert targets(ledger, 42) == ["invoice-1"]


def test_erased_event_neither_returns_nor_blocks_the_outbox(database, ledger):
    shop.pay_invoice(database, 42, 17, 1)
    row = database.execute("SELECT * FROM outbox").fetchone()
    shop.deliver(database, ledger)
    operate("forget", "T-1", "--in=t/42/", "--filter=actor=user-17 OR target=user-17", "--yes")
    database.execute("INSERT INTO outbox VALUES (?, ?, ?, ?)", row)
    shop.pay_invoice(database, 42, 18, 2)
    shop.deliver(database, ledger)
    assert targets(ledger, 42) == ["invoice-2"]


def test_pages_pass_over_erased_events(database, ledger):
    for invoice in range(60):
        shop.pay_invoice(database, 42, 17 + invoice % 2, invoice)
    shop.deliver(database, ledger)
    operate("forget", "T-1", "--in=t/42/", "--filter=actor=user-17", "--yes")
    for since in (None, "2020-01-01"):
        assert targets(ledger, 42, since) == [f"invoice-{invoice}" for invoice in range(59, 0, -2)]


def test_link_opens_only_its_own_customer(database, ledger, node):
    shop.pay_invoice(database, 42, 17, 1)
    shop.pay_invoice(database, 7, 23, 2)
    shop.deliver(database, ledger)
    token = app.link(node, 17, 42).partition("#token=")[2].partition("&")[0]
    with scribe.connect(node, vkey="ledger.vkey", token=token) as customer:
        assert [event.json()["target"] for event in customer.query("t/42/", "@who:user-17", described=True)] == ["invoice-1"]
        with pytest.raises(scribe.Refused):
            targets(customer, 7)
