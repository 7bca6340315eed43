"""Each shipper, set up as docs/shippers.md says. All send to node 1."""

import itertools
import json
import re
import shlex
import sys
import urllib.error
import urllib.request
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

from ledger import Ledger, until
from rig import free_port

HERE = Path(__file__).resolve().parent
PAGE = (HERE.parents[2] / "docs/shippers.md").read_text()


class Recipe(ABC):
    name: str
    stream: str

    def __init__(self, ledger: Ledger) -> None:
        self.ledger, self.work = ledger, ledger.work
        self.rights = ["--write", self.stream]
        self.token = ledger.access("add", self.name, *self.rights)
        self.made = 0
        self.start()

    def from_page(self, name: str) -> Path:
        """Writes a block of the page into a file, with this run's address, token and paths."""
        found = re.search(rf"<!-- tested: {name} -->\n```\w+\n(.*?)```", PAGE, re.DOTALL)
        assert found, f"docs/shippers.md has no block {name}"
        text = found[1]
        for shown, real in {
            "https://ledger.example.com": self.ledger.url(1),
            "TOKEN": self.token,
            "/etc/scribe/ca.pem": self.ledger.ca,
            "/etc/kubernetes/ledger.yaml": self.work / "kubernetes-webhook",
            "/var/log/kubernetes": self.work,
            "/var/log/app": self.work,
            "/var/lib/syslog-ng": self.work,
        }.items():
            text = text.replace(shown, str(real))
        (self.work / name).write_text(text)
        return self.work / name

    def follow(self, block: str, stream: str, files: str | None = None) -> None:
        """Runs the page's command for a source, with another stream and name, and perhaps other files."""
        _, verb, _, pattern, *flags = shlex.split(self.from_page(block).read_text())
        flags[flags.index("--source") + 1] = self.name
        self.rights += ["--write", stream, "--write", f"sources/{self.name}/", "--read", f"sources/{self.name}/"]
        self.ledger.access("change", self.name, *self.rights)
        variables = [f"SCRIBE_TOKEN={self.token}", f"SCRIBE_SERVER={self.ledger.url(1)}", f"SCRIBE_CACERT={self.ledger.ca}"]
        command = [self.ledger.scribe, verb, stream, files or pattern, *flags]
        self.ledger.start(f"{self.name}-follower", "env", *variables, *command)

    @abstractmethod
    def start(self) -> None: ...


class Shipper(Recipe):
    # How its log shows a refusal, by status.
    refusals: dict[int, str]
    may_double = False

    def refused(self, status: int) -> int:
        return len(re.findall(self.refusals[status], (self.work / f"{self.name}.log").read_text()))

    @abstractmethod
    def make_events(self) -> None:
        """Gives the shipper a few more events."""

    @abstractmethod
    def delivered(self) -> int:
        """How many events the shipper counts as delivered."""

    @abstractmethod
    def check(self, events: list[Any]) -> list[str]:
        """Compares the ledger's events with those delivered. Returns the id of each."""


class Otel(Shipper):
    name, stream = "otel", "audit/app"
    refusals = {429: "Too Many Requests", 503: "Service Unavailable"}  # noqa: RUF012

    def start(self) -> None:
        self.count = self.work / "otel-delivered"
        self.count.touch()
        program = [sys.executable, "-B", str(HERE / "otel_app.py"), str(self.from_page("otel-program")), str(self.count)]
        environment = self.from_page("otel-environment")
        self.process = self.ledger.start(self.name, "sh", "-c", '. "$0" && exec "$@"', environment, *program)
        self.made = 1

    def make_events(self) -> None:
        assert self.process.stdin
        self.process.stdin.write(b"".join(b"%d\n" % number for number in range(self.made, self.made + 5)))
        self.process.stdin.flush()
        self.made += 5

    def delivered(self) -> int:
        return sum(map(int, self.count.read_text().split()))

    def check(self, events: list[Any]) -> list[str]:
        assert events[0]["attributes"] == {"user": "u-1042"}, events[0]
        assert [event["attributes"]["n"] for event in events[1:]] == list(range(1, self.made))
        return [json.dumps(event["attributes"]) for event in events]


