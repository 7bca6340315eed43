"""A table has one lineage. New slots, partitions and keys continue it, raise no alarm, and forgive no hidden change."""

import json
import os
import threading
from collections.abc import Callable
from contextlib import ExitStack

from rig.postgres import Postgres
from shops import SCRIBE, Reply, Shop, run
from test_erasure import erase, erased_rows, own_ledger
from test_migrations import ORDERS, orders, unfollowed
from test_past import NOW, rows, said
from test_rows import LARGE

EVENTS = """CREATE TABLE events (id int, day int, note text, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
    CREATE TABLE one PARTITION OF events FOR VALUES IN (1); CREATE TABLE two PARTITION OF events FOR VALUES IN (2);
    CREATE TABLE rest PARTITION OF events DEFAULT;
    INSERT INTO events VALUES (1, 1, 'new'), (2, 2, 'new'), (9, 9, 'new');"""
PAYMENTS = "CREATE TABLE t (id int PRIMARY KEY, customer int, kind text); INSERT INTO t VALUES (1, 17, 'a'), (2, 17, 'a')"
TO_BUYER = "DELETE FROM t WHERE id = 1; ALTER TABLE t ADD buyer int; UPDATE t SET buyer = customer; ALTER TABLE t DROP customer"
TO_UUID = """ALTER TABLE orders ADD uuid uuid NOT NULL DEFAULT gen_random_uuid();
    ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (uuid);"""


def begin(shop: Shop, script: str, *text_keyed: str) -> None:
    shop.sql(script)
    shop.setup(*text_keyed, flags=("--schema=public",))
    shop.follow()


def written(shop: Shop, operation: str) -> list[str]:
    entries = [one for one in shop.entries("public.") if one.get("metadata", {}).get("source-operation") == operation]
    return sorted(one["key"].removeprefix(f"{shop.name}/public.") for one in entries)


def forget(shop: Shop, *arguments: str, code: int = 0) -> str:
    done = run(SCRIBE, "forget", *arguments, "--yes", code=code, env=os.environ | shop.variables, cwd=shop.ledger.home)
    return done.stdout + done.stderr


def test_lineage_outlasts_a_dump(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, Postgres(stack), shared.ledger)
    begin(shop, ORDERS + ORDERS.replace("orders", "jobs") + "ALTER TABLE orders ADD passport text DEFAULT 'P-1'")
    shop.sql(f"""ALTER TABLE orders DROP passport, ADD cur text DEFAULT 'EUR'; ALTER TABLE orders RENAME note TO memo;
        ALTER TABLE orders RENAME TO sales; ALTER PUBLICATION scribe_{shop.name} DROP TABLE jobs""")
    shop.compare("--give-up=jobs")
    shop.release()
    time = shop.sql("UPDATE sales SET memo = 'paid' WHERE id = 3;" + NOW)
    shop.follow()
    shop.same()
    shop.same()
    shop.release()
    dump = run("pg_dump", shop.postgres.dsn(shop.database)).stdout
    shop.postgres = Postgres(stack)
    shop.postgres.sql(f"CREATE DATABASE {shop.database}")
    shop.dsn = shop.postgres.dsn(shop.database, "follower")
    assert shop.is_applied(dump)
    shop.sql("UPDATE sales SET memo = 'late' WHERE id = 2")
    shop.setup()
    shop.follow("--start-again")
    assert "review required" in shop.refusal("compare", code=3) and shop.metric("hidden_change") == 0
    shop.same()
    assert written(shop, "repair") == ["orders/2"] and shop.row("public.jobs/1")
    then = rows(shop, "sales", time)
    assert "paid" in then and "late" not in then and "finding" not in then, then
    assert '"new" -> "late"' in said(shop, "postgres", "history", f"{shop.name}/public.sales/2")
    shop.release()
    shop.follow("--exclude-column=sales.passport")
    shop.same()
    assert shop.row("public.orders/1") == {"id": "1", "memo": "new", "amount": "10.5", "cur": "EUR"}


