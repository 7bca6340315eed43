"""One Python client in a loop: the ledger's, or psycopg. Runs in the environment that has both.

    drivers.py put|get|latest SECONDS VALUE_LENGTH URL VKEY
    drivers.py insert|select SECONDS VALUE_LENGTH CONNINFO

Prints an empty line when the measurement begins, and its figures as JSON at the end.
"""

import json
import random
import secrets
import sys
import time
from collections.abc import Callable

import psycopg
import scribe_ledger

# Keys that a read chooses from.
KNOWN = 200
WARMUP_SECONDS = 0.3


def new_key() -> str:
    return f"bench-{random.randrange(10**10):010}-{random.randrange(10**5):05}"


def ledger_call(operation: str, value: str, url: str, vkey: str) -> Callable[[], bool]:
    # The first proved answer of a filled ledger waits until all entries are sorted.
    ledger = scribe_ledger.connect(url, vkey=vkey, deadline=600)

    def put() -> bool:
        ledger.put(new_key(), value)
        return True

    def latest() -> bool:
        key = new_key()
        ledger.put(key, value)
        return ledger.latest(key).version is not None

    if operation != "get":
        return put if operation == "put" else latest
    keys = [new_key() for _ in range(KNOWN)]
    list(ledger.put_many((key, value) for key in keys))
    return lambda: ledger.get(random.choice(keys)) is not None


def postgres_call(operation: str, value: str, address: str) -> Callable[[], bool]:
    cursor = psycopg.connect(address, autocommit=True, prepare_threshold=0).cursor()
    insert, select = "insert into entries values (%s, %s)", "select value from entries where key = %s"
    if operation == "insert":
        return lambda: bool(cursor.execute(insert, (new_key(), value)).rowcount)
    keys = [new_key() for _ in range(KNOWN)]
    cursor.executemany(insert, [(key, value) for key in keys])
    return lambda: cursor.execute(select, (random.choice(keys),)).fetchone() is not None


def repeat(call: Callable[[], bool], seconds: float) -> tuple[int, float]:
    """How many calls were made, and in how many seconds."""
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < seconds:
        if not call():
            sys.exit("a key that was written is absent")
        count += 1
    return count, elapsed


def main() -> None:
    operation, seconds, length, *address = sys.argv[1:]
    value = secrets.token_urlsafe(int(length))[: int(length)]
    call = (postgres_call if operation in ("insert", "select") else ledger_call)(operation, value, *address)
    repeat(call, WARMUP_SECONDS)
    print(flush=True)
    before = time.process_time()
    count, elapsed = repeat(call, float(seconds))
    client_us = (time.process_time() - before) * 1e6 / count
    print(json.dumps({"operations": count, "per_second": count / elapsed, "client_us": client_us}), flush=True)


if __name__ == "__main__":
    main()
