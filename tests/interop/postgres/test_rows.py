"""Which rows and tables the ledger gets, and that following never makes a statement fail."""

import hashlib
import json
import os
import re
import subprocess
import threading
from contextlib import ExitStack

from shops import SCRIBE, Ledger, Shop, run

# It does not compress, so PostgreSQL keeps it outside the row.
LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) AS n)"


def test_the_commands_of_the_page(_: ExitStack, shop: Shop) -> None:
    """Also rows from before, a transaction that commits late, and TRUNCATE: an audit table's import misses them."""
    shop.sql("""CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE payments (id int PRIMARY KEY, amount numeric);
        INSERT INTO orders SELECT generate_series(1, 1000)""")
    with open(os.path.join(os.path.dirname(__file__), "../../../docs/from-postgresql.md")) as page:
        setup, follow, compare = [line[2:].replace("shop", shop.name) for line in page if line.startswith("$ ")][:3]
    shop.postgres.sql(f"CREATE ROLE {shop.name} LOGIN")
    variables = {"DSN": shop.postgres.dsn(shop.database, shop.name), "ADMIN": shop.postgres.dsn(shop.database)}
    variables |= os.environ | shop.variables | {"PATH": f"{shop.log.parent}:{os.environ['PATH']}"}
    (shop.log.parent / "scribe").symlink_to(SCRIBE)
    run("bash", "-o", "pipefail", "-c", setup, env=variables)
    with shop.log.open("a") as log:
        shop.process = subprocess.Popen(["bash", "-c", f"exec {follow}"], env=variables, stderr=log)
    shop.until("the tables are copied", shop.is_copied)
    command = ["psql", "-XAtq", variables["ADMIN"]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as late:
        assert late.stdin and late.stdout
        print("BEGIN; INSERT INTO payments VALUES (1, 10.50) RETURNING id;", file=late.stdin, flush=True)
        late.stdout.readline()
        shop.sql("INSERT INTO payments VALUES (2, 20), (3, NULL)")
        shop.until("the early commit arrives", lambda: shop.row("public.payments/3"))
        late.communicate("COMMIT;")
    assert run("bash", "-c", compare, env=variables).stdout.startswith("1,003 rows as of ")
    entries = shop.entries("public.payments/")
    assert [entry["value"] for entry in entries][1:] == ['{"id":"3","amount":null}', '{"id":"1","amount":"10.50"}']
    assert set(entries[0]["metadata"]) == {"source-lsn", "source-transaction", "source-time", "source-operation"}
    shop.sql("TRUNCATE orders")
    assert run("bash", "-c", compare, env=variables).stdout.startswith("3 rows as of ")
    shop.dsn = variables["DSN"]
    status = json.loads(shop.scribe("status", "--output=json").stdout)
    assert [table["state"] for table in status["tables"]] == ["followed", "followed"]
    assert "ALTER" not in shop.scribe("setup", "--table=orders").stdout


def test_compare_is_exact_while_the_application_writes(_: ExitStack, shop: Shop) -> None:
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 1100), 0")
    shop.setup("t")
    shop.follow()
    command = ["psql", "-Xq", shop.postgres.dsn(shop.database)]
    change = """WITH gone AS (DELETE FROM t WHERE id = (SELECT min(id) FROM t WHERE id > 1) RETURNING id),
        counted AS (UPDATE t SET n = n + 1 WHERE id = 1) INSERT INTO t SELECT id + 1100, 0 FROM gone \\watch 0.002\n"""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as application:
        try:
            print(change, file=application.stdin, flush=True)
            shop.until("changes arrive", lambda: shop.row("public.t/1")["n"] != "0")
            for _round in range(3):
                shop.same()
        finally:
            application.kill()
    shop.same()
    history = shop.history("public.t/1", "n")
    assert history[1:] == [f"update {n}" for n in range(1, int(shop.sql("SELECT max(n) FROM t")) + 1)]


