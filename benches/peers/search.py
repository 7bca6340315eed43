"""Fills a stream with events of 500 bytes, and measures the first index, searches and evidence files.

Each user has one event in 10,000, spread over the whole ledger, and one user has one in 100. Each search is for another
user. PostgreSQL gets the same events as jsonb, and an index on the same two fields. All data is removed at the end.
"""

import argparse
import contextlib
import datetime
import glob
import http.client
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))
from rig import Serving
from systems import Postgres, clean_environment, output_of

BATCH, EVENT_LENGTH, GROUPS, SEARCHES = 1_000, 500, 10, 21
STREAM, FIELD = "audit", "user.username"
OTHER_FIELDS = ("verb", "auditID", "requestURI", "stage")


def template() -> bytes:
    """A batch. `@@@@@@@@` stands for its number, `#` for its group of users, and `%` for its time."""

    def event(line: int) -> str:
        user = "busy" if line % 100 == 0 else f"u-#-{line}"
        fields = {"auditID": f"@@@@@@@@-{line:04}", "verb": "get", "stage": "ResponseComplete", "user": {"username": user}}
        fields |= {"stageTimestamp": "%" * 20}
        return json.dumps(fields | {"requestURI": "x" * (EVENT_LENGTH - len(json.dumps(fields | {"requestURI": ""})))})

    return "".join(event(line) + "\n" for line in range(BATCH)).encode()


TEMPLATE = template()


def batch(number: int) -> bytes:
    moment = datetime.datetime(2026, 1, 1) + datetime.timedelta(minutes=10 * number)
    text = TEMPLATE.replace(b"@" * 8, b"%08d" % number).replace(b"#", b"%d" % (number % GROUPS))
    return text.replace(b"%" * 20, f"{moment.isoformat()}Z".encode())


class Node:
    def __init__(self, binary: str, process: Serving) -> None:
        self.binary, self.process, self.address, self.batches = binary, process, process.address, 0

    def ask(self, method: str, target: str, body: bytes | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(self.address)) as connection:
            connection.request(method, target, body)
            response = connection.getresponse()
            text = response.read()
        assert response.status == 200, text
        return text

    def fill(self, batches: int) -> float:
        """Seconds."""
        numbers, began = range(self.batches, self.batches + batches), time.monotonic()
        self.batches += batches
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: self.ask("POST", f"/v1/streams/{STREAM}", batch(number)), numbers))
        return time.monotonic() - began

    def command(self, *arguments: str) -> list[str]:
        return [self.binary, *arguments, "--server", f"http://{self.address}"]

    def index(self, field: str) -> list[str]:
        return self.command("index", "add", STREAM, field, "--time", "stageTimestamp")


@contextlib.contextmanager
def started(binary: str, home: str, *flags: str) -> Iterator[Node]:
    with Serving(binary, home, "--data-dir=data", "--key-dir=keys", *flags) as process:
        yield Node(binary, process)


def memory(pid: int, name: str) -> float:
    """MiB; 0 of a process that has ended."""
    found = re.search(rf"{name}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) / 1024 if found else 0


def watched(command: list[str], pid: int | None = None) -> tuple[float, float]:
    """Seconds of a command, and the peak of memory in MiB: its own, or the heap of another process."""
    began, peak = time.monotonic(), 0.0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, env=clean_environment()) as process:
        while process.poll() is None:
            peak = max(peak, memory(pid, "RssAnon") if pid else memory(process.pid, "VmHWM"))
            time.sleep(0.005)
    assert process.returncode == 0, command
    return time.monotonic() - began, peak


def spread(seconds: list[float]) -> str:
    return f"median {statistics.median(seconds) * 1000:.1f} ms, at most {max(seconds) * 1000:.1f} ms"


def users(first_line: int) -> list[str]:
    return [f"u-{number % GROUPS}-{first_line + number}" for number in range(SEARCHES)]


