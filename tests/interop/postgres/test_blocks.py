"""`compare` proves rows that lie close together a block at a time, and the others by receipts."""

import base64
import json
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

from shops import Reply, Shop, run
from test_erasure import erase, erased_rows, own_ledger

ROWS = 1200


def many(stack: ExitStack, shared: Shop) -> Shop:
    shop = own_ledger(stack, shared)
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, {ROWS}), 10")
    shop.setup("t")
    shop.follow()
    return shop


def test_blocks_and_receipts_give_the_same_result(stack: ExitStack, shared: Shop) -> None:
    shop, counts = many(stack, shared), Counter[str]()

    def count(request: str, ask: Callable[[], Reply]) -> Reply:
        status, body = ask()
        counts.update(blocks="/v1/entries?" in request, receipts=body.count(b'"receipt":'))
        counts.update(values=body.count(b'"value":') if "keys:get" in request else 0)
        return status, body

    def counted() -> list[str]:
        counts.clear()
        return shop.compare()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, count)
    assert not counted() and counts["blocks"] == 3 and counts["receipts"] + counts["values"] < 100, counts
    erase(shop, "public.t/300")
    erase(shop, "public.t/301", tombstones=False)
    # No stored row has the new column.
    shop.sql("""DELETE FROM t WHERE id = 5; UPDATE t SET n = 11 WHERE id = 6; ALTER TABLE t ADD more int DEFAULT 1""")
    assert erased_rows(shop) == 2
    shop.sql("ALTER TABLE t ALTER n TYPE int USING n + (id = 700)::int, ALTER id TYPE int USING id * (1 + 9 * (id = 800)::int)")
    lines = [f"public.t/{line}" for line in ("700   differs in n", "800   only in the ledger", "8000   only in the table")]
    assert counted() == lines and counts["receipts"] < 100, counts
    shop.release()
    keys = f"{shop.name}/"
    shop.ledger.token = shop.variables["SCRIBE_TOKEN"] = shop.ledger.admit("a", "--read", keys, "--write", keys, "--audit")
    shop.follow()
    assert counted() == lines and counts["blocks"] == 3 and counts["receipts"] < 100, counts
    page = shop.ledger.ask(f"/v1/entries?raw=true&values_below={keys}public.t/")["entries"]
    others = [entry for entry in page if "/public.t/" not in entry.get("key", "")]
    assert len(others) > 5 and not any(one.get(name) for one in others for name in ("value", "salt_base64", "value_length"))
    for token, name in (shop.ledger.token, "other/"), (shop.ledger.token, ""), (shop.ledger.admit("c", "--read", keys), keys):
        url = f"{shop.ledger.url}/v1/entries?values_below={name}"
        assert '"forbidden"' in run("curl", "-s", "--oauth2-bearer", token, url).stdout
    # The rows that are left are a small share of the entries.
    shop.variables["SCRIBE_TOKEN"] = shop.ledger.admit("b", "--read-all")
    shop.sql("DELETE FROM t WHERE id % 20 > 0")
    assert counted() == lines and counts["blocks"] == 0, counts


def test_blocks_let_no_lie_through(stack: ExitStack, shared: Shop) -> None:
    """The table has gone back to an older version of a row, and the node tries to show that as the newest."""
    shop = many(stack, shared)
    shop.sql("UPDATE t SET n = 99 WHERE id = 7")
    shop.same()
    shop.sql("ALTER TABLE t ALTER n TYPE int USING 10")
    indexes = [entry["index"] for entry in shop.entries() if entry["key"].endswith(".t/7")]
    old, new = (shop.ledger.ask(f"/v1/entries/{index}?raw=true") for index in indexes)
    value, differs, failed = {"value": old["value"]}, "t/7   differs in n", "verification failed"
    lies = [
        (value, {}, differs),
        ({}, value, failed),
        (value, value, failed),
        (old | {"index": new["index"]}, {}, failed),
        ({"value": None, "salt_base64": None, "erased_by": 1}, {}, differs),
        ({"leaf_base64": base64.b64encode(b"no leaf").decode()}, {}, failed),
        ({}, {"kind": "delete"}, failed),
    ]

    def lie(request: str, ask: Callable[[], Reply]) -> Reply:
        status, body = ask()
        if "/v1/entries?" not in request and "keys:get" not in request:
            return status, body
        page = json.loads(body)
        for one in page["entries"]:
            if (entry := one.get("entry", one)) and entry["index"] == new["index"]:
                entry |= by_key if "keys:get" in request else in_block
        return status, json.dumps(page).encode()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, lie)
    for in_block, by_key, expected in lies:
        done = shop.scribe("compare", code=3)
        assert expected in done.stdout + done.stderr, (in_block, by_key, done)
