"""Measures three nodes with a delay between them, beside etcd and a release. Prints a table, and draws a chart.

Each node is behind a relay that this script builds and starts. The relay ends TCP, so no packet is lost and TCP's own
windows play no part. The last rows show what the relay alone allows. It takes about six minutes, and 12 GB of disk.
"""

import argparse
import contextlib
import json
import os
import re
import secrets
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import chart
import tools
from distant import MIB, VALUE_LENGTH, Cluster, Etcd, Relay, Scribe, call, exit_on_failure, timed
from rig import workplace

LINES = 150_000
# Fits a request of 16 MiB, which each release takes.
EVENTS = 60_000
JOINED_MIB = 512
FAR_MS = 150
NOW, RELEASE, ETCD = "Scribe", "release", "etcd"


def receipt_ms(cluster: Scribe, node: int, seconds: int) -> float:
    times: list[float] = []
    while sum(times) < seconds or len(times) < 11:
        times.append(timed(lambda: cluster.put_with_receipt(node)))
    return statistics.median(times) * 1_000


def receipt_with_far_voter_ms(cluster: Scribe, seconds: int) -> float:
    cluster.relays[cluster.follower()].delay(FAR_MS)
    return receipt_ms(cluster, cluster.leader(), seconds)


def import_rate(cluster: Scribe, node: int) -> float:
    file, run, value = cluster.work / "lines", secrets.token_hex(4), "v" * VALUE_LENGTH
    file.write_text("".join(f'{{"key":"{run}-{number}","value":"{value}"}}\n' for number in range(LINES)))
    return LINES / timed(lambda: cluster.command(node, "import", "--format=bulk", file))


