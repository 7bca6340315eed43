"""Real servers and followers for the tests of `scribe postgres`. Each one ends with the `ExitStack` that it was given."""

import http.client
import itertools
import json
import os
import re
import shlex
import signal
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, TypeVar

from rig import Process, free_port, launch_node, wait_for, wait_until
from rig.postgres import Postgres

SCRIBE, WORK = os.environ["FOLLOW_SCRIBE"], Path(os.environ["FOLLOW_WORK"])
# No file of this machine's user may decide where a test connects.
os.environ |= {"HOME": str(WORK), "PGCLIENTENCODING": "UTF8"}
LOCK, NUMBERS = threading.Lock(), itertools.count(1)
T = TypeVar("T")
# A status and a body.
Reply = tuple[int, bytes]
# So that the servers are stopped, too.
signal.signal(signal.SIGTERM, signal.default_int_handler)


def wait(what: str, condition: Callable[[], T | None], seconds: float = 120) -> T:
    return wait_until(what, condition, seconds)


def directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=WORK)))


def run(*command: object, code: int | None = 0, **options: Any) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, **options)
    assert code in (None, done.returncode), f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


class Ledger:
    """One node, or a cluster. Clients ask the first node."""

    def __init__(self, stack: ExitStack, nodes: int = 1, settings: tuple[str, ...] = ()) -> None:
        self.home, self.token, self.settings = directory(stack), "", settings
        self.ports = {node: (free_port(), free_port()) for node in range(1, nodes + 1)}
        self.url = f"http://127.0.0.1:{self.ports[1][1]}"
        self.processes: dict[int, Process] = {}
        if nodes > 1:
            members = [f"--node={node}=127.0.0.1:{raft},127.0.0.1:{http}" for node, (raft, http) in self.ports.items()]
            run(SCRIBE, "cluster", "init", "--out=cluster", *members, cwd=self.home)
        for node in self.ports:
            self.start(node)
            stack.callback(self.kill, node)
        self.wait()

    def start(self, node: int = 1) -> None:
        raft, http = self.ports[node]
        flags = [f"--raft-addr=127.0.0.1:{raft}", f"--http-addr=127.0.0.1:{http}", f"--data-dir={node}"]
        flags += ["--member", f"--key-dir=cluster/node-{node}/keys"] if len(self.ports) > 1 else []
        self.processes[node] = launch_node(SCRIBE, self.home, *flags, *self.settings)

    def wait(self) -> None:
        urls = [f"http://127.0.0.1:{http}/health/ready" for _, http in self.ports.values()]
        wait_for("the ledger is ready", lambda: [urllib.request.urlopen(url, timeout=60).read() for url in urls], 120)

    def kill(self, node: int = 1) -> None:
        self.processes[node].stop(signal.SIGKILL)

    def kill_leader(self) -> None:
        leader = self.ask("/v1/cluster/leader")["node_id"]
        self.kill(leader)
        self.start(leader)
        self.wait()

    def admit(self, name: str, *rights: str) -> str:
        return run(SCRIBE, "access", "add", name, *rights, cwd=self.home).stdout.strip()

    def ask(self, path: str, body: Any = None, method: str | None = None) -> Any:
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {self.token}"} if self.token else {})
        request = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), headers, method=method)
        for attempt in itertools.count():
            try:
                with urllib.request.urlopen(request, timeout=60) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                if error.code == 404:
                    return None
                if error.code != 503 or attempt > 100:
                    raise
                time.sleep(0.1)

    def get(self, key: str) -> Any:
        return self.ask("/v1/keys/" + urllib.parse.quote(key, safe=""))

    def proxy(self, stack: ExitStack, handle: Callable[[str, Callable[[], Reply]], Reply]) -> str:
        """The URL of a proxy. `handle` gets a request's first line, and a function that asks the node."""
        address = self.url.removeprefix("http://")

        class Proxy(BaseHTTPRequestHandler):
            def relay(self) -> None:
                sent, headers = self.rfile.read(int(self.headers["Content-Length"] or 0)), dict[str, str]()

                def ask() -> Reply:
                    with closing(http.client.HTTPConnection(address)) as node:
                        node.request(self.command, self.path, sent, dict(self.headers))
                        response = node.getresponse()
                        headers.update((name.lower(), value) for name, value in response.getheaders())
                        return response.status, response.read()

                status, body = handle(urllib.parse.unquote(self.requestline), ask)
                if body and "content-length" in headers:
                    headers["content-length"] = str(len(body))
                self.send_response_only(status)
                for name, value in (headers or {"content-type": "application/problem+json"}).items():
                    if name not in ("connection", "transfer-encoding"):
                        self.send_header(name, value)
                # The client may have been killed.
                with suppress(ConnectionError):
                    self.end_headers()
                    self.wfile.write(body)

            do_GET = do_HEAD = do_POST = do_PUT = relay

        proxy = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
        threading.Thread(target=proxy.serve_forever).start()
        stack.callback(proxy.shutdown)
        return f"http://127.0.0.1:{proxy.server_port}"

    def size(self) -> int:
        return int(self.ask("/v1/ledger")["tree_size"])

    def entries(self, prefix: str, first: int | None = 0) -> Iterator[Any]:
        while first is not None:
            page = self.ask(f"/v1/entries?from={first}&limit=1000")
            yield from (entry for entry in page["entries"] if entry.get("key", "").startswith(prefix))
            first = page["next"]


