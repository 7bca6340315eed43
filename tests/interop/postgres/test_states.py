"""The follower goes with its ledger through a full disk, new keys, lost files and restores."""

import shutil
import signal
from contextlib import ExitStack

from rig.postgres import Postgres
from shops import SCRIBE, Ledger, Shop, directory, run
from test_erasure import scribe
from test_failures import COUNT, counted, counter


def start_with(ledger: Ledger, *settings: str) -> None:
    ledger.kill()
    ledger.settings = settings
    ledger.start()


def test_the_disk_of_the_ledger_is_full(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, shared.postgres, Ledger(stack)))
    start_with(shop.ledger, f"--disk-reserve={2 * shutil.disk_usage(shop.ledger.home).total}")
    shop.sql(2 * COUNT)
    shop.until("it says why it waits", lambda: "disk" in shop.log.read_text())
    start_with(shop.ledger)
    shop.ledger.wait()
    counted(shop, 2)


def test_the_ledger_gets_a_new_key_and_loses_its_derived_files(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, shared.postgres, Ledger(stack)))
    shop.sql(COUNT)
    counted(shop, 1)
    scribe(shop, "cluster", "rotate-key")
    shop.ledger.kill()
    for derived in "index", "tree":
        shutil.rmtree(shop.ledger.home / "1" / derived)
    shop.sql(COUNT)
    shop.ledger.start()
    shop.ledger.wait()
    counted(shop, 2)


def test_the_ledger_is_restored_to_a_point_that_the_slot_has_passed(stack: ExitStack, shared: Shop) -> None:
    old, new = (f"file://{directory(stack)}" for _ in range(2))
    ledger = Ledger(stack, settings=(f"--archive={old}",))
    shop = counter(Shop(stack, shared.postgres, ledger))
    shop.sql(COUNT)
    counted(shop, 1)
    size = ledger.size()
    shop.sql(COUNT)
    lsn = shop.sql("SELECT pg_current_wal_flush_lsn()")
    shop.sql(2 * COUNT)
    counted(shop, 4)
    passed = f"SELECT confirmed_flush_lsn >= '{lsn}' FROM pg_replication_slots WHERE slot_name = 'scribe_{shop.name}'"
    shop.until("the slot has moved on", lambda: shop.sql(passed) == "t")
    scribe(shop, "put", "last", "x", "--wait=archived")
    shop.release()
    ledger.kill()
    shutil.rmtree(ledger.home / "1")
    run(SCRIBE, "restore", old, "--data-dir=1", f"--at={size}", f"--new-archive={new}", cwd=ledger.home)
    run(SCRIBE, "repair", "--new-keys", "--data-dir=1", "--key-dir=new", cwd=ledger.home)
    start_with(ledger, f"--archive={new}", "--key-dir=new")
    ledger.wait()
    shop.follow()
    assert "the changes between are missing" in shop.scribe("compare", "--repair", code=3).stdout
    shop.same()
    assert shop.row("public.t/1")["n"] == "4"


def archived_rarely(stack: ExitStack, postgres: Postgres) -> tuple[Shop, str]:
    """A followed counter whose first change is archived, and whose next two are only in the ledger. Also the archive's URL."""
    url = f"file://{directory(stack)}"
    shop = counter(Shop(stack, postgres, Ledger(stack, settings=(f"--archive={url}", "--archive-interval=1h"))))
    shop.sql(COUNT)
    lsn = shop.sql("SELECT pg_current_wal_flush_lsn()")
    shop.sql(COUNT)
    counted(shop, 2)
    scribe(shop, "put", "last", "x", "--wait=archived")
    passed = f"SELECT confirmed_flush_lsn >= '{lsn}' FROM pg_replication_slots WHERE slot_name = 'scribe_{shop.name}'"
    shop.until("the slot has moved on", lambda: shop.sql(passed) == "t")
    shop.sql(2 * COUNT)
    counted(shop, 4)
    return shop, url


def lose_everything(shop: Shop, url: str) -> None:
    shop.ledger.kill()
    shutil.rmtree(shop.ledger.home / "1")
    run(SCRIBE, "restore", url, "--data-dir=1", cwd=shop.ledger.home)
    run(SCRIBE, "repair", "--new-keys", "--data-dir=1", "--key-dir=new", cwd=shop.ledger.home)
    start_with(shop.ledger, f"--archive={url}", "--key-dir=new")
    shop.ledger.wait()


def test_the_database_sends_again_what_a_total_loss_has_destroyed(stack: ExitStack, shared: Shop) -> None:
    shop, url = archived_rarely(stack, shared.postgres)
    lose_everything(shop, url)
    counted(shop, 4)
    assert shop.position()["findings"] == 0


def test_a_database_that_shuts_down_has_its_changes_archived(stack: ExitStack, shared: Shop) -> None:
    shop, url = archived_rarely(stack, Postgres(stack))
    shop.postgres.stop(signal.SIGINT)
    shop.kill()
    lose_everything(shop, url)
    assert shop.row("public.t/1")["n"] == "4"
