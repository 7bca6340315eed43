"""The systems under test: how each is started, asked who leads, put under load, and stopped."""

import contextlib
import glob
import http.client
import json
import os
import pwd
import re
import secrets
import signal
import socket
import subprocess
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import entries
from tools import Failure, tied

READY_SECONDS = 60
# A node may finish its requests, hand over its leadership and seal; then it is killed.
STOP_SECONDS = 20


def free_ports(count):
    """Ports that are free now: all held at once, so that none is given twice."""
    with contextlib.ExitStack() as held:
        sockets = [held.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [one.getsockname()[1] for one in sockets]


def ask(method, url, body=None):
    """The JSON that a server answers, or None. Not urllib, which would ask a proxy."""
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=2)
    try:
        connection.request(method, urlsplit(url).path, body)
        answer = connection.getresponse()
        text = answer.read()
        return json.loads(text or b"{}") if answer.status == 200 else None
    except (OSError, ValueError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def wait_for(what, servers, condition):
    deadline = time.monotonic() + READY_SECONDS
    while time.monotonic() < deadline:
        found = condition()
        if found:
            return found
        if any(server.poll() is not None for server in servers):
            raise Failure(f"a server stopped while waiting: {what}")
        time.sleep(0.1)
    raise Failure(f"not within {READY_SECONDS} s: {what}")


def clean_environment() -> dict[str, str]:
    """Settings of the caller's shell must not reach what is measured, and no proxy may stand in between."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("SCRIBE_", "ETCD_", "PG"))}
    return {**kept, "no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1"}


def output_of(command: list[str], **options: Any) -> str:
    """Runs a client to its end."""
    options = {"stdin": subprocess.DEVNULL, "env": clean_environment(), **options}
    result = subprocess.run(tied("KILL") + command, capture_output=True, text=True, **options)
    if result.returncode != 0:
        raise Failure(f"`{os.path.basename(command[0])}` exited with {result.returncode}: {result.stderr.strip()[-2000:]}")
    return result.stdout


def first_words(binary):
    """What it says its version is."""
    return subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout.strip()


class System:
    """Something under test: its processes, each with its descendants in a session of its own, and its directory.

    Those below also say how to `start` it, who is the `leader`, and with which `command` to put it under load.
    """

    stop_signal = signal.SIGTERM

    def __init__(self, name, directory, nodes):
        self.name, self.directory, self.nodes = name, directory, nodes
        self.processes = []
        os.mkdir(directory)

    def spawn(self, command: list[str], **options: Any) -> None:
        """Starts a server that cannot outlive this script, not even if that is killed."""
        with open(self.log, "ab") as log:
            process = subprocess.Popen(
                tied("TERM") + command,
                cwd=self.directory,
                env=clean_environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                **options,
            )
        self.processes.append(process)

    @property
    def log(self):
        return f"{self.directory}/log"

    def said(self) -> str:
        with open(self.log, encoding="utf-8", errors="replace") as file:
            return file.read()

    def cpu_seconds(self):
        """Of all its processes, also ended ones; a session's number is that of the process that leads it."""
        sessions = {process.pid for process in self.processes}
        ticks = 0
        for path in glob.glob("/proc/[0-9]*/stat"):
            try:
                with open(path, encoding="utf-8", errors="replace") as file:
                    fields = file.read().rpartition(")")[2].split()
            except OSError:
                continue
            # Each child of PostgreSQL makes a session of its own.
            if int(fields[3]) in sessions or int(fields[1]) in sessions:
                ticks += sum(int(field) for field in fields[11:15])
        return ticks / os.sysconf("SC_CLK_TCK")

    def rest(self, limit: float, step: float = 0.2) -> bool:
        """Waits until it uses at most a tenth of a core, for `limit` seconds at most. Returns whether it does."""
        deadline = time.monotonic() + limit
        while time.monotonic() < deadline:
            before = self.cpu_seconds()
            time.sleep(step)
            if self.cpu_seconds() - before < 0.11 * step:
                return True
        return False

    def stop(self) -> None:
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, self.stop_signal)
        deadline = time.monotonic() + STOP_SECONDS
        for process in self.processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(max(0.1, deadline - time.monotonic()))
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