def test_unfit_tables_are_refused(_: ExitStack, shop: Shop) -> None:
    shop.sql("""CREATE TABLE bare (id int); CREATE VIEW seen AS SELECT 1; CREATE UNLOGGED TABLE brief (id int PRIMARY KEY);
        CREATE TABLE root (id int PRIMARY KEY DEFERRABLE) PARTITION BY RANGE (id); CREATE TABLE leaf PARTITION OF root DEFAULT;
        CREATE TABLE derived (n int, id int GENERATED ALWAYS AS (n) STORED PRIMARY KEY);
        CREATE SCHEMA other; CREATE TABLE other.twice (id int PRIMARY KEY); CREATE TABLE twice (id int PRIMARY KEY)""")
    reasons = {"bare": "no primary key", "seen": "a view", "brief": "unlogged", "root": "deferrable", "leaf": "a partition"}
    for table, reason in (reasons | {"derived": "generated", "twice": "must name one table", "none": "no table"}).items():
        done = shop.scribe("setup", "--table=other.twice", f"--table={table}", code=1)
        assert reason in done.stderr and not done.stdout, done.stderr
    script = shop.scribe("setup", "--table=Other.Twice").stdout
    assert "this SQL is for the database" in shop.postgres.sql(script, code=3)


def test_setup_spares_a_table_that_another_publication_limits(_: ExitStack, shop: Shop) -> None:
    # Column lists came with PostgreSQL 15.
    has_lists = int(shop.sql("SHOW server_version_num")) >= 150_000
    shop.sql(f"""CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1);
        CREATE PUBLICATION other FOR TABLE t {"(id)" if has_lists else ""}""")
    done = shop.scribe("setup", "--table=t", code=int(has_lists))
    assert ("another publication" in done.stderr) == has_lists, done.stderr
    shop.sql(done.stdout + "UPDATE t SET n = 2")


def test_names_and_values_stay_text(_: ExitStack, shop: Shop) -> None:
    table, column = "Büro \"7\"; DROP TABLE x; --\n\\! echo :a '表/%", 'a "b", \\\'ü\n'
    name, field = ('"' + text.replace('"', '""') + '"' for text in (table, column))
    shop.sql(f"""CREATE SCHEMA "my schema"; SET search_path = "my schema";
        ALTER DATABASE {shop.database} SET DateStyle = German; ALTER DATABASE {shop.database} SET TimeZone = 'Asia/Kolkata';
        ALTER DATABASE {shop.database} SET bytea_output = escape; ALTER DATABASE {shop.database} SET extra_float_digits = -3;
        CREATE TABLE {name} ({field} text, flag bool, pad char(3), at timestamptz DEFAULT '2024-03-01 09:00Z',
            data bytea DEFAULT '\\x00ff', ratio float8 DEFAULT 1 / 3.0, span interval DEFAULT '1 day',
            PRIMARY KEY ({field}, flag, pad));
        INSERT INTO {name} SELECT t, true, 'a' FROM unnest(ARRAY['', 'a', 'a/b', 'a%', 'a b', 'a0', 'Z', 'é', E'\\n',
            repeat('x', 2000), repeat('x', 2001)]) AS t""")
    assert "is text" in shop.setup(f"my schema.{table}", flags=("--who",))
    shop.follow()
    shop.sql(f'UPDATE "my schema".{name} SET flag = false')
    shop.same()
    row = shop.row(f"my schema.{table.replace('%', '%25').replace('/', '%2F')}/a%2Fb/f/a  ")
    texts = {"at": "2024-03-01 09:00:00+00", "data": "\\x00ff", "ratio": "0.3333333333333333", "span": "P1D"}
    assert row == {column: "a/b", "flag": "f", "pad": "a  "} | texts, row


def test_another_encoding(_: ExitStack, shop: Shop) -> None:
    shop.postgres.sql(f"""DROP DATABASE {shop.database}; CREATE DATABASE {shop.database} TEMPLATE template0 ENCODING WIN1252;
        CREATE DATABASE {shop.database}_bytes TEMPLATE template0 ENCODING SQL_ASCII""")
    shop.sql("CREATE TABLE t (id text PRIMARY KEY); INSERT INTO t VALUES ('€')")
    shop.setup("t")
    shop.follow()
    shop.sql("INSERT INTO t VALUES ('é')")
    shop.same()
    assert shop.row("public.t/é") == {"id": "é"} and shop.row("public.t/€")
    # These bytes have no character. They come by the stream, and by the snapshot of a repair.
    shop.sql(r"INSERT INTO t VALUES (E'\x9d'), (E'\x81z'); ALTER TABLE t ADD chance float DEFAULT random()")
    shop.same()
    assert shop.entries("public.t/\uf79d")[0]["metadata"]["source-bad-bytes"] == "1" and "U+F700" in shop.log.read_text()
    shop.dsn = shop.postgres.dsn(f"{shop.database}_bytes")
    assert "SQL_ASCII" in shop.refusal("setup", "--table=t")


