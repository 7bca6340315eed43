"""Searches, evidence and erasure on rows. Each case has its own ledger, because an erasure changes all reads a little."""

import json
import os
import re
import signal
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from shops import SCRIBE, Ledger, Reply, Shop, run
from test_failures import counter, stop_when


def own_ledger(stack: ExitStack, shared: Shop) -> Shop:
    return Shop(stack, shared.postgres, Ledger(stack), shared.database)


def scribe(shop: Shop, *arguments: str) -> str:
    return run(SCRIBE, *arguments, env=os.environ | shop.variables, cwd=shop.ledger.home).stdout


def advised_erasures(shop: Shop) -> list[str]:
    """The pipelines that the connector has printed to erase an excluded column."""
    return re.findall(r"scribe query .* \| scribe erase .*", shop.log.read_text())


def in_shell(shop: Shop, line: str) -> str:
    script = f'scribe() {{ "$FOLLOW_SCRIBE" "$@"; }}; {line}'
    return run("bash", "-o", "pipefail", "-c", script, env=os.environ | shop.variables, cwd=shop.ledger.home).stdout


def has_value(shop: Shop, key: str) -> bool:
    return "value" in (shop.ledger.ask("/v1/keys:get", {"keys": [f"{shop.name}/{key}"]})["entries"][0]["entry"] or {})


def erase(shop: Shop, name: str = "", tombstones: bool = True) -> None:
    path = f"{shop.name}/{name}"
    scope = "prefix" if path.endswith("/") else "key"
    shop.ledger.ask("/v1/erasures", {"action": "erase", scope: path, "tombstones": tombstones})


def erased_rows(shop: Shop, *arguments: str, code: int = 0) -> int:
    last = shop.scribe("compare", "--output=json", *arguments, code=code).stdout.splitlines()[-1]
    return int(json.loads(last)["compared"].get("erased", 0))


