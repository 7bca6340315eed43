"""A node with issuers, and the provider that its staff and workloads use."""

import json
import urllib.parse
import urllib.request
from pathlib import Path

from rig import Binary, Node, Process, Response, free_port

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


class Provider:
    """`work` has node_modules. Each start makes a new signing key."""

    def __init__(self, work: Path, redirect: str) -> None:
        self.work, self.redirect, self.port = work, redirect, free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.start()

    def start(self) -> None:
        self.process = Process(["node", "provider.mjs", self.port, self.redirect], self.work, log="provider.log")
        self.process.wait_for("the provider listens", lambda: "the provider listens" in self.process.text())

    def set_life(self, seconds: int) -> None:
        urllib.request.urlopen(f"{self.url}/life/{seconds}").close()

    def workload_token(self) -> str:
        form = urllib.parse.urlencode({"grant_type": "client_credentials", "resource": "urn:ledger"}).encode()
        request = urllib.request.Request(f"{self.url}/token", form, {"Authorization": "Basic c2hvcDpzZWNyZXQ="})
        with urllib.request.urlopen(request) as response:
            return str(json.load(response)["access_token"])


class Company:
    def __init__(self, scribe: str, work: Path, name: str, *settings: str) -> None:
        self.binary = Binary(Path(scribe))
        self.node = Node(Path(work, name), *settings).start(self.binary)
        self.directory = self.node.directory

    def operate(self, *arguments: str, stdin: str = "", status: int = 0) -> str:
        """Both outputs of a command of the node's operator."""
        done = self.binary.run(*arguments, cwd=self.directory, stdin=stdin, SCRIBE_SERVER="unix:scribe-keys")
        assert done.returncode == status, (arguments, done.returncode, done.stderr)
        return done.stdout + done.stderr

    def apply(self, text: str, status: int = 0) -> str:
        (self.directory / "access.toml").write_text(text)
        return self.operate("access", "apply", "access.toml", status=status)

    def values(self, key: str) -> list[str]:
        """All versions of a key, oldest first."""
        lines = self.operate("watch", key, "--until-now", "--output=json").splitlines()
        return [json.loads(line)["value"] for line in lines if line.startswith("{")]

    def get(self, path: str, token: str) -> Response:
        return self.node.request("GET", path, headers={"Authorization": f"Bearer {token}"})
