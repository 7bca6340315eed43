"""The follower under load. Each run prints its figures, and fails if one is beyond its bound."""

import argparse
import itertools
import json
import os
import re
import subprocess
import sys
import time
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

from rig.postgres import Postgres, give_away
from shops import SCRIBE, Ledger, Shop, directory, run, wait
from test_logins import certify, use

MEMORY_MAX_MIB, LAG_MAX_S, RATIO_MAX, HOUR_S = 128, 2, 2, 3600
MISSES: list[str] = []


def figure(name: str, value: float, unit: str, bound: float | None = None) -> None:
    print(f"{name}: {value:,.2f} {unit}" + (f" (at most {bound})" if bound else ""), flush=True)
    if bound and value > bound:
        MISSES.append(name)


def processor_s(process: subprocess.Popen[bytes] | None) -> float:
    assert process
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def compare(shop: Shop) -> float:
    """Returns the processor time of the command and of the first node."""
    before = processor_s(shop.ledger.processes[1])
    command = [SCRIBE, "postgres", "compare", shop.dsn, "--name", shop.name]
    started, process = time.monotonic(), subprocess.Popen(command, env=os.environ | shop.variables, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, f"compare ended with {os.waitstatus_to_exitcode(status)}"
    figure("compare", time.monotonic() - started, "s")
    figure("compare's memory", usage.ru_maxrss / 1024, "MiB", MEMORY_MAX_MIB)
    own_s, node_s = usage.ru_utime + usage.ru_stime, processor_s(shop.ledger.processes[1]) - before
    figure("compare's processor time", own_s, "s")
    figure("the node's processor time for compare", node_s, "s")
    return own_s + node_s


def catch_up(shop: Shop) -> float:
    """Returns the seconds until the ledger has all that is committed now."""
    started, mark = time.monotonic(), shop.sql("UPDATE mark SET n = n + 1 RETURNING n")
    shop.until("the follower catches up", lambda: shop.row("public.mark/1")["n"] == mark, HOUR_S)
    return time.monotonic() - started


def pgbench(shop: Shop, arguments: argparse.Namespace) -> None:
    postgres = shop.postgres
    run("pgbench", "-iq", f"--scale={arguments.scale}", postgres.dsn(shop.database))
    # Each change of these rows also raises a counter, so that a lost or a doubled one shows in their history.
    shop.sql("""ALTER TABLE pgbench_history ADD id bigserial PRIMARY KEY;
        ALTER TABLE pgbench_branches ADD counter int DEFAULT 0; ALTER TABLE pgbench_tellers ADD counter int DEFAULT 0""")
    script = run("pgbench", "--show-script=tpcb-like").stderr
    (shop.log.parent / "script").write_text(re.sub(r"SET ([bt]balance)", r"SET counter = counter + 1, \1", script))
    shop.setup("mark", *(f"pgbench_{table}" for table in ("accounts", "branches", "tellers", "history")))
    certify(postgres.home, "ca", "127.0.0.1", "subjectAltName=IP:127.0.0.1")
    use(postgres, "ca")
    shop.dsn += f" host=127.0.0.1 sslmode=verify-full sslrootcert={postgres.home}/ca.crt"
    shop.follow(seconds=HOUR_S)
    shop.first, end, peak, kills = shop.ledger.size(), time.monotonic() + arguments.seconds, 0.0, 0
    victims = itertools.cycle(["follower", "leader", "database"])
    while (left := round(end - time.monotonic())) > 0:
        command = ["pgbench", "-n", f"-c{arguments.clients}", "-j2", f"-T{left}", f"-s{arguments.scale}"]
        command += [f"-f{shop.log.parent}/script", postgres.dsn(shop.database)]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
            while arguments.kills and load.poll() is None:
                time.sleep(3)
                victim, peak, kills = next(victims), max(peak, shop.peak_mib()), kills + 1
                if victim == "follower":
                    shop.kill()
                    shop.follow()
                elif victim == "leader":
                    shop.ledger.kill_leader()
                else:
                    postgres.stop()
                    postgres.start()
        assert arguments.kills or load.returncode == 0, "pgbench failed"
    figure("catching up at the end", catch_up(shop), "s")
    figure("the last follower's processor time", processor_s(shop.process), "s")
    figure("the follower's memory", max(peak, shop.peak_mib()), "MiB", MEMORY_MAX_MIB)
    counters: dict[str, int] = {}
    lags: list[float] = []
    for entry in shop.ledger.entries(f"{shop.name}/public.pgbench_", shop.first):
        if "_history/" in entry["key"]:
            lags.append(entry["timestamp_ms"] / 1000 - datetime.fromisoformat(entry["metadata"]["source-time"]).timestamp())
        elif "_accounts/" not in entry["key"]:
            counters[entry["key"]] = counters.get(entry["key"], 0) + 1
            assert json.loads(entry["value"])["counter"] == str(counters[entry["key"]]), f"a counter jumps: {entry}"
    assert sum(counters.values()) == 2 * len(lags) == 2 * int(shop.sql("SELECT count(*) FROM pgbench_history")) > 0
    print(f"{len(lags):,} transactions over TLS, {kills} kills: each counter rises by one in its history")
    figure("pgbench", len(lags) / arguments.seconds, "transactions a second")
    figure("from commit to ledger, median", sorted(lags)[len(lags) // 2], "s")
    figure("from commit to ledger, longest", max(lags), "s", None if arguments.kills else LAG_MAX_S)
    compare(shop)


def failover(stack: ExitStack, shop: Shop, seconds: int) -> None:
    """The primary crashes under pgbench, and its standby is promoted. Nobody touches the follower."""
    primary, standby = shop.postgres, Postgres(stack, hot_standby_feedback="on", sync_replication_slots="on")
    assert primary.version >= 17, "slots fail over from PostgreSQL 17 on; hint: set POSTGRES_VERSION"
    run("pgbench", "-iq", primary.dsn(shop.database))
    shop.sql("ALTER TABLE pgbench_history ADD id bigserial PRIMARY KEY")
    shop.setup("pgbench_accounts", "pgbench_history")
    standby.stop()
    standby.data = standby.home / "standby"
    run("pg_basebackup", "-d", primary.dsn("postgres"), "-D", standby.data, "-R", "-N", "-cfast", "-C", "-Sstandby")
    give_away(standby.home)
    standby.start()
    primary.sql("ALTER SYSTEM SET synchronized_standby_slots = standby; SELECT pg_reload_conf()")
    shop.dsn += f" host={primary.home},{standby.home} port={primary.port},{standby.port}"
    shop.follow(seconds=HOUR_S)
    shop.first = shop.ledger.size()

    def pgbench_command(postgres: Postgres, seconds: int) -> list[str]:
        return ["pgbench", "-n", "-c4", "-R200", f"-T{seconds}", postgres.dsn(shop.database)]

    with subprocess.Popen(pgbench_command(primary, HOUR_S), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        end, synced = time.monotonic() + seconds / 2, "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary"
        try:
            wait("the standby has the slot", lambda: time.monotonic() > end and standby.sql(synced) == "1", seconds + 300)
        finally:
            primary.stop()
    standby.sql("SELECT pg_promote()")
    shop.postgres, count = standby, "SELECT count(*) FROM pgbench_history"
    before = int(shop.sql(count))
    run(*pgbench_command(standby, seconds // 2))
    catch_up(shop)
    entries, ids = shop.entries("public.pgbench_"), shop.sql("SELECT id FROM pgbench_history").split()
    assert sorted(entry["key"].rpartition("/")[2] for entry in entries if "_history/" in entry["key"]) == sorted(ids)
    # Each transaction updates one account, too.
    changed = [entry["metadata"]["source-transaction"] for entry in entries if "_accounts/" in entry["key"]]
    assert len(changed) == len(set(changed)) == len(ids) > before > 0 and not shop.entries("findings")
    print(f"{before:,} transactions before the failover, {len(ids) - before:,} after it: each is there once, with no finding")
    compare(shop)


def tables(stack: ExitStack, postgres: Postgres) -> None:
    written = []
    for count in 20, 200:
        shop, columns = Shop(stack, postgres, Ledger(stack)), ", ".join(f"column_{number} text" for number in range(12))
        shop.sql("".join(f"CREATE TABLE table_{number} (id int PRIMARY KEY, {columns});" for number in range(count)))
        shop.setup(flags=("--schema=public",))
        shop.follow()
        entries = shop.entries()
        written.append(sum(len(entry["key"]) + entry["value_length"] for entry in entries))
        print(f"{count} empty tables: {written[-1]:,} bytes of keys and values in {len(entries):,} entries")
    figure("200 tables / 20 tables", written[1] / written[0], "times", 15)


def fill(rows: int) -> str:
    return f"INSERT INTO t SELECT n, 0, repeat(md5(n::text), 2) FROM generate_series(1, {rows}) AS n;"


def copy(shop: Shop, rows: int) -> None:
    shop.sql(fill(rows) + "VACUUM ANALYZE t; CHECKPOINT")
    with ExitStack() as stack:
        bulk, other = directory(stack) / "rows.bulk", Ledger(stack)
        line = f"""json_build_object('key', '{shop.name}/public.t/' || id, 'content_type', 'application/json',
            'value', (SELECT to_json(r)::text FROM (SELECT id::text, n::text, note) AS r),
            'metadata', '{{"source-lsn":"0/1000000","source-operation":"copy"}}'::json)"""
        shop.sql(f"\\set FETCH_COUNT 10000\nSELECT {line} FROM t \\g {bulk}")
        started = time.monotonic()
        run(SCRIBE, "import", bulk, "--format=bulk", "--server", other.url)
        imported = time.monotonic() - started
        figure("the node's processor time for the import", processor_s(other.processes[1]), "s")
    started = time.monotonic()
    shop.follow(seconds=HOUR_S)
    copied = time.monotonic() - started
    figure(f"scribe import of {rows:,} rows", imported, "s")
    figure("the first copy", copied, "s")
    figure("the node's processor time for the copy", processor_s(shop.ledger.processes[1]), "s")
    figure("the follower's processor time", processor_s(shop.process), "s")
    figure("the first copy / import", copied / imported, "times", RATIO_MAX)
    figure("the follower's memory", shop.peak_mib(), "MiB", MEMORY_MAX_MIB)
    copy_s = processor_s(shop.ledger.processes[1]) + processor_s(shop.process)
    # The token that the manual lists. The follower keeps its way in.
    rights = "--read", f"{shop.name}/", "--audit", "--write", f"{shop.name}/compared"
    shop.variables["SCRIBE_TOKEN"] = shop.ledger.admit("timer", *rights, "--keep-open")
    figure("processor time of compare / the first copy", compare(shop) / copy_s, "times")


def transaction(shop: Shop, rows: int) -> None:
    shop.follow()
    statements = {
        f"inserts {rows:,} rows": fill(rows),
        "updates them": "UPDATE t SET n = 1",
        "truncates them": "TRUNCATE t",
        "inserts 8 rows of 8 MB": "INSERT INTO t SELECT n, 0, repeat('x', 8000000) FROM generate_series(1, 8) AS n",
        "updates those": "UPDATE t SET n = 1",
        "inserts a row of 300 MB": "INSERT INTO t VALUES (0, 0, repeat('x', 300000000))",
    }
    for what, statement in statements.items():
        shop.sql(statement)
        figure(f"a transaction that {what}", catch_up(shop), "s")
        figure("the follower's memory so far", shop.peak_mib(), "MiB", MEMORY_MAX_MIB)
    compare(shop)


def hot(shop: Shop, rows: int) -> None:
    shop.follow()
    seconds = []
    for statement in "INSERT INTO t VALUES (i, 0, '')", "UPDATE t SET n = i WHERE id = 1":
        shop.release()
        shop.sql(f"SET synchronous_commit = off; DO $$ BEGIN FOR i IN 1..{rows} LOOP {statement}; COMMIT; END LOOP; END $$")
        shop.start()
        seconds.append(catch_up(shop))
    figure(f"a backlog of {rows:,} inserts", seconds[0], "s")
    figure("as many updates of one row", seconds[1], "s")
    figure("one hot row / inserts", seconds[1] / seconds[0], "times", RATIO_MAX)
    assert shop.history("public.t/1", "n") == ["insert 0", *(f"update {n + 1}" for n in range(rows))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("run", choices=["pgbench", "copy", "transaction", "hot", "failover", "tables"])
    parser.add_argument("--rows", type=int)
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--scale", type=int, default=10)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--kills", action="store_true", help="three nodes; kill follower, leader and database in turn")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        shop = Shop(stack, Postgres(stack, fsync="on"), Ledger(stack, nodes=3 if arguments.kills else 1))
        shop.sql("""CREATE TABLE mark (id int PRIMARY KEY, n int); INSERT INTO mark VALUES (1, 0);
            CREATE TABLE t (id int PRIMARY KEY, n int, note text)""")
        shop.setup("mark", "t")
        if arguments.run == "pgbench":
            pgbench(shop, arguments)
        elif arguments.run == "failover":
            failover(stack, shop, arguments.seconds)
        elif arguments.run == "tables":
            tables(stack, shop.postgres)
        else:
            load, rows = {"copy": (copy, 10**7), "transaction": (transaction, 10**6), "hot": (hot, 10**5)}[arguments.run]
            load(shop, arguments.rows or rows)
    if MISSES:
        print(f"beyond their bounds: {', '.join(MISSES)}")
    return int(bool(MISSES))


if __name__ == "__main__":
    sys.exit(main())