def events() -> str:
    return (json.dumps({"text": secrets.token_hex(VALUE_LENGTH // 2 - 6)}) + "\n") * EVENTS


def stream_rate(cluster: Scribe, _: int) -> float:
    port, bodies = cluster.ports[cluster.leader()], [events(), events()]
    return len(bodies) * EVENTS / timed(lambda: [call(port, "POST", "/v1/streams/events", body) for body in bodies])


def append_rate(cluster: Scribe, _: int) -> float:
    lines, leader = events(), cluster.leader()
    return EVENTS / timed(lambda: cluster.command(leader, "append", "events", stdin=lines))


def stall_cost_mib(cluster: Scribe, seconds: int) -> float:
    """How much higher the leader's peak of memory is under the same load, while a follower is stopped."""
    leader, follower = cluster.leader(), cluster.nodes[cluster.follower()]
    process = Path(f"/proc/{cluster.nodes[leader].pid}")

    def peak() -> float:
        (process / "clear_refs").write_text("5")
        cluster.load(leader, 16, seconds, MIB)
        return int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0]) / 1_024

    usual = peak()
    follower.send_signal(signal.SIGSTOP)
    stalled = peak()
    follower.send_signal(signal.SIGCONT)
    return stalled - usual


class Row(NamedTuple):
    label: str
    # Takes the cluster, and the seconds of one measurement.
    measure: Callable[[Any, int], float]
    has_etcd: bool = False
    is_farthest_only: bool = False


# The join comes first, while the ledger has a known size. The stalled follower comes last, because it lags afterwards.
ROWS = {
    "join": Row(f"A node joins {JOINED_MIB} MiB, MiB/s", lambda c, _: JOINED_MIB / c.join()),
    "put": Row("PUTs in a row, ms", lambda c, s: c.load(c.leader(), 1, s).median_ms, True),
    "receipt": Row("PUT with receipt, ms", lambda c, s: receipt_ms(c, c.leader(), s)),
    "receipt-follower": Row("PUT with receipt at a follower, ms", lambda c, s: receipt_ms(c, c.follower(), s)),
    "receipt-far": Row(f"PUT with receipt, one voter at {FAR_MS} ms, ms", receipt_with_far_voter_ms),
    "many": Row("256 clients, PUT/s", lambda c, s: c.load(c.leader(), 256, s).rate, True),
    "many-follower": Row("256 clients at a follower, PUT/s", lambda c, s: c.load(c.follower(), 256, s).rate, True),
    "import": Row("`scribe import`, entries/s", lambda c, _: import_rate(c, c.leader())),
    "import-follower": Row("`scribe import` at a follower, entries/s", lambda c, _: import_rate(c, c.follower())),
    "stream": Row("One stream, bodies of 15 MB, events/s", stream_rate),
    "append": Row("`scribe append`, events/s", append_rate),
    "large": Row("Values of 1 MiB, 16 clients, MiB/s", lambda c, s: c.load(c.leader(), 16, s, MIB).rate),
    "stall": Row("Leader's memory for a stalled follower, MiB", stall_cost_mib, is_farthest_only=True),
}
# By label, system and round trip.
Figures = dict[str, dict[str, dict[int, float]]]


def measure(system: str, cluster: Cluster, arguments: argparse.Namespace, figures: Figures) -> None:
    cluster.start()
    if system != ETCD and "join" in arguments.rows:
        port = cluster.ports[cluster.leader()]
        for number in range(JOINED_MIB // 4):
            call(port, "PUT", f"/v1/keys/large-{number}", "v" * 4 * MIB)
    for name, row in ROWS.items():
        if name not in arguments.rows or (system == ETCD and not row.has_etcd):
            continue
        for round_trip in [max(arguments.delays)] if row.is_farthest_only else arguments.delays:
            cluster.delay(round_trip)
            # What the last step left on the links must arrive first.
            time.sleep(2 * FAR_MS / 1_000)
            figure = row.measure(cluster, arguments.seconds)
            figures.setdefault(row.label, {}).setdefault(system, {})[round_trip] = figure
            print(f"{system} at {round_trip} ms: {row.label}: {show(figure)}", file=sys.stderr)


def show(figure: float | None) -> str:
    return "" if figure is None else f"{figure:,.{1 if abs(figure) < 100 else 0}f}"


def table(figures: Figures, delays: list[int]) -> str:
    rows = [["Round trip", "", *(f"{delay} ms" for delay in delays)], ["---", "---", *["---:"] * len(delays)]]
    for label, systems in figures.items():
        for place, (system, found) in enumerate(systems.items()):
            rows.append(["" if place else label, system, *(show(found.get(delay)) for delay in delays)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def panels(figures: Figures, delay: int) -> dict[str, list[chart.Bar]]:
    drawn: dict[str, list[chart.Bar]] = {}
    for other, heading in ((ETCD, "Beside etcd"), (RELEASE, "Beside the last release")):
        for row in ROWS.values():
            if other in (found := figures.get(row.label, {})) and not row.is_farthest_only:
                label, _, unit = row.label.replace("`", "").rpartition(", ")
                ratio = found[NOW][delay] / found[other][delay]
                drawn.setdefault(heading, []).append(chart.Bar(label, [1 / ratio if unit == "ms" else ratio]))
    return drawn


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="distance", description=__doc__)
    add = parser.add_argument
    add("scribe", type=os.path.abspath, help="a release build")
    add("--release", default="717ffcb6", metavar="PATH_OR_COMMIT", help="the release to compare with [717ffcb6]")
    add("--beside", nargs="*", choices=(RELEASE, ETCD), default=[RELEASE, ETCD], help="the other systems [both]")
    add("--delays", nargs="+", type=int, default=[0, 2, 10, 40], metavar="MS", help="round trips [0 2 10 40]")
    add("--rows", nargs="+", choices=ROWS, default=ROWS, metavar="ROW", help=f"some of {', '.join(ROWS)} [all]")
    add("--seconds", type=int, default=2, help="length of a measurement [2]")
    add("--chart", type=Path, default=Path(tools.ROOT, "target/peers/distance.svg"), help="[target/peers/distance.svg]")
    return parser.parse_args()


def main(arguments: argparse.Namespace) -> None:
    tools.check_disk(tempfile.gettempdir(), "TMPDIR")
    os.makedirs(tools.CACHE, exist_ok=True)
    programs = {NOW: (arguments.scribe, arguments.scribe)}
    if RELEASE in arguments.beside:
        programs[RELEASE] = (tools.find_release(arguments.release), arguments.scribe)
    if ETCD in arguments.beside:
        programs[ETCD] = (tools.etcd_from_pypi(tools.CACHE), tools.build_etcdload(tools.CACHE))
    figures: Figures = {}
    with workplace() as work:
        relay = work / "relay"
        tools.run(["rustc", "-O", "--edition=2024", "-o", str(relay), f"{tools.ROOT}/tests/rig/rust/examples/relay.rs"])
        for system, (program, generator) in programs.items():
            cluster: Cluster = (Etcd if system == ETCD else Scribe)(program, generator, relay, work / system)
            with contextlib.closing(cluster):
                measure(system, cluster, arguments, figures)
        for delay in arguments.delays:
            with Relay(relay, work) as alone:
                alone.delay(delay)
                for unit, figure in zip(("round trip, ms", "MiB/s"), alone.own_limits(), strict=True):
                    figures.setdefault(f"The relay alone, {unit}", {"": {}})[""][delay] = figure
    print(table(figures, arguments.delays))
    farthest = max(arguments.delays)
    if drawn := panels(figures, farthest):
        arguments.chart.parent.mkdir(parents=True, exist_ok=True)
        conditions = f"Three nodes, a round trip of {farthest} ms, {os.cpu_count()} cores for all; one round"
        arguments.chart.write_text(chart.draw(drawn, conditions))


if __name__ == "__main__":
    with exit_on_failure():
        main(parse())
