"""A database lives: tables are swapped, columns migrate, secrets are renamed, and the primary fails over."""

import json
import select
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from rig.postgres import Postgres
from shops import LOCK, SCRIBE, Reply, Shop, run, wait
from test_erasure import advised_erasures, in_shell, own_ledger, scribe
from test_failures import COUNT, counted, counter

ORDERS = """CREATE TABLE orders (id int PRIMARY KEY, note text, amount numeric);
    INSERT INTO orders SELECT n, 'new', n * 10.5 FROM generate_series(1, 3) AS n;"""
USERS = "CREATE TABLE users (id int PRIMARY KEY, name text, password text); INSERT INTO users VALUES (1, 'a', 'hunter');"
UNCHECKED = "finding: public.orders: the primary key was changed, and its rows could not be checked against their former keys"


def orders(shop: Shop, more: str = "") -> None:
    shop.sql(ORDERS + more)
    shop.setup("orders")
    shop.follow()


def unfollowed(shop: Shop, *arguments: str) -> list[str]:
    return [line.split()[0] for line in shop.compare(*arguments) if "not followed" in line]


@contextmanager
def open_transaction(shop: Shop, statement: str) -> Iterator[None]:
    command = ["psql", "-XAtq", shop.postgres.dsn(shop.database)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        assert session.stdin and session.stdout
        print(f"BEGIN; {statement}; SELECT 1;", file=session.stdin, flush=True)
        session.stdout.readline()
        yield


def test_a_name_is_reported_until_it_is_followed_or_given_up(_: ExitStack, shop: Shop) -> None:
    orders(shop)
    shop.sql("""CREATE TABLE fresh (LIKE orders INCLUDING ALL); INSERT INTO fresh VALUES (1, 'swapped', 0);
        ALTER TABLE orders RENAME TO old; ALTER TABLE fresh RENAME TO orders;
        CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (old)""")
    assert unfollowed(shop) == ["public.heir", "public.orders"]
    assert shop.metric("unfollowed_names") == 2 and "public.heir" in shop.scribe("status").stdout
    assert "inherits from a followed table" in shop.setup("orders")
    assert "such names are: public.heir" in shop.refusal("compare", "--give-up=orders")
    assert not shop.compare("--give-up=heir")
    assert shop.row("public.orders~2/1")["note"] == "swapped"
    shop.sql("DROP TABLE orders;" + ORDERS.replace("PRIMARY KEY", ""))
    shop.compare("--repair")
    shop.sql("ALTER TABLE old DROP amount; ALTER TABLE old ADD amount int GENERATED ALWAYS AS (1) STORED")
    assert unfollowed(shop) == ["public.orders", "public.old.amount"]


def test_a_table_is_swapped_before_the_follower_sees_it(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS)
    shop.setup("orders")
    shop.sql("ALTER TABLE orders RENAME TO old;" + ORDERS)
    shop.follow()
    assert unfollowed(shop) == ["public.orders"]


def test_a_schema_brings_no_key_of_text(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS + """CREATE DOMAIN cookie AS varchar(40); CREATE TABLE sessions (key cookie PRIMARY KEY);
        CREATE TABLE "Bob's" (n int NOT NULL, code char(2) NOT NULL, UNIQUE (n, code));
        INSERT INTO sessions VALUES ('hunter'); INSERT INTO "Bob's" VALUES (1, 'de')""")
    refused = shop.scribe("setup", "--schema=public", code=1)
    assert not refused.stdout and """text in "public"."Bob's", "public"."sessions"\n""" in refused.stderr
    shop.setup_with_text_keys(("--schema=public", "--exclude-table=sessions"))
    shop.follow()
    shop.setup(flags=("--schema=public",))
    assert not unfollowed(shop) and shop.entries("public.Bob") and "hunter" not in str(shop.entries())


def test_setup_takes_a_schema_and_a_secret(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS + "CREATE TABLE bare (n int); CREATE TABLE sessions (key text PRIMARY KEY)")
    assert "no primary key" in shop.setup(flags=("--schema=public", "--exclude-table=sessions"))
    shop.follow()
    shop.sql(USERS)
    assert unfollowed(shop) == ["public.bare", "public.users"]
    shop.setup(flags=("--schema=public", "--exclude-table=bare", "--exclude-column=password"))
    shop.sql("ALTER TABLE users ADD token text;" + USERS.replace("users", "later"))
    shop.setup("later")
    shop.same()
    # The follower knows the new column by now, and still learns of its exclusion before the next change.
    shop.setup(flags=("--exclude-column=users.token",))
    shop.sql("UPDATE users SET token = 'hunter'")
    (finding,) = shop.compare()
    assert "its comment excludes public.users.token" in finding
    assert shop.row("public.users/1") == {"id": "1", "name": "a"} and "hunter" not in str(shop.entries())


def test_a_copy_waits_for_a_secret_that_is_renamed(_: ExitStack, shop: Shop) -> None:
    shop.sql(USERS + "CREATE TABLE cards (id int PRIMARY KEY, pin text); INSERT INTO cards VALUES (1, 'hunter')")
    shop.setup("users")
    shop.follow("--exclude-column=users.password", "--exclude-column=cards.pin")
    shop.release()
    shop.scribe("stop")
    shop.sql("ALTER TABLE users RENAME password TO hash; ALTER TABLE cards RENAME TO plastic")
    shop.setup("plastic")
    shop.start("--start-again")
    shop.until("it says why", lambda: "may have the secret public.users.password" in shop.log.read_text())
    assert unfollowed(shop) == ["public.plastic", "public.users"]
    shop.setup(flags=("--exclude-column=users.hash",))
    shop.sql("ALTER TABLE plastic DROP pin")
    assert not shop.compare("--give-up=cards.pin")
    assert shop.row("public.plastic/1") == {"id": "1"} and "hunter" not in str(shop.entries())


def test_a_late_exclusion_names_the_erasure(stack: ExitStack, shared: Shop) -> None:
    shop = own_ledger(stack, shared)
    shop.sql(USERS)
    shop.setup("users")
    shop.follow()
    shop.release()
    shop.follow("--exclude-column=password")
    (command,) = shop.until("it names the command", lambda: advised_erasures(shop))
    in_shell(shop, command)
    shop.same()
    assert shop.row("public.users/1") == {"id": "1", "name": "a"} and "hunter" not in str(shop.entries())


def test_a_migration_is_recorded_and_hides_no_other_change(_: ExitStack, shop: Shop) -> None:
    orders(shop, "CREATE TYPE state AS ENUM ('open'); ALTER TABLE orders ADD state state DEFAULT 'open'")
    shop.sql("""ALTER TABLE orders ADD cents bigint; UPDATE orders SET cents = amount * 100;
        BEGIN; ALTER TABLE orders DROP amount; ALTER TABLE orders RENAME cents TO amount; COMMIT;
        BEGIN; ALTER TABLE orders ADD active bool NOT NULL DEFAULT true; ALTER TABLE orders ALTER id TYPE bigint; COMMIT;
        UPDATE orders SET note = 'paid' WHERE id = 1""")
    shop.same()
    shop.sql("ALTER TYPE state RENAME VALUE 'open' TO 'pending'; UPDATE orders SET note = 'sent' WHERE id = 1")
    shop.same()
    assert shop.row("public.orders/2") == {"id": "2", "note": "new", "state": "pending", "amount": "2100", "active": "t"}
    last = shop.entries("public.orders/2")[-1]["metadata"]
    assert (last["source-operation"], last["source-migration"]) == ("copy", "state"), last
    shop.sql("""ALTER TABLE orders ALTER amount TYPE numeric(9, 2),
        ALTER note TYPE varchar USING CASE id WHEN 2 THEN 'hidden' ELSE note END""")
    assert shop.compare() == ["public.orders/2   differs in note, amount"]
    assert shop.row("public.orders/3")["amount"] == "3150.00"


def test_migrations_while_the_follower_is_down(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS + USERS + "CREATE TABLE sessions (key int PRIMARY KEY); INSERT INTO sessions VALUES (1)")
    flags = "--schema=public", "--exclude-table=sessions", "--exclude-column=users.password"
    shop.setup(flags=flags)
    shop.follow()
    shop.release()
    # Two are taken back, and a secret is renamed before the follower has heard of it.
    shop.sql("""ALTER TABLE orders ALTER amount TYPE numeric(9, 3), ADD state text; UPDATE orders SET state = 'a' WHERE id = 1;
        ALTER TABLE orders ALTER amount TYPE numeric, DROP state; ALTER TABLE orders ADD state text;
        ALTER TABLE users ADD token text; ALTER TABLE sessions RENAME TO logins""")
    shop.setup(flags=(*flags, "--exclude-column=users.token"))
    time = shop.sql("UPDATE users SET token = 'hunter'; SELECT to_json(clock_timestamp()) #>> '{}'")
    shop.sql("""ALTER TABLE users RENAME token TO key; ALTER TABLE users RENAME TO accounts; ALTER TABLE accounts DROP password;
        ALTER TABLE accounts ADD password text; UPDATE accounts SET password = 'hunter'""")
    shop.follow()
    (finding,) = shop.compare()
    assert "its comment excludes" in finding and "hunter" not in str(shop.entries()) and not shop.entries("public.logins")
    done = run(SCRIBE, "postgres", "rows", "--name", shop.name, "--table=users", f"--as-of={time}", "--server", shop.ledger.url)
    assert "public.users/1" in done.stdout and "was renamed, dropped or migrated" in done.stderr, done.stderr


def test_the_key_moves_while_the_follower_is_down(_: ExitStack, shop: Shop) -> None:
    orders(shop, "ALTER TABLE orders ADD big bigint; UPDATE orders SET big = id + 100")
    shop.release()
    shop.sql("""BEGIN; ALTER TABLE orders DROP id; ALTER TABLE orders RENAME big TO id; ALTER TABLE orders ADD PRIMARY KEY (id);
        COMMIT; UPDATE orders SET note = 'paid' WHERE id = 101; DELETE FROM orders WHERE id = 101""")
    shop.follow()
    assert shop.compare() == [UNCHECKED]
    assert shop.history("public.orders/101", "note") == ["copy new", "update paid", "delete paid", "gone"]


def test_a_kill_while_the_key_moves_loses_no_change(stack: ExitStack, shop: Shop) -> None:
    # Most new keys are the old keys of other rows. The move takes several transactions, of which the ledger gets one.
    more = "INSERT INTO orders SELECT generate_series(4, 1200);"
    orders(shop, more + "ALTER TABLE orders ADD big int; UPDATE orders SET big = id + 1")
    shop.release()
    shop.sql("ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (big)")
    one_by_one, size = threading.Lock(), shop.ledger.size()

    def kill(_: str, ask: Callable[[], Reply]) -> Reply:
        with one_by_one:
            if next(shop.ledger.entries(f"{shop.name}/public.orders/", size), None):
                shop.kill()
                return 503, b""
            return ask()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, kill)
    shop.start()
    assert shop.ended()[0] == -9
    shop.release()
    assert [shop.row(f"public.orders/{key}") is None for key in ("10", "998")].count(True) == 1
    shop.sql("""UPDATE orders SET note = 'paid' WHERE big IN (10, 998); DELETE FROM orders WHERE big IN (10, 998);
        INSERT INTO orders VALUES (0, 'late', 0, 1)""")
    shop.variables["SCRIBE_SERVER"] = shop.ledger.url
    shop.follow()
    lines = shop.compare()
    for key in 10, 998:
        assert shop.history(f"public.orders/{key}", "note")[-3:] == ["update paid", "delete paid", "gone"]
    assert shop.history("public.orders/1", "note")[-1] == "insert late"
    assert lines == [UNCHECKED]
    # After the move, old rows are checked again.
    shop.sql("ALTER TABLE orders ALTER note TYPE text USING 'hidden'; DELETE FROM orders WHERE big = 1")
    shop.until("it has a finding", lambda: "changed unseen in note" in shop.log.read_text())


