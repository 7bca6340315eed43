"""What today's catalog no longer shows: former names of columns, tables that were left out or rebuilt, and erased rows."""

import os
from contextlib import ExitStack

from shops import SCRIBE, Shop, run
from test_erasure import erased_rows, own_ledger
from test_migrations import ORDERS, USERS, orders, unfollowed

NOW = "SELECT to_json(clock_timestamp()) #>> '{}'"


def said(shop: Shop, *arguments: str) -> str:
    done = run(SCRIBE, *arguments, env=os.environ | shop.variables, cwd=shop.ledger.home)
    return done.stdout + done.stderr


def rows(shop: Shop, table: str, time: str) -> str:
    return said(shop, "postgres", "rows", "--name", shop.name, f"--table={table}", f"--as-of={time}")


def test_past_names_of_secrets(_: ExitStack, shop: Shop) -> None:
    rehash = """ALTER TABLE users RENAME password TO old; ALTER TABLE users ADD password text;
        UPDATE users SET password = 'hunter2';"""
    back = rehash + "ALTER TABLE users DROP password; ALTER TABLE users RENAME old TO password;"
    renamed = "ALTER TABLE users RENAME password TO hash; UPDATE users SET name = 'b';"
    stories = {
        "back": back,
        "swapped": rehash + renamed + "ALTER TABLE users DROP old;",
        "brief": rehash + renamed + "ALTER TABLE users DROP hash;",
        "grown": back + "ALTER TABLE users ADD age int; UPDATE users SET age = 7;",
        "replaced": "ALTER TABLE users DROP password, ADD password text; UPDATE users SET password = 'hunter';" + renamed,
    }
    shop.sql(ORDERS + "".join(USERS.replace("users", name) for name in stories))
    shop.setup(flags=("--schema=public", "--exclude-column=password"))
    shop.follow()
    shop.release()
    shop.sql("".join(story.replace("users", name) for name, story in stories.items()))
    shop.sql("ALTER TABLE orders ADD password text; UPDATE orders SET password = 'hunter'")
    shop.sql("ALTER TABLE orders RENAME password TO x")
    shop.follow()
    assert [line.split()[0] for line in shop.compare()] == ["public.grown.age", "public.replaced.hash"]
    assert unfollowed(shop, "--give-up=grown.age") == ["public.replaced.hash"]
    assert shop.row("public.grown/1")["age"] == "7" and "hunter" not in str(shop.entries())


def test_past_names_that_no_change_shows(_: ExitStack, shop: Shop) -> None:
    renamed = "ALTER TABLE {0} ADD password text DEFAULT 'hunter'; ALTER TABLE {0} RENAME password TO x;"
    stories = {
        "orders": renamed + "UPDATE {0} SET x = 'hunter2';",
        "users": f"BEGIN; ALTER TABLE users DROP password; {renamed} COMMIT; UPDATE users SET name = 'b';",
        "filled": "ALTER TABLE {0} ADD x int; UPDATE {0} SET x = 1; ALTER TABLE {0} ALTER x SET NOT NULL;",
        "plain": "ALTER TABLE {0} ADD x int DEFAULT 0; ALTER TABLE {0} ADD y int; UPDATE {0} SET x = 1;",
        "traceless": f"BEGIN; {renamed.replace('hunter', '1')} COMMIT; UPDATE traceless SET note = 'b';",
    }
    shop.sql(USERS + "".join(ORDERS.replace("orders", name) for name in stories if name != "users"))
    shop.setup(flags=("--schema=public", "--exclude-column=password"))
    shop.follow()
    shop.release()
    shop.sql("".join(story.format(name) for name, story in stories.items()))
    shop.follow()
    assert [line.split()[0] for line in shop.compare()] == ["public.orders.x", "public.users.x"]
    assert "hunter" not in str(shop.entries()) and "public.orders.x   not followed" in shop.log.read_text()
    for name in "filled", "plain", "traceless":
        assert "update 1" in shop.history(f"public.{name}/1", "x")
        assert shop.log.read_text().count(f"warning: the ledger now gets public.{name}.x") == 1
    assert unfollowed(shop, "--give-up=orders.x") == ["public.users.x"] and shop.row("public.orders/1")["x"] == "hunter2"


def test_past_values_are_kept_or_reported(_: ExitStack, shop: Shop) -> None:
    shop.sql(USERS + USERS.replace("users", "unsure") + "CREATE TYPE state AS ENUM ('new');" + ORDERS)
    shop.sql("ALTER TABLE orders ADD state state DEFAULT 'new'")
    shop.setup(flags=("--schema=public", "--exclude-column=password"))
    shop.follow()
    shop.sql("ALTER TABLE users DROP password")
    shop.same()
    shop.release()
    story = "ALTER TABLE users ADD lim int; UPDATE users SET lim = 5; ALTER TABLE users RENAME lim TO credit;"
    shop.sql(story + "ALTER TABLE unsure DROP password;" + story.replace("users", "unsure"))
    shop.sql("ALTER TABLE unsure DROP credit")
    shop.sql("ALTER TYPE state RENAME VALUE 'new' TO 'x'; UPDATE orders SET note = 'a'")
    shop.sql("ALTER TYPE state RENAME VALUE 'x' TO 'new'")
    shop.follow()
    (finding,) = shop.compare()
    assert "public.unsure" in finding and "lack lim" in finding, finding
    assert "update 5" in shop.history("public.users/1", "lim")


