"""Each recipe of docs/shippers.md as a sender of given texts. All send to node 1."""

import json
import sys
import sysconfig
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import senders
from ledger import until
from rig import Process, free_address


class Source(senders.Recipe):
    process: Process
    # The field of an event that has the text.
    field = "message"
    outlasts_outage = True
    doubles_nothing = False

    def send(self, texts: list[str]) -> None:
        """May wait until the ledger takes events."""
        assert self.process.stdin
        self.process.stdin.write("".join(text + "\n" for text in texts).encode())
        self.process.stdin.flush()

    def texts(self, events: list[Any]) -> list[str]:
        return [event[self.field] for event in events]

    def start_with(self, block: str, *command: str) -> None:
        """Starts a program with the variables of a block of the page."""
        self.process = self.ledger.start(self.name, "sh", "-c", '. "$0" && exec "$@"', self.from_page(block), *command)


class Pipe(Source):
    name, stream, doubles_nothing = "append", "audit/pipe", True

    def start(self) -> None:
        command = [self.ledger.scribe, "append", self.stream, f"--server={self.ledger.url(1)}", f"--cacert={self.ledger.ca}"]
        self.process = self.ledger.start(self.name, "env", f"SCRIBE_TOKEN={self.token}", *command)

    def send(self, texts: list[str]) -> None:
        super().send([json.dumps({"message": text}) for text in texts])


class OtelPython(Source):
    name, stream, field, doubles_nothing = "otel", "audit/app", "body", True

    def start(self) -> None:
        program = self.from_page("otel-program").read_text() + "for line in open(0): audit.emit(body=line.strip())"
        self.start_with("otel-environment", sys.executable, "-c", program)

    def texts(self, events: list[Any]) -> list[str]:
        # The first is the page's own.
        return super().texts(events[1:])


class JavaScript(Source):
    call = "audit.info(line)"

    def start(self) -> None:
        loop = f"for await (const line of (await import('node:readline')).createInterface(process.stdin)) {self.call};"
        program = self.work / f"{self.name}.mjs"
        program.write_text(self.from_page(self.name).read_text() + loop)
        self.process = self.ledger.start(self.name, "node", program)


class OtelJs(JavaScript):
    name, stream, field, call = "otel-js", "audit/js", "body", "audit.emit({ body: line })"


class Winston(JavaScript):
    name, stream, doubles_nothing = "winston", "audit/winston", True

    def start(self) -> None:
        super().start()
        self.follow("source", self.stream, "winston-events.log*")


class WinstonHttp(JavaScript):
    name, stream, outlasts_outage, doubles_nothing = "winston-http", "audit/winston-http", False, True


class Rotel(Source):
    name, stream, field = "rotel", "audit/rotel", "body"

    def from_page(self, name: str) -> Path:
        file = super().from_page(name)
        file.write_text(file.read_text().replace("127.0.0.1:4319", self.proxy))
        return file

    def start(self) -> None:
        self.address, self.proxy = free_address(), free_address()
        places = " ".join(f"{kind}_temp_path nginx;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        # nginx compares no IP address with a certificate.
        http = f"{places} access_log off; proxy_ssl_name node; include {self.from_page('rotel-nginx')};"
        settings = self.work / "nginx.conf"
        settings.write_text(f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ {http} }}")
        self.ledger.start("nginx", self.work.parent / "nginx/usr/sbin/nginx", "-p", self.work, "-e", "stderr", "-c", settings)
        addresses = [f"--otlp-http-endpoint={self.address}", f"--otlp-grpc-endpoint={free_address()}"]
        self.start_with("rotel", sysconfig.get_path("platlib") + "/rotel/rotel-agent", "start", *addresses)
        self.process.wait_for("Rotel listens", lambda: self.post([]))

    def post(self, texts: list[str]) -> bool:
        records = [{"body": {"stringValue": text}} for text in texts]
        body = json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}] if texts else []}).encode()
        request = urllib.request.Request(f"http://{self.address}/v1/logs", body, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=180):
            return True

    def send(self, texts: list[str]) -> None:
        for start in range(0, len(texts), 500):
            self.post(texts[start : start + 500])


class FileSource(Source):
    file: str

    def send(self, texts: list[str]) -> None:
        with (self.work / self.file).open("a") as file:
            file.writelines(text + "\n" for text in texts)


class Rsyslog(FileSource):
    name, stream, file, doubles_nothing = "rsyslog", "audit/rsyslog", "rsyslog-input", True

    def start(self) -> None:
        self.send([])
        settings, package = self.from_page("rsyslog"), self.work.parent / "rsyslog"
        source = f'module(load="imfile") input(type="imfile" file="{self.work / self.file}" tag="app" ruleset="ledger")'
        settings.write_text(f'global(workDirectory="{self.work}")\n{settings.read_text()}{source}\n')
        modules = next(package.glob("usr/lib/*/rsyslog"))
        self.ledger.start(self.name, package / "usr/sbin/rsyslogd", "-n", "-iNONE", "-f", settings, "-M", modules)
        self.follow("source", self.stream, "rsyslog-events.log*")


class SyslogNgFile(FileSource):
    name, stream, file, doubles_nothing = "syslog-ng-file", "audit/syslog-file", "syslog-ng-input", True

    def start(self) -> None:
        self.send([])
        settings = self.from_page(self.name)
        source = f'source {{ file("{self.work / self.file}" flags(no-parse)); }};'
        path = f"log {{ {source} destination(d_file); flags(flow-control); }};"
        settings.write_text(f"@version: current\n{settings.read_text()}{path}\n")
        files = [f"--{kind}={self.work}/{self.name}.{kind}" for kind in ("control", "persist-file", "pidfile")]
        self.ledger.start(self.name, "syslog-ng", "--foreground", "--stderr", "--no-caps", f"--cfgfile={settings}", *files)
        self.follow("source", self.stream, "syslog-ng-events.log*")


class SyslogNg(senders.SyslogNg, FileSource):
    file = "audit.log"


class Kubernetes(senders.Kubernetes, Source):
    """A text travels in the address of a request, which is repeated until kube-apiserver allows it."""

    def send(self, texts: list[str]) -> None:
        def request(text: str) -> None:
            until("the request passes", lambda: self.ask(f"/api/v1/namespaces/default/configmaps?text={text}"))

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(request, texts))

    def texts(self, events: list[Any]) -> list[str]:
        return [event["requestURI"].partition("=")[2] for event in events if event["stage"] == "RequestReceived"]


USUAL: list[type[Source]] = [Pipe, OtelPython, OtelJs, Winston, WinstonHttp, Rotel, Rsyslog, SyslogNg, SyslogNgFile]
SOURCES: dict[str, type[Source]] = {"kubernetes": Kubernetes, **{source.name: source for source in USUAL}}