def test_secret_columns_stay_out(_: ExitStack, shop: Shop) -> None:
    shop.sql("CREATE TABLE users (id int PRIMARY KEY, hash text, name text); INSERT INTO users VALUES (1, 'hunter', 'a')")
    shop.setup("users")
    assert "names no column" in shop.refusal("follow", "--exclude-column=users.hsah")
    assert "primary key" in shop.refusal("follow", "--exclude-column=id")
    shop.follow("--exclude-column=users.hash")
    shop.kill()
    for old, new in ("hash", "second"), ("second", "third"):
        shop.sql(f"UPDATE users SET {old} = 'hunter2', name = '{new}'; ALTER TABLE users RENAME {old} TO {new}")
    shop.follow()
    shop.sql("INSERT INTO users VALUES (2, 'hunter3', 'b'); DELETE FROM users WHERE id = 2")
    shop.same()
    assert shop.row("public.users/1") == {"id": "1", "name": "third"} and "hunter" not in str(shop.entries())


def test_columns_are_added_renamed_and_dropped(_: ExitStack, shop: Shop) -> None:
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, a int, b int); INSERT INTO t SELECT n, n, n FROM generate_series(1, 3) AS n")
    shop.setup("t")
    shop.follow()
    shop.sql("""ALTER TABLE t ADD note text DEFAULT 'a, "b"', ADD tags int[] DEFAULT '{1,2}', ADD nothing int, DROP b;
        ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME id TO key; UPDATE t SET c = 9 WHERE key = 1""")
    shop.same()
    assert shop.row("public.t/2") == {"id": "2", "a": "2", "b": "2"}
    shop.sql("VACUUM FULL t")
    shop.same()
    shop.sql("ALTER TABLE t ADD chance float DEFAULT random()")
    shop.same()
    assert [entry["metadata"].get("source-migration") for entry in shop.entries("public.t/")][-3:] == 3 * ["chance"]


def test_tables_are_added_renamed_and_dropped(_: ExitStack, shop: Shop) -> None:
    shop.sql("CREATE TABLE a (id int PRIMARY KEY, n int); INSERT INTO a VALUES (1, 7)")
    shop.setup("a")
    shop.follow()
    shop.sql("ALTER TABLE a RENAME TO old; UPDATE old SET n = 8; CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (5)")
    shop.setup("a")
    shop.same()
    assert shop.history("public.a/1", "n") == ["copy 7", "update 8"] and shop.row("public.a~2/5")
    shop.sql("ALTER TABLE old DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (n); UPDATE old SET n = 9")
    shop.same()
    assert shop.row("public.a/9") and not shop.row("public.a/1")
    shop.sql("DROP TABLE old")
    assert shop.compare("--repair") == ["public.a/9   only in the ledger", "finding: public.a: the table was dropped"]
    shop.same()


def test_row_security_hides_no_row(_: ExitStack, shop: Shop) -> None:
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE ROLE {shop.name} LOGIN")
    shop.dsn = shop.postgres.dsn(shop.database, shop.name)
    shop.setup("t")
    shop.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    assert "BYPASSRLS" in shop.refusal("follow")
    shop.setup()
    shop.follow()
    assert shop.row("public.t/1")


def test_generated_columns_are_left_out(_: ExitStack, shop: Shop) -> None:
    for table, kind in ("s", "STORED"), ("v", "VIRTUAL" if shop.postgres.version >= 18 else "STORED"):
        shop.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (n * 2) {kind}, n int)")
        shop.sql(f"INSERT INTO {table} (id, n) VALUES (1, 1), (2, 2)")
    shop.setup("s", "v")
    shop.follow()
    shop.sql("UPDATE s SET n = 3; UPDATE v SET n = 3; DELETE FROM v WHERE id = 2")
    shop.same()
    assert shop.row("public.s/1") == shop.row("public.v/1") == {"id": "1", "n": "3"}


