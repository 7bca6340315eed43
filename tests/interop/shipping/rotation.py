"""rotation.py SCRIBE WORK LINES KILLS: the steps of tests/interop/sources."""

import json
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Lock

from rig import Binary, Node, Process, wait_for

# The settings of each mode, and whether the application may write while logrotate runs. With the others, a line that
# is written at that moment reaches no file.
MODES = {
    "create": ("create", True),
    "copytruncate": ("copytruncate", False),
    "compress": ("create\ncompress", False),
    "delaycompress": ("create\ncompress\ndelaycompress", True),
}


class Log:
    """An application's log in a folder of its own, with a ledger of one node."""

    def __init__(self, scribe: Binary, folder: Path) -> None:
        folder.mkdir()
        self.scribe, self.folder, self.lock = scribe, folder, Lock()
        self.node = Node(folder / "node").start(scribe)
        self.file = (folder / "audit.log").open("ab", buffering=0)
        self.written = self.rotations = 0
        self.entries: list[dict[str, str]] = []
        self.command = ["append", "audit/app", "audit.log*", "--source", "web1", "--server", self.node.url]

    def write(self, count: int) -> None:
        with self.lock:
            self.file.write(b"".join(b'{"n":%d}\n' % number for number in range(self.written, self.written + count)))
            self.written += count

    def rotate(self, mode: str) -> None:
        settings, may_write = MODES[mode]
        rules = self.folder / "rules"
        rules.write_text(f"{self.folder}/audit.log {{\nrotate 1000\n{settings}\n}}\n")
        rules.chmod(0o644)
        logrotate = ["logrotate", "--force", "--state", str(self.folder / "state"), str(rules)]
        if may_write:
            subprocess.run(logrotate, check=True)
        with self.lock:
            if not may_write:
                subprocess.run(logrotate, check=True)
            self.file.close()
            self.file = (self.folder / "audit.log").open("ab", buffering=0)
        self.rotations += 1

    def follow(self, name: str = "follower") -> Process:
        return Process([self.scribe.path, *self.command, "--follow"], self.folder, f"{name}.log", end=signal.SIGKILL)

    def values(self, key: str) -> list[str]:
        while page := self.node.require("GET", f"/v1/entries?limit=1000&from={len(self.entries)}").json()["entries"]:
            self.entries += page
        return [entry["value"] for entry in self.entries if entry.get("key") == key]

    def expect_each_line_once(self) -> None:
        wait_for("all lines arrive", lambda: len(self.values("audit/app")) >= self.written, 300)
        assert [json.loads(event)["n"] for event in self.values("audit/app")] == list(range(self.written))

    def run(self, *arguments: str, days_later: float = 0, status: int = 0, stdin: str = "") -> str:
        """Runs a command without a home, and with a clock that is ahead."""
        faketime = Binary(Path("faketime"))
        clock = ["-m", "--exclude-monotonic", "-f", f"+{int(days_later * 86400)}"]
        variables = {"HOME": "/nonexistent", "SCRIBE_SERVER": self.node.url, "NO_FAKE_STAT": "1"}
        done = faketime.run(*clock, self.scribe.path, *arguments, cwd=self.folder, stdin=stdin, **variables)
        assert done.returncode == status, done
        return done.stdout + done.stderr