def test_past_keys_are_never_null(_: ExitStack, shop: Shop) -> None:
    orders(shop)
    shop.sql("""BEGIN; ALTER TABLE orders RENAME id TO old; ALTER TABLE orders ADD id bigint; UPDATE orders SET id = old;
        ALTER TABLE orders DROP old, ADD PRIMARY KEY (id); COMMIT""")
    assert len(shop.compare()) == 1 and shop.history("public.orders/1", "note") == ["copy new", "update new"]
    shop.sql("""BEGIN; ALTER TABLE orders DROP id, ADD uid int; UPDATE orders SET uid = amount;
        ALTER TABLE orders ADD PRIMARY KEY (uid); COMMIT""")
    assert all("finding" in line for line in shop.compare()) and not shop.entries("public.orders/%00")


def test_past_choices_keep_tables_out(_: ExitStack, shop: Shop) -> None:
    shop.sql("""CREATE TABLE settings (id int PRIMARY KEY, created date, updated date, key text, value text);
        CREATE TABLE keys (id int PRIMARY KEY, token text) PARTITION BY LIST (id);
        CREATE TABLE one PARTITION OF keys FOR VALUES IN (1)""")
    flags = "--schema=public", "--exclude-table=keys", "--exclude-column=settings.value"
    shop.setup(flags=flags)
    shop.follow()
    shop.sql(USERS)
    assert not shop.compare("--give-up=users")
    shop.sql("""CREATE TABLE two PARTITION OF keys FOR VALUES IN (2); INSERT INTO keys VALUES (1, 'hunter'), (2, 'hunter');
        ALTER TABLE keys DETACH PARTITION one; ALTER TABLE keys DETACH PARTITION two; ALTER TABLE users RENAME TO people;
        CREATE SCHEMA b; CREATE TABLE b.keys (id int PRIMARY KEY, pin text); INSERT INTO b.keys VALUES (1, 'hunter');
        CREATE TABLE unrelated (id int PRIMARY KEY, created date, updated date, name text, value text)""")
    assert "has the columns of the excluded table" in shop.setup(flags=(*flags, "--schema=b"))
    shop.sql("UPDATE people SET name = 'b'")
    assert unfollowed(shop) == ["public.two"] and "hunter" not in str(shop.entries())
    shop.setup("people")
    assert unfollowed(shop) == ["public.two"] and shop.row("public.people/1")


def test_past_erasures_outlast_a_rebuild(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    orders(shop, "UPDATE orders SET note = 'hunter' WHERE id = 1")
    prefix = f"{shop.name}/public.orders/"
    said(shop, "erase", prefix + "1", "--yes")
    shop.sql("ALTER TABLE orders RENAME TO old; CREATE TABLE orders (LIKE old INCLUDING ALL); INSERT INTO orders TABLE old")
    shop.setup("orders")
    assert erased_rows(shop) == 2
    shop.sql("DELETE FROM orders WHERE id = 1")
    shop.same()
    assert "hunter" not in str(shop.entries())
    assert "orders~2/2" in said(shop, "erase", prefix + "2") and "orders~2/2" in said(shop, "postgres", "history", prefix + "2")


def test_past_rows_with_erasures_and_repairs(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql(ORDERS + USERS)
    shop.setup("orders", "users")
    shop.follow()
    shop.release()
    said(shop, "erase", f"{shop.name}/public.orders/1", "--yes")
    said(shop, "erase", f"{shop.name}/public.orders/3", "--yes")
    time = shop.sql("UPDATE orders SET note = 'paid' WHERE id = 2; DELETE FROM users;" + NOW)
    shop.sql("INSERT INTO orders VALUES (4); ALTER TABLE orders ALTER amount TYPE numeric USING amount * 2")
    shop.follow()
    shop.compare("--repair")
    said(shop, "erase", f"{shop.name}/public.users/1", "--yes")
    text = rows(shop, "orders", time)
    assert text.count("\terased") == 2 and "3 rows" in text and "paid" in text and "a later repair" in text, text


def test_past_versions_have_defaults_former_names_and_truncates(_: ExitStack, shop: Shop) -> None:
    orders(shop, f"ALTER ROLE follower IN DATABASE {shop.database} SET idle_session_timeout = '1s'")
    shop.sql("ALTER TABLE orders ADD cur text DEFAULT 'EUR'; ALTER TABLE orders RENAME note TO memo")
    shop.sql("UPDATE orders SET cur = 'USD'")
    shop.same()
    shop.sql("BEGIN; SELECT pg_logical_emit_message(true, 'scribe.user', 'dan'); TRUNCATE orders; COMMIT")
    shop.same()
    text = said(shop, "postgres", "history", f"{shop.name}/public.orders/1")
    assert 'truncate  user "dan"' in text and 'update\n    cur: "EUR" -> "USD"\n' in text and "(" not in text, text
