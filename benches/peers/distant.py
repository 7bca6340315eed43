"""Clusters of three whose nodes reach each other only through relays that add a delay. Clients have no delay."""

import abc
import base64
import contextlib
import http.client
import itertools
import json
import secrets
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import tools
from rig import NO_RESPONSE, Binary, Failed, Process, free_port, launch_node, wait_for
from systems import output_of

MIB = 1 << 20
VALUE_LENGTH = 256


class Load(NamedTuple):
    rate: float
    median_ms: float


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


@contextlib.contextmanager
def exit_on_failure() -> Iterator[None]:
    """Ends the script with a message in place of a traceback."""
    try:
        yield
    except tools.Failure as failure:
        sys.exit(f"error: {failure}" + (f"\nhint: {failure.hint}" if failure.hint else ""))
    except (Failed, *NO_RESPONSE) as error:
        sys.exit(f"error: {error}")


def call(port: int, method: str, path: str, body: str | None = None, timeout: float = 60, **headers: str) -> Any:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)) as link:
        link.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = link.getresponse()
        if response.status >= 300:
            raise http.client.HTTPException(f"{method} {path}: {response.status} {response.read()[:300]!r}")
        return json.load(response)


class Relay(Process):
    """Others connect to `port`, and the server listens on `target`."""

    def __init__(self, program: Path, work: Path) -> None:
        self.port, self.target = free_port(), free_port()
        super().__init__([program, self.port, self.target], work, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.delay(0)

    def delay(self, round_trip_ms: int) -> None:
        assert self.stdin and self.stdout
        self.stdin.write(b"%d\n" % (round_trip_ms * 1_000))
        if not self.stdout.readline():
            raise Failed(f"the relay has ended: {self.text()}")

    def own_limits(self) -> tuple[float, float]:
        """Its round trip in milliseconds, and its MiB a second on one connection."""
        with (
            socket.create_server(("127.0.0.1", self.target)) as server,
            socket.create_connection(("127.0.0.1", self.port)) as near,
            server.accept()[0] as far,
        ):
            trips = [timed(lambda: (near.send(b"?"), far.send(far.recv(1)), near.recv(1))) for _ in range(9)]
            sent, buffer = 512, bytearray(MIB)
            threading.Thread(target=near.sendall, args=(bytes(sent * MIB),)).start()
            seconds = timed(lambda: [far.recv_into(buffer, MIB, socket.MSG_WAITALL) for _ in range(sent)])
        return statistics.median(trips) * 1_000, sent / seconds


class Cluster(abc.ABC):
    """Nodes are numbered from 0."""

    def __init__(self, relay_program: Path, work: Path) -> None:
        work.mkdir()
        self.work = work
        # The fourth place is for a node that joins.
        self.relays = [Relay(relay_program, work) for _ in range(4)]
        self.ports = [free_port() for _ in self.relays]
        self.nodes: list[Process] = []

    @abc.abstractmethod
    def launch(self, node: int) -> Process: ...

    @abc.abstractmethod
    def leads(self, node: int) -> bool: ...

    @abc.abstractmethod
    def put(self, node: int, timeout: float = 60) -> bool: ...

    @abc.abstractmethod
    def load_command(self, url: str, clients: int, length: int) -> list[str]: ...

    def start(self) -> None:
        self.nodes = [self.launch(node) for node in range(3)]
        self.wait_until_all_write()

    def wait_until_all_write(self) -> None:
        wait_for("each node takes a write", lambda: all(self.put(node, 2) for node in range(3)))

    def close(self) -> None:
        for process in [*self.nodes, *self.relays]:
            process.stop(signal.SIGKILL)
        shutil.rmtree(self.work)

    def delay(self, round_trip_ms: int) -> None:
        for relay in self.relays:
            relay.delay(round_trip_ms)

    def leader(self) -> int:
        return wait_for("a node leads", lambda: [node for node in range(3) if self.leads(node)])[0]

    def follower(self) -> int:
        return (self.leader() + 1) % 3

    def url(self, node: int) -> str:
        return f"http://127.0.0.1:{self.ports[node]}"

    def load(self, node: int, clients: int, seconds: int, length: int = VALUE_LENGTH) -> Load:
        """PUTs of new keys."""
        command = [*self.load_command(self.url(node), clients, length), "--operation=put", f"--seconds={seconds}"]
        found = json.loads(output_of([*command, "--warmup-seconds=1"]).splitlines()[-1])
        if found["errors"]:
            raise Failed(f"{found['errors']} writes failed, the first with: {found.get('first_error')}")
        return Load(found["per_second"], (found.get("p50_us") or found["latency_us"]["p50"]) / 1_000)

    def failover(self, fault: signal.Signals = signal.SIGKILL) -> float:
        """Seconds from this signal to the leader to the next write. A new attempt begins every 20 ms."""
        leader, written = self.leader(), threading.Event()

        def attempt(node: int) -> None:
            with contextlib.suppress(*NO_RESPONSE):
                self.put(node, 2)
                written.set()

        self.nodes[leader].send_signal(fault)
        began, others = time.perf_counter(), itertools.cycle({0, 1, 2} - {leader})
        while not written.wait(0.02):
            if time.perf_counter() > began + 60:
                raise Failed("no write within 60 s after the leader was killed")
            threading.Thread(target=attempt, args=(next(others),), daemon=True).start()
        seconds = time.perf_counter() - began
        self.nodes[leader].kill()
        self.nodes[leader].wait()
        self.nodes[leader] = self.launch(leader)
        self.wait_until_all_write()
        return seconds


class Etcd(Cluster):
    def __init__(self, program: str, generator: str, relay_program: Path, work: Path) -> None:
        super().__init__(relay_program, work)
        self.program, self.generator = program, generator

    def launch(self, node: int) -> Process:
        peers = [f"http://127.0.0.1:{relay.port}" for relay in self.relays[:3]]
        settings = {
            "name": f"n{node}",
            "listen-client-urls": self.url(node),
            "advertise-client-urls": self.url(node),
            "listen-peer-urls": f"http://127.0.0.1:{self.relays[node].target}",
            "initial-advertise-peer-urls": peers[node],
            "initial-cluster": ",".join(f"n{number}={url}" for number, url in enumerate(peers)),
            "log-level": "error",
        }
        return Process([self.program, *(f"--{name}={value}" for name, value in settings.items())], self.work)

    def leads(self, node: int) -> bool:
        status = call(self.ports[node], "POST", "/v3/maintenance/status", "{}")
        return bool(status.get("leader") == status["header"]["member_id"])

    def put(self, node: int, timeout: float = 60) -> bool:
        key = base64.b64encode(secrets.token_bytes(12)).decode()
        return "header" in call(self.ports[node], "POST", "/v3/kv/put", json.dumps({"key": key, "value": key}), timeout)

    def load_command(self, url: str, clients: int, length: int) -> list[str]:
        return [self.generator, f"--endpoints={url}", f"--clients={clients}", f"--value-length={length}"]


class Scribe(Cluster):
    def __init__(self, program: str, generator: str, relay_program: Path, work: Path) -> None:
        super().__init__(relay_program, work)
        self.program, self.generator = program, generator
        members = [f"--node={n + 1}=127.0.0.1:{self.relays[n].port},127.0.0.1:{self.ports[n]}" for n in range(3)]
        Binary(Path(program)).output("cluster", "init", "--out=nodes", *members, cwd=work)

    def launch(self, node: int, role: str = "--member") -> Process:
        home, relay = f"nodes/node-{node + 1}", self.relays[node]
        places = [f"--data-dir={home}/data", f"--key-dir={home}/keys", f"--http-addr=127.0.0.1:{self.ports[node]}"]
        raft = [f"--raft-addr=127.0.0.1:{relay.port}", f"--raft-listen=127.0.0.1:{relay.target}"]
        return launch_node(self.program, self.work, role, *places, *raft)

    def leads(self, node: int) -> bool:
        return bool(call(self.ports[node], "GET", "/v1/cluster/leader")["is_this_node"])

    def put(self, node: int, timeout: float = 60) -> bool:
        return "index" in call(self.ports[node], "PUT", f"/v1/keys/{secrets.token_hex(8)}", "v", timeout)

    def put_with_receipt(self, node: int) -> None:
        if "proof" not in call(self.ports[node], "PUT", f"/v1/keys/{secrets.token_hex(8)}", "v", Scribe_Prove="0"):
            raise Failed("a write came without its receipt")

    def load_command(self, url: str, clients: int, length: int) -> list[str]:
        keys = [f"--keys={1 << 32}", f"--path=/v1/keys/{{key}}-{secrets.token_hex(4)}"]
        sizes = [f"--connections={clients}", f"--value-bytes={length}"]
        return [self.generator, "bench", "--output=json", f"--server={url}", *keys, *sizes]

    def command(self, node: int, *words: str | Path, stdin: str = "") -> str:
        return Binary(Path(self.program)).output(*words, cwd=self.work, stdin=stdin, SCRIBE_SERVER=self.url(node))

    def join(self) -> float:
        """Seconds until a new node is ready. It is removed afterwards."""
        leader = self.ports[self.leader()]
        token = call(leader, "POST", "/v1/cluster/tokens", "{}", Content_Type="application/json")["token"]
        began = time.perf_counter()
        with self.launch(3, f"--join={token}") as new:
            ready = new.wait_for("the new node is ready", lambda: call(self.ports[3], "GET", "/health/ready"))
            seconds = time.perf_counter() - began
            wait_for("it is removed", lambda: call(leader, "DELETE", f"/v1/cluster/members/{ready['node_id']}"))
        shutil.rmtree(self.work / "nodes/node-4")
        return seconds
