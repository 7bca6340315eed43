"""Runs clients against a node that lies. A call must return the truth or fail, and must accept each honest reply.

Exit 1 at a false result. With --without-rules: exit 1 if a client that lacks a rule gives none. See README.md.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import islice, takewhile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from calls import Calls, others_write
from described import describe
from erasures import Eraser, try_erasures
from judge import FalseResult, Json, Judge, need
from proxy import LIES, Liar
from queries import STALLS_MAX
from rig import Serving
from rules import RULES, without
from searches import Fork, declare, size_of
from signed import SIGNED_LIES
from signed_calls import DOWNLOAD_LIES, check_download, check_signed, download_calls, signed_calls
from table import NAMES, PIN, is_current, tour

ROOT = Path(__file__).resolve().parents[3]
BUILDING = threading.Lock()
# A new ledger after so many calls keeps histories short.
CALLS_OF_A_LEDGER = 2_000
SIGNED_CALLS_OF_A_LEDGER = 150
DOWNLOADS_MAX = 300
CALL_SECONDS_MAX = 120
# The filter is written once, in Rust.
WITH_FILTER = ("rust", "cli")


def driver(client: str, scribe: str, root: Path, work: Path) -> list[str]:
    """The command that starts a client's driver. `root` is the repository, or a copy."""
    clients = root / "clients"
    liar = root / "tests/clients/liar"
    match client:
        case "python":
            return ["env", f"PYTHONPATH={clients}/python/src", sys.executable, "-B", f"{liar}/drive.py"]
        case "js":
            return ["node", f"{liar}/tests/drive.mjs"]
        case "console":
            return ["node", "--experimental-detect-module", "--no-warnings", f"{liar}/tests/drive-console.mjs"]
        case "cli":
            return [sys.executable, "-B", f"{liar}/drive_cli.py", scribe]
        case "go":
            subprocess.run(["go", "build", "-trimpath", "-o", work / "drive", "."], cwd=liar / "go", check=True)
            return [str(work / "drive")]
        case "rust":
            return [rust_driver(root, work)]
    return shlex.split(client)


def rust_driver(root: Path, work: Path) -> str:
    """Builds as the workspace's tests do, so that no library is compiled again."""
    if root == ROOT and (built := os.environ.get("LIAR_RUST_DRIVER")):
        return built
    if root != ROOT:
        # Cargo names what it builds by the crate's path. The changed crate must not take the place of the true one.
        (root / "crates/scribe-client").rename(root / "crates/without-rule")
        manifest = root / "Cargo.toml"
        manifest.write_text(manifest.read_text().replace("crates/scribe-client", "crates/without-rule"))
    target = os.path.abspath(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    build = ["cargo", "test", "--locked", "--workspace", "--test=drive", "--no-run", "--quiet", f"--target-dir={target}"]
    with BUILDING:
        # Cargo compares times, and all copies build to the same place.
        if root != ROOT:
            (root / "crates/without-rule/src/lib.rs").touch()
        said = subprocess.check_output([*build, "--message-format=json-render-diagnostics"], cwd=root, text=True)
        [program] = [found for line in said.splitlines() if (found := json.loads(line).get("executable"))]
        return str(shutil.copy(program, work))


def copy_sources(work: Path) -> Path:
    skipped = shutil.ignore_patterns("node_modules", "target", ".*")
    for name in ["clients", "tests/clients", *tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]]:
        shutil.copytree(ROOT / name, work / "copy" / name, ignore=skipped)
    for name in ("Cargo.toml", "Cargo.lock"):
        shutil.copy2(ROOT / name, work / "copy")
    return work / "copy"


@contextlib.contextmanager
def real_node(scribe: str, home: Path) -> Iterator[tuple[int, str]]:
    """Its port and its key."""
    with Serving(scribe, home, end=signal.SIGKILL) as node:
        yield node.port, node.vkey


@contextlib.contextmanager
def forked_nodes(scribe: str, seed: int) -> Iterator[tuple[int, str, Fork]]:
    """A node with indexes, its key, and a copy of it."""
    with tempfile.TemporaryDirectory() as name:
        home, copy = Path(name, "true"), Path(name, "fork")
        home.mkdir()
        with real_node(scribe, home) as (port, _):
            declare(port, random.Random(seed))
            describe(port)
        subprocess.run(["cp", "-a", "--sparse=always", home, copy], check=True)
        with real_node(scribe, home) as (port, vkey), real_node(scribe, copy) as (other, _):
            for each, key in ((port, "other/1"), (other, "other/2")):
                others_write(each, [key])
            yield port, vkey, Fork(other, size_of(port) - 1)


@dataclass
class Outcome:
    """What the runs of one client have shown."""

    counts: Counter[str] = field(default_factory=Counter)
    downloads: Counter[str] = field(default_factory=Counter)
    rows: set[str] = field(default_factory=set)
    """The rows of the table that it has."""
    false: str | None = None


