"""Erases one person's events among many, beside steady writers. Then compares a ledger with many erasures to one without.

The person has one event in 10,000, spread over the whole stream, so nearly each segment is rewritten. The archive is a
folder, and the node evicts. The many erasures are each of one version. All data is removed at the end.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from search import BATCH, FIELD, GROUPS, STREAM, Node, memory, started
from systems import clean_environment, output_of

MIB = 1 << 20
PERSON = "u-3-101"
# Of one request.
INDEXES_MAX = 1_000


def get(node: Node, target: str) -> Any:
    return json.loads(node.ask("GET", target))


def wait_until(is_true: Callable[[], bool]) -> None:
    while not is_true():
        time.sleep(0.05)


def disk(folder: str) -> float:
    """MiB."""
    blocks = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += os.stat(os.path.join(parent, name)).st_blocks
    return blocks * 512 / MIB


def metric(node: Node, name: str) -> float:
    return float(re.findall(rf"^{name} (\S+)", node.ask("GET", "/metrics").decode(), re.M)[0])


def bench(node: Node, *arguments: str) -> Any:
    lines = output_of(node.command("bench", "--output=json", "--seconds=2", *arguments)).splitlines()
    return json.loads(next(line for line in lines if line.startswith("{")))


def is_archived(node: Node) -> bool:
    ledger = get(node, "/v1/ledger")
    return bool((ledger.get("archived_size") or 0) >= ledger["tree_size"])


def measure_person(node: Node, home: str, options: argparse.Namespace) -> None:
    batches = options.events // (BATCH * GROUPS) * GROUPS
    node.fill(batches)
    output_of(node.index(FIELD))
    wait_until(lambda: is_archived(node))

    def p99() -> float:
        return float(bench(node, f"--rate={options.rate}", "--warmup-seconds=0")["latency_us"]["p99"]) / 1_000

    before = [p99() for _ in range(options.rounds)]
    heaps, disks = [memory(node.process.pid, "RssAnon")], [disk(f"{home}/data")]
    evicted = len(list(Path(home, "data/log").glob("*.evicted")))
    print(f"{batches * BATCH:,} events; {disk(f'{home}/archive'):,.0f} MiB in the archive, {evicted} segments evicted")
    found = Path(home, "found")
    erase = node.command("erase", STREAM, f"--indexes-from={found}", "--yes", "--wait=24h", "--output=json")
    began, meanwhile = time.monotonic(), []
    found.write_text(output_of(node.command("find", STREAM, f"{FIELD}={PERSON}", "--all")))
    with subprocess.Popen(erase, stdout=subprocess.PIPE, text=True, env=clean_environment()) as process:
        times = []

        def watch() -> None:
            while process.poll() is None:
                heaps.append(memory(node.process.pid, "RssAnon"))
                disks.append(disk(f"{home}/data"))
                time.sleep(0.1)
            times.append(time.monotonic() - began)

        watcher = threading.Thread(target=watch)
        watcher.start()
        while watcher.is_alive():
            meanwhile.append(p99())
        values = json.loads(process.communicate()[0].splitlines()[0])["values"]
    assert (process.returncode, values) == (0, batches // GROUPS), (process.returncode, values)
    assert not get(node, f"/v1/find?prefix={STREAM}&field={FIELD}&all=true&value={PERSON}")["entries"]
    on_disk, archived = (
        metric(node, f"scribe_erasure_{name}_bytes_total") / MIB for name in ("rewritten", "archive_rewritten")
    )
    print(
        f"{values:,} events erased: done after {times[0]:.1f} s; "
        f"rewritten: {on_disk:,.0f} MiB on disk, {archived:,.0f} MiB in the archive"
    )
    print(
        f"disk: {disks[0]:,.0f} MiB before, peak {max(disks):,.0f} MiB; "
        f"heap: {heaps[0]:.0f} MiB before, peak {max(heaps):.0f} MiB"
    )
    usual, during = statistics.median(before), statistics.median(meanwhile)
    print(
        f"p99 of {options.rate:,} writes/s, median of turns of 2 s: "
        f"{usual:.2f} ms before, {during:.2f} ms meanwhile, {during / usual:.2f} times"
    )
    print(
        f"the worst turn: {max(before):.2f} ms of {len(before)} before, {max(meanwhile):.2f} ms of {len(meanwhile)} meanwhile"
    )


def write_and_erase(node: Node, count: int, erases: bool) -> None:
    """Writes twice so many keys, and erases every other one."""
    for first in range(0, count, INDEXES_MAX):
        lines = "".join(f'{{"key":"people/{2 * first + line}","value":"x"}}\n' for line in range(2 * INDEXES_MAX))
        headers = {"Content-Type": "application/x-ndjson"}
        with urllib.request.urlopen(
            urllib.request.Request(f"http://{node.address}/v1/entries", lines.encode(), headers)
        ) as told:
            indexes = [json.loads(line)["index"] for line in told.readlines()[:-1:2]]
        if erases:
            order = json.dumps({"action": "erase", "prefix": "people/", "indexes": indexes, "tombstones": False}).encode()
            request = urllib.request.Request(f"http://{node.address}/v1/erasures", order, {"Content-Type": "application/json"})
            with urllib.request.urlopen(request) as told:
                last = json.load(told)["entries"][INDEXES_MAX - 1]
    if erases:
        wait_until(lambda: get(node, f"/v1/erasures/{last}")["state"] == "done")


def measure_start(binary: str, home: str) -> str:
    seconds, read = [], []
    for _ in range(5):
        began = time.monotonic()
        with started(binary, home) as node:
            node.ask("GET", "/v1/keys/people%2F1")
            seconds.append(time.monotonic() - began)
            read.append(int(re.findall(r"rchar: (\d+)", Path(f"/proc/{node.process.pid}/io").read_text())[0]))
    return f"{statistics.median(seconds) * 1000:.0f} ms and {statistics.median(read) / MIB:.1f} MiB read"


def measure_table(binary: str, home: str, count: int, rounds: int) -> None:
    homes = f"{home}/plain", f"{home}/erased"
    with started(binary, homes[0]) as plain, started(binary, homes[1]) as erased:
        for node in (plain, erased):
            write_and_erase(node, count, node is erased)
    print(
        f"a start, up to the first value: {measure_start(binary, homes[1])} with {count:,} erasures, "
        f"{measure_start(binary, homes[0])} without"
    )
    with started(binary, homes[0]) as plain, started(binary, homes[1]) as erased:
        for operation in ("get", "put"):
            ratios = []
            for number in range(rounds):
                order = (plain, erased) if number % 2 else (erased, plain)
                flags = [f"--operation={operation}", *(["--no-fill"] if number and operation == "get" else [])]
                speed = {node: bench(node, *flags)["per_second"] for node in order}
                ratios.append(speed[erased] / speed[plain])
            low, middle, high = statistics.quantiles(ratios)
            print(f"{operation} with {count:,} erasures ÷ without: {middle:.2f} (middle half {low:.2f} to {high:.2f})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scribe", type=os.path.abspath, help="a release build")
    parser.add_argument(
        "--events", type=int, default=10_000_000, help="each takes about 900 bytes of disk; 0 leaves this part out"
    )
    parser.add_argument("--keep", default="256MiB", help="the node's `archive_keep`, which counts packed bytes")
    parser.add_argument("--rate", type=int, default=2_000, help="writes per second beside the erasure")
    parser.add_argument("--erasures", type=int, default=100_000, help="a multiple of 1,000; 0 leaves this part out")
    parser.add_argument("--rounds", type=int, default=20, help="turns of 2 s for each figure, at least 2")
    parser.add_argument("--dir", help="where the data is kept")
    options = parser.parse_args()
    if options.events:
        with tempfile.TemporaryDirectory(dir=options.dir) as folder:
            home = os.path.abspath(folder)
            os.mkdir(f"{home}/archive")
            flags = f"--archive=file://{home}/archive", f"--archive-keep={options.keep}", "--archive-interval=5s"
            with started(options.scribe, home, *flags) as node:
                measure_person(node, home, options)
    if options.erasures:
        with tempfile.TemporaryDirectory(dir=options.dir) as home:
            measure_table(options.scribe, home, options.erasures, options.rounds)


if __name__ == "__main__":
    main()
