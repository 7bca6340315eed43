"""Airflow migrates from 2.10 to 3 while it is followed, and then `pg_upgrade` moves it to a newer PostgreSQL.

No comparison may suspect tampering, and only the one row that changes in the gap may get a `repair`.
"""

import json
import os
import shutil
import signal
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from rig.postgres import OWNER, Postgres
from shops import Ledger, Shop, directory, run

SETUP = "--schema=public", "--exclude-table=session", "--exclude-column=password"


def settle(shop: Shop, when: str) -> bool:
    """Does what a deployment and an operator do. Returns whether tampering was suspected."""
    shop.setup_with_text_keys(SETUP)
    done = shop.scribe("compare", "--output=json", "--wait=5m", "--limit=10000", code=None)
    assert done.returncode in (0, 3), done.stderr + shop.log.read_text()
    *lines, last = map(json.loads, done.stdout.splitlines())
    print(f"{when}: {last['compared']}", *(line for line in lines if "only_in_ledger" not in line), sep="\n  ", flush=True)
    names = [line["unfollowed"]["name"] for line in lines if "unfollowed" in line]
    names += [line.split()[3] for line in done.stderr.splitlines() if line.startswith("note: the table ")]
    shop.scribe("compare", "--wait=5m", *(f"--give-up={name}" for name in names))
    return bool(last["compared"]["suspects_tampering"] or shop.metric("hidden_change"))


def upgrade(postgres: Postgres, programs: Path) -> None:
    old, data = Path(str(shutil.which("postgres"))).parent, postgres.home / "upgraded"
    has_checksums = postgres.sql("SHOW data_checksums") == "on"
    postgres.stop(signal.SIGINT)
    os.environ["PATH"] = f"{programs}:{os.environ['PATH']}"
    checksums = "--data-checksums" if has_checksums else "--no-data-checksums"
    run("initdb", data, "-Uadmin", "-Atrust", "-EUTF8", "--no-locale", "--no-sync", checksums, cwd="/", **OWNER)
    run("pg_upgrade", "-b", old, "-B", programs, "-d", postgres.data, "-D", data, "-Uadmin", "-N", cwd=postgres.home, **OWNER)
    postgres.data = data
    postgres.start()


def main() -> int:
    old, new, programs = (Path(argument, "bin") for argument in sys.argv[1:])
    with ExitStack() as stack:
        shop = Shop(stack, postgres := Postgres(stack), Ledger(stack))
        address = f"postgresql+psycopg2://admin@127.0.0.1:{postgres.port}/{shop.database}"
        variables = {"AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": address}
        variables |= {"AIRFLOW__USAGE_DATA_COLLECTION__ENABLED": "False", "AIRFLOW_HOME": str(directory(stack))}

        def airflow(release: Path, *arguments: str) -> str:
            return run(release / "airflow", *arguments, env=os.environ | variables).stdout.strip()

        airflow(old, "db", "migrate")
        shop.setup_with_text_keys(SETUP)
        shop.follow()
        airflow(old, "dags", "reserialize")
        airflow(old, "dags", "test", "example_xcom")
        is_suspected = settle(shop, "Airflow " + airflow(old, "version").split()[-1])
        variables["AIRFLOW_HOME"] = str(directory(stack))
        airflow(new, "db", "migrate")
        is_suspected |= settle(shop, "Airflow " + airflow(new, "version").split()[-1])
        shop.release()
        shop.scribe("stop")
        upgrade(postgres, programs)
        shop.setup_with_text_keys(SETUP)
        changed = shop.sql("UPDATE slot_pool SET slots = 7 RETURNING id")
        shop.follow("--start-again")
        is_suspected |= settle(shop, "PostgreSQL " + shop.sql("SHOW server_version"))
        operations = [(one["key"], one["metadata"]["source-operation"]) for one in shop.entries("public.") if "value" in one]
        repaired = [key for key, operation in operations if operation.startswith("repair")]
        print(f"versions: {dict(Counter(operation for _, operation in operations))}")
        print(f"tampering suspected: {is_suspected}; repaired: {repaired}")
    return int(is_suspected or repaired != [f"{shop.name}/public.slot_pool/{changed}"])


if __name__ == "__main__":
    sys.exit(main())
