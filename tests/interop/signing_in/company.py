"""A node with issuers, and the provider that its staff and workloads use."""

import json
import urllib.parse
import urllib.request
from pathlib import Path

from rig import Binary, Node, Process, free_port

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


class Provider:
    """`work` has node_modules. Each start makes a new signing key."""

    def __init__(self, work, redirect):
        self.work, self.redirect, self.port = work, redirect, free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.start()

    def start(self):
        self.process = Process(["node", "provider.mjs", self.port, self.redirect], self.work, log="provider.log")
        self.process.wait_for("the provider listens", lambda: "the provider listens" in self.process.text())

    def set_life(self, seconds):
        urllib.request.urlopen(f"{self.url}/life/{seconds}").close()

    def workload_token(self):
        form = urllib.parse.urlencode({"grant_type": "client_credentials", "resource": "urn:ledger"}).encode()
        request = urllib.request.Request(f"{self.url}/token", form, {"Authorization": "Basic c2hvcDpzZWNyZXQ="})
        with urllib.request.urlopen(request) as response:
            return json.load(response)["access_token"]


class Company:
    def __init__(self, scribe, work, name, *settings):
        self.binary = Binary(Path(scribe))
        self.node = Node(Path(work, name), *settings).start(self.binary)
        self.directory = self.node.directory

    def operate(self, *arguments, stdin="", status=0):
        """Both outputs of a command of the node's operator."""
        done = self.binary.run(*arguments, cwd=self.directory, stdin=stdin, SCRIBE_SERVER="unix:scribe-keys")
        assert done.returncode == status, (arguments, done.returncode, done.stderr)
        return done.stdout + done.stderr

    def apply(self, text, status=0):
        (self.directory / "access.toml").write_text(text)
        return self.operate("access", "apply", "access.toml", status=status)

    def values(self, key):
        """All versions of a key, oldest first."""
        lines = self.operate("watch", key, "--until-now", "--output=json").splitlines()
        return [json.loads(line)["value"] for line in lines if line.startswith("{")]

    def get(self, path, token):
        return self.node.request("GET", path, headers={"Authorization": f"Bearer {token}"})