def test_partitions_come_through_their_root(_: ExitStack, shop: Shop) -> None:
    shop.sql(f"""CREATE TABLE t (id int PRIMARY KEY, n int, large text) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10); INSERT INTO t VALUES (1, 0, {LARGE})""")
    shop.setup("t")
    shop.follow()
    # The new partition has the default replica identity, and sends no old rows.
    shop.sql("""CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (20); ALTER TABLE t ADD later int DEFAULT 4;
        UPDATE t SET id = 11; UPDATE t SET n = 1; UPDATE t SET id = 12""")
    shop.same()
    assert len(shop.row("public.t/12")["large"]) == 16_000
    shop.sql("""CREATE TABLE more (LIKE t); INSERT INTO more VALUES (21);
        ALTER TABLE t ATTACH PARTITION more FOR VALUES FROM (20) TO (30); TRUNCATE high""")
    assert shop.compare("--repair") == ["public.t/12   only in the ledger"]
    assert shop.history("public.t/21", "id") == ["attach 21"]
    shop.sql("ALTER TABLE t DETACH PARTITION more; ALTER TABLE t ATTACH PARTITION more FOR VALUES FROM (20) TO (30)")
    assert shop.compare() == ["finding: public.t: a partition was detached, and has come back; changes may be missing"]


def test_large_rows_keep_a_hash(_: ExitStack, shop: Shop) -> None:
    shop.sql(f"""CREATE TABLE t (id int PRIMARY KEY, n int, large text, huge text);
        INSERT INTO t VALUES (1, 0, {LARGE}, repeat('x', 9000000))""")
    shop.setup("t")
    shop.follow()
    shop.sql("UPDATE t SET n = 1; INSERT INTO t VALUES (2, 0, '', repeat(chr(1), 1500000))")
    shop.same()
    row = shop.row("public.t/1")
    assert row["huge"] == {"sha256": hashlib.sha256(b"x" * 9_000_000).hexdigest(), "length": 9_000_000}
    assert len(row["large"]) == 16_000 and row["n"] == "1"
    assert [entry["metadata"]["source-hashed-columns"] for entry in shop.entries("public.t/")] == ["1", "1", "1"]


def test_a_ledger_with_short_values(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, shared.postgres, Ledger(stack, settings=("--value-length-max=64KiB",)))
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, large text); INSERT INTO t VALUES (1, repeat('x', 70000))")
    shop.setup("t")
    assert "--row-length-max" in shop.refusal("follow")
    shop.follow("--row-length-max=65536")
    shop.same()


def test_a_copy_never_sees_a_rewritten_table_as_empty(_: ExitStack, shop: Shop) -> None:
    shop.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 50)")
    shop.setup("t")
    shop.start()
    for kind in 15 * ["bigint", "int"]:
        shop.sql(f"ALTER TABLE t ALTER id TYPE {kind}")
    shop.until("the table is copied", shop.is_copied)
    assert len(shop.entries("public.t/")) == 50
    rewriting = threading.Thread(target=lambda: [shop.sql("ALTER TABLE t ALTER id TYPE int USING id + 0") for _ in range(30)])
    rewriting.start()
    shop.same()
    rewriting.join()


def test_rows_are_found_by_a_field_and_proved(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, shared.postgres, Ledger(stack))
    shop.sql("""CREATE TABLE payments (id int PRIMARY KEY, customer int, paid timestamptz);
        INSERT INTO payments VALUES (1, 17, '2026-03-05'), (2, 18, '2026-03-05'), (3, 17, '2026-05-01')""")
    shop.setup("payments")
    shop.follow()
    shop.sql("UPDATE payments SET customer = 18 WHERE id = 1")
    shop.same()
    prefix, file = f"{shop.name}/public.payments/", shop.log.parent / "march.evidence"

    def scribe(*words: object) -> str:
        return run(SCRIBE, *words, env=os.environ | shop.variables).stdout

    vkey = scribe("checkpoint", "--print=vkey").strip()
    scribe("index", "add", prefix, "customer", "--time=paid")
    assert re.findall(r"payments/(\d)", scribe("find", prefix, "customer=17", "--proved", "--vkey", vkey)) == ["3"]
    march = "--from=2026-03-01", "--until=2026-04-01"
    scribe("prove", "--prefix", prefix, "--where=customer=17", "--all", *march, "--out", file)
    scribe("verify", "--conclusive=false", file, "--vkey", vkey, "--csv", file.with_suffix(".csv"))
    assert re.findall(r"payments/(\d)", file.with_suffix(".csv").read_text()) == ["1"]
    shop.scribe("compare", "--vkey", vkey)
    other = run(SCRIBE, "checkpoint", "--print=vkey", "--server", shared.ledger.url).stdout.strip()
    assert "verification failed" in shop.refusal("compare", "--vkey", other, code=3)