def test_a_new_timeline_keeps_the_slot(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, postgres := Postgres(stack), shared.ledger))
    shop.sql(COUNT)
    postgres.promote_again()
    shop.sql(COUNT)
    counted(shop, 2)
    # The ledger gets a commit that the next primary lacks. That needs a person, and still the slot stays.
    backup = postgres.copy_files()
    shop.sql(COUNT)
    counted(shop, 3)
    shop.release()
    postgres.promote_again(backup)
    shop.sql("UPDATE t SET n = 7; UPDATE t SET n = 8")
    assert "--start-again" in shop.refusal("follow")
    shop.follow("--start-again")
    assert any("started again" in line for line in shop.compare())
    assert shop.history("public.t/1", "n")[3:] == ["update 3", "unseen 2", "update 7", "update 8"]
    if postgres.version >= 17:
        assert shop.sql("SELECT failover FROM pg_replication_slots WHERE NOT temporary") == "t"


def test_an_open_transaction_bounds_compare_and_shows_as_kept_wal(stack: ExitStack, shared: Shop) -> None:
    shop = counter(Shop(stack, Postgres(stack), shared.ledger))
    with open_transaction(shop, "CREATE TABLE other (n int)"):
        assert "still open" in shop.refusal("compare", "--wait=1s", code=2)
        wait("no slot is left", lambda: shop.sql("SELECT count(*) FROM pg_replication_slots WHERE temporary") == "0")
        shop.sql("CREATE TABLE filler AS SELECT repeat('x', 1000) FROM generate_series(1, 3000); CHECKPOINT")
        shop.until("the metric has the WAL", lambda: shop.metric("kept_bytes") > 3_000_000)