def kill_and_rotate(log: Log, mode: str, lines: int, kills: int) -> None:
    def write_share(count: int) -> None:
        for left in range(count, 0, -50):
            log.write(min(left, 50))
            time.sleep(0.002)

    follower = log.follow()
    with ThreadPoolExecutor(1) as application:
        for kill in range(kills):
            writing = application.submit(write_share, lines * (kill + 1) // kills - log.written)
            # A follower polls each second, and works hardest just after its start.
            time.sleep(random.choice([0.02, 0.1, 0.3, 1.1]) * random.uniform(0.5, 1.5))
            if kill % 3 == 1:
                log.rotate(mode)
            if random.random() < 0.7:
                assert follower.poll() is None, follower.text()
                follower.stop()
                follower = log.follow()
            else:
                log.node.stop(signal.SIGKILL)
                log.node.start(log.scribe)
            writing.result()
    log.expect_each_line_once()
    follower.stop(signal.SIGTERM)
    assert follower.returncode == 0, follower.text()
    gaps = [json.loads(gap)["kind"] for gap in log.values("sources/web1/gaps")]
    assert gaps == ["cut"] * min(len(gaps), log.rotations if mode == "copytruncate" else 0), gaps
    checked = log.run(*log.command, "--check").splitlines()[0]
    assert f"{lines} are there once, 0 missing, 0 differ" in checked, checked
    print(f"{mode}: {kills} kills, {log.rotations} rotations; {checked}", flush=True)


def one_truncation_is_one_gap(log: Log) -> None:
    log.write(10)
    log.run(*log.command)
    before = len(log.values("sources/web1/gaps"))
    log.write(5)
    log.rotate("copytruncate")
    log.write(20)
    log.run(*log.command, status=3)
    log.run(*log.command)
    assert len(log.values("sources/web1/gaps")) == before + 1
    log.expect_each_line_once()


def rerun_after_400_days(log: Log) -> None:
    """The second time, retention has erased each event, and the files have come back from a backup."""
    said = log.run(*log.command, days_later=400)
    assert said.startswith("0 events appended"), said
    log.run("retention", "set", "audit/", "--after", "1s", "--yes")

    def is_erased() -> bool:
        log.run("retention", "run", "--yes")
        return f"{log.written} are erased" in log.run(*log.command, "--check")

    wait_for("retention has erased all events", is_erased)
    restore = "mkdir backup; cp -p audit.log* backup; rm audit.log*; mv backup/* ."
    subprocess.run(restore, shell=True, cwd=log.folder, check=True)
    said = log.run(*log.command, days_later=400)
    assert said.startswith("0 events appended"), said


def two_senders(log: Log) -> None:
    senders = [log.follow(name) for name in ("one", "other")]

    def one_has_ended() -> bool:
        log.write(10)
        return any(sender.poll() is not None for sender in senders)

    wait_for("one of two senders ends", one_has_ended)
    ended, running = sorted(senders, key=lambda sender: sender.poll() is None)
    assert ended.returncode == 2 and "already in use by another process" in ended.text(), ended.text()
    log.expect_each_line_once()
    running.stop()


def loads_without_a_source(log: Log) -> None:
    """An interrupted load goes on under its name, and a late repetition is refused."""
    log.write(9_000)
    token = log.folder / "token"
    operator = ["--key-dir", "node/scribe-keys"]
    rights = ["app", "--write", "audit/app", *operator]
    token.write_text(log.run("access", "add", *rights, "--write-bytes", "1MiB", "--keep-open"))
    lines = (log.folder / "audit.log").read_text()
    load = ["append", "audit/app", "--lines", "--token-file", str(token), "--idempotency-key", "load"]
    log.run(*load, "--retry-for", "1s", status=2, stdin=lines)
    assert 0 < len(log.values("audit/app")) < log.written
    log.run("access", "change", *rights)
    log.run(*load, stdin=lines)
    log.expect_each_line_once()
    named = ["append", "audit/old", "--lines", "--idempotency-key", "old-logs"]
    log.run(*named, stdin=lines)
    assert "lasts 24 hours" in log.run(*named, days_later=1.1, status=1, stdin=lines)
    assert len(log.values("audit/old")) == log.written


def main(scribe: str, work: str, lines: str, kills: str) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    binary = Binary(Path(scribe))
    for mode in MODES:
        log = Log(binary, Path(work, mode))
        kill_and_rotate(log, mode, int(lines), int(kills))
        if mode == "copytruncate":
            one_truncation_is_one_gap(log)
        if mode == "compress":
            rerun_after_400_days(log)
        log.node.stop(signal.SIGKILL)
    for step in (two_senders, loads_without_a_source):
        step(Log(binary, Path(work, step.__name__)))
    print("sources: passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
