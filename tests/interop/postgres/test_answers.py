"""After a migration, an answer is right or says that it cannot be, and advice erases no more than it must."""

import json
import os
from contextlib import ExitStack

from shops import SCRIBE, Shop, run
from test_erasure import advised_erasures, in_shell, own_ledger
from test_lineage import begin, forget
from test_past import NOW, rows, said

PAYMENTS = """CREATE TABLE payments (id int PRIMARY KEY, customer int, note text);
    INSERT INTO payments VALUES (1, 17, 'first'), (2, 18, NULL);"""


def sign(shop: Shop, text: str, *flags: str, code: int = 0) -> str:
    command = [SCRIBE, "query", f"{shop.name}/public.payments/", text, f"--out={shop.name}.evidence", *flags]
    return run(*command, code=code, env=os.environ | shop.variables, cwd=shop.ledger.home).stderr


def test_answers_by_a_migrated_column_are_signed_only_if_they_cover_its_past(_: ExitStack, shop: Shop) -> None:
    begin(shop, PAYMENTS)
    size = shop.ledger.size()
    shop.sql("""ALTER TABLE payments RENAME customer TO buyer; ALTER TABLE payments ADD currency text DEFAULT 'EUR';
        INSERT INTO payments VALUES (3, 17, NULL, 'USD')""")
    shop.same()
    assert "some versions have it as “customer”" in said(shop, "query", f"{shop.name}/", "buyer=17")
    assert "(buyer=VALUE OR customer=VALUE)" in sign(shop, "buyer=17", code=1)
    assert "-currency:*" in sign(shop, "currency=EUR", code=1)
    assert "2 events" in sign(shop, "buyer=17 OR customer=17") and "2 events" in sign(shop, "currency=EUR OR -currency:*")
    assert "1 event" in sign(shop, "currency=USD") and "1 event" in sign(shop, "note=first")
    assert "1 event" in sign(shop, "buyer=17", f"--since={size}")


def test_answers_about_a_rebuilt_table_are_signed_only_for_chosen_keys(_: ExitStack, shop: Shop) -> None:
    begin(shop, PAYMENTS)
    shop.sql("ALTER TABLE payments RENAME TO old;" + PAYMENTS)
    shop.setup("payments")
    shop.same()
    assert f"also has rows under {shop.name}/public.payments~2/" in sign(shop, "customer=17", code=1)
    assert "1 event" in sign(shop, "customer=17 @key:*")


def test_answers_of_forget_cover_a_default_and_a_renamed_table(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, PAYMENTS)
    shop.sql("""ALTER TABLE payments ADD tenant int DEFAULT 1; ALTER TABLE payments RENAME TO receipts;
        INSERT INTO receipts VALUES (3, 17, NULL, 1); DELETE FROM receipts WHERE id = 3""")
    shop.same()
    search = ("--in", f"{shop.name}/public.payments/", "--filter")
    assert "-tenant:*" in forget(shop, "T-17", *search, "tenant=1 customer=17", code=1)
    assert "3 values" in forget(shop, "T-17", *search, "(tenant=1 OR -tenant:*) customer=17")
    assert "the table was renamed" in forget(shop, "T-18", "--key", f"{shop.name}/public.receipts/2", code=1)
    assert "1 value" in forget(shop, "T-18", "--key", f"{shop.name}/public.payments/2")


def test_answers_of_rows_have_the_defaults_of_their_time(_: ExitStack, shop: Shop) -> None:
    begin(shop, PAYMENTS)
    before = shop.sql(NOW)
    shop.sql("ALTER TABLE payments RENAME customer TO buyer; ALTER TABLE payments ADD currency text DEFAULT 'EUR'")
    shop.same()
    after = shop.sql(NOW)
    shop.sql("UPDATE payments SET currency = 'USD'")
    shop.same()
    first = [json.loads(rows(shop, "payments", time).splitlines()[0].split("\t")[1]) for time in (before, after)]
    row = {"id": "1", "customer": "17", "note": "first"}
    assert first == [row, row | {"currency": "EUR"}], first


