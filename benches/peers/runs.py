"""One run of each kind of load: its rate, and the servers' processor time for each operation."""

import contextlib
import json
import os
import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import IO, Any

from measuring import children_seconds, machine_busy_seconds
from systems import Postgres, System, clean_environment, output_of
from tools import Failure, tied

WARMUP_SECONDS = 1
# The longest wait for the work that a run leaves behind.
REST_SECONDS = 5


@dataclass
class Run:
    per_second: float
    server_us: float | None = None
    client_us: float | None = None
    p99_us: float | None = None
    errors: int = 0
    first_error: str | None = None
    foreign_cores: float = 0.0


def spread(figures: list[float]) -> str:
    digits = 1 if min(figures) >= 10 else 2
    middle = f"{statistics.median(figures):,.{digits}f}"
    return f"{middle} ({min(figures):,.{digits}f} to {max(figures):,.{digits}f})" if len(figures) > 1 else middle


def alone(system: System | None, load: Callable[[], Run]) -> Run:
    """Notes how much all others worked meanwhile, and leaves the machine at rest for the next run."""

    def foreign() -> float:
        return float(machine_busy_seconds() - children_seconds() - (system.cpu_seconds() if system else 0))

    began, before = time.monotonic(), foreign()
    run = load()
    run.foreign_cores = max(0.0, (foreign() - before) / (time.monotonic() - began))
    if system:
        system.rest(REST_SECONDS)
        # Or the kernel writes these pages while another system waits for the disk.
        subprocess.run(["sync", "--file-system", system.directory], check=True)
    return run


@contextlib.contextmanager
def started(command: list[str]) -> Iterator[IO[str]]:
    """All that a client prints. It is ended afterwards."""
    pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(tied("KILL") + command, env=clean_environment(), text=True, **pipes) as process:
        try:
            assert process.stdout
            yield process.stdout
        finally:
            process.kill()


def report_in(said: str, command: list[str]) -> Any:
    reports = [line for line in said.splitlines() if line.startswith("{") and '"per_second"' in line]
    if not reports:
        raise Failure(f"`{os.path.basename(command[0])}` measured nothing: {said.strip()[-2000:]}")
    return json.loads(reports[-1])


def timed(system: System | None, command: list[str], seconds: int) -> Run:
    """Of `scribe bench` or etcdload, after their warm-up."""
    cores = None
    with started(command) as output:
        if system:
            time.sleep(WARMUP_SECONDS)
            began, before = time.monotonic(), system.cpu_seconds()
            time.sleep(seconds)
            cores = (system.cpu_seconds() - before) / (time.monotonic() - began)
        found = report_in(output.read(), command)
    return Run(
        found["per_second"],
        server_us=None if cores is None else cores * 1e6 / found["per_second"],
        p99_us=found.get("p99_us") or found["latency_us"]["p99"],
        errors=found["errors"],
        first_error=found.get("first_error"),
    )


def hello(binary: str, seconds: int, length: int) -> Run:
    """That server is part of the generator's process, so it has no processor time of its own."""
    command = [binary, "bench", "--output", "json", "--hello", "--connections", "256", "--keys", str(1 << 32)]
    command += ["--seconds", str(seconds), "--warmup-seconds", str(WARMUP_SECONDS), "--value-bytes", str(length)]
    return timed(None, command, seconds)


def inserts(system: Postgres, clients: int, seconds: int, length: int) -> Run:
    """pgbench has no warm-up, so its seconds count from the first one in which it inserted."""
    marks: list[tuple[float, float, float]] = []
    said = ""
    with started(system.pgbench(clients, seconds + 60, length)) as output:
        for line in output:
            said += line
            found = re.match(r"progress: ([\d.]+) s, ([\d.]+) tps", line)
            if found and (marks or float(found[2]) > 0):
                moment = float(found[1])
                count = marks[-1][1] + float(found[2]) * (moment - marks[-1][0]) if marks else 0
                marks.append((moment, count, system.cpu_seconds()))
                if len(marks) > seconds:
                    break
    if len(marks) <= seconds or "error" in said:
        raise Failure(f"pgbench failed: {said.strip()[-2000:]}")
    elapsed, count, used = (last - first for first, last in zip(marks[0], marks[-1], strict=True))
    return Run(count / elapsed, server_us=used * 1e6 / count)


def whole(system: System, command: list[str], count: int) -> Run:
    """Of a command that appends `count` entries, from its start to its end."""
    before, own, began = system.cpu_seconds(), children_seconds(), time.monotonic()
    output_of(command)
    elapsed, client = time.monotonic() - began, children_seconds() - own
    return Run(count / elapsed, server_us=(system.cpu_seconds() - before) * 1e6 / count, client_us=client * 1e6 / count)


def driven(system: System, command: list[str]) -> Run:
    """Of drivers.py."""
    with started(command) as output:
        said = output.readline()
        before = system.cpu_seconds()
        found = report_in(said + output.read(), command)
    server_us = (system.cpu_seconds() - before) * 1e6 / found["operations"]
    return Run(found["per_second"], server_us=server_us, client_us=found["client_us"])