def test_users_origins_and_the_table_at_a_time(_: ExitStack, shop: Shop) -> None:
    orders(shop)
    shop.release()
    clerk, now = f"clerk_{shop.name}", "SELECT to_json(clock_timestamp()) #>> '{}'"
    shop.sql(f"CREATE ROLE {clerk} LOGIN; GRANT ALL ON orders TO {clerk}")
    times = [shop.sql(now)]
    named = "BEGIN; SELECT pg_logical_emit_message(true, 'scribe.user', 'Zoë'); UPDATE orders SET note = 'paid'; COMMIT"
    for statement in named, "DELETE FROM orders WHERE id = 2":
        shop.postgres.sql(statement, shop.database, clerk)
        times.append(shop.sql(now))
    shop.setup(flags=("--who",))
    named = f"BEGIN; SELECT scribe_{shop.name}.set_user('Ann'); UPDATE orders SET note = 'sent'; COMMIT"
    shop.postgres.sql(named, shop.database, clerk)
    shop.sql(f"""SELECT pg_replication_origin_create('{shop.name}'); SELECT pg_replication_origin_session_setup('{shop.name}');
        UPDATE orders SET note = 'loaded'""")
    shop.follow()
    shop.same()
    pairs = [entry["metadata"] for entry in shop.entries("public.orders/1")][1:]
    names = [(one.get("source-user"), one.get("source-origin")) for one in pairs]
    assert names == [("Zoë", None), ("Ann", None), (None, shop.name)]
    lines = scribe(shop, "postgres", "history", f"{shop.name}/public.orders/2").splitlines()
    changes = [line.strip() if line.startswith(" ") else line.split("Z  ")[1] for line in lines]
    assert changes[:4] == ["delete", 'amount: was "21.0"', 'id: was "2"', 'note: was "paid"'], lines
    assert changes[4:7] == ['update  user "Zoë"', 'note: "new" -> "paid"', "copy"], lines
    for time, notes in zip(times, [3 * ["new"], 3 * ["paid"], 2 * ["paid"]], strict=True):
        lines = scribe(shop, "postgres", "rows", "--name", shop.name, "--table=orders", f"--as-of={time}", "--output=json")
        assert [json.loads(line)["row"]["note"] for line in lines.splitlines()] == notes, (time, lines)


