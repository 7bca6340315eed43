"""Runs clients against a node that lies. A call must return the truth or fail, and must accept each honest reply.

Exit 1 at a false result. With --without-rules: exit 1 if a client that lacks a rule gives none. See README.md.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

from calls import Calls
from judge import FalseResult, Json, Judge
from proxy import LIES, Liar
from rules import RULES, without

CLIENTS = Path(__file__).resolve().parents[1]
# A new ledger after so many calls keeps histories short.
CALLS_OF_A_LEDGER = 2_000
CALL_SECONDS_MAX = 120


def driver(client: str, clients: Path, work: Path) -> list[str]:
    """The command that starts a client's driver."""
    if client == "python":
        return ["env", f"PYTHONPATH={clients}/python/src", sys.executable, "-B", f"{clients}/liar/drive.py"]
    if client == "js":
        return ["node", f"{clients}/liar/tests/drive.mjs"]
    subprocess.run(["go", "build", "-trimpath", "-o", work / "drive", "./cmd/drive"], cwd=clients / "go", check=True)
    return [str(work / "drive")]


@contextlib.contextmanager
def real_node(scribe: str) -> Iterator[tuple[int, str]]:
    """Its port and its key."""
    command = [scribe, "serve", "--http-addr", "127.0.0.1:0"]
    with tempfile.TemporaryDirectory() as home, subprocess.Popen(command, cwd=home, stderr=subprocess.PIPE, text=True) as node:
        try:
            assert node.stderr
            said = ""
            while not (key := re.search(r"public key +(\S+)", said)):
                if not (line := node.stderr.readline()):
                    raise RuntimeError(f"the node did not start: {said}")
                said += line
            threading.Thread(target=node.stderr.read, daemon=True).start()
            yield int(re.findall(r"URL +\S+:(\d+)", said)[0]), key[1]
        finally:
            node.kill()


def one_ledger(scribe: str, command: list[str], seed: int, count: int, counts: Counter[str]) -> str | None:
    """Returns the first false result."""
    pipe = subprocess.PIPE
    with real_node(scribe) as (port, vkey), subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as client:
        liar, judge = Liar(port, seed), Judge(port)
        calls, signed = Calls(seed, judge), 0

        def run(call: Json) -> Json:
            assert client.stdin and client.stdout
            print(json.dumps(call), file=client.stdin, flush=True)
            patience = threading.Timer(CALL_SECONDS_MAX, client.kill)
            patience.start()
            result: Json = json.loads(client.stdout.readline() or '{"error": "the driver ended, or the call never did"}')
            patience.cancel()
            return result

        connect = {"call": "connect", "url": f"http://127.0.0.1:{liar.server_port}", "vkey": vkey}
        try:
            run(connect)
            for number, call in enumerate(islice(calls, count)):
                if call["call"] == "connect":
                    run(connect)
                    judge.known = signed = 0
                    continue
                liar.plan(calls.lies(call))
                result = run(call)
                if result.get("unsupported"):
                    continue
                try:
                    judge.judge(call | {"signed": signed}, result, honest=not liar.told)
                except FalseResult as why:
                    return f"{why}: seed {seed}, call {number} {call}, lies {liar.told}, result {str(result)[:600]}"
                signed = max(signed, result.get("as_of", 0), *(entry["tree_size"] for entry in result.get("entries", [])))
                outcome = "failed" if "error" in result else "true"
                counts.update(["calls", call["call"], *(f"{lie} {outcome}" for lie in liar.told or ["honest"])])
        finally:
            client.kill()
            liar.shutdown()
            liar.server_close()
    return None


def try_client(scribe: str, command: list[str], seed: int, count: int) -> tuple[Counter[str], str | None]:
    counts, false = Counter[str](), None
    while counts["calls"] < count and not false:
        before = counts["calls"]
        # A few more, because `connect` is no call that is judged.
        false = one_ledger(scribe, command, seed, min(CALLS_OF_A_LEDGER, count - before + 5), counts)
        false = false or (None if counts["calls"] > before else "the driver supports no call")
        seed += 1
    return counts, false


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scribe", type=os.path.abspath, help="the program that runs the real node")
    parser.add_argument("clients", nargs="*", default=list(RULES), help="python, js, go, or the command of another driver")
    parser.add_argument("--calls", type=int, default=500, help="for each client (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--without-rules", action="store_true", help="take each rule out of each client, one at a time")
    given = parser.parse_args()
    jobs = [(client, rule) for client in given.clients for rule in (RULES[client] if given.without_rules else [""])]
    for client in set(given.clients) & set(RULES):
        for rule in RULES[client]:
            without(CLIENTS, client, rule)

    def passes(job: tuple[str, str]) -> bool:
        client, rule = job
        with tempfile.TemporaryDirectory() as name:
            work, clients = Path(name), CLIENTS
            if rule:
                clients = shutil.copytree(CLIENTS, work / "clients", ignore=shutil.ignore_patterns("node_modules", ".*"))
                file, text = without(clients, client, rule)
                file.write_text(text)
            command = driver(client, clients, work) if client in RULES else shlex.split(client)
            counts, false = try_client(given.scribe, command, given.seed, given.calls)
        if rule:
            # A lie must show it: a copy that is only broken fails honest calls, too.
            found = false and "lies []" not in false and "it crashed" not in false
            said = f"found after {counts['calls']} calls: {str(false).partition(':')[0]}" if found else f"NOT FOUND: {false}"
            print(f"{client} without {rule}: {said}", flush=True)
            return bool(found)
        lies = ", ".join(f"{lie} {counts[f'{lie} failed']}/{counts[f'{lie} true']}" for lie in ["honest", *LIES])
        print(
            f"{client}: {counts['calls']} calls, {'FALSE: ' + false if false else '0 false results'}\n  failed/true: {lies}",
            flush=True,
        )
        return not false

    with ThreadPoolExecutor(3) as pool:
        return 0 if all(list(pool.map(passes, jobs))) else 1


if __name__ == "__main__":
    sys.exit(main())