@contextlib.contextmanager
def started(command: list[str]) -> Iterator[tuple[Callable[[Json], Json], Path]]:
    """A function that makes a call with this driver, and the place of its pin."""
    pipe = subprocess.PIPE
    with (
        tempfile.TemporaryDirectory() as pins,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=os.environ | {"TMPDIR": pins}) as client,
    ):

        def send(call: Json) -> Json:
            assert client.stdin and client.stdout
            print(json.dumps(call), file=client.stdin, flush=True)
            patience = threading.Timer(CALL_SECONDS_MAX, client.kill)
            patience.start()
            result: Json = json.loads(client.stdout.readline() or '{"error": "the driver ended, or the call never did"}')
            patience.cancel()
            return result

        try:
            yield send, Path(pins, "pin")
        finally:
            client.kill()


def erased_ledger(scribe: str, command: list[str], seed: int, outcome: Outcome) -> None:
    """Makes the calls about erasure. Raises `FalseResult`."""
    with forked_nodes(scribe, seed) as (port, vkey, fork), started(command) as (send, pin), Eraser(port, seed) as proxy:
        try:
            send({"call": "connect", "url": f"http://127.0.0.1:{proxy.server_port}", "vkey": vkey, "pin": str(pin)})
            outcome.counts["erase failed"] = try_erasures(proxy, fork.port, send)
        finally:
            proxy.shutdown()


def one_ledger(scribe: str, command: list[str], seed: int, count: int, outcome: Outcome, has_filter: bool) -> None:
    """Makes this many calls. Raises `FalseResult`."""
    with forked_nodes(scribe, seed) as (port, vkey, fork), started(command) as (send, pin):
        liar, judge = Liar(port, seed), Judge(port, has_filter)
        calls, end = Calls(seed, judge), outcome.counts["calls"] + count

        def connect(more: Json) -> None:
            liar.plan([])
            send({"call": "connect", "url": f"http://127.0.0.1:{liar.server_port}", "vkey": vkey, "pin": str(pin)} | more)
            judge.known = judge.signed

        def run(call: Json, lies: Sequence[str] = ()) -> Json | None:
            liar.plan(list(lies))
            # To a client that knows nothing else, the fork is the ledger.
            liar.evidence.fork = fork if judge.signed > fork.size else None
            result = send(call)
            if result.get("unsupported"):
                # A client that only reads still needs a ledger that changes.
                if call["call"] in ("put", "delete", "append"):
                    others_write(port, [call["key"]], call["call"] == "delete")
                    judge.catch_up()
                return None
            # The command line may add a request of the other kind, for its advice.
            judge.pages = [page for is_described, page in liar.pages if is_described == ("described" in call)]
            try:
                need(liar.stalls < STALLS_MAX, "the client follows pages without progress")
                judge.judge(call, result, honest=not liar.told)
            except FalseResult as why:
                raise FalseResult(f"{why}: seed {seed}, call {call}, lies {liar.told}, result {str(result)[:600]}") from None
            verdict = "failed" if "error" in result else "true"
            outcome.counts.update(["calls", *(f"{lie} {verdict}" for lie in liar.told or ["honest"])])
            return result

        try:
            connect({})
            outcome.rows = outcome.rows or tour(run, connect, liar, judge)
            for call in takewhile(lambda _: outcome.counts["calls"] < end, calls):
                if call["call"] != "connect":
                    run(call, calls.lies(call))
                    continue
                if not call["remembers"] or PIN not in outcome.rows:
                    pin, judge.signed = pin.with_name(f"pin-{outcome.counts['calls']}"), 0
                connect({})
        finally:
            liar.shutdown()
            liar.server_close()


def downloads(scribe: str, command: list[str], seed: int, count: int, outcome: Outcome, has_filter: bool) -> None:
    """Lets a client download this many signed results, if it can. Raises `FalseResult`."""
    with (
        tempfile.TemporaryDirectory() as home,
        real_node(scribe, Path(home)) as (port, vkey),
        started(command) as (send, _),
        Liar(port, seed) as liar,
    ):
        judge, path = Judge(port, has_filter), Path(home, "result")
        liar.signed_results.is_one_part = True
        try:
            send({"call": "connect", "url": f"http://127.0.0.1:{liar.server_port}", "vkey": vkey})
            for call, lies in islice(download_calls(judge, random.Random(seed)), count):
                liar.plan(lies)
                path.unlink(missing_ok=True)
                call["path"] = str(path)
                result = send(call)
                if result.get("unsupported"):
                    return
                verdict = "true" if check_download(judge, call, result, not liar.told, scribe) else "failed"
                outcome.downloads.update(f"{lie} {verdict}" for lie in liar.told or ["honest"])
        except FalseResult as why:
            raise FalseResult(f"{why}: seed {seed}, call {call}, lies {liar.told}, result {str(result)[:600]}") from None
        finally:
            liar.shutdown()


