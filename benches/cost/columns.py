"""The part `columns` of `queries`: what columns gain over a release that scans, and beside DuckDB and ClickHouse."""

import argparse
import contextlib
import itertools
import json
import os
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urlencode

import invented
from ledger import STREAM, Ledger
from rig import Failed

OpenLedger = Callable[[dict[str, str], str], contextlib.AbstractContextManager[Ledger]]
# A clock of processor time, and the work to time with it, which returns its number of results.
Worker = tuple[Callable[[], float], Callable[[], int]]
PERSON, ADDRESS = "odile.quarrington@tenant-7.example", "198.18.250.77"
BATCH = 400
# One event in so many has another key.
FEW_EVERY = 5_000


@dataclass
class Shape:
    """Where one kind of event has the fields of the questions."""

    convert: Callable[[invented.Json], invented.Json]
    actor: str
    time: str
    reason: str
    action: str
    id: str
    # A wildcard on the action, and a field with two values to exclude.
    wildcard: tuple[str, str, str, str]


SHAPES = {
    "invented": Shape(
        dict, "actor.email", "time", "outcome.reason", "action", "id", ("storage.", "client.geo.country", "US", "DE")
    ),
    "CloudTrail": Shape(
        invented.as_cloudtrail,
        "userIdentity.userName",
        "eventTime",
        "errorCode",
        "eventName",
        "eventID",
        ("Read", "awsRegion", "east-1", "west-1"),
    ),
}


def questions(shape: Shape, unique_id: str) -> dict[str, tuple[dict[str, str], str]]:
    """Each with its parameters, and the same in SQL if the peers are asked. `{}` there stands for a field as text."""
    start, other, first, second = shape.wildcard
    period = {"from": "2026-01-01", "until": "2027-01-01"}
    counting = "SELECT count(*) FROM events WHERE "
    return {
        "a rare value": ({"filter": f"{shape.actor}={PERSON}"}, f"{counting}{{{shape.actor}}} = '{PERSON}'"),
        "a 1 % value": ({"filter": f"{shape.reason}=rate_limited"}, f"{counting}{{{shape.reason}}} = 'rate_limited'"),
        "count-by": (
            {"count_by": shape.action},
            f"SELECT sum(n) FROM (SELECT count(*) n FROM events GROUP BY {{{shape.action}}})",
        ),
        "a wildcard with a negation": (
            {"filter": f"{shape.action}:{start}* -{other}:({first} OR {second})"},
            f"{counting}{{{shape.action}}} LIKE '{start}%' AND {{{other}}} NOT IN ('{first}', '{second}')",
        ),
        "one unique ID": ({"filter": f"{shape.id}={unique_id}"}, f"{counting}{{{shape.id}}} = '{unique_id}'"),
        "a rare value with an event time": ({"filter": f"{shape.actor}={PERSON}", "time": shape.time} | period, ""),
        "--who": ({"filter": f"@who:{PERSON}", "described": "true"} | period, ""),
        "an email address as a word": ({"filter": PERSON}, ""),
        "an IP address as a word": ({"filter": ADDRESS}, ""),
        "a word of letters": ({"filter": "quarrington"}, ""),
        "the console's first page": ({"limit": "50"}, ""),
        "a prefix with few events": ({"prefix": "few", "filter": f"{shape.action}:*"}, ""),
        "binary values": ({"prefix": "binary", "filter": "a:1"}, ""),
    }


def count(ledger: Ledger, parameters: dict[str, str]) -> int:
    """The results of all pages, or of the first one if it lists them."""
    parameters, results = {"prefix": STREAM, "limit": "0"} | parameters, 0
    while True:
        page = json.loads(ledger.ask("GET", f"/v1/query?{urlencode(parameters)}"))
        results += int(page["counts"]["results"])
        if not page.get("next") or parameters["limit"] != "0":
            return results
        parameters["cursor"] = page["next"]


def clock_of(ledger: Ledger) -> Callable[[], float]:
    """The processor time of a node, including threads that have ended, in Linux's clock for another process."""
    return partial(time.clock_gettime, (~ledger.node.pid << 3) | 2)


def timed(clock: Callable[[], float], work: Callable[[], int]) -> tuple[float, int]:
    began, results = clock(), work()
    return clock() - began, results


