"""What archiving before a signed result costs, in two builds, with a real S3 server that answers after a delay.

Both nodes run at once with default settings, each with a writer of 20 entries a second. Turns alternate. A verified put
is timed in the Python client, and a signed result as `scribe query --out`. Requests are counted while only the writers run.
"""

import argparse
import contextlib
import importlib
import os
import re
import socket
import socketserver
import statistics
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from rig import Scribe, workplace
from rig.stores import Store, settings_for

MONTH_S = 30 * 86_400
REQUEST = re.compile(rb"(GET|PUT|HEAD|DELETE|POST) /\S*?(list-type)?(?:=2\S*)? HTTP/1.1\r\n")


class Relay(socketserver.ThreadingTCPServer):
    """Delays and counts each request to the store."""

    daemon_threads = True

    def __init__(self, target: int, delay_s: float) -> None:
        super().__init__(("127.0.0.1", 0), Link)
        self.target, self.delay_s, self.counts = target, delay_s, Counter[str]()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Link(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        with socket.create_connection(("127.0.0.1", self.server.target)) as store:
            for end in (store, self.request):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.copy, args=(store, self.request), daemon=True).start()
            self.copy(self.request, store)

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 20):
                if found := REQUEST.match(piece):
                    self.server.counts["LIST" if found[2] else found[1].decode()] += 1
                    time.sleep(self.server.delay_s)
                sink.sendall(piece)
            sink.shutdown(socket.SHUT_WR)


class Build:
    def __init__(self, stack: contextlib.ExitStack, program: Path, home: Path, relay: Relay) -> None:
        settings = settings_for(relay.server_address[1]) | {"SCRIBE_ARCHIVE": f"s3://ledger/{home.name}"}
        self.relay, self.scribe = relay, Scribe(program, home, settings)
        self.node = stack.enter_context(self.scribe.serve())
        self.ledger = self.connect()
        self.stopping, writer = threading.Event(), threading.Thread(target=self.write)
        writer.start()
        stack.callback(writer.join)
        stack.callback(self.stopping.set)

    def connect(self) -> Any:
        # Only here, so that --help needs no client.
        return importlib.import_module("scribe_ledger").connect(self.node.url, vkey=self.node.vkey)

    def write(self) -> None:
        ledger = self.connect()
        while not self.stopping.wait(0.05):
            ledger.put("events", '{"user":"ann"}', wait="appended")

    def put(self) -> None:
        self.ledger.put(os.urandom(8).hex(), os.urandom(256))

    def signed_result(self) -> None:
        self.scribe.run("query", "events", "user:bob", "--out", "result", f"--server={self.node.url}")


def median_ms(work: Callable[[], None], count: int) -> float:
    times = []
    for _ in range(count):
        began = time.perf_counter()
        work()
        times.append(1e3 * (time.perf_counter() - began))
    return statistics.median(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--weed", default="weed", help="SeaweedFS")
    parser.add_argument("--delay-ms", type=int, default=40)
    parser.add_argument("--seconds", type=int, default=120, help="how long requests are counted")
    given = parser.parse_args()
    with workplace() as work, contextlib.ExitStack() as stack:
        store = Store(given.weed, work / "store")
        stack.callback(store.stop)
        store.warm_up(given.new.resolve(), work)
        programs = {"old": given.old.resolve(), "new": given.new.resolve()}
        builds = [Build(stack, path, work / name, Relay(store.port, given.delay_ms / 1e3)) for name, path in programs.items()]
        for name, step, count in (("a verified put", Build.put, 200), ("a signed result", Build.signed_result, 3)):
            rounds = [[median_ms(step.__get__(build), count) for build in builds] for _ in range(9)]
            old, new = (statistics.median(times) for times in zip(*rounds, strict=True))
            ratios = sorted(new / old for old, new in rounds)
            print(f"{name}: {old:.2f} ms old, {new:.2f} ms new; ÷ old {ratios[4]:.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})")
        before = [build.relay.counts.copy() for build in builds]
        time.sleep(given.seconds)
        for name, build, earlier in zip(programs, builds, before, strict=True):
            counts = sorted((build.relay.counts - earlier).items())
            print(f"requests a month, {name}:", ", ".join(f"{n * MONTH_S // given.seconds:,} {kind}" for kind, n in counts))


if __name__ == "__main__":
    main()