class Shop:
    """A database of its own, and its follower."""

    def __init__(self, stack: ExitStack, postgres: Postgres, ledger: Ledger, database: str = "") -> None:
        self.postgres, self.ledger, self.name = postgres, ledger, f"shop{next(NUMBERS)}"
        self.database, self.log, self.first = database or self.name, directory(stack) / "log", ledger.size()
        self.dsn = postgres.dsn(self.database, "follower")
        self.variables = {"SCRIBE_SERVER": ledger.url}
        self.process: subprocess.Popen[bytes] | None = None
        self.log.touch()
        if not database:
            postgres.sql(f"CREATE DATABASE {self.database}")
        stack.callback(self.kill)

    def sql(self, text: str) -> str:
        return self.postgres.sql(text, self.database)

    def scribe(self, verb: str, *arguments: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        command = [SCRIBE, "postgres", verb, self.dsn, "--name", self.name, *arguments]
        return run(*command, code=code, env=os.environ | self.variables)

    def refusal(self, verb: str, *arguments: str, code: int = 1) -> str:
        return self.scribe(verb, *arguments, code=code).stderr

    def setup(self, *tables: str, flags: tuple[str, ...] = ()) -> str:
        """Runs the SQL, and returns the warnings."""
        done = self.scribe("setup", *(f"--table={table}" for table in tables), *flags)
        # Two sessions cannot alter one role at once.
        with LOCK:
            wait("setup gets its locks", lambda: self.is_applied(done.stdout))
        return done.stderr

    def setup_with_text_keys(self, flags: tuple[str, ...]) -> str:
        """Also follows the tables that `--schema` refuses, as its hint says."""
        _, _, named = self.scribe("setup", *flags, code=None).stderr.partition("follow the others: ")
        return self.setup(flags=(*flags, *shlex.split(named)))

    def is_applied(self, script: str) -> bool:
        done = run("psql", "-Xq", self.postgres.dsn(self.database), input=script, code=None)
        assert done.returncode == 0 or "lock timeout" in done.stderr, script + done.stderr
        return done.returncode == 0

    def start(self, *arguments: str) -> None:
        command = [SCRIBE, "postgres", "follow", self.dsn, "--name", self.name, "--metrics-addr=127.0.0.1:0", *arguments]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stderr=log, env=os.environ | self.variables)

    def follow(self, *arguments: str, seconds: float = 120) -> None:
        """Starts a follower, and waits until it has copied all tables."""
        starts = self.log.read_text().count("following ")
        self.start(*arguments)
        self.until("it follows", lambda: self.log.read_text().count("following ") > starts)
        self.until("all tables are copied", self.is_copied, seconds)

    def is_copied(self) -> bool:
        tables = (self.ledger.get(f"{self.name}/schema") or {"tables": []})["tables"]
        published = [table for table in tables if table["catalog"]["stamp"]]
        return bool(published) and all(table["is_copied"] for table in published)

    def until(self, what: str, condition: Callable[[], T | None], seconds: float = 120) -> T:
        def check() -> T | None:
            assert self.process and self.process.poll() is None, f"the follower has ended:\n{self.log.read_text()}"
            return condition()

        return wait(what, check, seconds)

    def ended(self) -> tuple[int, str]:
        assert self.process
        return self.process.wait(120), self.log.read_text()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def release(self) -> None:
        """Kills the follower, and waits until the server has noticed."""
        self.kill()
        active = f"SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'scribe_{self.name}' AND active"
        wait("the slot is free", lambda: self.sql(active) == "0")

    def position(self) -> Any:
        return self.ledger.get(f"{self.name}/position")

    def metric(self, name: str) -> float:
        with urllib.request.urlopen(re.findall(r"metrics at (\S+)", self.log.read_text())[-1], timeout=60) as response:
            return float(re.findall(rf"(?m)^scribe_postgres_{name}\S* (\S+)", response.read().decode())[0])

    def peak_mib(self) -> float:
        assert self.process
        return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) / 1024

    def compare(self, *arguments: str) -> list[str]:
        """The lines about differences and findings, without the follower's name."""
        done = self.scribe("compare", *arguments, code=None)
        lines = [line.replace(f"{self.name}/", "") for line in done.stdout.splitlines() if " as of " not in line]
        assert done.returncode == (3 if lines else 0) and " as of " in done.stdout, done.stderr + self.log.read_text()
        return lines

    def same(self) -> None:
        lines = self.compare()
        assert not lines, lines

    def row(self, key: str) -> Any:
        return self.ledger.get(f"{self.name}/{key}")

    def entries(self, prefix: str = "") -> list[Any]:
        return list(self.ledger.entries(f"{self.name}/{prefix}", self.first))

    def history(self, key: str, column: str) -> list[str]:
        """Such as `update 20`, oldest first."""
        versions = [entry for entry in self.entries(key) if entry["key"] == f"{self.name}/{key}"]
        return [
            f"{entry['metadata']['source-operation']} {json.loads(entry['value']).get(column)}" if "value" in entry else "gone"
            for entry in versions
        ]
