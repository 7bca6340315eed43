"""Processor time of the clients' verified `append`, and of the node that serves it.

One call appends invented audit events of about 1 KB, or the lines of a file, to a new node on loopback. Builds take turns, and
each figure is the median of the rounds. `node` and `go` must be on the PATH for their clients.
"""

import argparse
import os
import shutil
import signal
import statistics
import subprocess
import sys
from pathlib import Path

from rig import Serving, workplace
from tools import CACHE, ROOT, python_with_clients
from verified_put import System

DRIVERS = Path(ROOT, "benches/peers/append_drivers")
PRINT_EVENTS = """
import invented, itertools, json, sys
for event in itertools.islice(invented.events(1, 30_000), int(sys.argv[1])):
    print(json.dumps(event, separators=(",", ":")))
"""


def driver(client: str, sources: Path, work: Path) -> list[str]:
    """The command that takes URL, key, file and form, and prints the seconds of its call."""
    if client == "python":
        return ["env", f"PYTHONPATH={sources}/python/src", python_with_clients(CACHE), "-B", str(DRIVERS / "drive.py")]
    if client == "js":
        return ["node", str(DRIVERS / "drive.mjs"), str(sources / "js/src/index.js")]
    module = shutil.copytree(DRIVERS / "go", work / "go")
    replace = f"-replace=github.com/scribe-ledger/scribe-ledger/clients/go={sources}/go"
    subprocess.run(["go", "mod", "edit", replace], cwd=module, check=True)
    subprocess.run(["go", "build", "-o", "drive"], cwd=module, check=True)
    return [str(module / "drive")]


def measure(program: str, command: list[str], file: Path, form: str, home: Path) -> tuple[float, float]:
    """Seconds of the node, and of the client."""
    with Serving(os.path.abspath(program), home, "--raft-addr=127.0.0.1:0", end=signal.SIGKILL) as node:
        system = System(program, node.pid, "append", [])
        before = system.processor_us()
        client = float(subprocess.check_output([*command, node.url, node.vkey, file, form]))
        spent = (system.processor_us() - before) / 1e6
    shutil.rmtree(home)
    return spent, client


def main() -> None:
    parser = argparse.ArgumentParser("just measure verified-append", description=__doc__)
    parser.add_argument("builds", nargs="+", metavar="SCRIBE[,CLIENTS]", help="a release build, and its directory `clients`")
    parser.add_argument("--clients", nargs="+", choices=["python", "js", "go"], default=["python", "js", "go"])
    parser.add_argument("--events", type=int, default=100_000)
    parser.add_argument("--form", choices=["text", "objects"], default="text", help="what the program passes to `append`")
    parser.add_argument("--file", type=Path, help="has the events, instead of invented ones")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with workplace() as work:
        file = options.file or work / "events.jsonl"
        if not options.file:
            with file.open("w") as lines:
                command = [sys.executable, "-Bc", PRINT_EVENTS, str(options.events)]
                subprocess.run(command, cwd=f"{ROOT}/benches/cost", stdout=lines, check=True)
        print("| Client | Build | Node | Client |\n|---|---|---|---|")
        for client in options.clients:
            ways = []
            for number, build in enumerate(options.builds):
                program, _, sources = build.partition(",")
                ways.append((program, driver(client, Path(sources or f"{ROOT}/clients").resolve(), work / str(number))))
            rounds = [[measure(*way, file, options.form, work / "node") for way in ways] for _ in range(options.rounds)]
            for build, turns in zip(options.builds, zip(*rounds, strict=True), strict=True):
                seconds = [f"{statistics.median(column):.2f} s" for column in zip(*turns, strict=True)]
                print("|", " | ".join([client, build, *seconds]), "|", flush=True)


if __name__ == "__main__":
    main()