class Etcd(System):
    def __init__(self, binary, load, directory, nodes):
        version = re.search(r"Version: (\S+)", first_words(binary)).group(1)
        super().__init__(f"etcd {version}", directory, nodes)
        self.binary, self.load_program = binary, load
        ports = free_ports(2 * nodes)
        self.urls = [f"http://127.0.0.1:{port}" for port in ports[:nodes]]
        self.peers = [f"http://127.0.0.1:{port}" for port in ports[nodes:]]

    def start(self):
        members = ",".join(f"n{number}={url}" for number, url in enumerate(self.peers))
        for number, (url, peer) in enumerate(zip(self.urls, self.peers)):
            # Defaults but for addresses and noise. The quota is above what an hour puts.
            self.spawn(
                [self.binary, "--name", f"n{number}", "--data-dir", f"{self.directory}/n{number}"]
                + ["--listen-client-urls", url, "--advertise-client-urls", url]
                + ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
                + ["--initial-cluster", members, "--initial-cluster-state", "new"]
                + ["--quota-backend-bytes", str(16 << 30), "--log-level", "error"]
            )
        wait_for("etcd has a leader", self.processes, self.leader)

    def leader(self):
        for url in self.urls:
            status = ask("POST", f"{url}/v3/maintenance/status", "{}")
            if status and status.get("leader") == status["header"]["member_id"]:
                return url
        return None

    def fill(self, count: int, length: int) -> None:
        target = self.leader() or self.urls[0]
        output_of([self.load_program, "--endpoints", target, "--upload", str(count), "--value-length", str(length)])

    def command(self, operation, clients, seconds, warmup, length, fill):
        target = self.leader() or self.urls[0]
        return (
            [self.load_program, "--endpoints", target, "--operation", operation, "--clients", str(clients)]
            + ["--seconds", str(seconds), "--warmup-seconds", str(warmup), "--value-length", str(length)]
            + ([] if fill else ["--no-fill"])
        )


class Scribe(System):
    def __init__(self, binary: str, directory: str, nodes: int, generator: str | None = None) -> None:
        # Asked before anything is started.
        if nodes > 1 and subprocess.run([binary, "cluster", "up", "--help"], capture_output=True).returncode != 0:
            raise Failure("this scribe has no `cluster up`", "compare one node each with --scribe single", 1)
        super().__init__(first_words(binary), directory, nodes)
        self.binary, self.urls, self.runs = binary, [], 0
        # Another release gets its load from today's build, so that only the server differs.
        self.generator = generator or binary

    def start(self):
        if self.nodes == 1:
            raft, data = free_ports(1)[0], self.directory
            self.spawn(
                [self.binary, "serve", "--data-dir", f"{data}/data", "--key-dir", f"{data}/keys", "--log", "warn"]
                + ["--http-addr", "127.0.0.1:0", "--raft-addr", f"127.0.0.1:{raft}"]
            )
        else:
            up = [self.binary, "cluster", "up", "--any-port", "--nodes", str(self.nodes)]
            self.spawn([*up, "--data-dir", f"{self.directory}/data"])
        self.urls = wait_for("scribe is ready", self.processes, self.announced)
        wait_for("scribe takes requests", self.processes, self.all_ready)

    def announced(self):
        """The nodes' URLs, once it says that it is ready. Nothing else here knows what scribe prints when it starts.

        One node says `scribe … is ready` and one URL. `cluster up` prints a line with id and URL for each node, then
        `cluster is ready`.
        """
        text = self.said()
        if not re.search(r"cluster is ready" if self.nodes > 1 else r"is ready", text):
            return None
        # The same URL may stand in an example below; each counts once, in the order of the nodes.
        urls = list(dict.fromkeys(re.findall(r"http://127\.0\.0\.1:\d+", text)))
        return urls[: self.nodes] if len(urls) >= self.nodes else None

    def all_ready(self):
        return all(ask("GET", f"{url}/health/ready") is not None for url in self.urls)

    def leader(self):
        """The URL of the node that leads: asked of `/v1/cluster`, whose ids count from 1 in the order of the URLs."""
        if self.nodes == 1:
            return self.urls[0]
        for url in self.urls:
            leader = (ask("GET", f"{url}/v1/cluster") or {}).get("leader")
            if isinstance(leader, int) and 1 <= leader <= len(self.urls):
                return self.urls[leader - 1]
        raise Failure("scribe does not say which node leads")

    def vkey(self) -> str:
        return wait_for("scribe has a key", self.processes, lambda: ask("GET", f"{self.urls[0]}/v1/ledger"))["verifier_keys"][0]

    def fill(self, count: int, length: int) -> None:
        entries.upload(self.leader(), count, length)

    def command(self, operation: str, clients: int, seconds: int, warmup: int, length: int, fill: bool) -> list[str]:
        verb, _, consistency = operation.partition("-")
        path, keys = "/v1/keys/{key}", 10_000
        if consistency == "serial":
            path += "?consistency=stale"
        if verb == "put":
            # No key twice, as with etcdload: `bench` draws the same random keys in every run, out of at most 2^32, so
            # each run has an ending of its own.
            self.runs += 1
            path, keys = f"{path}-{self.runs:05}", 1 << 32
        return (
            [self.generator, "bench", "--output", "json", "--server", self.leader(), "--operation", verb]
            + ["--connections", str(clients), "--seconds", str(seconds), "--warmup-seconds", str(warmup)]
            + ["--value-bytes", str(length), "--keys", str(keys), "--path", path]
            + ([] if fill else ["--no-fill"])
        )


