"""Searches, evidence and erasure on rows. Each case has its own ledger, because an erasure changes all reads a little."""

import json
import os
from contextlib import ExitStack

from rig import SCRIBE, Ledger, Shop, run


def own_ledger(stack: ExitStack, shared: Shop) -> Shop:
    return Shop(stack, shared.postgres, Ledger(stack), shared.database)


def scribe(shop: Shop, *arguments: str) -> str:
    return run(SCRIBE, *arguments, env=os.environ | shop.variables, cwd=shop.ledger.home).stdout


def has_value(shop: Shop, key: str) -> bool:
    return "value" in (shop.ledger.ask("/v1/keys:get", {"keys": [f"{shop.name}/{key}"]})["entries"][0]["entry"] or {})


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

    scribe(shop, "erase", "--prefix", rows, "--where", "customer=17", "--yes")
    # Retention writes no tombstone either.
    shop.ledger.ask("/v1/erasures", {"action": "erase", "key": rows + "4"})
    assert "secret" not in scribe(shop, "find", rows, "customer=17", "--all", "--output=json")
    scribe(shop, "verify", "17.evidence", "--policy", "policy")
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


def test_erasure_leaves_the_follower_its_position_and_schema(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql("""CREATE TABLE t (id int PRIMARY KEY, n int, large text, password text);
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 0, repeat('x', 9000), 'secret')""")
    shop.setup("t")
    shop.sql("ALTER TABLE t REPLICA IDENTITY DEFAULT")
    shop.follow("--exclude-column=t.password")
    for n, tombstones in enumerate([False, True], 1):
        shop.ledger.ask("/v1/erasures", {"action": "erase", "prefix": f"{shop.name}/", "tombstones": tombstones})
        shop.until("both are written again", lambda: has_value(shop, "schema") and has_value(shop, "position"))
        shop.sql(f"UPDATE t SET n = {n}")
        shop.same()
        assert shop.row("public.t/1") == {"id": "1", "n": str(n), "large": {"erased": True}}

    # Old versions of both are erased by now, and a new process needs none of them.
    shop.release()
    shop.follow()
    shop.same()
    shop.release()
    shop.ledger.ask("/v1/erasures", {"action": "erase", "prefix": f"{shop.name}/"})
    assert "--exclude-column must be named again" in shop.refusal("follow")
    shop.follow("--start-again", "--exclude-column=t.password")
    assert erased_rows(shop, code=3) == 1
    assert "secret" not in json.dumps(shop.entries())