def test_rows_are_found_proved_and_erased(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql("""CREATE TABLE t (id int PRIMARY KEY, customer int, note text);
        INSERT INTO t VALUES (1, 17, 'secret'), (2, 17, 'secret'), (3, 18, 'open'), (4, 19, 'secret'), (5, 20, 'open')""")
    shop.setup("t")
    shop.follow()
    rows = f"{shop.name}/public.t/"
    scribe(shop, "index", "add", rows, "customer")
    (shop.ledger.home / "policy").write_text(scribe(shop, "policy", "show"))
    assert len(scribe(shop, "find", rows, "customer=17", "--output=json").split("secret")) == 3
    scribe(shop, "prove", "--prefix", rows, "--where", "customer=17", "--all", "--out", "17.evidence")

    for row in "12":
        scribe(shop, "erase", rows + row, "--yes")
    # Retention writes no tombstone either.
    shop.ledger.ask("/v1/erasures", {"action": "erase", "key": rows + "4"})
    assert "secret" not in scribe(shop, "find", rows, "customer=17", "--all", "--output=json")
    scribe(shop, "verify", "--conclusive=false", "17.evidence", "--policy", "policy")
    assert erased_rows(shop) == 3

    # A repair writes the hidden change, and no erased row.
    publication = f"ALTER PUBLICATION scribe_{shop.name}"
    shop.sql(f"{publication} DROP TABLE t; UPDATE t SET note = 'hidden' WHERE id = 5; {publication} ADD TABLE t")
    assert erased_rows(shop, "--repair", code=3) == 3
    assert shop.row("public.t/5")["note"] == "hidden"

    # A delete does not bring the old row back. An update is a new version, and no finding.
    shop.sql("DELETE FROM t WHERE id IN (1, 4); UPDATE t SET note = 'anonymous' WHERE id = 2")
    assert erased_rows(shop) == 0
    assert shop.row("public.t/2")["note"] == "anonymous"
    assert "secret" not in json.dumps(shop.entries())


def test_a_row_changes_between_its_tombstone_and_its_erase_entry(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'secret'), (2, 'secret')")
    shop.setup("t")
    shop.follow()
    below = shop.ledger.size()
    tombstones = [{"delete": {"key": row["key"], "if_index": row["index"]}} for row in shop.entries("public.t/")]
    shop.ledger.ask("/v1/transactions", {"operations": tombstones})
    assert len(shop.compare()) == 2
    shop.sql("DELETE FROM t WHERE id = 1; UPDATE t SET note = 'anonymous'")
    shop.same()
    shop.ledger.ask("/v1/erasures", {"action": "erase", "prefix": f"{shop.name}/public.t/", "below": below})
    assert "secret" not in json.dumps(shop.entries())


def test_erasure_leaves_the_follower_its_position_and_schema(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql("""CREATE TABLE t (id int PRIMARY KEY, n int, large text, password text);
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 0, repeat('x', 9000), 'secret')""")
    shop.setup("t")
    shop.sql("ALTER TABLE t REPLICA IDENTITY DEFAULT")
    shop.follow("--exclude-column=t.password")
    for n, tombstones in enumerate([False, True], 1):
        erase(shop, tombstones=tombstones)
        shop.until("both are written again", lambda: has_value(shop, "schema") and has_value(shop, "position"))
        shop.sql(f"UPDATE t SET n = {n}")
        shop.same()
        assert shop.row("public.t/1") == {"id": "1", "n": str(n), "large": {"erased": True}}

    # Old versions of both are erased by now, and a new process needs none of them.
    shop.release()
    shop.follow()
    shop.same()
    assert "secret" not in json.dumps(shop.entries())


def test_all_is_erased_while_no_follower_runs(stack: ExitStack, shared: Shop) -> None:
    shop, rows = own_ledger(stack, shared), 2500
    keys, columns = f"{shop.name}/", ", ".join(f"unused_{number} int" for number in range(60))
    shop.ledger.token = shop.ledger.admit("test", "--read-all", "--erase", keys)
    shop.variables["SCRIBE_TOKEN"] = shop.ledger.admit("follower", "--read", keys, "--write", keys)
    shop.sql(f"""CREATE TABLE t (id int PRIMARY KEY, n int, password text); INSERT INTO t VALUES (1, 0, 'secret');
        CREATE TABLE wide (id int PRIMARY KEY, {columns})""")
    shop.setup("t", "wide")
    shop.follow("--exclude-column=t.password")
    shop.sql("ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME password TO hash; UPDATE u SET n = 1")

    def is_current() -> bool:
        return has_value(shop, "public.t/1") and shop.row("public.t/1")["n"] == shop.sql("SELECT n FROM u")

    shop.until("the change arrives", is_current)
    for tombstones in False, True:
        # The follower dies inside a transaction, which the slot sends again from its start.
        assert shop.process
        shop.process.send_signal(signal.SIGSTOP)
        shop.sql("BEGIN;" + rows * "UPDATE u SET n = n + 1;" + "COMMIT")
        stop_when(shop, lambda: shop.position()["done"])
        shop.release()
        shop.sql("UPDATE u SET n = n + 1")
        erase(shop, tombstones=tombstones)
        status = shop.scribe("status", code=2).stdout
        shop.follow()
        assert "public.u at" in status and "no position" not in status, status
        shop.until("all changes arrive", is_current)
    versions = [entry for entry in shop.entries("public.") if entry["kind"] == "put"]
    assert len(versions) == 2 + 2 * (rows + 1) and {entry["key"] for entry in versions} == {keys + "public.t/1"}
    assert "secret" not in json.dumps(shop.entries()) and not shop.entries("findings")

    # It still notices what was done while it was down.
    shop.release()
    shop.sql(f"""UPDATE u SET n = 0; SELECT pg_replication_slot_advance('scribe_{shop.name}', pg_current_wal_flush_lsn());
        ALTER PUBLICATION scribe_{shop.name} DROP TABLE wide""")
    erase(shop)
    shop.follow()
    findings = "the changes between are missing", "taken out of the publication"
    shop.until("it has both findings", lambda: all(finding in shop.log.read_text() for finding in findings))


def test_a_row_is_erased_between_its_value_and_its_receipt(stack: ExitStack, shared: Shop) -> None:
    shop = counter(own_ledger(stack, shared))

    def meanwhile(request: str, ask: Callable[[], Reply]) -> Reply:
        status, body = ask()
        if "keys:get" in request and b"public.t/1" in body:
            erase(shop, "public.t/", tombstones=False)
        return status, body

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, meanwhile)
    assert erased_rows(shop) == 1


def test_the_position_is_erased_while_compare_waits(stack: ExitStack, shared: Shop) -> None:
    shop = counter(own_ledger(stack, shared))
    assert shop.process
    shop.process.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor() as pool:
        compared = pool.submit(shop.scribe, "compare", "--wait=2m")
        slots = f"SELECT FROM pg_replication_slots WHERE starts_with(slot_name, 'scribe_{shop.name}_compare')"
        shop.until("compare has its snapshot", lambda: shop.sql(f"SELECT EXISTS ({slots})") == "t")
        erase(shop, "position")
        # So that the search for the position looks where the key is deleted.
        shop.ledger.ask("/v1/transactions", {"operations": [{"delete": {"key": f"other/{n}"}} for n in range(100)]})
        shop.process.send_signal(signal.SIGCONT)
        compared.result()


def test_a_request_to_repair_is_erased(stack: ExitStack, shared: Shop) -> None:
    shop, is_erased = counter(own_ledger(stack, shared)), threading.Event()
    shop.sql("ALTER TABLE t ALTER n TYPE int USING 7")

    def unread(request: str, ask: Callable[[], Reply]) -> Reply:
        if not request.startswith("PUT") or "/repair" not in request or is_erased.is_set():
            return ask()
        assert shop.process
        shop.process.send_signal(signal.SIGSTOP)
        reply = ask()
        erase(shop, "repair")
        is_erased.set()
        shop.process.send_signal(signal.SIGCONT)
        return reply

    command = [SCRIBE, "postgres", "compare", shop.dsn, "--name", shop.name, "--repair"]
    run(*command, code=3, env=os.environ | {"SCRIBE_SERVER": shop.ledger.proxy(stack, unread)}, timeout=60)
    assert is_erased.is_set() and shop.row("public.t/1")["n"] == "7"
