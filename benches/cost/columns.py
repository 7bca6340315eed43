"""The part `columns` of `queries`: queries on a live ledger, beside an earlier release, DuckDB and ClickHouse."""

import argparse
import contextlib
import itertools
import json
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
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
WRITES_A_SECOND = 20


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
    "Okta": Shape(
        invented.as_okta,
        "actor.alternateId",
        "published",
        "outcome.reason",
        "eventType",
        "uuid",
        ("identity.", "client.zone", "north-1", "south-1"),
    ),
}


def questions(shape: Shape, unique_id: str) -> dict[str, tuple[dict[str, str], str]]:
    """Each with its parameters, and the same in SQL if the peers are asked. `{}` there stands for a field as text."""
    start, other, first, second = shape.wildcard
    period = {"from": "2026-01-02", "until": "2026-04-01"}
    counting = "SELECT count(*) FROM events WHERE "
    own = f"{counting}{{{shape.actor}}} = '{PERSON}'"
    in_period = f"{own} AND {{{shape.time}}} >= '{period['from']}' AND {{{shape.time}}} < '{period['until']}'"

    def word(text: str) -> tuple[dict[str, str], str]:
        return {"filter": text}, f"SELECT count(*) FROM lines WHERE line ILIKE '%{text}%'"

    return {
        "a rare value": ({"filter": f"{shape.actor}={PERSON}"}, own),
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
        "--who in a period": ({"filter": f"@who:{PERSON}", "described": "true"} | period, in_period),
        "an email address as a word": word(PERSON),
        "an IP address as a word": word(ADDRESS),
        "a word of letters": word("quarrington"),
        "the console's first page": ({"limit": "50"}, ""),
        "a prefix with few events": ({"prefix": "few", "filter": f"{shape.action}:*"}, ""),
    }


def count(ledger: Ledger, parameters: dict[str, str]) -> int:
    """The results of all pages, or of the first one if it lists them. With `count_by`, only those that have the field."""
    parameters, results = {"prefix": STREAM, "limit": "0"} | parameters, 0
    while True:
        page = json.loads(ledger.ask("GET", f"/v1/query?{urlencode(parameters)}"))
        results += int(page["counts"]["results"] - page.get("groups", {}).get("without", 0))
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
    whole = f"SELECT json::TEXT line FROM read_ndjson_objects('{lines}')"
    duck.sql(f"COPY ({whole}) TO '{parquet}.lines' (FORMAT parquet, COMPRESSION zstd)")
    duck.sql(f"CREATE VIEW lines AS FROM read_parquet('{parquet}.lines')")

    def ask_duckdb(sql: str) -> int:
        return int(duck.sql(sql.replace("{", "").replace("}", "")).fetchall()[0][0])

    with contextlib.closing(Session(str(lines.with_suffix(".clickhouse")))) as house:
        house.query("SET max_threads = 1, use_query_condition_cache = 0")
        house.query("CREATE TABLE events (e JSON CODEC(ZSTD)) ENGINE = MergeTree ORDER BY ()")
        house.query(f"INSERT INTO events SELECT json FROM file('{lines}', JSONAsObject)")
        house.query("OPTIMIZE TABLE events FINAL")
        house.query("CREATE TABLE lines (line String) ENGINE = MergeTree ORDER BY ()")
        house.query(f"INSERT INTO lines FROM INFILE '{lines}' FORMAT LineAsString")

        def ask_clickhouse(sql: str) -> int:
            return int(str(house.query(sql.replace("{", "e.").replace("}", "::String"))))

        stored = ask_clickhouse("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = 'events'")
        yield {"DuckDB": (ask_duckdb, parquet.stat().st_size), "ClickHouse": (ask_clickhouse, stored)}


def load(ledgers: list[Ledger], lines: Iterator[bytes], least: int, copy: Path) -> tuple[int, int]:
    """Sends at least so many events, and more until the open segment is nine tenths full.

    Returns the number of all, and of those in sealed segments.
    """
    sent, seals = 0, [0]
    with copy.open("wb") as file:
        while sent < least or len(seals) < 2 or not 0 <= sent - seals[-1] - 0.9 * seals[1] < BATCH:
            batch = list(itertools.islice(lines, BATCH))
            file.writelines(batch)
            for ledger in ledgers:
                ledger.ask("POST", f"/v1/streams/{STREAM}", b"".join(batch))
                if sent % FEW_EVERY < BATCH:
                    ledger.ask("PUT", "/v1/keys/few", batch[0])
            sent += BATCH
            if ledgers[0].metric("sealed_segments") >= len(seals):
                seals.append(sent)
    return sent, seals[-1]


@contextlib.contextmanager
def writing(ledgers: list[Ledger], lines: Iterator[bytes]) -> Iterator[None]:
    stop = threading.Event()

    def write() -> None:
        while not stop.wait(1 / WRITES_A_SECOND):
            line = next(lines)
            for ledger in ledgers:
                ledger.ask("POST", f"/v1/streams/{STREAM}", line)

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        done.result()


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
    first_s, results = turns[0][ours[0]]
    return f"{results:,} results in {1_000 * ours[1]:.2f} ms (the first time {1_000 * first_s:.1f}); " + ", ".join(ratios)


def measure_shape(options: argparse.Namespace, shape: Shape, open_ledger: OpenLedger) -> Iterator[str]:
    def line_of(event: invented.Json) -> bytes:
        return json.dumps(event, separators=(",", ":")).encode() + b"\n"

    events = map(shape.convert, invented.events(options.seed, 30_000))
    first = next(events)
    asked = questions(shape, first[shape.id])
    # The peers lack the writer's events, so those have nothing that a question counts.
    counted = {shape.action, shape.reason.split(".")[0]}
    later = (line_of({name: value for name, value in event.items() if name not in counted}) for event in events)
    with contextlib.ExitStack() as stack:
        path = Path(stack.enter_context(TemporaryDirectory(dir=options.dir))) / "events.jsonl"
        ledgers = {name: stack.enter_context(open_ledger({}, it)) for name, it in (("this build", ""), ("--old", options.old))}
        for ledger in ledgers.values():
            ledger.run("describe", STREAM, f"--time={shape.time}", f"--who={shape.actor}")
        sent, sealed = load([*ledgers.values()], map(line_of, itertools.chain([first], events)), options.events, path)
        others, new = stack.enter_context(peers(path)), ledgers["this build"]
        for ledger in ledgers.values():
            wait_for_columns(ledger)
        began_s = clock_of(new)()
        count(new, asked["a rare value"][0])
        new.rest()
        cold_s = clock_of(new)() - began_s
        sizes = {"columns": new.metric("column_bytes") / sealed} | {name: stored / sent for name, (_, stored) in others.items()}
        stored_sizes = ", ".join(f"{name} {size:.1f}" for name, size in sizes.items())
        yield f"{sent:,} events of {path.stat().st_size / sent:.0f} bytes; stored for each: {stored_sizes}"
        open_mib = new.metric("column_open_bytes") / 2**20
        yield f"the first query, with building {open_mib:.1f} MiB of columns for the open segment: {1_000 * cold_s:.0f} ms"
        stack.enter_context(writing([*ledgers.values()], (line for line in later if b"quarrington" not in line)))
        for name, (parameters, sql) in asked.items():
            workers: dict[str, Worker] = {who: (clock_of(it), partial(count, it, parameters)) for who, it in ledgers.items()}
            workers |= {peer: (time.process_time, partial(ask, sql)) for peer, (ask, _) in others.items() if sql}
            yield f"{name}: {compare(options.rounds, workers)}"
