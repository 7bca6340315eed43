"""The table of ratios: which two loads each row compares, and in which order they run."""

import argparse
import dataclasses
import functools
import itertools
import json
import os
import shutil
import statistics
import subprocess
import time
from pathlib import Path
from typing import Any, NamedTuple

import chart
import entries
import runs
import turns
from measuring import FOREIGN_MAX
from runs import Run
from systems import Etcd, Postgres, Scribe, System, output_of
from tools import CACHE, HERE, Failure, find_postgres, find_release, python_with_clients, say

# The longest wait for the work that filling leaves behind.
FILLED_REST_SECONDS = 120


class Step(NamedTuple):
    system: str
    operation: str
    clients: int = 1


class Row(NamedTuple):
    group: str
    name: str
    # What Scribe does, and what it is compared with.
    load: str
    other: str
    ours: Step
    theirs: Step

    @property
    def is_time(self) -> bool:
        """Whether it compares the time of one call, where less is better. The others compare rates."""
        return self.group == "python"


def clients(count: int) -> str:
    return f"{count} client{'s' * (count > 1)}"


PUT, COPY, VERIFIED_PUT = Step("node", "put", 256), Step("postgres", "copy"), Step("node", "python-put")
ROWS = [
    Row("node", "hello", "one node, PUT, 256 clients", "a server that does nothing", PUT, Step("hello", "put", 256)),
    Row("node", "release", "one node, PUT, 256 clients", "{release}", PUT, Step("release", "put", 256)),
    Row("turns", "release-turns", "one node, PUT, 256 clients, in short turns", "{release}", PUT, Step("release", "put", 256)),
    *(
        Row("etcd", f"{other}-{operation[:3]}-{count}", f"three nodes, {words}, {clients(count)}", name,
            Step("cluster", operation, count), Step(other, operation, count))
        for operation, words in (("put", "PUT"), ("get-linear", "linearizable GET"))
        for count in (64, 256)
        for other, name in (("etcd", "etcd"), ("release-cluster", "{release}"))
    ),
    *(
        Row("postgres", f"insert-{count}", f"one node, PUT, {clients(count)}", "INSERT",
            Step("node", "put", count), Step("postgres", "insert", count))
        for count in (1, 64, 256)
    ),
    Row("import", "scribe-import", "`scribe import`", "COPY", Step("node", "import"), COPY),
    Row("import", "curl", "such lines by `curl`", "COPY", Step("node", "curl"), COPY),
    Row("python", "python-put", "Python, a verified put", "INSERT by psycopg", VERIFIED_PUT, Step("postgres", "python-insert")),
    Row("python", "python-get", "Python, a verified get", "SELECT by psycopg",
        Step("node", "python-get"), Step("postgres", "python-select")),
    Row("python", "python-latest", "Python, a put and then `latest`", "a verified put",
        Step("node", "python-latest"), VERIFIED_PUT),
]  # fmt: skip


class Result(NamedTuple):
    row: Row
    ours: list[Run]
    theirs: list[Run]

    @property
    def ratios(self) -> list[float]:
        """One for each round."""
        rates = [ours.per_second / theirs.per_second for ours, theirs in zip(self.ours, self.theirs, strict=True)]
        return [1 / rate for rate in rates] if self.row.is_time else rates

    def figure(self, side: list[Run]) -> str:
        rate = statistics.median(run.per_second for run in side)
        return f"{1e3 / rate:,.{3 if rate > 1e3 else 2}f} ms" if self.row.is_time else f"{rate:,.0f}/s"

    def line(self) -> str:
        both = self.ours + self.theirs
        marks = "!" * any(run.errors for run in both) + "~" * any(run.foreign_cores > FOREIGN_MAX for run in both)
        title = f"{self.row.load}{', time' * self.row.is_time} ÷ {self.row.other}"
        cells = [title, self.figure(self.ours), self.figure(self.theirs), f"{runs.spread(self.ratios)} {marks}".strip()]
        cells += [microseconds([run.server_us for run in side]) for side in (self.ours, self.theirs)]
        return f"| {' | '.join(cells)} |"


def microseconds(figures: list[float | None]) -> str:
    known = [figure for figure in figures if figure is not None]
    return f"{statistics.median(known):,.{1 if min(known) < 100 else 0}f} µs" if known else ""


def steps_of(rows: list[Row]) -> list[Step]:
    """Each step once, and next to those that it is compared with."""
    steps: list[Step] = []
    for row in rows:
        if row.ours in steps:
            steps.insert(steps.index(row.ours), row.theirs)
        elif row.theirs in steps:
            steps.insert(steps.index(row.theirs), row.ours)
        else:
            steps += [row.ours, row.theirs]
    return steps


