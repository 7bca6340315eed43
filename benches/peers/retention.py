"""What one more day of retention costs after few and after many erased versions, and the memory of an erased event.

A day has 100,000 events of 500 bytes in one indexed stream, and the archive is a folder. A rule of one second erases them.
"""

import argparse
import json
import os
import re
import statistics
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any

from erasure import MIB, get, is_archived, wait_until
from search import BATCH, FIELD, STREAM, Node, memory, started
from systems import output_of

DAY_EVENTS = 100_000
# A start reads their entries through the cache of the key index. So many fill that cache, and the next show what stays.
ERASED_SINGLY = 600_000


def spent(node: Node) -> list[float]:
    """Seconds of the processor, MiB read, and MiB written."""
    process = Path(f"/proc/{node.process.pid}")
    ticks = (process / "stat").read_text().rpartition(")")[2].split()[11:13]
    moved = re.findall(r"[rw]char: (\d+)", (process / "io").read_text())
    return [sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"), *(int(count) / MIB for count in moved)]


def order(node: Node, **fields: object) -> Any:
    body, headers = json.dumps(fields).encode(), {"Content-Type": "application/json"}
    with urllib.request.urlopen(urllib.request.Request(f"http://{node.address}/v1/erasures", body, headers)) as response:
        return json.load(response)


def finish_erasures(node: Node) -> None:
    """A done entry speaks for all earlier erasures, too."""
    output_of(node.command("put", "marker", "x"))
    output_of(node.command("erase", "marker", "--yes", "--wait=1h"))


def retain(node: Node, events: int) -> list[float]:
    node.fill(events // BATCH)
    output_of(node.command("find", STREAM, f"{FIELD}=none", "--all"))
    wait_until(lambda: is_archived(node))
    # The events must reach the rule's age.
    time.sleep(1.5)
    before = spent(node)
    rule = order(node, action="retain", key=STREAM, age_ms=1_000)["entries"][0]
    output_of(node.command("retention", "run", "--yes"))
    output_of(node.command("retention", "end", str(rule)))
    finish_erasures(node)
    cost = [now - then for now, then in zip(spent(node), before, strict=True)]
    assert "erased_by" in get(node, f"/v1/keys/{STREAM}/history?limit=1")["versions"][0]
    return cost


def measure_days(binary: str, home: str, sizes: list[int]) -> None:
    os.mkdir(f"{home}/archive")
    flags = f"--archive=file://{home}/archive", "--archive-interval=1s", "--erase-rate=0", "--scrub-rate=0"
    with started(binary, home, *flags) as node:
        output_of(node.index(FIELD))
        for size in sizes:
            retain(node, size - node.batches * BATCH)
            days = [retain(node, DAY_EVENTS) for _ in range(3)]
            seconds, read, written = map(statistics.median, zip(*days, strict=True))
            print(f"a day after {size:,}: {seconds:.2f} s of the processor, {read:,.0f} MiB read, {written:,.0f} MiB written")


def measure_memory(binary: str, home: str) -> None:
    # The scrubber's memory comes and goes.
    flags = "--erase-rate=0", "--scrub-rate=0"

    def heap() -> float:
        with started(binary, home, *flags) as node:
            node.ask("GET", "/v1/erasures?limit=1")
            # The allocator returns what the start has needed.
            time.sleep(3)
            return memory(node.process.pid, "RssAnon") * MIB

    ends = []
    with started(binary, home, *flags) as node:
        for half in ("first", "second"):
            node.ask("POST", f"/v1/streams/{half}", "".join(f"{number}\n" for number in range(ERASED_SINGLY)).encode())
            ends.append((half, get(node, f"/v1/keys/{half}/history?limit=1")["versions"][0]["index"] + 1))
        finish_erasures(node)
    now, people = heap(), ERASED_SINGLY // BATCH
    for half, end in ends:
        with started(binary, home, *flags) as node:
            for person in range(people):
                indexes = list(range(end - ERASED_SINGLY + person, end, people))
                order(node, action="erase", key=half, indexes=indexes, tombstones=False)
            finish_erasures(node)
        before, now = now, heap()
        each = (now - before) / ERASED_SINGLY
        print(f"the {half} {ERASED_SINGLY:,} events, erased singly: {each:.0f} bytes of heap each, after a start")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scribe", type=os.path.abspath, help="a release build")
    parser.add_argument(
        "--after", type=int, nargs="*", default=[300_000, 3_000_000], help="erased versions, over 300,000 apart"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        measure_days(options.scribe, home, options.after)
    with tempfile.TemporaryDirectory() as home:
        measure_memory(options.scribe, home)


if __name__ == "__main__":
    main()
