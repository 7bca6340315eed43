"""Real nodes of any version, on loopback.

`Serving` and `LocalCluster` choose their own ports. `Node` keeps its ports from one start to the next.
"""

import contextlib
import http.client
import json
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from .processes import TIMEOUT_S, Failed, Process, environment, free_address, wait_for


def launch_node(
    program: str | Path, directory: str | Path, *settings: str, wrapper: Sequence[str] = (), **options: Any
) -> Process:
    """Does not wait: a member is ready only when others run. The options are those of `Process`."""
    return Process([*wrapper, program, "serve", *settings], directory, **options)


class Serving(Process):
    """A node that has said that it is ready."""

    def __init__(
        self, program: str | Path, home: str | Path, *settings: str, port: int = 0, seconds: float = TIMEOUT_S, **options: Any
    ) -> None:
        Path(home).mkdir(exist_ok=True)
        super().__init__([program, "serve", f"--http-addr=127.0.0.1:{port}", *settings], home, **options)
        banner = re.compile(r"URL +(\w+://(\S+:(\d+)))\s.*?public key +(\S+)\s", re.S)
        # Benchmarks time the start, so the pause is short.
        found = self.wait_for("the node is ready", lambda: banner.search(self.text()), seconds, pause_s=0.002)
        self.url, self.address, self.port, self.vkey = found[1], found[2], int(found[3]), found[4]


class LocalCluster(Process):
    """Three nodes that are ready, with their data in `home`/cluster."""

    def __init__(self, program: str | Path, home: Path, *flags: str, **options: Any) -> None:
        super().__init__([program, "cluster", "up", "--nodes=3", "--any-port", "--data-dir=cluster", *flags], home, **options)
        self.wait_for("the cluster is ready", lambda: "cluster is ready" in self.text())
        nodes = re.findall(r"node \d +http (\S+) .* pid (\d+)", self.text())
        self.urls, self.pids = [str(url) for url, _ in nodes], [int(pid) for _, pid in nodes]
        self.vkey: str = re.findall(r"public key +(\S+)", self.text())[0]


@dataclass(frozen=True)
class Scribe:
    """The program in one directory, with settings as variables."""

    program: str | Path
    work: Path
    settings: Mapping[str, str]

    def run(self, *arguments: str, status: int = 0) -> str:
        """Both outputs of a command, which may take any time."""
        command = [self.program, *arguments]
        done = subprocess.run(command, cwd=self.work, env=environment(self.settings), capture_output=True, text=True)
        if done.returncode != status:
            raise Failed(f"{command} exits with {done.returncode}, not {status}:\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def serve(self, *flags: str, log: str | Path = "serve.log", **options: Any) -> Serving:
        return Serving(self.program, self.work, "--raft-addr=127.0.0.1:0", *flags, log=log, variables=self.settings, **options)


@dataclass(frozen=True)
class Binary:
    path: Path

    def run(self, *arguments: str | Path, cwd: Path, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.path, *arguments],
            cwd=cwd,
            env=environment(variables),
            input=stdin,
            capture_output=True,
            errors="backslashreplace",
            timeout=2 * TIMEOUT_S,
        )

    def output(self, *arguments: str | Path, cwd: Path, **variables: str) -> str:
        done = self.run(*arguments, cwd=cwd, **variables)
        if done.returncode != 0:
            raise Failed(f"`{self.path} {' '.join(map(str, arguments))}` exits with {done.returncode}: {done.stderr[-600:]}")
        return done.stdout


@dataclass(frozen=True)
class Response:
    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class Server:
    """A directory and an address. The binary may change from one start to the next."""

    def __init__(self, directory: Path, *arguments: str) -> None:
        directory.mkdir(exist_ok=True)
        self.directory, self.address = directory, free_address()
        self.url = f"http://{self.address}"
        self.arguments = [*arguments, "--http-addr", self.address]
        self.headers: dict[str, str] = {}

    def launch(self, binary: Binary) -> None:
        self.binary = binary
        self.process = Process([binary.path, *self.arguments], self.directory)

    def wait_until_ready(self, path: str = "/health/ready") -> None:
        self.process.wait_for(f"{self.directory.name} is ready", lambda: self.request("GET", path).status == 200)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.process.stop(how)

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    @contextlib.contextmanager
    def open(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Iterator[http.client.HTTPResponse]:
        """A body that is neither text nor bytes is sent as JSON."""
        fields = {**self.headers, **(headers or {})}
        if not isinstance(body, str | bytes | None):
            body, fields = json.dumps(body), {"Content-Type": "application/json", **fields}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)) as connection:
            connection.request(method, path, body, fields)
            yield connection.getresponse()

    def request(self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Response:
        with self.open(method, path, body, headers) as response:
            return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())

    def require(self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Response:
        """Repeats the request while the node says "try again"."""

        def settled() -> Response | None:
            response = self.request(method, path, body, headers)
            return None if response.status in (503, 504) else response

        response = wait_for(f"{self.directory.name} answers {method} {path}", settled)
        if response.status >= 300:
            raise Failed(f"{self.directory.name}: {method} {path}: {response.status} {response.body[:300]!r}")
        return response


class Node(Server):
    def __init__(self, directory: Path, *settings: str) -> None:
        self.raft_address = free_address()
        super().__init__(directory, "serve", "--raft-addr", self.raft_address, *settings)

    def start(self, binary: Binary) -> Self:
        self.launch(binary)
        self.wait_until_ready()
        return self

    def ask(self, binary: Binary, *arguments: str) -> str:
        """What a command prints that asks this node."""
        return binary.output(*arguments, cwd=self.directory, SCRIBE_SERVER=self.url)

    def publish(self) -> bytes:
        """A checkpoint that covers all entries so far."""
        self.require("PUT", "/v1/keys/published?wait=published", str(time.time_ns()))
        return self.require("GET", "/checkpoint").body


def make_leader(nodes: list[Node], leader: Node) -> None:
    number = nodes.index(leader) + 1

    def leads() -> bool:
        if all(node.request("GET", "/v1/cluster/leader").json().get("node_id") == number for node in nodes):
            return True
        leader.request("POST", "/v1/cluster/leader", {"node_id": number})
        return False

    wait_for(f"node {number} leads", leads)


def start_cluster(binary: Binary, work: Path) -> list[Node]:
    nodes = [Node(work / f"node-{number}", "--member") for number in (1, 2, 3)]
    members = [f"--node={number}={node.raft_address},{node.address}" for number, node in enumerate(nodes, 1)]
    binary.output("cluster", "init", "--out", "seeds", *members, cwd=work)
    for node in nodes:
        shutil.move(work / "seeds" / node.directory.name / "keys", node.directory / "scribe-keys")
        node.launch(binary)
    for node in nodes:
        node.wait_until_ready()
    return nodes
