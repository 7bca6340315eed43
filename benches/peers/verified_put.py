"""A verified put from Python beside an INSERT by psycopg: time, processor time, syncs and round trips of each.

One client writes new keys with values of 256 bytes. PostgreSQL and one node of each build take turns, and each figure is the
median of the rounds. In a last turn, strace counts the servers' syncs and responses; for that it needs the right to attach.
PostgreSQL's programs must be on the PATH.
"""

import argparse
import json
import os
import re
import signal
import statistics
import subprocess
import sys
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rig import Process, Serving, workplace
from rig.postgres import Postgres
from tools import CACHE, ROOT, python_with_clients


class Turn(NamedTuple):
    time_us: float
    client_us: float
    server_us: float


@dataclass
class System:
    name: str
    pid: int
    operation: str
    address: list[str]
    # The sources of the Python client.
    client: str = ""
    turns: list[Turn] = field(default_factory=list)

    def pids(self) -> list[str]:
        return [str(self.pid), *Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()]

    def processor_us(self) -> float:
        """With that of its children, also of those that have ended."""
        ticks = 0
        for pid in self.pids():
            with suppress(FileNotFoundError, ProcessLookupError):
                ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
        return ticks * 1e6 / os.sysconf("SC_CLK_TCK")

    def write(self, python: str, seconds: float, trace: Path | None = None) -> tuple[Turn, int, str]:
        """Also returns the number of writes, and what the trace has gained during them."""
        command = [python, "-B", f"{ROOT}/benches/peers/drivers.py", self.operation, str(seconds), "256", *self.address]
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | {"PYTHONPATH": self.client}) as driver:
            if not driver.stdout or not driver.stdout.readline():
                sys.exit(f"error: the client of {self.name} has failed")
            offset = trace.stat().st_size if trace else 0
            before = self.processor_us()
            told = json.loads(driver.stdout.readline())
        server_us = (self.processor_us() - before) / told["operations"]
        turn = Turn(1e6 / told["per_second"], told["client_us"], server_us)
        return turn, told["operations"], trace.read_text()[offset:] if trace else ""

    def syncs_and_round_trips(self, python: str, work: Path) -> list[float]:
        trace = work / "trace"
        command = ["strace", "-f", "-o", trace, "--trace=fsync,fdatasync,sendto,write,writev", "-p", ",".join(self.pids())]
        with Process(command, work, "strace.log", end=signal.SIGINT) as strace:
            strace.wait_for("strace has attached", lambda: "attached" in strace.text())
            _, writes, calls = self.write(python, 2, trace)
        response = r"sendto\(" if self.operation == "insert" else r'"HTTP/1\.1 '
        return [len(re.findall(call, calls)) / writes for call in (r"sync\(", response)]


def main() -> None:
    parser = argparse.ArgumentParser("just measure verified-put", description=__doc__)
    parser.add_argument("builds", nargs="+", metavar="SCRIBE[,SRC]", help="a release build, and its clients/python/src")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=1, help="of one turn")
    options = parser.parse_args()
    python = python_with_clients(CACHE)
    with workplace() as work, ExitStack() as stack:
        postgres = Postgres(stack, fsync="on", wal_level="replica")
        postgres.sql("CREATE TABLE entries (key text PRIMARY KEY, value text)")
        address = f"host=127.0.0.1 port={postgres.port} user=admin dbname=postgres"
        systems = [System(f"PostgreSQL {postgres.version}", postgres.process.pid, "insert", [address])]
        for number, build in enumerate(options.builds):
            program, _, client = build.partition(",")
            node = Serving(os.path.abspath(program), work / str(number), "--raft-addr=127.0.0.1:0")
            systems.append(System(build, node.pid, "put", [node.url, node.vkey], client))
        os.sync()
        for number in range(options.rounds):
            for system in systems[:: -1 if number % 2 else 1]:
                system.turns.append(system.write(python, options.seconds)[0])
        print("| One write | Time | Client's processor | Server's | Time ÷ INSERT (least to most) | Syncs | Round trips |")
        print("|---" * 7 + "|")
        for system in systems:
            times = [f"{statistics.median(column):,.0f} µs" for column in zip(*system.turns, strict=True)]
            ratios = [own.time_us / insert.time_us for own, insert in zip(system.turns, systems[0].turns, strict=True)]
            ratio = f"{statistics.median(ratios):.1f} ({min(ratios):.1f} to {max(ratios):.1f})"
            counts = [f"{count:.1f}" for count in system.syncs_and_round_trips(python, work)]
            print("|", " | ".join([system.name, *times, ratio, *counts]), "|", flush=True)


if __name__ == "__main__":
    main()
