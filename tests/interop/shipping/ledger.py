"""A closed ledger of three nodes with TLS on loopback, and the faults that it can have."""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from rig import NO_RESPONSE, Process, free_address, launch_node, wait_for

NODES = (1, 2, 3)
MIB = 1 << 20
RESERVE = 256 * MIB


def until(what: str, holds: Callable[[], object]) -> None:
    """Waits for a condition. A server that does not answer yet counts as "no"."""
    wait_for(what, holds, 180, (*NO_RESPONSE, subprocess.CalledProcessError), pause_s=0.1)


def kill_group(process: Process) -> None:
    """A sender's `scribe append` would outlive it, and retry for a year."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


class Ledger:
    def __init__(self, scribe: str, work: Path, stack: ExitStack, has_small_disk: bool = True) -> None:
        self.scribe, self.work, self.stack = scribe, work, stack
        self.ca, self.certificate, self.key = work / "ca.pem", work / "node.pem", work / "node.key"
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365"
        self.run(*f"{new} -subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign".split())
        leaf = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        self.run(*f"{new} -subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key {leaf}".split())
        self.tls = ssl.create_default_context(cafile=self.ca)
        self.disk = work / "disk"
        self.disk.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=512m", "tmpfs", str(self.disk)]
        self.is_mounted = has_small_disk and os.geteuid() == 0 and subprocess.run(mount, check=False).returncode == 0
        self.addresses = {node: (free_address(), free_address()) for node in NODES}
        members = [f"--node={node}={raft},{http}" for node, (raft, http) in self.addresses.items()]
        self.run(scribe, "cluster", "init", "--out", "cluster", *members)
        self.nodes = {node: self.start_node(node) for node in NODES}
        self.all_ready()
        self.token = self.access("add", "judge", "--read-all", "--status")
        self.entries: list[dict[str, Any]] = []

    def run(self, *command: str | Path) -> str:
        return subprocess.run(command, cwd=self.work, check=True, capture_output=True, text=True).stdout

    def start(self, name: str, *command: str | Path) -> Process:
        """Starts a program that ends with the test, and writes to NAME.log."""
        process = Process(command, self.work, f"{name}.log", end=signal.SIGKILL, stdin=subprocess.PIPE, start_new_session=True)
        self.stack.enter_context(process)
        self.stack.callback(kill_group, process)
        return process

    def start_node(self, node: int, reserve: int = RESERVE) -> Process:
        raft, http = self.addresses[node]
        data = (self.disk if node == 1 else self.work) / f"data-{node}"
        places = [f"--data-dir={data}", f"--key-dir=cluster/node-{node}/keys", f"--raft-addr={raft}", f"--http-addr={http}"]
        tls = [f"--http-tls-cert={self.certificate}", f"--http-tls-key={self.key}"]
        flags = [*places, *tls, f"--disk-reserve={reserve}"]
        return self.stack.enter_context(launch_node(self.scribe, self.work, *flags, log=f"node-{node}.log", end=signal.SIGKILL))

    def url(self, node: int) -> str:
        return f"https://{self.addresses[node][1]}"

    def get(self, node: int, target: str) -> Any:
        headers = {} if target.startswith("/health/") else {"Authorization": f"Bearer {self.token}"}
        request = urllib.request.Request(self.url(node) + target, headers=headers)
        with urllib.request.urlopen(request, timeout=15, context=self.tls) as response:
            return json.load(response)

    def all_ready(self) -> None:
        until("all nodes are ready", lambda: all(self.get(node, "/health/ready") for node in NODES))

    def access(self, *arguments: str) -> str:
        """Runs `scribe access`, and returns the token that it printed, if any."""
        printed = self.run(self.scribe, "access", *arguments, "--key-dir", "cluster/node-3/keys")
        return "".join(re.findall(r"scribe_\w+", printed)[:1])

    def events(self, key: str) -> list[Any]:
        """The events of a stream, oldest first. Node 3 is never killed."""
        while page := self.get(3, f"/v1/entries?limit=1000&from={len(self.entries)}")["entries"]:
            self.entries += page
        return [json.loads(entry["value"]) for entry in self.entries if entry.get("key") == key]

    def leader(self) -> object:
        return self.get(3, "/v1/cluster/leader")["node_id"]

    def make_leader(self, node: int) -> None:
        def leads() -> bool:
            if self.leader() != node:
                socket_file = "unix:cluster/node-3/keys/operator.sock"
                self.run(self.scribe, "cluster", "transfer", str(node), "--server", socket_file)
            return self.leader() == node

        until(f"node {node} leads", leads)

    def restart(self, node: int, reserve: int = RESERVE) -> None:
        """`kill -9`. The node starts again when another one leads."""
        self.nodes[node].stop()
        until("another node leads", lambda: self.leader() not in (node, None))
        self.nodes[node] = self.start_node(node, reserve)
        self.all_ready()

    def set_disk(self, is_full: bool) -> None:
        """Makes the disk of node 1 full while it leads, or gives it room again."""
        filler = self.disk / "filler"
        # A full leader would step down if both others had room.
        self.restart(2, 1 << 60 if is_full else RESERVE)
        if not self.is_mounted:
            self.restart(1, 1 << 60 if is_full else RESERVE)
        elif is_full:
            with filler.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(self.disk).free - RESERVE + 32 * MIB)
        else:
            filler.unlink()
        self.make_leader(1)