def measure_ledger(node: Node, batches: int, home: str) -> None:
    print(f"stream: {batches * BATCH / node.fill(batches):,.0f} events/s")
    before = memory(node.process.pid, "RssAnon")
    seconds, peak = watched(node.index(FIELD), node.process.pid)
    disk = sum(map(os.path.getsize, glob.glob(f"{home}/data/fields/*"))) / (1 << 20)
    print(f"first index: {seconds:.1f} s; the node's heap {before:.0f} MiB before, peak {peak:.0f} MiB; {disk:.0f} MiB of disk")
    search, results = f"prefix={STREAM}&field={FIELD}&all=true&value=", batches // GROUPS
    for target, mark, first_line in (("find?limit=1000", b'"event_ms"', 101), ("evidence?proves=find", b'{"entry"', 201)):
        times = []
        for user in users(first_line):
            began = time.monotonic()
            text = node.ask("GET", f"/v1/{target}&{search}{user}")
            times.append(time.monotonic() - began)
            assert text.count(mark) == min(results, 1_000), text[:1_000]
        print(f"GET /v1/{target.partition('?')[0]}, {min(results, 1_000):,} results: {spread(times)}")
    vkey = output_of(node.command("checkpoint", "--print", "vkey")).strip()
    times = []
    for user in users(301):
        began = time.monotonic()
        output_of(node.command("find", STREAM, f"{FIELD}={user}", "--all", "--proved", "--vkey", vkey))
        times.append(time.monotonic() - began)
    print(f"scribe find --proved, {results:,} results: {spread(times)}")
    file = f"{home}/evidence"
    seconds, peak = watched(node.command("prove", "--prefix", STREAM, "--where", f"{FIELD}=busy", "--all", "--out", file))
    print(f"scribe prove: {seconds:.1f} s, {peak:.0f} MiB; the file has {os.path.getsize(file) / (1 << 20):.0f} MiB")
    seconds, peak = watched([node.binary, "verify", "--conclusive=false", file, "--vkey", vkey, "--csv", f"{home}/csv"])
    print(f"scribe verify --csv, {batches * BATCH // 100:,} results: {seconds:.1f} s, {peak:.0f} MiB")


def measure_writers(binary: str, home: str, rounds: int) -> None:
    with started(binary, f"{home}/plain") as plain, started(binary, f"{home}/indexed") as indexed:
        for field in (FIELD, *OTHER_FIELDS):
            output_of(indexed.index(field))
        ratios = []
        for number in range(rounds):
            seconds = {node: node.fill(50) for node in ((plain, indexed) if number % 2 else (indexed, plain))}
            ratios.append(seconds[plain] / seconds[indexed])
    low, middle, high = statistics.quantiles(ratios)
    print(f"writes with five indexes ÷ without: {middle:.2f} (middle half {low:.2f} to {high:.2f})")


def measure_postgres(postgres: Postgres, batches: int) -> None:
    postgres.start()
    # No log: only the search is compared.
    output_of(postgres.psql("create unlogged table events (event jsonb not null)"))
    with subprocess.Popen(postgres.psql("copy events from stdin"), stdin=subprocess.PIPE, env=clean_environment()) as copy:
        assert copy.stdin
        copy.stdin.writelines(map(batch, range(batches)))
    assert copy.returncode == 0
    user, moment = "(event->'user'->>'username')", "(event->>'stageTimestamp')"
    began = time.monotonic()
    output_of(postgres.psql(f"create index on events ({user}, {moment})"))
    print(f"{postgres.name}, CREATE INDEX: {time.monotonic() - began:.1f} s")
    output_of(postgres.psql("analyze events"))
    selects = [f"--command=select event from events where {user} = '{name}' order by {moment}" for name in users(101)]
    said = output_of([*postgres.psql("\\timing on"), "--output=/dev/null", *selects])
    print(f"{postgres.name}, the same search: {spread([float(ms) / 1000 for ms in re.findall(r'Time: ([0-9.]+)', said)])}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scribe", type=os.path.abspath, help="a release build")
    parser.add_argument("--events", type=int, default=10_000_000, help="each takes about 800 bytes of disk")
    parser.add_argument("--rounds", type=int, default=30, help="of 50,000 events each, with five indexes and without")
    parser.add_argument("--postgres", default=max(glob.glob("/usr/lib/postgresql/*/bin"), default=""), help="its programs")
    parser.add_argument("--dir", help="where the data is kept")
    options = parser.parse_args()
    batches = options.events // (BATCH * GROUPS) * GROUPS
    with tempfile.TemporaryDirectory(dir=options.dir) as home, started(options.scribe, home) as node:
        measure_ledger(node, batches, home)
    if options.rounds > 1:
        with tempfile.TemporaryDirectory(dir=options.dir) as home:
            measure_writers(options.scribe, home, options.rounds)
    if options.postgres:
        with tempfile.TemporaryDirectory(dir=options.dir) as home:
            postgres = Postgres(options.postgres, f"{home}/postgres")
            try:
                measure_postgres(postgres, batches)
            finally:
                postgres.stop()


if __name__ == "__main__":
    main()