def test_setup_locks_one_table_at_a_time(_: ExitStack, shop: Shop) -> None:
    shop.sql(ORDERS + USERS)
    script = shop.scribe("setup", "--schema=public").stdout
    with open_transaction(shop, "LOCK users IN ACCESS SHARE MODE"), LOCK:
        assert not shop.is_applied(script)
    assert shop.sql("SELECT tablename FROM pg_publication_tables") == "orders"


def test_setup_leaves_a_pooled_connection_as_it_was(stack: ExitStack, shop: Shop) -> None:
    """A relay ends the session of `setup` as a pooler does: it keeps the server's side, and asks for its settings."""
    shop.sql(ORDERS)
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    far = stack.enter_context(socket.create_connection(("127.0.0.1", shop.postgres.port)))
    shop.dsn += f" host=127.0.0.1 port={listener.getsockname()[1]} sslmode=disable"
    with ThreadPoolExecutor() as pool:
        done, near = pool.submit(shop.scribe, "setup", "--table=orders"), stack.enter_context(listener.accept()[0])
        while True:
            source = select.select([near, far], [], [])[0][0]
            if (data := source.recv(1 << 16)) in (b"", b"X\0\0\0\4"):
                break
            (far if source is near else near).sendall(data)
        done.result()
    query = b"SELECT 'changed: ' || count(*) FROM pg_settings WHERE source = 'session'\0"
    far.sendall(b"Q" + (len(query) + 4).to_bytes(4, "big") + query)
    assert b"changed: 0" in far.recv(1 << 16)


def test_compare_gives_way_to_a_migration(stack: ExitStack, shop: Shop) -> None:
    orders(shop)
    is_altered = threading.Event()

    def meanwhile(request: str, ask: Callable[[], Reply]) -> Reply:
        # It asks for the erasures when it holds the tables.
        if "/v1/erasures" in request and not is_altered.is_set():
            is_altered.set()
            shop.sql("SET lock_timeout = '60s'; ALTER TABLE orders ADD more int")
        return ask()

    shop.variables["SCRIBE_SERVER"] = shop.ledger.proxy(stack, meanwhile)
    assert "gave way" in shop.scribe("compare", "--wait=2m").stderr


def test_money_has_the_decimals_of_the_database(stack: ExitStack, shared: Shop) -> None:
    locales = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    locales.chmod(0o755)
    run("localedef", "-i", "ja_JP", "-f", "UTF-8", locales / "ja_JP.UTF-8")
    shop = Shop(stack, Postgres(stack, variables={"LOCPATH": str(locales)}), shared.ledger)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n money); INSERT INTO t VALUES (1, 50)")
    shop.setup("t")
    shop.follow()
    shop.release()
    shop.sql(f"ALTER DATABASE {shop.database} SET lc_monetary = 'ja_JP.UTF-8'")
    shop.follow()
    assert "--database-money" in shop.log.read_text()
    shop.release()
    shop.follow("--database-money")
    shop.same()
    shop.sql("UPDATE t SET n = n * 2")
    shop.same()
    assert shop.history("public.t/1", "n") == ["copy $50.00", "copy ￥5,000", "update ￥10,000"]
