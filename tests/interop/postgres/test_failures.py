"""Bad days: each ends with a clear error, or passes, and nothing is lost."""

import json
import shutil
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

from rig.postgres import Postgres, give_away
from shops import SCRIBE, Ledger, Reply, Shop, run, wait

COUNTER = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0);"
COUNT = "UPDATE t SET n = n + 1;"


def counter(shop: Shop) -> Shop:
    shop.sql(COUNTER)
    shop.setup("t")
    shop.follow()
    return shop


def counted(shop: Shop, up_to: int) -> None:
    shop.same()
    history = shop.history("public.t/1", "n")
    assert history == ["copy 0", *(f"update {n + 1}" for n in range(up_to))], history


def starts_again(shop: Shop, reason: str, last: str) -> None:
    refusal = shop.refusal("follow")
    assert reason in refusal and "--start-again" in refusal, refusal
    shop.start("--start-again")
    shop.until("it has repaired", lambda: "repaired public.t" in shop.log.read_text())
    (gap,) = shop.compare()
    assert "started again" in gap and reason in gap
    assert shop.history("public.t/1", "n")[-1] == last


def stop_when(shop: Shop, condition: Callable[[], object]) -> None:
    """Lets the follower run in short slices, so that it cannot finish between two looks."""

    def run_briefly() -> object:
        assert shop.process
        shop.process.send_signal(signal.SIGCONT)
        time.sleep(0.01)
        shop.process.send_signal(signal.SIGSTOP)
        return condition()

    shop.until("the moment to kill comes", run_briefly)


def kill_when(shop: Shop, condition: Callable[[], object]) -> None:
    """Then starts another follower."""
    stop_when(shop, condition)
    shop.kill()
    shop.follow()


def kill_inside(shop: Shop, transaction: str) -> None:
    assert shop.process
    shop.process.send_signal(signal.SIGSTOP)
    shop.sql(transaction)
    kill_when(shop, lambda: shop.position()["done"])


def test_the_follower_is_killed_inside_a_copy_and_large_transactions(_: ExitStack, shop: Shop) -> None:
    rows = 2500
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY DEFERRABLE, n int); INSERT INTO t SELECT generate_series(1, {rows}), 0")
    shop.setup("t")
    shop.start()
    shop.until("it follows", lambda: "following" in shop.log.read_text())
    kill_when(shop, lambda: shop.row("public.t/1"))
    kill_inside(shop, f"UPDATE t SET id = {rows + 1} - id, n = id")
    shop.same()
    kill_inside(shop, f"BEGIN; INSERT INTO t SELECT -n FROM generate_series(1, {rows}) AS n; TRUNCATE t; COMMIT")
    shop.same()
    entries = [entry for entry in shop.entries("public.t") if "%aside" not in entry["key"]]
    operations = Counter(entry.get("metadata", {}).get("source-operation") for entry in entries)
    assert operations["copy"] + operations["repair"] == operations["update"] == operations["insert"] == rows, operations
    assert operations["truncate"] == 1 and operations[None] == 2 * rows + operations["delete"], operations


def test_the_ledger_is_away(stack: ExitStack, shared: Shop) -> None:
    """The follower lets go of the database meanwhile, so an hour is no different from these seconds."""
    shop = counter(Shop(stack, shared.postgres, Ledger(stack)))
    shop.ledger.kill()
    shop.sql(3 * COUNT)
    shop.until("it says why it waits", lambda: "warning: the ledger" in shop.log.read_text())
    assert shop.metric("following") == 0 and shop.metric("lag_seconds") > 5
    shop.sql(COUNT)
    shop.ledger.start()
    shop.ledger.wait()
    counted(shop, 4)
    shop.until("the lag ends", lambda: shop.metric("lag_seconds") < 5 and shop.metric("following") == 1)


def test_the_ledger_refuses(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, shared.postgres, Ledger(stack))
    ledger, keys = shop.ledger, f"{shop.name}/"
    ledger.token = ledger.admit("test", "--read-all")
    reader, auditor = ledger.admit("reader", "--read", keys), ledger.admit("auditor", "--read", keys, "--audit")
    shop.sql(COUNTER)
    shop.setup("t")
    shop.variables["SCRIBE_TOKEN"] = reader
    assert "forbidden" in shop.refusal("follow")
    assert shop.sql(f"SELECT count(*) FROM pg_replication_slots WHERE database = '{shop.database}'") == "0"
    shop.variables["SCRIBE_TOKEN"] = ledger.admit("first", "--read", keys, "--write", keys)
    shop.follow()
    run(SCRIBE, "access", "revoke", "first", cwd=ledger.home)
    shop.sql(2 * COUNT)
    code, log = shop.ended()
    assert code == 1 and "unauthorized" in log, log
    shop.variables["SCRIBE_TOKEN"] = ledger.admit("second", "--read", keys, "--write", keys)
    shop.follow()
    assert "--audit" in shop.refusal("compare")
    shop.variables["SCRIBE_TOKEN"] = auditor
    counted(shop, 2)
    assert "not recorded" in shop.scribe("compare").stderr