def test_lineage_records_the_rows_of_partitions(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    shop.sql("""ALTER TABLE events DETACH PARTITION one;
        CREATE TABLE three (LIKE events); INSERT INTO three VALUES (3, 3, 'loaded'), (4, 3, 'loaded');
        ALTER TABLE events ATTACH PARTITION three FOR VALUES IN (3); UPDATE events SET note = 'paid' WHERE id = 4""")
    shop.setup(flags=("--schema=public",))
    shop.same()
    assert shop.history("public.events/1/1", "note") == ["copy new", "detach new", "gone"]
    assert shop.history("public.events/3/3", "note") == ["attach loaded"] and not shop.entries("public.one/")
    # This partition comes and goes while the follower is down.
    shop.release()
    shop.sql("""CREATE TABLE five PARTITION OF events FOR VALUES IN (5); INSERT INTO events VALUES (5, 5, 'brief');
        DROP TABLE five""")
    shop.follow()
    shop.same()
    shop.sql("DROP TABLE three; TRUNCATE two; ALTER TABLE rest SET UNLOGGED")
    lines = shop.compare()
    assert len(lines) == 2 and lines[0] == "public.events/2/2   only in the ledger" and "unlogged" in lines[1], lines
    assert shop.metric("hidden_change") == 0
    shop.sql("ALTER TABLE events ATTACH PARTITION one FOR VALUES IN (1)")
    assert "has come back" in shop.compare()[-1] and shop.metric("hidden_change") == 0


def test_lineage_suspects_a_partition_with_new_bounds_only_if_a_row_differs(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    again = """BEGIN; ALTER TABLE events DETACH PARTITION two; {}
        ALTER TABLE events ATTACH PARTITION two FOR VALUES IN (2, 3); COMMIT"""
    shop.sql(again.format(""))
    assert "review required" in shop.refusal("compare", code=3) and shop.metric("hidden_change") == 0
    shop.same()
    shop.sql(again.format("UPDATE two SET note = 'hidden';"))
    assert "someone may have changed" in shop.refusal("compare", code=3)


def test_lineage_records_a_month_that_is_swapped_and_forgives_no_other(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS + "INSERT INTO events VALUES (3, 2, 'same'), (4, 2, 'left')")
    shop.same()
    swap = """BEGIN; CREATE TABLE {0} (LIKE events); INSERT INTO {0} VALUES (2, 2, '{0}'), (3, 2, 'same');
        DROP TABLE {1}; ALTER TABLE events ATTACH PARTITION {0} FOR VALUES IN (2); {2} COMMIT"""
    shop.sql(swap.format("corrected", "two", ""))
    shop.same()
    assert shop.history("public.events/2/2", "note") == ["copy new", "detach new", "gone", "attach corrected"]
    assert shop.history("public.events/3/2", "note") == ["copy same"] and shop.row("public.events/4/2") is None
    hide = "ALTER TABLE events ALTER note TYPE text USING CASE day WHEN 1 THEN 'hidden' ELSE note END;"
    shop.sql(swap.format("again", "corrected", hide))
    assert shop.compare() == ["public.events/1/1   differs in note"]


def test_lineage_judges_each_partition_of_one_script_by_itself(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    shop.same()
    script = """BEGIN; CREATE TABLE {0} (LIKE events); INSERT INTO {0} VALUES (2, 2, '{0}');
        ALTER TABLE events DETACH PARTITION {1}; ALTER TABLE events ATTACH PARTITION {0} FOR VALUES IN (2);
        ALTER TABLE events DETACH PARTITION rest; {2} ALTER TABLE events ATTACH PARTITION rest DEFAULT; COMMIT"""
    shop.sql(script.format("corrected", "two", ""))
    assert "no row differs now" in shop.refusal("compare", code=3)
    shop.sql("ALTER TABLE events DETACH PARTITION corrected; ALTER TABLE events ATTACH PARTITION two FOR VALUES IN (2)")
    assert "no row differs now" in shop.refusal("compare", code=3) and shop.row("public.events/2/2")["note"] == "new"
    shop.sql(script.format("again", "two", "UPDATE rest SET note = 'hidden';"))
    assert [line for line in shop.compare() if "differs in" in line] == ["public.events/9/9   differs in note"]


def test_lineage_marks_an_update_that_may_include_a_swap(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    shop.same()
    shop.sql("""BEGIN; CREATE TABLE corrected (LIKE events); INSERT INTO corrected VALUES (2, 2, 'corrected'); DROP TABLE two;
        ALTER TABLE events ATTACH PARTITION corrected FOR VALUES IN (2); UPDATE events SET id = id; COMMIT""")
    shop.same()
    marked = [one["key"] for one in shop.entries("public.") if "source-may-include" in one.get("metadata", {})]
    assert marked == [f"{shop.name}/public.events/2/2"]


def test_lineage_leaves_a_month_out_that_was_followed_while_it_was_loaded(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    shop.sql("CREATE TABLE three (LIKE events INCLUDING ALL); INSERT INTO three VALUES (3, 3, 'loaded')")
    attach = "ALTER TABLE events ATTACH PARTITION three FOR VALUES IN (3)"
    for step in "SELECT", attach, "ALTER TABLE events DETACH PARTITION three":
        shop.sql(step)
        shop.setup(flags=("--schema=public",))
        shop.same()
    shop.sql("UPDATE three SET note = 'archived'")
    shop.same()
    shop.sql("DROP TABLE three")
    shop.same()
    assert "archived" not in str(shop.entries())


def test_lineage_completes_a_row_that_is_updated_right_after_its_partition_came(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS + "ALTER TABLE events ADD large text")
    shop.sql(f"""CREATE TABLE three (LIKE events); INSERT INTO three VALUES (3, 3, 'loaded', {LARGE});
        BEGIN; ALTER TABLE events ATTACH PARTITION three FOR VALUES IN (3);
        UPDATE events SET note = 'paid' WHERE id = 3; COMMIT""")
    shop.same()
    assert len(shop.row("public.events/3/3")["large"]) == 16_000


def test_lineage_keeps_the_default_of_a_new_partition_from_the_other_rows(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    for day, is_column_known in (3, True), (4, False):
        add = f"ALTER TABLE events ADD source{day} text;"
        if is_column_known:
            shop.sql(add)
            shop.same()
        shop.sql(f"""BEGIN; {"" if is_column_known else add} CREATE TABLE import{day} (LIKE events);
            ALTER TABLE import{day} DROP source{day}; INSERT INTO import{day} VALUES ({day}, {day}, 'loaded');
            ALTER TABLE import{day} ADD source{day} text DEFAULT 'import';
            ALTER TABLE events ATTACH PARTITION import{day} FOR VALUES IN ({day}); COMMIT""")
        shop.same()
        assert shop.row(f"public.events/{day}/{day}")[f"source{day}"] == "import"
    assert shop.history("public.events/1/1", "note") == ["copy new"]


def test_lineage_reports_a_rewrite_only_if_a_change_can_cover_it(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS + "ALTER TABLE events ADD amount int DEFAULT 1")
    new = "CREATE TABLE part{0} PARTITION OF events FOR VALUES IN ({0}); INSERT INTO events VALUES ({0}, {0}, 'new');"
    shop.sql(new.format(3))
    shop.same()
    shop.sql("ALTER TABLE events ALTER amount TYPE bigint; INSERT INTO events VALUES (30, 3); UPDATE one SET note = 'paid'")
    shop.same()
    shop.setup(flags=("--schema=public",))
    shop.same()
    shop.sql(new.format(4) + "UPDATE events SET note = 'sent'")
    shop.same()
    shop.sql("""BEGIN; ALTER TABLE events ALTER amount TYPE bigint USING CASE day WHEN 4 THEN 9 ELSE amount END;
        UPDATE part4 SET note = 'covered'; COMMIT""")
    (line,) = shop.compare()
    assert "may have been rewritten" in line, line


def test_lineage_continues_in_a_partitioned_table(_: ExitStack, shop: Shop) -> None:
    begin(shop, ORDERS + "ALTER TABLE orders ADD day int NOT NULL DEFAULT 1")
    shop.release()
    shop.sql("""ALTER TABLE orders ALTER note TYPE text USING CASE id WHEN 3 THEN 'hidden' ELSE note END;
        BEGIN; ALTER TABLE orders DROP CONSTRAINT orders_pkey; ALTER TABLE orders RENAME TO old;
        CREATE TABLE orders (LIKE old, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
        ALTER TABLE orders ATTACH PARTITION old FOR VALUES IN (1); CREATE TABLE two PARTITION OF orders FOR VALUES IN (2);
        COMMIT; UPDATE orders SET note = 'paid' WHERE id = 1; INSERT INTO orders VALUES (4, 'early', 0, 2)""")
    shop.setup(flags=("--schema=public",))
    shop.sql("UPDATE orders SET note = 'sent' WHERE id = 1")
    shop.follow()
    assert shop.compare() == ["public.orders/3/1   differs in note"]
    text = said(shop, "postgres", "history", f"{shop.name}/public.orders/1/1")
    assert '"new" -> "paid"' in text and '"paid" -> "sent"' in text and written(shop, "attach") == ["orders/4/2"], text
    shop.sql("ALTER TABLE orders DETACH PARTITION old")
    shop.same()
    shop.sql("DROP TABLE old")
    shop.same()


def test_lineage_gives_each_row_of_a_wider_key_its_own_past(_: ExitStack, shop: Shop) -> None:
    orders(shop)
    shop.release()
    shop.sql("""ALTER TABLE orders ADD line int; UPDATE orders SET line = 1;
        ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (id, line);
        INSERT INTO orders VALUES (1, 'pen', 0, 2), (1, 'ink', 0, 3); DELETE FROM orders WHERE line = 3;
        UPDATE orders SET note = note || '!' WHERE id = 1""")
    shop.follow()
    shop.same()
    assert shop.history("public.orders/1", "note") == ["copy new", "update new", "update new!", "move-delete new!", "gone"]
    assert shop.history("public.orders/1/2", "note") == ["insert pen", "update pen!"] and not written(shop, "repair")


def test_lineage_of_rows_outlasts_a_kill_during_their_move(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    orders(shop, "INSERT INTO orders SELECT generate_series(4, 700); INSERT INTO orders VALUES (701, 'hunter')")
    erase(shop, "public.orders/701")
    shop.release()
    shop.sql(TO_UUID)
    one_by_one, size = threading.Lock(), shop.ledger.size()

    def kill(_: str, ask: Callable[[], Reply]) -> Reply:
        with one_by_one:
            if next(shop.ledger.entries(f"{shop.name}/public.orders/", size), None):
                shop.kill()
                return 503, b""
            return ask()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, kill)
    shop.start()
    assert shop.ended()[0] == -9 and 0 < len(written(shop, "move")) < 701
    shop.release()
    shop.sql("UPDATE orders SET note = 'paid' WHERE id IN (1, 400, 700); DELETE FROM orders WHERE id IN (2, 401, 699)")
    shop.variables["SCRIBE_SERVER"] = shop.ledger.url
    shop.follow()
    assert erased_rows(shop) == 1 and "hunter" not in str(shop.entries())
    assert len(written(shop, "update")) == len(written(shop, "delete")) == 3 and not written(shop, "repair")


def test_lineage_reads_no_table_for_a_wider_type(_: ExitStack, shop: Shop) -> None:
    orders(shop, "CREATE TYPE state AS ENUM ('open'); ALTER TABLE orders ADD state state, ALTER amount TYPE numeric(8, 2)")
    shop.sql("ALTER TYPE state ADD VALUE 'void'; ALTER TABLE orders ALTER amount TYPE numeric(12, 2); VACUUM FULL orders")
    shop.same()
    shop.sql("ALTER TABLE orders ADD more int; UPDATE orders SET state = 'void'")
    shop.same()
    assert shop.metric("copied_rows_total") == 3
    shop.release()
    shop.sql("ALTER TYPE state ADD VALUE 'a'; UPDATE orders SET state = 'a'; ALTER TYPE state RENAME VALUE 'a' TO 'b'")
    shop.sql("ALTER TABLE orders ALTER amount TYPE numeric(14, 2) USING CASE id WHEN 2 THEN 0 ELSE amount END")
    shop.follow()
    assert shop.compare() == ["public.orders/2   differs in amount, state"]


def test_lineage_of_one_unfit_table_stops_no_other(_: ExitStack, shop: Shop) -> None:
    links = "CREATE TABLE links (a int NOT NULL, b int NOT NULL, UNIQUE (b, a)); INSERT INTO links VALUES (1, 2);"
    begin(shop, ORDERS + links + "ALTER TABLE orders ALTER amount SET NOT NULL, ADD UNIQUE (amount)")
    shop.sql("ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE links SET a = 3")
    assert unfollowed(shop) == ["public.orders"] and shop.row("public.links/2/3")
    assert not shop.compare("--give-up=orders")
    shop.sql("DROP TABLE links")
    result = json.loads(shop.scribe("compare", "--output=json", code=3).stdout.splitlines()[-1])["compared"]
    assert (result["dropped"], result["suspects_tampering"]) == (1, False)
    assert not shop.compare("--give-up=links") and shop.row("public.links/2/3")


def test_lineage_lets_forget_take_former_keys(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    orders(shop, "UPDATE orders SET note = 'person' || id")
    prefix = f"{shop.name}/public.orders/"
    # Each row takes the former key of the next one.
    shop.sql("""ALTER TABLE orders ADD big int; UPDATE orders SET big = id + 1;
        ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (big)""")
    shop.same()
    assert "the past of another row" in forget(shop, "T-0", f"--key={prefix}2", code=1)
    shop.sql(TO_UUID)
    shop.same()
    key = "--key=" + prefix + shop.sql("DELETE FROM orders WHERE id = 1 RETURNING uuid")
    shop.same()
    assert "done: wrote" in forget(shop, "T-1", key)
    assert "person1" not in str(shop.entries()) and "person2" in str(shop.entries("public.orders/2"))
    # The former key's column is dropped, and a hold keeps that key for the first run.
    former = shop.sql("SELECT uuid FROM orders WHERE id = 2")
    shop.sql("ALTER TABLE orders DROP uuid, ADD PRIMARY KEY (id, big)")
    assert "could not be checked" in shop.compare()[0]
    hold = json.loads(said(shop, "hold", "add", prefix + former, "--output=json").splitlines()[0])
    assert "under hold" in forget(shop, "T-2", f"--prefix={prefix}2/", f"--in={prefix}", "--filter=id=2")
    said(shop, "hold", "end", str(hold["index"]))
    forget(shop, "T-2", f"--prefix={prefix}2/")
    assert "person2" not in str(shop.entries()) and "person3" in str(shop.entries("public.orders/3"))


def test_lineage_lets_forget_take_older_versions(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(
        shop,
        """CREATE TABLE t (id int PRIMARY KEY, customer int, card text);
        INSERT INTO t VALUES (1, NULL, 'anna'), (2, 0, 'guest'), (3, 18, 'bob'), (4, 17, 'anna')""",
    )
    shop.sql("ALTER TABLE t RENAME customer TO client; UPDATE t SET client = 17, id = id + 10 WHERE id < 3")
    shop.same()
    prefix = f"{shop.name}/public.t/"
    assert "was renamed" in forget(shop, "T-1", f"--in={prefix}", "--filter=client=17", code=1)
    order = "T-1", f"--in={prefix}", "--filter=client=17 OR customer=17"
    for _ in range(2):
        text = forget(shop, *order, code=1)
        assert f"other versions of 1 row ({prefix}2)" in text, text
    assert "anna" not in str(shop.entries()) and "guest" in str(shop.entries())
    assert "done: wrote" in forget(shop, *order, f"--key={prefix}2")
    assert "guest" not in str(shop.entries()) and shop.row("public.t/3")["card"] == "bob"
    shop.sql("ALTER TABLE t RENAME TO old; CREATE TABLE t (LIKE old INCLUDING ALL); INSERT INTO t TABLE old")
    shop.sql("UPDATE t SET id = -id")
    shop.setup("t")
    shop.same()
    assert "public.t~2/" in forget(shop, "T-2", f"--key={prefix}3", code=1)


def test_lineage_keeps_a_forgotten_row_out_of_a_partition_that_returns(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, EVENTS + "INSERT INTO events VALUES (7, 2, 'hunter')")
    shop.sql("UPDATE events SET day = 1 WHERE id = 7; ALTER TABLE events DETACH PARTITION one")
    shop.same()
    prefix = f"{shop.name}/public.events/"
    assert "under another key" in forget(shop, "T-1", f"--key={prefix}7/1", code=1)
    assert "in a detached partition" in forget(shop, "T-1", f"--in={prefix}", "--filter=id=7")
    shop.sql("ALTER TABLE events ATTACH PARTITION one FOR VALUES IN (1)")
    assert erased_rows(shop, code=3) == 1 and "hunter" not in str(shop.entries())
    assert shop.row("public.events/1/1")["note"] == "new"


def test_lineage_keeps_a_forgotten_row_out_of_each_later_month(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, EVENTS + "INSERT INTO events VALUES (7, 2, 'hunter'); CREATE SCHEMA kept")
    for copy in "a", "b", "c":
        shop.sql(f"""CREATE TABLE kept.{copy} (LIKE events INCLUDING ALL); ALTER TABLE kept.{copy} REPLICA IDENTITY FULL;
            INSERT INTO kept.{copy} TABLE two""")
    shop.sql("DELETE FROM events WHERE id = 7")
    shop.same()
    forget(shop, "T-1", f"--in={shop.name}/public.events/", "--filter=id=7")
    for former, copy in ("two", "kept.a"), ("kept.a", "kept.b"):
        shop.sql(f"""BEGIN; DROP TABLE {former}; ALTER TABLE events ATTACH PARTITION {copy} FOR VALUES IN (2);
            DELETE FROM events WHERE id = 7; COMMIT""")
        shop.same()
        assert "hunter" not in str(shop.entries())
    shop.sql("ALTER TABLE events RENAME TO old; CREATE TABLE events (LIKE old INCLUDING ALL) PARTITION BY LIST (day)")
    shop.setup("events")
    shop.same()
    shop.sql("ALTER TABLE events ATTACH PARTITION kept.c FOR VALUES IN (2)")
    assert erased_rows(shop) == 1 and "hunter" not in str(shop.entries())


def test_lineage_leaves_a_month_out_that_returns_from_its_dump(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, EVENTS + "CREATE TABLE day_7 PARTITION OF events FOR VALUES IN (7); INSERT INTO day_7 VALUES (7, 7, 'hunter')")
    shop.same()
    shop.sql("DROP TABLE day_7")
    shop.same()
    forget(shop, "T-1", f"--in={shop.name}/public.events/", "--filter=id=7")
    shop.sql("""CREATE TABLE day_7 (LIKE events INCLUDING ALL); INSERT INTO day_7 VALUES (7, 7, 'hunter');
        CREATE TABLE day_8 (id int PRIMARY KEY, other text); INSERT INTO day_8 VALUES (1, 'no month')""")
    shop.setup(flags=("--schema=public",))
    shop.same()
    assert "hunter" not in str(shop.entries()) and shop.row("public.day_8/1")["other"] == "no month"
    assert "public.day_7" in shop.scribe("status").stdout


def test_lineage_leaves_unchecked_work_on_partitions_to_an_operator(_: ExitStack, shop: Shop) -> None:
    begin(shop, EVENTS)
    shop.sql("""BEGIN; ALTER TABLE events DETACH PARTITION rest; CREATE TABLE nine PARTITION OF events FOR VALUES IN (9);
        INSERT INTO events TABLE rest; DELETE FROM rest; ALTER TABLE events ATTACH PARTITION rest DEFAULT; COMMIT""")
    assert "review required" in shop.refusal("compare", code=3)
    shop.sql("VACUUM FULL events")
    assert "sends no old rows" in shop.scribe("compare").stderr
    shop.sql("""ALTER TABLE events ALTER note TYPE text USING CASE id WHEN 9 THEN 'hidden' ELSE note END;
        UPDATE events SET id = id WHERE id = 9""")
    (finding,) = shop.compare()
    assert "a column may have been rewritten" in finding
    shop.sql("BEGIN; DROP TABLE one; ALTER TABLE events DROP CONSTRAINT events_pkey, ADD PRIMARY KEY (day, id); COMMIT")
    shop.same()


def test_lineage_leaves_a_detached_first_partition_out(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    orders(shop, "UPDATE orders SET note = 'hunter' WHERE id = 1")
    shop.sql("""UPDATE orders SET id = 9 WHERE id = 1; ALTER TABLE orders RENAME TO old;
        WITH gone AS (DELETE FROM old WHERE id = 9 RETURNING *) INSERT INTO old TABLE gone""")
    shop.same()
    forget(shop, "T-1", f"--key={shop.name}/public.orders/9")
    shop.sql("""CREATE TABLE orders (LIKE old INCLUDING ALL) PARTITION BY RANGE (id);
        ALTER TABLE orders ATTACH PARTITION old FOR VALUES FROM (0) TO (10)""")
    shop.setup("orders")
    shop.same()
    shop.sql("ALTER TABLE orders DETACH PARTITION old")
    shop.same()
    assert not shop.entries("public.old/") and "hunter" not in str(shop.entries())


def test_lineage_of_a_forgotten_row_outlasts_a_replaced_column_and_a_restore(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, "CREATE TABLE t (id int PRIMARY KEY, who int, card text); INSERT INTO t VALUES (1, 7, 'anna'), (2, 7, 'anna')")
    shop.sql("DELETE FROM t WHERE id = 1; ALTER TABLE t DROP who, ADD uid text; UPDATE t SET uid = 'u7'; DELETE FROM t")
    shop.same()
    order = "T-1", f"--in={shop.name}/public.t/"
    assert "may have replaced a dropped column (who)" in forget(shop, *order, "--filter=uid=u7", code=1)
    forget(shop, *order, "--filter=uid=u7 OR who=7", "--may-lack=uid")
    shop.release()
    shop.scribe("stop")
    shop.sql("INSERT INTO t VALUES (1, 'anna', 'u7'), (3, 'bob', 'u8')")
    shop.follow("--start-again")
    assert erased_rows(shop, code=3) == 1 and "anna" not in str(shop.entries()) and shop.row("public.t/3")["card"] == "bob"


def test_replaced_column_is_noticed_with_any_filter(_: ExitStack, shop: Shop) -> None:
    begin(shop, PAYMENTS)
    shop.sql(TO_BUYER)
    shop.same()
    table, note = f"{shop.name}/public.t/", "(buyer=VALUE OR customer=VALUE)"
    for out in (), (f"--out={shop.name}.evidence",):
        assert note in said(shop, "query", table, "buyer=17 kind=a", *out)
    for whole in "buyer=17 OR customer=17", "kind=a":
        assert note not in said(shop, "query", table, whole)


def test_forget_notices_a_replaced_column_with_any_filter(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, PAYMENTS)
    shop.sql(TO_BUYER)
    shop.sql("DELETE FROM t")
    shop.same()
    order = "T-1", f"--in={shop.name}/public.t/"
    for terms in "buyer=17", "buyer=17 kind=a", "buyer=17 OR id=9":
        assert "may have replaced a dropped column (customer)" in forget(shop, *order, f"--filter={terms}", code=1)
    forget(shop, *order, "--filter=(buyer=17 OR customer=17) kind=a")
    assert '"17"' not in str(shop.entries("public.t/"))


def test_new_tables_and_partitions_keep_naming_their_role(_: ExitStack, shop: Shop) -> None:
    shop.sql(EVENTS)
    shop.setup(flags=("--schema=public", "--who"))
    shop.follow()
    assert "lacks the trigger" not in shop.scribe("compare").stderr
    shop.sql("CREATE TABLE three PARTITION OF events FOR VALUES IN (3); CREATE TABLE refunds (id int PRIMARY KEY)")
    assert "public.three lacks the trigger of --who" in shop.scribe("compare", code=None).stderr
    assert "superuser" not in shop.scribe("setup", "--table=refunds").stdout
    shop.setup("refunds")
    assert "lacks the trigger" not in shop.scribe("compare").stderr
    shop.sql("INSERT INTO three VALUES (3, 3, 'new')")
    shop.sql("INSERT INTO refunds VALUES (1)")
    shop.same()
    for key in "public.events/3/3", "public.refunds/1":
        assert "source-author" in shop.entries(key)[-1]["metadata"], key


def test_lineage_of_a_waiting_table_has_no_default_of_a_secret(_: ExitStack, shop: Shop) -> None:
    script = ORDERS + "ALTER TABLE orders ADD pin text DEFAULT 'hunter';"
    shop.sql(script + script.replace("orders", "backup"))
    shop.setup(flags=("--schema=public", "--exclude-column=orders.pin"))
    shop.start()
    shop.until("it has copied", lambda: shop.row("public.orders/1"))
    assert unfollowed(shop) == ["public.backup"] and "hunter" not in str(shop.entries())