def test_answers_have_a_version_for_each_change_of_an_unstored_default(_: ExitStack, shop: Shop) -> None:
    changes = {
        "other": ("ALTER TABLE other DROP state, ADD state text DEFAULT 'granted'", "granted"),
        "none": ("ALTER TABLE none DROP state, ADD state text", "None"),
        "label": ("ALTER TYPE verdict RENAME VALUE 'refused' TO 'granted'", "granted"),
    }
    tables = "".join(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1);" for table in changes)
    begin(shop, tables + "CREATE TYPE verdict AS ENUM ('refused')")
    shop.sql("".join(f"ALTER TABLE {table} ADD state verdict DEFAULT 'refused';" for table in changes))
    shop.same()
    for table, (statement, value) in changes.items():
        shop.sql(statement)
        shop.same()
        assert shop.history(f"public.{table}/1", "state") == ["copy None", f"copy {value}"], table


def test_answers_advise_to_erase_only_the_versions_with_a_secret(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, PAYMENTS)
    for column, value in [("unused", "NULL"), ("pin", "'hunter2'")]:
        shop.sql(f"ALTER TABLE payments ADD {column} text; UPDATE payments SET {column} = {value} WHERE id = 1")
        shop.same()
        shop.setup(flags=(f"--exclude-column=payments.{column}",))
        shop.compare()
    (advice,) = advised_erasures(shop)
    assert "1 value erased, 0 keys deleted" in in_shell(shop, advice), advice
    assert "hunter2" not in json.dumps(shop.entries())
    shop.same()


def test_answers_do_not_wait_for_the_secret_of_an_excluded_table(_: ExitStack, shop: Shop) -> None:
    shop.sql(PAYMENTS + "CREATE TABLE sessions (id int PRIMARY KEY, token text)")
    shop.setup(flags=("--schema=public", "--exclude-table=sessions", "--exclude-column=token"))
    shop.follow()
    shop.sql("DROP TABLE sessions; CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
    shop.setup("later")
    shop.same()
    assert shop.row("public.later/1") == {"id": "1"}


def test_answers_of_forget_count_the_versions_in_a_former_partition(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    begin(shop, """CREATE TABLE orders (id int, state text, customer int, PRIMARY KEY (id, state)) PARTITION BY LIST (state);
        CREATE TABLE carts PARTITION OF orders FOR VALUES IN ('cart'); CREATE TABLE sold PARTITION OF orders DEFAULT
        """, "orders")
    shop.sql("""INSERT INTO orders VALUES (1, 'cart', NULL), (2, 'cart', NULL);
        UPDATE orders SET customer = 17, state = 'paid' WHERE id = 1;
        DELETE FROM orders WHERE id = 2; INSERT INTO orders VALUES (3, 'paid', 18); DELETE FROM orders""")
    shop.same()
    search = ("--in", f"{shop.name}/public.orders/", "--filter")
    assert "done" in forget(shop, "T-18", *search, "customer=18")
    for _ in range(2):
        assert "orders/1/cart" in forget(shop, "T-17", *search, "customer=17", code=1)
    assert "done" in forget(shop, "T-17", *search, "customer=17", "--key", f"{shop.name}/public.orders/1/cart")


def test_answers_tell_a_new_owner_from_an_altered_publication(_: ExitStack, shop: Shop) -> None:
    begin(shop, PAYMENTS)
    publication = f"ALTER PUBLICATION scribe_{shop.name}"
    shop.sql(f"CREATE ROLE heir_{shop.name}; {publication} OWNER TO heir_{shop.name}")
    done = shop.scribe("compare", code=3)
    assert f"a new owner, heir_{shop.name}" in done.stdout and "review required" in done.stderr, done
    shop.sql(f"{publication} SET (publish = 'insert, update, delete, truncate')")
    assert "behind the ledger's back" in shop.refusal("compare", code=3)