def test_the_database_restarts(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, Postgres(stack), shared.ledger))
    for how in signal.SIGQUIT, signal.SIGINT:
        shop.sql(COUNT + "CREATE TEMPORARY TABLE unpublished ()")
        shop.postgres.stop(how)
        shop.postgres.start()
    shop.sql(COUNT)
    counted(shop, 3)


def test_a_second_follower(stack: ExitStack, shop: Shop) -> None:
    counter(shop)
    assert "another follower has the slot" in shop.refusal("follow", code=2)
    assert "end the follower first" in shop.refusal("stop")
    shop.sql(COUNT)
    counted(shop, 1)
    shop.release()
    assert "stopped" in shop.scribe("status", code=2).stdout
    assert "needs the follower" in shop.refusal("compare", "--wait=1s", code=2)
    shop.variables["SCRIBE_SERVER"] = Ledger(stack).url
    assert "this ledger has no position" in shop.refusal("follow")


def test_a_follower_starts_while_the_last_one_writes(stack: ExitStack, shop: Shop) -> None:
    counter(shop).release()
    last, is_over = Shop(stack, shop.postgres, shop.ledger, shop.database), threading.Event()
    last.name = shop.name

    def late(_: str, ask: Callable[[], Reply]) -> Reply:
        if not is_over.is_set():
            is_over.set()
            shop.sql(COUNT)
            last.follow()
            last.until("the change arrives", lambda: shop.row("public.t/1")["n"] == "1")
            last.release()
        return ask()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, late)
    shop.start()
    wait("it follows or ends", lambda: shop.log.read_text().count("following ") == 2 or "error" in shop.log.read_text())
    assert "restored" not in shop.log.read_text()


def test_compare_waits_for_a_node_that_sorts(stack: ExitStack, shop: Shop) -> None:
    counter(shop)
    detail, end = "this node is still sorting its 9 entries by key: ask again later", time.monotonic() + 15

    def sort(request: str, ask: Callable[[], Reply]) -> Reply:
        if "/v1/answer" not in request or time.monotonic() > end:
            return ask()
        problem = {"type": "", "title": "", "status": 503, "code": "unavailable", "detail": detail}
        return 503, json.dumps(problem | ({"not_ready": {"cause": "sorting_keys"}} if "sorting" in detail else {})).encode()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, sort)
    assert "still sorting" in shop.scribe("compare", "--wait=5s").stderr
    detail, end = "there is no leader", end + 3600
    assert detail in shop.refusal("compare", "--wait=1s", code=2)


def test_the_position_fences_a_follower(_: ExitStack, shop: Shop) -> None:
    counter(shop)
    shop.ledger.ask(f"/v1/keys/{shop.name}%2Fposition", shop.position() | {"writer": "another"}, "PUT")
    shop.sql(COUNT)
    code, log = shop.ended()
    assert code == 2 and "another follower has moved the position" in log, log
    assert shop.history("public.t/1", "n") == ["copy 0"]
    shop.follow()
    counted(shop, 1)


def test_settings_and_rights_are_missing(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, Postgres(stack, wal_level="replica"), shared.ledger)
    shop.sql(COUNTER)
    assert "the role needs REPLICATION" in shop.refusal("follow")
    warnings = shop.setup("t")
    assert "wal_level" in warnings and "max_slot_wal_keep_size" in warnings
    assert "wal_level must be logical, found replica" in shop.refusal("follow")
    shop.postgres.stop()
    assert "cannot reach the database" in shop.refusal("follow", code=2)
    shop.postgres.settings["wal_level"] = "logical"
    shop.postgres.start()
    shop.sql(f"DROP PUBLICATION scribe_{shop.name}")
    assert "no publication" in shop.refusal("follow")
    shop.setup("t")
    shop.sql("REVOKE SELECT ON t FROM follower")
    assert "the role needs SELECT" in shop.refusal("follow")
    shop.setup()
    shop.follow()
    counted(shop, 0)


