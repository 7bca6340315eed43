"""The cost of a receipt in two builds, in alternating rounds: time, and the processor time of all nodes.

One client writes new keys with values of 256 bytes. Each turn has a new ledger. A ratio is NEW ÷ OLD of one round.
"""

import argparse
import json
import random
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path

from rig import LocalCluster, Serving, workplace
from tools import CACHE, python_with_clients
from verified_put import System

ENTRIES = 1_000_000
FIGURES = ("time, µs", "processor, µs")
Costs = dict[str, tuple[float, float]]


def bench(generator: Path, url: str, seconds: int, *load: str) -> tuple[int, float]:
    """The number of operations, and their rate."""
    command = [str(generator), "bench", f"--server={url}", "--output=json", "--warmup-seconds=0", f"--seconds={seconds}"]
    report = json.loads(subprocess.check_output([*command, "--connections=1", f"--keys={1 << 32}", *load]))
    if report["errors"]:
        sys.exit(f"error: {report['errors']} operations failed: {report.get('first_error')}")
    return report["operations"], report["per_second"]


def published(generator: Path, system: System, seconds: int) -> tuple[float, float]:
    # Sealing and packing after earlier writes must not count.
    before = -1e6
    while (now := system.processor_us()) - before > 30_000:
        before = now
        time.sleep(0.5)
    count, rate = bench(generator, system.address[0], seconds, "--operation=put", "--path=/v1/keys/{key}?wait=published")
    return 1e6 / rate, (system.processor_us() - now) / count


def fill(program: Path, url: str, *command: str, given: bytes = b"") -> None:
    subprocess.run([program, *command, f"--server={url}"], input=given, check=True, capture_output=True)


def measure(program: Path, generator: Path, python: str, seconds: int) -> Costs:
    costs = {}
    # `latest` hashes the newest sorted run from the place of the new key on. So its cost depends on the earlier keys.
    for operation, prefix, name in (
        ("put", "bench", "Python, a verified put"),
        ("latest", "bench", "Python, a put and then `latest`"),
        ("latest", "later", "the same if new keys sort first"),
    ):
        with workplace() as work, Serving(program, work, end=signal.SIGKILL) as node:
            entries = work / "entries"
            entries.write_text("".join(f"{prefix}-{random.randrange(10**10):010}\tx\n" for _ in range(7_000)))
            fill(program, node.url, "import", str(entries), "--format=lines", "--yes")
            turn = System(name, node.pid, operation, [node.url, node.vkey]).write(python, seconds)[0]
            costs[name] = turn.time_us, turn.server_us
    with workplace() as work, Serving(program, work, end=signal.SIGKILL) as node:
        system = System("one node", node.pid, "put", [node.url])
        costs["PUT with `wait=published`"] = published(generator, system, seconds)
        fill(program, node.url, "append", "first", given=b"{}\n" * ENTRIES)
        costs["the same at a million entries"] = published(generator, system, seconds)
    with workplace() as work, LocalCluster(program, work) as cluster:
        system = System("three nodes", cluster.pid, "put", cluster.urls)
        costs["the same on three nodes"] = published(generator, system, seconds)
    return costs


def main() -> None:
    parser = argparse.ArgumentParser("just measure receipts", description=__doc__)
    parser.add_argument("old", type=Path, help="a release build to compare with")
    parser.add_argument("new", type=Path, help="today's release build; it also makes the load")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3, help="of one turn")
    options = parser.parse_args()
    programs = [options.old.resolve(), options.new.resolve()]
    python = python_with_clients(CACHE)
    turns: list[list[Costs]] = [[], []]
    for number in range(options.rounds):
        print(f"round {number + 1} of {options.rounds}", file=sys.stderr)
        for side in (number % 2, 1 - number % 2):
            turns[side].append(measure(programs[side], programs[1], python, options.seconds))
    print("| Load | Old | New | Ratio: median (least to most) |\n|---|---|---|---|")
    for name in turns[0][0]:
        for column, figure in enumerate(FIGURES):
            old, new = ([costs[name][column] for costs in side] for side in turns)
            ratios = [after / before for before, after in zip(old, new, strict=True)]
            ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
            print(f"| {name}, {figure} | {statistics.median(old):,.0f} | {statistics.median(new):,.0f} | {ratio} |")


if __name__ == "__main__":
    main()