def try_client(scribe: str, command: list[str], seed: int, count: int, rule: str, has_filter: bool) -> Outcome:
    outcome = Outcome()
    try:
        if not rule or rule.startswith("ERASE"):
            erased_ledger(scribe, command, seed, outcome)
        if not rule or rule.startswith("SIGNED"):
            downloads(scribe, command, seed, min(count // 5, DOWNLOADS_MAX), outcome, has_filter)
        while (left := count - outcome.counts["calls"]) > 0:
            one_ledger(scribe, command, seed, min(CALLS_OF_A_LEDGER, left), outcome, has_filter)
            seed += 1
    except FalseResult as why:
        outcome.false = str(why)
    return outcome


def signed_ledger(scribe: str, seed: int, count: int, counts: Counter[str]) -> None:
    """Makes this many calls of `scribe query --out`. Raises `FalseResult`."""
    with (
        tempfile.TemporaryDirectory() as home,
        real_node(scribe, Path(home)) as (port, vkey),
        started(driver("cli", scribe, ROOT, Path(home))) as (send, _),
        Liar(port, seed) as liar,
    ):
        judge = Judge(port)
        try:
            send({"call": "connect", "url": f"http://127.0.0.1:{liar.server_port}", "vkey": vkey})
            for call, lies in islice(signed_calls(judge, random.Random(seed)), count):
                liar.plan(lies)
                result = send(call)
                check_signed(judge, call, result, honest=not liar.told)
                counts.update(f"{lie} {'failed' if 'error' in result else 'true'}" for lie in liar.told or ["honest"])
        except FalseResult as why:
            raise FalseResult(f"{why}: seed {seed}, call {call}, lies {liar.told}, result {str(result)[:1200]}") from None
        finally:
            liar.shutdown()


def failed_and_true(counts: Counter[str], lies: list[str]) -> str:
    return ", ".join(f"{lie} {counts[f'{lie} failed']}/{counts[f'{lie} true']}" for lie in ["honest", *lies])


def signed_results_pass(scribe: str, seed: int, count: int) -> bool:
    counts: Counter[str] = Counter()
    try:
        for done in range(0, count, SIGNED_CALLS_OF_A_LEDGER):
            signed_ledger(scribe, seed + done, min(SIGNED_CALLS_OF_A_LEDGER, count - done), counts)
    except FalseResult as why:
        print(f"cli, signed results: {counts.total()} calls, FALSE: {why}", flush=True)
        return False
    lies = failed_and_true(counts, SIGNED_LIES)
    print(f"cli, signed results: {counts.total()} calls, 0 false files\n  failed/true: {lies}", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scribe", type=os.path.abspath, help="the program that runs the real node, and the client `cli`")
    parser.add_argument("clients", nargs="*", default=list(NAMES), help=f"{', '.join(NAMES)}, or the command of another driver")
    parser.add_argument("--calls", type=int, default=500, help="for each client (default: %(default)s)")
    parser.add_argument("--signed-calls", type=int, help="of `scribe query --out` (default: a fifth of --calls, up to 600)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--without-rules", action="store_true", help="take each rule out of each client, one at a time")
    parser.add_argument("--rule", default="", help="with --without-rules: only the rules whose name begins so")
    parser.add_argument("--write-table", action="store_true", help="write the table in clients/README.md")
    given = parser.parse_args()
    rules = [(client, rule) for client in given.clients for rule in RULES.get(client, ())]
    for client, rule in rules:
        without(ROOT / "clients", client, rule)
    jobs = [job for job in rules if job[1].startswith(given.rule)] if given.without_rules else [(c, "") for c in given.clients]
    passed: dict[str, set[str]] = {}

    def passes(job: tuple[str, str]) -> bool:
        client, rule = job
        with tempfile.TemporaryDirectory() as name:
            work, root = Path(name), ROOT
            if rule:
                root = copy_sources(work)
                file, text = without(root / "clients", client, rule)
                file.write_text(text)
            command = driver(client, given.scribe, root, work)
            outcome = try_client(given.scribe, command, given.seed, given.calls, rule, client in WITH_FILTER)
        counts, false = outcome.counts, outcome.false
        if rule:
            # A lie must show it: a copy that is only broken fails honest calls, too.
            found = false and "lies []" not in false and "it crashed" not in false
            calls = counts["calls"] + outcome.downloads.total()
            said = f"found after {calls} calls: {str(false).partition(':')[0]}" if found else f"NOT FOUND: {false}"
            print(f"{client} without {rule}: {said}", flush=True)
            return bool(found)
        passed[client] = outcome.rows
        lies = failed_and_true(counts, [*LIES, "erase"])
        if outcome.downloads:
            lies += f"\n  {outcome.downloads.total()} downloads: {failed_and_true(outcome.downloads, DOWNLOAD_LIES)}"
        print(
            f"{client}: {counts['calls']} calls, {'FALSE: ' + false if false else '0 false results'}\n  failed/true: {lies}",
            flush=True,
        )
        return not false

    with ThreadPoolExecutor(3) as pool:
        runs = [pool.submit(passes, job) for job in jobs]
        if ("cli", "") in jobs:
            count = min(given.calls // 5, 600) if given.signed_calls is None else given.signed_calls
            runs.append(pool.submit(signed_results_pass, given.scribe, given.seed, count))
        if not all([run.result() for run in runs]):
            return 1
    if not is_current(passed, given.write_table):
        print("error: the table in clients/README.md is not current; hint: run this with --write-table", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