class Benchmark:
    """Measures group after group. What runs is in `started`, for the caller to stop."""

    def __init__(
        self, arguments: argparse.Namespace, scribe: str, etcd: str, etcdload: str, directory: str, started: list[System]
    ) -> None:
        self.arguments, self.scribe, self.etcd, self.etcdload = arguments, scribe, etcd, etcdload
        self.directory, self.started = directory, started
        release = os.path.basename(arguments.release)
        self.rows: list[Row] = [row._replace(other=row.other.format(release=release)) for row in arguments.rows]
        needed = {step.system for step in steps_of(self.rows)}
        self.postgres = find_postgres(arguments.postgres) if "postgres" in needed else ""
        self.release = find_release(arguments.release) if needed & {"release", "release-cluster"} else ""
        self.python = python_with_clients(CACHE) if any(row.group == "python" for row in self.rows) else ""
        self.systems: dict[str, Any] = {}
        self.names: dict[str, str] = {}

    def start(self, name: str) -> None:
        place, length = f"{self.directory}/{name}", self.arguments.value_length
        system: Etcd | Postgres | Scribe
        if name == "etcd":
            system = Etcd(self.etcd, self.etcdload, place, 3)
        elif name == "postgres":
            system = Postgres(self.postgres, place)
        else:
            program = self.release if name.startswith("release") else self.scribe
            system = Scribe(program, place, 3 if name.endswith("cluster") else 1, self.scribe)
        say(f"starting {name}: {system.name}")
        self.started.append(system)
        self.systems[name], self.names[name] = system, system.name
        system.start()
        if self.arguments.filled:
            began = time.monotonic()
            system.fill(self.arguments.filled, length)
            say(f"{name} got {self.arguments.filled:,} entries in {time.monotonic() - began:.0f} s")
            system.rest(FILLED_REST_SECONDS, 1)
        subprocess.run(["sync", "--file-system", place], check=True)

    def stop(self, name: str) -> None:
        system = self.systems.pop(name)
        system.stop()
        self.started.remove(system)
        shutil.rmtree(system.directory)

    def imported(self, system: Any, operation: str, number: int) -> Run:
        count, file, results = self.arguments.import_rows, Path(self.directory, "rows"), Path(self.directory, "results")
        # `scribe import` and COPY get the same rows. For curl these keys would not be new.
        seed = f"{self.directory} {number} {operation == 'curl'}"
        form = entries.TABS if operation == "copy" else entries.JSON
        with file.open("wb") as rows:
            rows.writelines(entries.batches(form, count, self.arguments.value_length, seed))
            rows.flush()
            os.fsync(rows.fileno())
        if operation == "copy":
            return runs.whole(system, system.psql(f"\\copy entries from '{file}'"), count)
        if operation == "import":
            return runs.whole(system, [self.scribe, "import", str(file), "--format=bulk", "--server", system.leader()], count)
        curl = ["curl", "--disable", "--silent", "--show-error", "--request", "POST", "--upload-file", str(file)]
        run = runs.whole(system, [*curl, "--output", str(results), f"{system.leader()}/v1/entries"], count)
        entries.check_upload(results.read_bytes())
        results.unlink()
        return run

    def load(self, step: Step, number: int) -> Run:
        system: Any = self.systems.get(step.system)
        seconds, length = self.arguments.seconds, self.arguments.value_length
        if step.system == "hello":
            return runs.hello(self.scribe, seconds, length)
        if step.operation == "insert":
            return runs.inserts(system, step.clients, seconds, length)
        if step.operation in ("import", "curl", "copy"):
            return self.imported(system, step.operation, number)
        if step.operation.startswith("python-"):
            address = [system.address] if step.system == "postgres" else [system.leader(), system.vkey()]
            driver = [self.python, f"{HERE}/drivers.py", step.operation.removeprefix("python-")]
            return runs.driven(system, [*driver, str(seconds), str(length), *address])
        command = system.command(step.operation, step.clients, seconds, runs.WARMUP_SECONDS, length, False)
        return runs.timed(system, command, seconds)

    def measure(self, rows: list[Row]) -> list[Result]:
        steps = steps_of(rows)
        for name in dict.fromkeys(step.system for step in steps):
            if name != "hello" and name not in self.systems:
                self.start(name)
        if rows[0].group == "turns":
            nodes, arguments = [self.systems[step.system] for step in steps], self.arguments
            return [Result(rows[0], *turns.puts(nodes, arguments.rounds, arguments.seconds, arguments.value_length))]
        for name in dict.fromkeys(step.system for step in steps if step.operation == "get-linear"):
            # Puts the keys that the gets read.
            output_of(self.systems[name].command("get-linear", 256, 1, 0, self.arguments.value_length, True))
        found: dict[Step, list[Run]] = {step: [] for step in steps}
        for number in range(self.arguments.rounds):
            # Every other round backwards: what drifts with time hits both sides alike.
            for step in steps if number % 2 == 0 else reversed(steps):
                run = runs.alone(self.systems.get(step.system), functools.partial(self.load, step, number))
                what = f"{step.system} {step.operation}, {step.clients} at once: {run.per_second:,.0f}/s"
                say(f"round {number + 1}/{self.arguments.rounds}: {what}")
                found[step].append(run)
        return [Result(row, found[row.ours], found[row.theirs]) for row in rows]

    def report(self, place: str) -> None:
        arguments = self.arguments
        stem = f"{place}/ratios{f'-{arguments.filled}' if arguments.filled else ''}"
        picture = Path(arguments.chart or f"{stem}.svg")
        saved = Path(arguments.json or f"{stem}.jsonl")
        for path in (picture, saved):
            if not path.parent.is_dir():
                raise Failure(f"`{path.parent}` is not a directory", code=1)
        results: list[Result] = []
        try:
            for _, group in itertools.groupby(self.rows, lambda row: row.group):
                results += self.measure(list(group))
                # Each group begins with empty systems. Filled ones are kept while they are needed.
                later = {step.system for step in steps_of(self.rows[len(results) :])} if arguments.filled else set()
                for name in self.systems.keys() - later:
                    self.stop(name)
        finally:
            # A failure in one group does not lose the groups before it.
            if results:
                print(self.table(results), flush=True)
                saved.write_text("".join(json.dumps(self.record(result)) + "\n" for result in results))
                say(f"the runs are in {saved}")
                if panels := self.panels(results):
                    picture.write_text(chart.draw(panels, self.conditions()))
                    say(f"the chart is in {picture}")

    def conditions(self) -> str:
        arguments = self.arguments
        size = f"{arguments.filled:,} entries" if arguments.filled else "empty"
        rounds = f"{arguments.rounds} round{'s' * (arguments.rounds > 1)} of {arguments.seconds} s"
        return f"{os.cpu_count()} cores shared with the load; {arguments.value_length}-byte values; {size} at first; {rounds}"

    def table(self, results: list[Result]) -> str:
        lines = [f"{', '.join(dict.fromkeys(self.names.values()))}. {self.conditions()}.", ""]
        lines.append("| Load | Scribe | Baseline | Ratio: median (min to max) | Scribe CPU time | Baseline CPU time |")
        lines += ["|---|---|---|---|---|---|", *(result.line() for result in results), ""]
        lines.append("Processor time is that of all servers of a system, for each operation. For a time, less is better.")
        everything = [run for result in results for run in result.ours + result.theirs]
        if any(run.foreign_cores > FOREIGN_MAX for run in everything):
            lines.append(f"~ Others used more than {FOREIGN_MAX} cores during one of its runs.")
        if errors := [run.first_error for run in everything if run.errors]:
            lines.append(f"! Requests failed, the first with: {errors[0]}")
        return "\n".join(lines)

    def record(self, result: Result) -> dict[str, Any]:
        record = {"row": result.row.name, "ratio_of": "times" if result.row.is_time else "rates", "ratios": result.ratios}
        settings = {name: getattr(self.arguments, name) for name in ("seconds", "value_length", "filled")}
        sides = {
            side: {**step._asdict(), "version": self.names.get(step.system), "runs": [dataclasses.asdict(run) for run in found]}
            for side, step, found in (("ours", result.row.ours, result.ours), ("theirs", result.row.theirs, result.theirs))
        }
        return {**record, **settings, **sides}

    def panels(self, results: list[Result]) -> dict[str, list[chart.Bar]]:
        """Every bar is a ratio of rates, also where the table has times: in one chart, longer must mean faster."""
        panels: dict[str, list[chart.Bar]] = {}
        for peer, nodes in (("postgres", "One node"), ("etcd", "Three nodes")):
            for result in results:
                row = result.row
                if row.theirs.system == peer:
                    label = row.load.removeprefix(f"{nodes.lower()}, ").replace("`", "")
                    label += f" ÷ {row.other}" * (peer == "postgres")
                    rates = [1 / ratio for ratio in result.ratios] if row.is_time else result.ratios
                    panels.setdefault(f"{nodes} beside {self.names[peer]}", []).append(chart.Bar(label, rates))
        return panels