def test_the_slot_is_dropped(_: ExitStack, shop: Shop) -> None:
    counter(shop).release()
    shop.sql(COUNT)
    assert "dropped the slot" in shop.scribe("stop").stderr
    starts_again(shop, "the slot is gone", "repair 1")
    shop.kill()
    shop.sql(COUNT)
    shop.follow("--start-again")
    shop.same()
    assert shop.history("public.t/1", "n")[-1] == "update 2"


def test_the_slot_is_lost(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, Postgres(stack, max_slot_wal_keep_size="1MB"), shared.ledger))
    shop.release()
    shop.sql(3 * f"{COUNT} SELECT pg_switch_wal(); CHECKPOINT;")
    assert json.loads(shop.scribe("status", "--output=json", code=2).stdout)["slot"] == "lost"
    starts_again(shop, "the slot is lost", "repair 3")


def test_the_database_is_restored_with_its_slot(stack: ExitStack, shared: Shop) -> None:
    """As from a snapshot of the disk: same system, same timeline, and soon further than the ledger."""
    shop = counter(Shop(stack, postgres := Postgres(stack), shared.ledger))
    postgres.stop(signal.SIGINT)
    shutil.copytree(postgres.data, postgres.home / "backup")
    postgres.start()
    shop.sql("CREATE TABLE filler AS SELECT generate_series(1, 9000);" + COUNT)
    counted(shop, 1)
    shop.kill()
    postgres.stop()
    postgres.data = postgres.home / "backup"
    give_away(postgres.home)
    postgres.start()
    assert "the database only at" in shop.refusal("follow")
    shop.sql("UPDATE t SET n = 7; CREATE TABLE filler AS SELECT generate_series(1, 50000)")
    assert "another transaction than the ledger" in shop.refusal("follow")
    starts_again(shop, "another transaction than the ledger", "repair 7")


def test_the_database_fails_over(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, postgres := Postgres(stack), shared.ledger))
    run("pg_basebackup", "-d", postgres.dsn("postgres"), "-D", postgres.home / "standby", "-R", "-N", "-c", "fast")
    shop.sql(COUNT)
    counted(shop, 1)
    postgres.stop()
    postgres.data = postgres.home / "standby"
    give_away(postgres.home)
    postgres.start()
    shop.until("it waits for a primary", lambda: "found a standby" in shop.log.read_text())
    shop.sql("SELECT pg_promote()")
    assert shop.ended()[0] == 1
    starts_again(shop, "on timeline 2", "repair 0")


def test_the_publication_is_made_again(_: ExitStack, shop: Shop) -> None:
    counter(shop).release()
    shop.sql(f"DROP PUBLICATION scribe_{shop.name}; {COUNT}")
    shop.setup("t")
    if shop.postgres.version >= 18:
        # This version skips the changes, and its stream continues.
        shop.follow()
        assert any("the publication was altered" in line for line in shop.compare("--repair"))
    else:
        assert "--start-again" in shop.refusal("follow")
        shop.start("--start-again")
        shop.until("it has repaired", lambda: "repaired public.t" in shop.log.read_text())
        assert any("started again" in line for line in shop.compare())
    assert shop.history("public.t/1", "n") == ["copy 0", "repair 1"]


def test_a_copy_without_a_free_slot_holds_no_other_table_up(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, Postgres(stack, max_replication_slots=2), shared.ledger))
    shop.sql("SELECT pg_create_physical_replication_slot('taken'); CREATE TABLE u (id int PRIMARY KEY)")
    shop.setup("u")
    shop.sql("INSERT INTO u VALUES (1)")
    shop.until("it says why", lambda: "all replication slots are in use" in shop.log.read_text())
    shop.sql(COUNT)
    shop.until("the other table is followed", lambda: shop.row("public.t/1")["n"] == "1")
    shop.sql("SELECT pg_drop_replication_slot('taken')")
    shop.until("the table is copied", lambda: shop.row("public.u/1"))
    counted(shop, 1)


def test_a_change_without_its_key_does_not_stall_the_slot(_: ExitStack, shop: Shop) -> None:
    counter(shop)
    shop.sql("""CREATE UNIQUE INDEX other ON t (n); ALTER TABLE t ALTER n SET NOT NULL, REPLICA IDENTITY USING INDEX other;
        DELETE FROM t; INSERT INTO t VALUES (2, 2)""")
    lines = shop.compare()
    assert len(lines) == 2 and any("lacks the columns of its key" in line for line in lines), lines
    assert shop.row("public.t/2") and not shop.row("public.t/1")
    assert shop.process
    shop.process.terminate()
    assert shop.ended()[0] == 0