class Postgres(System):
    """One table with one index, the least that can be asked by key."""

    # Without a last checkpoint: the data is thrown away.
    stop_signal = signal.SIGQUIT
    SETTINGS = (
        "listen_addresses=127.0.0.1",
        "unix_socket_directories=",
        "max_connections=300",
        "fsync=on",
        "synchronous_commit=on",
        # No checkpoint and no vacuum: they would run while another system is measured.
        "autovacuum=off",
        "checkpoint_timeout=1d",
        "max_wal_size=16GB",
    )

    def __init__(self, programs: str, directory: str) -> None:
        version = re.search(r"\d+\.\d+", first_words(f"{programs}/postgres")).group(0)
        super().__init__(f"PostgreSQL {version}", directory, 1)
        self.programs, self.port = programs, free_ports(1)[0]
        self.address = f"host=127.0.0.1 port={self.port} user=bench dbname=postgres passfile='{directory}/passfile'"

    def start(self) -> None:
        password, owner = secrets.token_hex(16), {}
        for name, text in (("password", password), ("passfile", f"*:*:*:*:{password}")):
            Path(self.directory, name).touch(0o600)
            Path(self.directory, name).write_text(text)
        if os.getuid() == 0:
            # PostgreSQL refuses to run as root.
            nobody = pwd.getpwnam("nobody")
            owner = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            os.chmod(os.path.dirname(self.directory), 0o711)
            for path in (self.directory, f"{self.directory}/password"):
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
            if subprocess.run(["test", "-w", self.directory], **owner).returncode != 0:
                raise Failure(f"the user nobody cannot reach `{self.directory}`", "name another place with --data-dir", 1)
        # With md5, since SCRAM would make 256 connections take seconds.
        initdb = [f"{self.programs}/initdb", "--no-sync", "--locale=C", "--encoding=UTF8", "--auth=md5", "--pwfile=password"]
        output_of([*initdb, "--username=bench", "data"], cwd=self.directory, **owner)
        settings = [f"--{setting}" for setting in self.SETTINGS]
        self.spawn([f"{self.programs}/postgres", "-D", "data", "-p", str(self.port), *settings], **owner)
        ready = [f"{self.programs}/pg_isready", "--quiet", "--dbname", self.address]
        wait_for("PostgreSQL is ready", self.processes, lambda: subprocess.run(ready).returncode == 0)
        output_of(self.psql("create table entries (key text primary key, value text not null)"))

    def psql(self, statement: str) -> list[str]:
        return [f"{self.programs}/psql", "--no-psqlrc", "--quiet", "--dbname", self.address, "--command", statement]

    def fill(self, count: int, length: int) -> None:
        # An index is made much faster afterwards. It then has the free room that random inserts leave.
        output_of(self.psql("alter table entries drop constraint entries_pkey"))
        command = tied("KILL") + self.psql("copy entries from stdin")
        with subprocess.Popen(command, stdin=subprocess.PIPE, env=clean_environment()) as copy:
            copy.stdin.writelines(entries.batches(entries.TABS, count, length))
        if copy.returncode != 0:
            raise Failure("PostgreSQL cannot be filled")
        output_of(self.psql("alter table entries add primary key (key) with (fillfactor = 70)"))
        output_of(self.psql("checkpoint"))

    def pgbench(self, clients: int, seconds: int, length: int) -> list[str]:
        """Inserts new keys, and prints the rate of each second on stderr."""
        script = Path(self.directory, "insert.sql")
        script.write_text(
            "\\set number random(1000000000, 9999999999)\n\\set ending random(10000, 99999)\n"
            "insert into entries values ('bench-' || :number || '-' || :ending, :value);\n"
        )
        return (
            [f"{self.programs}/pgbench", "--no-vacuum", "--protocol=prepared", "--progress=1", f"--file={script}"]
            + [f"--client={clients}", f"--jobs={min(clients, os.cpu_count() or 1)}", f"--time={seconds}"]
            + [f"--define=value=v{secrets.token_urlsafe(length)[: length - 1]}", self.address]
        )
