"""A node with an archive that takes the trail, and what it spends on that."""

import contextlib
import copy
import http.client
import os
import re
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import trail
from rig import Failed, Scribe
from rig.nodes import Serving
from rig.packed import is_packed

STREAM = "audit/k8s"
PATIENCE_S = 3_600
# The open segment and the newest two sealed ones. They stay plain, and do not grow with the ledger.
NEWEST = 3


class Ledger:
    def __init__(self, program: str, home: Path, settings: dict[str, str]) -> None:
        (home / "archive").mkdir()
        usual = {"ARCHIVE": f"file://{home}/archive", "ARCHIVE_TILES": "false", "DATA_DIR": "data", "SCRUB_RATE": "0"}
        self.scribe = Scribe(program, home, {f"SCRIBE_{name}": value for name, value in usual.items()} | settings)
        self.home, self.events, self.node = home, 0, self.scribe.serve()
        self.archive_all()

    def start(self) -> None:
        self.node = self.scribe.serve()

    def beside(self, node: Serving) -> "Ledger":
        """The same ledger, as another node answers."""
        other = copy.copy(self)
        other.node = node
        return other

    def restart(self) -> None:
        """Empties the node's caches."""
        self.node.stop()
        self.start()
        self.archive_all()

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        self.node.wait_for(what, condition, PATIENCE_S, pause_s=0.2)

    def ask(self, method: str, target: str, body: bytes | None = None) -> bytes:
        """Repeats the request while the node says "not yet"."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            with contextlib.closing(http.client.HTTPConnection(self.node.address, timeout=PATIENCE_S)) as connection:
                connection.request(method, target, body, {"Content-Type": "application/x-ndjson"})
                response = connection.getresponse()
                content = response.read()
            if response.status < 300:
                return content
            if response.status not in (429, 503, 504) or time.monotonic() > deadline:
                raise Failed(f"{method} {target}: {response.status} {content[:500]!r}")
            time.sleep(0.2)

    def run(self, *arguments: str) -> str:
        return self.scribe.run(*arguments, f"--server={self.node.url}")

    def metric(self, name: str) -> int:
        return int(re.findall(rf"^scribe_{name} (\d+)", self.ask("GET", "/metrics").decode(), re.M)[0])

    def add_index(self, field: str) -> None:
        self.run("index", "add", STREAM, field, "--time", trail.TIME)

    def search(self, route: str, value: str, field: str = trail.USER) -> bytes:
        return self.ask("GET", f"/v1/{route}&prefix={STREAM}&field={field}&all=true&value={value}")

    def archive_all(self) -> None:
        self.ask("PUT", "/v1/keys/mark?wait=archived", os.urandom(8))

    def send_up_to(self, events: int) -> None:
        def send(number: int) -> None:
            self.ask("POST", f"/v1/streams/{STREAM}", trail.batch(number))

        with ThreadPoolExecutor(4) as senders:
            list(senders.map(send, range(self.events // trail.BATCH, events // trail.BATCH)))
        self.events = events

    def segments(self) -> list[Path]:
        return sorted(self.home.glob("data/log/0*.seg"))

    def waiting_segments(self) -> int:
        """Those that the node has still to pack."""
        count = 0
        for path in self.segments()[:-NEWEST]:
            with path.open("rb") as file:
                count += not is_packed(file.read(16))
        return count

    def grow_to(self, events: int) -> None:
        """Writes no faster than the node packs. Returns when all events are packed, archived, indexed and sorted."""
        while self.events < events:
            self.send_up_to(min(events, self.events + 100_000))
            self.wait("packing keeps up", lambda: self.waiting_segments() <= 8)
        # Zeros push the events out of the newest segments, and pack to almost nothing. An erasure would read the whole log.
        last = max(self.segments())
        while sum(path > last for path in self.segments()) < NEWEST:
            self.ask("PUT", "/v1/keys/zeros", os.urandom(8) + bytes(4 << 20))
        self.archive_all()
        self.ask("GET", "/v1/answer?proves=latest&key=mark")
        self.search("evidence?proves=find", "nobody")
        self.search("evidence?proves=find", "nowhere", trail.ADDRESS)
        self.wait("all older segments are packed", lambda: self.waiting_segments() == 0)
        self.rest()

    def rest(self) -> None:
        """Waits until the node has no background work."""

        def is_idle() -> bool:
            before = self.processor_s()
            time.sleep(2)
            return self.processor_s() - before < 0.1

        self.wait("the node is idle", is_idle)

    def allocated(self) -> Counter[str]:
        """Bytes of the archive, and of each folder of the node."""
        sizes, fixed = Counter[str](), [*self.segments()[-NEWEST:], self.home / "data/log/next.seg"]
        for path in [*self.home.glob("data/*/**/*"), *self.home.glob("archive/**/*")]:
            with contextlib.suppress(FileNotFoundError):
                if path not in fixed:
                    top, name, *_ = path.relative_to(self.home).parts
                    sizes[name if top == "data" else top] += path.stat().st_blocks * 512
        return sizes

    def of_process(self, file: str) -> str:
        return Path(f"/proc/{self.node.pid}/{file}").read_text()

    def processor_s(self) -> float:
        return sum(map(int, self.of_process("stat").rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self) -> int:
        return int(re.findall(r"VmHWM:\s+(\d+)", self.of_process("status"))[0]) >> 10


@contextlib.contextmanager
def new_ledger(program: str, folder: str | None, settings: dict[str, str]) -> Iterator[Ledger]:
    """With two indexes. All its files go at the end."""
    with tempfile.TemporaryDirectory(prefix="scribe-", dir=folder) as home:
        ledger = Ledger(program, Path(home).resolve(), settings)
        try:
            ledger.add_index(trail.USER)
            ledger.add_index(trail.ADDRESS)
            yield ledger
        finally:
            ledger.node.stop()
