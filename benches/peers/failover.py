"""How long writes stop after `kill -9` or SIGSTOP of the leader: Scribe, etcd, a release, and clusters of two releases.

The clusters are idle, and run side by side with default settings. It takes about six minutes.
"""

import argparse
import contextlib
import os
import signal
import statistics
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import tools
from distant import Cluster, Etcd, Scribe, exit_on_failure
from rig import Process, workplace

FAULTS = {"kill -9": signal.SIGKILL, "SIGSTOP": signal.SIGSTOP}
# Milliseconds, by fault and round trip.
Pauses = dict[tuple[str, int], list[float]]


class TwoReleases(Scribe):
    """The first nodes run the new program, and the others the old one. The old one has made the cluster."""

    def __init__(self, old: str, new: str, new_nodes: int, relay_program: Path, work: Path) -> None:
        super().__init__(old, new, relay_program, work)
        self.programs = [new] * new_nodes + [old] * (3 - new_nodes)

    def launch(self, node: int, role: str = "--member") -> Process:
        self.program = self.programs[node]
        return super().launch(node, role)


def measure(cluster: Cluster, rounds: dict[str, int], delays: list[int]) -> Pauses:
    pauses: Pauses = {}
    with contextlib.closing(cluster):
        cluster.start()
        for fault, count in rounds.items():
            for delay in delays:
                cluster.delay(delay)
                pauses[fault, delay] = [cluster.failover(FAULTS[fault]) * 1_000 for _ in range(count)]
    return pauses


def main(arguments: argparse.Namespace) -> None:
    os.makedirs(tools.CACHE, exist_ok=True)
    new, old, etcd = arguments.scribe, tools.find_release(arguments.release), tools.etcd_from_pypi(tools.CACHE)
    many, few = {"kill -9": arguments.kills, "SIGSTOP": arguments.others}, dict.fromkeys(FAULTS, arguments.others)
    with workplace() as work, ThreadPoolExecutor(8) as pool:
        relay = work / "relay"
        tools.run(["rustc", "-O", "--edition=2024", "-o", str(relay), f"{tools.ROOT}/tests/rig/rust/examples/relay.rs"])
        clusters: dict[str, tuple[Cluster, dict[str, int]]] = {
            "Scribe": (Scribe(new, new, relay, work / "new"), many),
            "etcd": (Etcd(etcd, "", relay, work / "etcd"), many),
            "release": (Scribe(old, new, relay, work / "old"), few),
            "one node upgraded": (TwoReleases(old, new, 1, relay, work / "one"), few),
            "two nodes upgraded": (TwoReleases(old, new, 2, relay, work / "two"), few),
        }
        runs = {name: pool.submit(measure, *parts, arguments.delays) for name, parts in clusters.items()}
        found = {name: run.result() for name, run in runs.items()}
    print("| Fault | Round trip | System | Times | Median, ms | Longest, ms | Median ÷ etcd |")
    print("|---|---:|---|---:|---:|---:|---:|")
    for (fault, delay), of_etcd in found["etcd"].items():
        for name, pauses in found.items():
            own = pauses[fault, delay]
            median, ratio = statistics.median(own), statistics.median(own) / statistics.median(of_etcd)
            print(f"| `{fault}` | {delay} ms | {name} | {len(own)} | {median:,.0f} | {max(own):,.0f} | {ratio:.2f} |")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="failover", description=__doc__)
    add = parser.add_argument
    add("scribe", type=os.path.abspath, help="a release build")
    add("--release", default="717ffcb6", metavar="PATH_OR_COMMIT", help="the release to compare with [717ffcb6]")
    add("--delays", nargs="+", type=int, default=[0, 40], metavar="MS", help="round trips [0 40]")
    add("--kills", type=int, default=50, help="for Scribe and etcd [50]")
    add("--others", type=int, default=15, help="times of each other row [15]")
    return parser.parse_args()


if __name__ == "__main__":
    with exit_on_failure():
        main(parse())
