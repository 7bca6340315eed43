"""Tables that are akin, or only seem so: backups, heirs, partitions, and those of a restored dump."""

from contextlib import ExitStack

from rig.postgres import Postgres
from shops import Shop, run
from test_erasure import own_ledger
from test_migrations import ORDERS, USERS, orders, unfollowed
from test_past import said

SECRET = "--schema=public", "--exclude-column=users.password"


def test_kin_is_not_told_by_the_oids_of_another_server(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, Postgres(stack), shared.ledger)
    shop.sql(USERS + "CREATE TABLE doors (n int PRIMARY KEY, password text); CREATE TABLE visits (id int PRIMARY KEY)")
    shop.setup(flags=(*SECRET, "--exclude-table=visits"))
    shop.follow()
    shop.release()
    oid = shop.sql("ALTER TABLE visits RENAME TO walks; SELECT 'users'::regclass::oid")
    dump = run("pg_dump", shop.postgres.dsn(shop.database)).stdout
    shop.postgres = Postgres(stack)
    shop.postgres.sql(f"CREATE DATABASE {shop.database}")
    shop.dsn = shop.postgres.dsn(shop.database, "follower")
    assert shop.is_applied(dump)
    assert shop.sql("INSERT INTO doors VALUES (1, 'open'); SELECT 'doors'::regclass::oid") == oid
    assert "may be the excluded table" in shop.refusal("setup", *SECRET)
    shop.setup(flags=(*SECRET, "--exclude-table=walks"))
    assert "COMMENT" not in shop.scribe("setup", *SECRET).stdout
    shop.follow("--start-again")
    assert not unfollowed(shop) and "hunter" not in str(shop.entries())
    assert shop.row("public.doors/1") == {"n": "1", "password": "open"}
    assert "same name" not in said(shop, "postgres", "history", f"{shop.name}/public.doors/1")


def test_kin_backups_wait_at_each_start(_: ExitStack, shop: Shop) -> None:
    shop.sql(USERS + USERS.replace("users", "backup"))
    shop.setup(flags=SECRET)
    shop.start()
    shop.until("it has copied", lambda: shop.row("public.users/1"))
    assert unfollowed(shop) == ["public.backup"]
    shop.sql("UPDATE backup SET password = ''")
    assert not shop.compare("--give-up=backup.password")
    shop.release()
    shop.scribe("stop")
    shop.sql(USERS.replace("users", "later"))
    shop.setup(flags=SECRET)
    shop.start("--start-again")
    shop.until("it has repaired", lambda: "repaired public.users" in shop.log.read_text())
    assert unfollowed(shop) == ["public.later"] and "hunter" not in str(shop.entries())


def test_kin_heirs_have_the_secrets_of_their_ancestors(_: ExitStack, shop: Shop) -> None:
    heir = "CREATE TABLE {0} (PRIMARY KEY (id)) INHERITS ({1}); INSERT INTO {0} VALUES (2, 'b', 'hunter');"
    shop.sql(USERS + ORDERS + heir.format("admins", "users"))
    shop.setup(flags=SECRET)
    shop.follow()
    shop.sql("ALTER TABLE users RENAME password TO hash; ALTER TABLE orders ADD name text, ADD hash text")
    shop.sql(heir.format("roots", "admins") + "UPDATE users SET hash = 'hunter2'")
    assert "changes before that get no versions" in shop.setup(flags=SECRET)
    shop.same()
    assert shop.row("public.roots/2") == {"id": "2", "name": "b"} and "hunter" not in str(shop.entries())
    # An administrator could hide a column so.
    shop.sql("ALTER TABLE orders INHERIT users")
    (finding,) = shop.compare()
    assert "inherits an excluded column" in finding


def test_kin_partitions_cannot_be_excluded_alone(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS + "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE one PARTITION OF t DEFAULT")
    for flag in "--schema=public", "--table=t":
        assert "it is a partition" in shop.refusal("setup", flag, "--exclude-table=one")
    shop.setup("orders", flags=("--exclude-table=one",))
    assert "is left out" in shop.setup(flags=("--schema=public",))
    assert "it is a partition" in shop.setup("t")


def test_kin_drops_and_renames_raise_no_false_alarm(_: ExitStack, shop: Shop) -> None:
    orders(shop)
    shop.release()
    shop.sql("DELETE FROM orders; DROP TABLE orders;" + USERS)
    shop.setup(flags=SECRET)
    shop.sql("ALTER TABLE users RENAME TO people")
    shop.follow()
    shop.same()
    shop.sql("DROP TABLE people")
    shop.release()
    shop.start()
    assert shop.compare() == ["public.people/1   only in the ledger", "finding: public.people: the table was dropped"]


def test_kin_keys_of_another_type_warn_of_erased_rows(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    orders(shop)
    said(shop, "erase", f"{shop.name}/public.orders/1", "--yes")
    shop.sql("ALTER TABLE orders ALTER id TYPE numeric(9, 1)")
    shop.same()
    assert "may be stored again" in shop.log.read_text()
    assert "under another key" in said(shop, "erase", f"{shop.name}/public.orders/2.0")