@contextlib.contextmanager
def peers(lines: Path) -> Iterator[dict[str, tuple[Callable[[str], int], int]]]:
    """For each peer, a function that runs SQL on one thread of this process, and the bytes of its data."""
    import duckdb
    from chdb.session import Session

    parquet, duck = lines.with_suffix(".parquet"), duckdb.connect()
    duck.sql("SET threads = 1")
    duck.sql(
        f"COPY (FROM read_json('{lines}', sample_size = -1, map_inference_threshold = -1)) TO '{parquet}' (COMPRESSION zstd)"
    )
    duck.sql(f"CREATE VIEW events AS FROM '{parquet}'")

    def ask_duckdb(sql: str) -> int:
        return int(duck.sql(sql.replace("{", "").replace("}", "")).fetchall()[0][0])

    with contextlib.closing(Session(str(lines.with_suffix(".clickhouse")))) as house:
        house.query("SET max_threads = 1, use_query_condition_cache = 0")
        house.query("CREATE TABLE events (e JSON CODEC(ZSTD)) ENGINE = MergeTree ORDER BY ()")
        house.query(f"INSERT INTO events SELECT json FROM file('{lines}', JSONAsObject)")
        house.query("OPTIMIZE TABLE events FINAL")

        def ask_clickhouse(sql: str) -> int:
            return int(str(house.query(sql.replace("{", "e.").replace("}", "::String"))))

        stored = ask_clickhouse("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = 'events'")
        yield {"DuckDB": (ask_duckdb, parquet.stat().st_size), "ClickHouse": (ask_clickhouse, stored)}


def send(ledger: Ledger, lines: list[bytes]) -> None:
    for first in range(0, len(lines), BATCH):
        ledger.ask("POST", f"/v1/streams/{STREAM}", b"".join(lines[first : first + BATCH]))
        if first % FEW_EVERY < BATCH:
            ledger.ask("PUT", "/v1/keys/few", lines[first])


def wait_for_columns(ledger: Ledger) -> None:
    ledger.wait("all segments have columns", lambda: ledger.metric("column_missing_segments") == 0)
    ledger.rest()


def compare(rounds: int, workers: dict[str, Worker]) -> str:
    """Times each worker in turn. The first is this build."""
    turns = [{name: timed(*worker) for name, worker in workers.items()} for _ in range(rounds)]
    if len({results for turn in turns for _, results in turn.values()}) > 1:
        raise Failed(f"the numbers of results differ: {turns}")
    ours, *others = ((name, statistics.median(turn[name][0] for turn in turns)) for name in workers)
    ratios = (f"{name} {1_000 * seconds:.1f} ms ({seconds / ours[1]:.2f} times ours)" for name, seconds in others)
    return f"{turns[0][ours[0]][1]:,} results in {1_000 * ours[1]:.1f} ms; " + ", ".join(ratios)


def measure_shape(
    options: argparse.Namespace, shape: Shape, open_ledger: OpenLedger, settle: Callable[[Ledger], None]
) -> Iterator[str]:
    # The last events nearly fill the open segment.
    events = map(shape.convert, itertools.islice(invented.events(1, 30_000), options.events + 50_000))
    lines = [json.dumps(event, separators=(",", ":")).encode() + b"\n" for event in events]
    lines, later = lines[: options.events], lines[options.events :]
    asked = questions(shape, json.loads(lines[len(lines) // 2])[shape.id])
    with contextlib.ExitStack() as stack:
        path = Path(stack.enter_context(TemporaryDirectory(dir=options.dir))) / "events.jsonl"
        path.write_bytes(b"".join(lines))
        others = stack.enter_context(peers(path))
        new, old = (stack.enter_context(open_ledger({}, program)) for program in ("", options.old))
        new.run("describe", STREAM, f"--time={shape.time}", f"--who={shape.actor}")
        for ledger in (new, old):
            send(ledger, lines)
            for _ in range(70):
                ledger.ask(
                    "POST", "/v1/streams/binary", b"".join(b"\0" + os.urandom(500).hex().encode() + b"\n" for _ in range(1_000))
                )
            settle(ledger)
        wait_for_columns(new)
        sizes = {"columns": new.metric("column_bytes")} | {name: stored for name, (_, stored) in others.items()}
        stored_sizes = ", ".join(f"{name} {size / len(lines):.1f}" for name, size in sizes.items())
        yield f"{sum(map(len, lines)) / len(lines):.0f} bytes an event; stored: {stored_sizes}"

        def row(name: str) -> str:
            parameters, sql = asked[name]
            # The release has no descriptions, and gets the plain form of that question.
            plain = asked["a rare value with an event time"][0] if name == "--who" else parameters
            workers: dict[str, Worker] = {
                "this build": (clock_of(new), partial(count, new, parameters)),
                "--old": (clock_of(old), partial(count, old, plain)),
            }
            workers |= {peer: (time.process_time, partial(ask, sql)) for peer, (ask, _) in others.items() if sql}
            return f"{name}: {compare(options.rounds, workers)}"

        yield from map(row, asked)
        for ledger in (new, old):
            send(ledger, later)
        wait_for_columns(new)
        # The peers do not have these events.
        others.clear()
        yield f"with {len(later):,} more events, mostly in the open segment, {row('a rare value')}"