class SyslogNg(Shipper):
    name, stream = "syslog-ng", "audit/syslog"
    refusals = {429: "status_code='429'", 503: "status_code='503'"}  # noqa: RUF012
    may_double = True

    def start(self) -> None:
        self.source = self.work / "audit.log"
        self.source.touch()
        settings = self.from_page("syslog-ng")
        settings.write_text("@version: current\n" + settings.read_text())
        self.control = f"--control={self.work}/syslog-ng.ctl"
        files = [f"--cfgfile={settings}", f"--persist-file={self.work}/persist", f"--pidfile={self.work}/pid"]
        self.ledger.start(self.name, "syslog-ng", "--foreground", "--stderr", "--no-caps", self.control, *files)

    @staticmethod
    def line(number: int) -> str:
        """Two lines in a row are equal."""
        return f'Zoë said "no" {number // 2}'

    def make_events(self) -> None:
        with self.source.open("a", encoding="utf-8") as source:
            source.writelines(self.line(number) + "\n" for number in range(self.made, self.made + 5))
        self.made += 5

    def delivered(self) -> int:
        rows = [row.split(";") for row in self.ledger.run("syslog-ng-ctl", "stats", self.control).splitlines()]
        counts = {row[4]: int(row[5]) for row in rows if row[0] == "dst.http"}
        assert counts.get("dropped", 0) == 0, counts
        return counts.get("written", 0)

    def check(self, events: list[Any]) -> list[str]:
        lines = {event["id"]: event["message"] for event in events}
        assert list(lines.values()) == [self.line(number) for number in range(self.made)]
        return [event["id"] for event in events]


class Follower(Shipper):
    """A source. A line counts as delivered when its position says so."""

    name, stream = "source", "audit/source"
    refusals = {429: "rate_limited", 503: "disk_full"}  # noqa: RUF012

    def start(self) -> None:
        self.follow("source", self.stream, "source-input*")

    def refused(self, status: int) -> int:
        return (self.work / "source-follower.log").read_text().count(self.refusals[status])

    def make_events(self) -> None:
        with (self.work / "source-input").open("a") as file:
            file.writelines(f"{number}\n" for number in range(self.made, self.made + 5))
        self.made += 5

    def delivered(self) -> int:
        return int(self.ledger.get(3, "/v1/keys/sources%2Fsource%2F1")["events"])

    def check(self, events: list[Any]) -> list[str]:
        assert events == list(range(self.made))
        return list(map(str, events))


class Kubernetes(Shipper):
    """In the strict mode, a request that is answered counts as delivered."""

    name, stream = "kubernetes", "audit/k8s"
    refusals = {429: r"/v1/streams/\S+ .*429 Too Many", 503: r"/v1/streams/\S+ .*503 Service"}  # noqa: RUF012
    omitted_stages: tuple[str, ...] = ()
    flag_blocks: tuple[str, ...] = ("kubernetes-flags",)

    def start(self) -> None:
        ledger, work = self.ledger, self.work
        etcd, peer, port = (f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", free_port())
        urls = [f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peer}"]
        ledger.start("etcd", "etcd", *urls, f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        (work / "users.csv").write_text("secret,tester,1,system:masters\n")
        rules = [{"level": "Metadata", "users": ["tester"], "resources": [{"resources": ["configmaps"]}]}]
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": self.omitted_stages, "rules": rules}
        (work / "policy.json").write_text(json.dumps(policy))
        self.from_page("kubernetes-webhook")
        self.url = f"https://127.0.0.1:{port}"
        flags = f"""
            --etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={port} --advertise-address=127.0.0.1
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 --token-auth-file=users.csv
            --tls-cert-file={ledger.certificate} --tls-private-key-file={ledger.key} --audit-policy-file=policy.json
            --service-account-issuer={self.url} --service-account-key-file={ledger.certificate}
            --service-account-signing-key-file={ledger.key} --v=6
            {" ".join(self.from_page(block).read_text() for block in self.flag_blocks)}"""
        ledger.start(self.name, "kube-apiserver", *flags.split())
        until("kube-apiserver is ready", lambda: self.ask("/readyz"))
        self.answered: list[str] = []
        self.numbers = itertools.count()

    def ask(self, target: str, body: object = None) -> str:
        """Returns the request's audit id."""
        headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + target, json.dumps(body).encode() if body else None, headers)
        with urllib.request.urlopen(request, timeout=120, context=self.ledger.tls) as response:
            return str(response.headers["Audit-Id"])

    def make_events(self) -> None:
        try:
            created = {"metadata": {"name": f"map-{next(self.numbers)}"}}
            self.answered.append(self.ask("/api/v1/namespaces/default/configmaps", created))
            self.made += 1
        except urllib.error.HTTPError as error:
            print(f"    kube-apiserver refused a request: {error}")

    def delivered(self) -> int:
        return len(self.answered)

    def check(self, events: list[Any]) -> list[str]:
        received = [event["auditID"] for event in events if event["stage"] == "RequestReceived"]
        assert [one for one in received if one in self.answered] == self.answered
        return [event["auditID"] + event["stage"] for event in events]


SHIPPERS: dict[str, type[Shipper]] = {"otel": Otel, "syslog-ng": SyslogNg, "source": Follower, "kubernetes": Kubernetes}
