"""Fills one node with new keys, and measures at some sizes what must not grow with the ledger.

While it is filled, a second client asks for a fresh proved answer each second. At each size: PUT beside an empty
ledger and beside a server that does nothing, restarts after `kill -9` under load, memory, disk, and a full audit.
The node and its data are removed at the end, however the end comes. benches/peers/README.md has the method.
"""

import argparse
import contextlib
import functools
import http.client
import os
import random
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

import entries
import runs
import turns
from measuring import FOREIGN_MAX
from systems import Scribe, ask, clean_environment, free_ports
from tools import Failure, Stopped, check_disk, say, tied

MIB, GIB = 1 << 20, 1 << 30
# Disk for each entry without its value, and for each entry that the audit sorts.
ENTRY_BYTES, AUDIT_BYTES = 244, 80
# The longest wait for a start or an answer.
PATIENCE_SECONDS = 600
PROGRESS_SECONDS = 10
# A round in short turns. Five of them are long enough for merges of the key index and of sorted runs.
SUSTAINED_SECONDS = 15
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

Column = dict[str, str]


def status_of(port: int, method: str, path: str, body: bytes | None = None) -> int:
    """0 if there is no response."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)) as connection:
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            response.read()
        except (OSError, http.client.HTTPException):
            return 0
        return response.status


class Node(Scribe):
    """Keeps its ports and its peak of memory across restarts."""

    # Its data is thrown away.
    stop_signal = signal.SIGKILL

    def __init__(self, binary: str, directory: str) -> None:
        super().__init__(binary, directory, 1)
        self.port, self.raft_port = free_ports(2)
        self.urls = [f"http://127.0.0.1:{self.port}"]
        self.peak_kib = 0

    def start_and_write(self) -> float:
        """Seconds from its start until it acknowledges a write."""
        began = time.monotonic()
        addresses = ["--http-addr", f"127.0.0.1:{self.port}", "--raft-addr", f"127.0.0.1:{self.raft_port}"]
        self.spawn([self.binary, "serve", "--data-dir", "data", "--key-dir", "keys", "--log", "warn", *addresses])
        while not 200 <= status_of(self.port, "PUT", f"/v1/keys/started-{time.time_ns()}", b"yes") < 300:
            if self.processes[0].poll() is not None or time.monotonic() - began > PATIENCE_SECONDS:
                raise Failure("the node does not take writes after its start")
            time.sleep(0.01)
        return time.monotonic() - began

    def memory(self, name: str) -> int:
        found = re.search(rf"{name}:\s+(\d+)", Path(f"/proc/{self.processes[0].pid}/status").read_text())
        if not found:
            raise Failure("the node has ended")
        return int(found[1])

    def peak_mib(self) -> int:
        self.peak_kib = max(self.peak_kib, self.memory("VmHWM"))
        return self.peak_kib // 1024

    def kill(self) -> None:
        self.peak_mib()
        self.stop()
        self.processes.clear()

    def size(self) -> int:
        for _ in range(10):
            if ledger := ask("GET", f"{self.urls[0]}/v1/ledger"):
                return int(ledger["tree_size"])
        raise Failure("the node does not say its size")

    def puts(self, seconds: int, length: int) -> list[str]:
        return self.command("put", 256, seconds, runs.WARMUP_SECONDS, length, False)

    def answer(self) -> tuple[float, list[int]]:
        """Seconds until a fresh answer is there, and the status of each try that failed."""
        began, failed = time.monotonic(), []
        path = f"/v1/answer?proves=latest&key=bench-{random.randrange(10**10):010}"
        while (status := status_of(self.port, "GET", path)) != 200:
            failed.append(status)
            if status != 503 or time.monotonic() - began > PATIENCE_SECONDS:
                break
            time.sleep(0.05)
        return time.monotonic() - began, failed


class Filler:
    """Fills a node, and asks for an answer each second meanwhile."""

    def __init__(self, node: Node, length: int) -> None:
        self.node, self.length = node, length
        self.size = 0
        # Seconds of each answer, and the size at which it was asked for.
        self.answers: list[tuple[float, int]] = []
        self.failed: list[int] = []

    def ask_until(self, done: threading.Event) -> None:
        while True:
            is_last, size = done.is_set(), self.size
            seconds, failed = self.node.answer()
            self.answers.append((seconds, size))
            self.failed += failed
            if is_last:
                return
            done.wait(1 - seconds)

    def fill(self, target: int) -> Column:
        first = self.size = self.node.size()
        began = shown = time.monotonic()

        def progress(count: int) -> None:
            nonlocal shown
            self.size = first + count
            if time.monotonic() - shown >= PROGRESS_SECONDS:
                shown = time.monotonic()
                rate, longest = count / (shown - began), max(self.answers, default=(0, 0))[0]
                say(
                    f"{self.size:,} entries, {rate:,.0f}/s, {(target - self.size) / rate:.0f} s to go; "
                    f"longest answer {longest:.2f} s, {len(self.failed)} refused; at most {self.node.peak_mib()} MiB"
                )

        done = threading.Event()
        asker = threading.Thread(target=self.ask_until, args=(done,), daemon=True)
        asker.start()
        try:
            entries.upload(self.node.urls[0], max(0, target - first), self.length, progress)
        finally:
            done.set()
        rate = (self.size - first) / (time.monotonic() - began)
        asker.join()
        (longest, size), busy = max(self.answers), self.failed.count(503)
        return {
            "filling, entries a second": f"{rate:,.0f}",
            "longest answer so far": f"{longest:.2f} s, at {size:,} entries",
            "the next longest": "; ".join(f"{seconds:.2f} s" for seconds, _ in sorted(self.answers, reverse=True)[1:4]),
            "median answer": f"{statistics.median(seconds for seconds, _ in self.answers):.2f} s, of {len(self.answers):,}",
            "answers refused with 503; failed otherwise": f"{busy}; {len(self.failed) - busy}",
        }


@contextlib.contextmanager
def serving(binary: str, directory: str) -> Iterator[Node]:
    node = Node(binary, directory)
    try:
        node.start_and_write()
        yield node
    except Failure:
        print("--- the node said last:", *node.said().splitlines()[-15:], sep="\n", file=sys.stderr)
        raise
    finally:
        node.stop()
        shutil.rmtree(directory)


def disk(node: Node) -> Column:
    folders: dict[str, int] = {}
    data = Path(node.directory, "data")
    for place, _, names in os.walk(data):
        folder = next(iter(Path(place).relative_to(data).parts), "")
        for name in names:
            # A merge may remove it meanwhile.
            with contextlib.suppress(FileNotFoundError):
                folders[folder] = folders.get(folder, 0) + Path(place, name).stat().st_blocks * 512
    total = sum(folders.values())
    parts = {f"… `{folder}/`": f"{used / MIB:,.0f} MiB" for folder, used in sorted(folders.items()) if folder and used >= MIB}
    return {"disk": f"{total / MIB:,.0f} MiB, {total / node.size():.0f} bytes an entry", **parts}


def writes(node: Node, arguments: argparse.Namespace) -> Column:
    seconds, length = arguments.seconds, arguments.value_length

    def on(system: Node) -> runs.Run:
        return runs.alone(system, functools.partial(runs.timed, system, system.puts(seconds, length), seconds))

    def on_empty() -> runs.Run:
        with serving(node.binary, f"{node.directory}-empty") as empty:
            return on(empty)

    loads: dict[str, Callable[[], runs.Run]] = {
        "empty": on_empty,
        "filled": lambda: on(node),
        "hello": lambda: runs.alone(None, lambda: runs.hello(node.binary, seconds, length)),
    }
    found: dict[str, list[runs.Run]] = {name: [] for name in loads}
    for number in range(arguments.rounds):
        for name in loads if number % 2 == 0 else reversed(loads):
            found[name].append(run := loads[name]())
            say(f"round {number + 1}/{arguments.rounds}: PUT, {name}: {run.per_second:,.0f}/s")

    def beside(name: str) -> str:
        both = found["filled"] + found[name]
        ratios = [ours.per_second / theirs.per_second for ours, theirs in zip(found["filled"], found[name], strict=True)]
        notes = f", {errors} failed" if (errors := sum(run.errors for run in both)) else ""
        return runs.spread(ratios) + notes + ", disturbed" * any(run.foreign_cores > FOREIGN_MAX for run in both)

    rates = (statistics.median(run.per_second for run in found[name]) for name in ("filled", "empty", "hello"))
    return {
        "PUT ÷ PUT on an empty ledger": beside("empty"),
        "PUT ÷ a server that does nothing": beside("hello"),
        "PUT a second: filled; empty; that server": "; ".join(f"{rate:,.0f}" for rate in rates),
    }


def sustained(node: Node, arguments: argparse.Namespace) -> Column:
    with serving(node.binary, f"{node.directory}-empty") as empty:
        ours, theirs = turns.puts([node, empty], arguments.rounds, SUSTAINED_SECONDS, arguments.value_length)
    ratios = [one.per_second / other.per_second for one, other in zip(ours, theirs, strict=True)]
    total = sum(run.per_second for run in ours) / sum(run.per_second for run in theirs)
    return {"PUT without a rest ÷ PUT on a new ledger": f"{runs.spread(ratios)}; all rounds together {total:.2f}"}


def restarts(node: Node, arguments: argparse.Namespace) -> Column:
    times = []
    for _ in range(arguments.rounds):
        before = node.size()
        with runs.started(node.puts(PATIENCE_SECONDS, arguments.value_length)):
            time.sleep(2)
            if node.size() == before:
                raise Failure("the node took no writes before the kill")
            node.kill()
        times.append(node.start_and_write())
        say(f"a write {times[-1]:.2f} s after the start")
    # It sorts all that the measurements wrote, so the next answer of the filling does not have to.
    seconds, failed = node.answer()
    return {
        "start after `kill -9` until a write, seconds": runs.spread(times),
        "first answer after these writes and restarts": f"{seconds:.2f} s" + f", {len(failed)} refused" * bool(failed),
    }


def audit(node: Node) -> Column:
    """Of the running node: only that form also checks the states."""
    size, log = node.size(), Path(node.directory, "audit.log")
    say(f"auditing {size:,} entries")
    command = [*tied("KILL"), node.binary, "audit", node.urls[0], "--vkey", node.vkey()]
    variables = {**clean_environment(), "TMPDIR": node.directory}
    began = time.monotonic()
    with log.open("w") as said, subprocess.Popen(command, env=variables, stdout=said, stderr=said) as process:
        try:
            _, status, usage = os.wait4(process.pid, 0)
        finally:
            process.kill()
    seconds = time.monotonic() - began
    # It may say that it left something out.
    print(log.read_text(), file=sys.stderr, flush=True)
    if status != 0:
        return {"full audit": f"FAILED with exit code {os.waitstatus_to_exitcode(status)} after {seconds:,.0f} s"}
    return {"full audit": f"{seconds:,.0f} s, {size:,} entries", "peak memory of the audit": f"{usage.ru_maxrss // 1024} MiB"}


def table(columns: dict[int, Column]) -> str:
    # The last column has every folder.
    names = dict.fromkeys(name for column in reversed(columns.values()) for name in column)
    lines = [["Entries", *(f"{size:,}" for size in columns)]]
    lines += [[name, *(column.get(name, "") for column in columns.values())] for name in names]
    head, *others = (f"| {' | '.join(cells)} |" for cells in lines)
    return "\n".join([head, "|---" * (len(columns) + 1) + "|", *others, ""])


def check_room(arguments: argparse.Namespace) -> None:
    if not arguments.dir.is_dir():
        raise Failure(f"`{arguments.dir}` is not a directory", code=1)
    check_disk(str(arguments.dir), "--dir")
    each = ENTRY_BYTES + arguments.value_length + AUDIT_BYTES * (not arguments.no_audit)
    needed, free = arguments.entries * each + GIB, shutil.disk_usage(arguments.dir).free
    words = f"about {needed / GIB:.1f} GiB are needed in `{arguments.dir}`, and {free / GIB:.1f} GiB are free"
    if free < needed:
        raise Failure(words, "make room, or name another directory with --dir", 1)
    say(words)


def measure(arguments: argparse.Namespace) -> int:
    if not (arguments.binary.is_file() and os.access(arguments.binary, os.X_OK)):
        raise Failure(f"`{arguments.binary}` is not a program", code=1)
    check_room(arguments)
    columns: dict[int, Column] = {}
    with (
        tempfile.TemporaryDirectory(prefix="scribe-scale-", dir=arguments.dir.resolve()) as work,
        serving(str(arguments.binary.resolve()), f"{work}/node") as node,
    ):
        filler = Filler(node, arguments.value_length)
        for size in sorted({*arguments.at, arguments.entries}):
            say(f"filling to {size:,} entries")
            column = columns[size] = filler.fill(size)
            try:
                say(f"waiting until the node is idle, {arguments.rest} s at most")
                began = time.monotonic()
                is_idle = node.rest(arguments.rest, 1)
                column["idle after the filling"] = f"{'after' if is_idle else 'not within'} {time.monotonic() - began:.0f} s"
                column |= disk(node)
                subprocess.run(["sync", "--file-system", work], check=True)
                column |= writes(node, arguments)
                column |= sustained(node, arguments)
                column |= restarts(node, arguments)
                column["peak memory of the node so far"] = f"{node.peak_mib():,} MiB"
                if not arguments.no_audit:
                    # An audit is long: the other figures need not wait for it.
                    print(table({size: column}), file=sys.stderr, flush=True)
                    column |= audit(node)
                    column["peak memory of the node so far"] = f"{node.peak_mib():,} MiB"
            finally:
                print(table(columns), flush=True)
    return 2 * any(column.get("full audit", "").startswith("FAILED") for column in columns.values())


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise argparse.ArgumentTypeError(f"must be at least 1, found `{text}`")
    return number


def sizes(text: str) -> list[int]:
    return [positive(part) for part in text.split(",")]


def end(number: int, _frame: FrameType | None) -> None:
    # A second signal must not leave the data behind.
    for each in SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    raise Stopped(f"stopped by {signal.Signals(number).name}")


def main() -> int:
    parser = argparse.ArgumentParser(
        "just measure scale", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("binary", type=Path, metavar="BIN", help="a release build of scribe")
    add("--entries", type=positive, required=True, metavar="N", help="the last size")
    add("--at", type=sizes, default=[], metavar="LIST", help="smaller sizes to measure on the way, with commas")
    add("--dir", type=Path, default=Path("/var/tmp"), help="where the data is kept meanwhile [/var/tmp]")
    add("--rounds", type=positive, default=3, metavar="N", help="runs of each PUT load, and kills, at each size [3]")
    add("--seconds", type=positive, default=5, metavar="N", help="length of each PUT load, after 1 s of warm-up [5]")
    add("--value-length", type=positive, default=16, metavar="N", help="bytes in each value [16]")
    add("--rest", type=positive, default=120, metavar="SECONDS", help="longest wait until the filled node is idle [120]")
    add("--no-audit", action="store_true", help="skip the audits")
    arguments = parser.parse_args()
    if max(arguments.at, default=0) > arguments.entries:
        parser.error("a size of --at is above --entries")
    for number in SIGNALS:
        signal.signal(number, end)
    try:
        return measure(arguments)
    except Failure as failure:
        print(f"error: {failure}" + f"\nhint: {failure.hint}" * bool(failure.hint), file=sys.stderr)
        return int(failure.code)
    except Stopped as stopped:
        print(f"error: {stopped}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
