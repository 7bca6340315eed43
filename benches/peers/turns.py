"""PUT on several nodes in short turns. The machine's speed changes within seconds, and so it changes for all alike.

A node is frozen outside its turns. So its merges take time from its own writes, and from no other node's.
"""

import contextlib
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence

from runs import WARMUP_SECONDS, Run
from systems import Scribe, ask, clean_environment
from tools import Failure, say, tied

TURNS_PER_SECOND = 8


class Side:
    """A node and its load."""

    def __init__(self, node: Scribe, load: subprocess.Popen[bytes]) -> None:
        self.node, self.load = node, load
        self.size, self.seconds = 0, 0.0

    def turn(self, seconds: float) -> None:
        server, began = self.node.processes[0], time.monotonic()
        server.send_signal(signal.SIGCONT)
        self.load.send_signal(signal.SIGCONT)
        time.sleep(seconds)
        ledger = ask("GET", f"{self.node.urls[0]}/v1/ledger")
        self.load.send_signal(signal.SIGSTOP)
        server.send_signal(signal.SIGSTOP)
        self.seconds += time.monotonic() - began
        if self.load.poll() is not None or server.poll() is not None:
            raise Failure(f"{self.node.name} or its load has ended")
        # The next turn counts the entries of a node that is slow to answer.
        self.size = int(ledger["tree_size"]) if ledger else self.size

    def totals(self) -> tuple[float, float, float]:
        return self.size, self.seconds, self.node.cpu_seconds()


@contextlib.contextmanager
def loaded(node: Scribe, seconds: int, length: int) -> Iterator[Side]:
    command = tied("KILL") + node.command("put", 256, seconds, 0, length, False)
    with subprocess.Popen(command, env=clean_environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            side = Side(node, load)
            side.turn(WARMUP_SECONDS)
            # Else the first round would count all entries of the ledger.
            if not side.size:
                raise Failure(f"{node.name} does not say its size")
            yield side
        finally:
            load.kill()
            node.processes[0].send_signal(signal.SIGCONT)


def puts(nodes: Sequence[Scribe], rounds: int, seconds: int, length: int) -> list[list[Run]]:
    """For each node, one run for each round. A run counts the entries that the ledger gains."""
    found: list[list[Run]] = [[] for _ in nodes]
    with contextlib.ExitStack() as stack:
        sides = [stack.enter_context(loaded(node, 2 * len(nodes) * rounds * seconds + 60, length)) for node in nodes]
        for number in range(rounds):
            before = [side.totals() for side in sides]
            for _ in range(seconds * TURNS_PER_SECOND):
                for side in sides:
                    side.turn(1 / TURNS_PER_SECOND)
            for side, totals, its_runs in zip(sides, before, found, strict=True):
                count, elapsed, used = (last - first for first, last in zip(totals, side.totals(), strict=True))
                if not count:
                    raise Failure(f"{side.node.name} took no writes")
                its_runs.append(Run(count / elapsed, server_us=used * 1e6 / count))
            rates = "; ".join(f"{its_runs[-1].per_second:,.0f}/s" for its_runs in found)
            say(f"round {number + 1}/{rounds}: PUT in short turns: {rates}")
    return found
