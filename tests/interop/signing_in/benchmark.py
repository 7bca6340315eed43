"""benchmark.py SCRIBE WORK: `forward` beside a writer, the node's memory with 10,000 customers, and PUT with a JWT."""

import http.client
import json
import re
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

import jwt
from company import ROOT, Company
from forwarding import Receiver
from rig import Process

RATE, SECONDS, CUSTOMERS = 20_000, 30, 10_000
SHOP = '[principals.shop]\nwrite_all = true\nread_all = true\nidentities = [{ issuer = "app", sub = "shop" }]\n'


def mebibytes(process: Process, field: str) -> float:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) / 1024


def forward(company: Company) -> None:
    receiver = Receiver(company.directory, "received")
    state = company.directory / "state"

    def start() -> Process:
        command = [company.binary.path, "forward", "t/", receiver.url, "--state=state", f"--server={company.node.url}"]
        return Process(command, company.directory, log="forward.log")

    def position() -> int:
        return json.loads(state.read_text())["after"]["index"] if state.exists() else 0

    forwarder, began, behind = start(), time.monotonic(), []
    for tenth in range(10 * SECONDS):
        numbers = range(tenth * RATE // 10, (tenth + 1) * RATE // 10)
        body = "".join(f'{{"id":{n},"user":"user-{n % 997}","action":"invoice.paid","note":"{n:0240}"}}\n' for n in numbers)
        last = company.node.require("POST", f"/v1/streams/t/c{tenth % 50}/events", body).json()["last_index"]
        time.sleep(max(0, began + (tenth + 1) / 10 - time.monotonic()))
        behind.append(last - position())
    written = time.monotonic()
    forwarder.wait_for("all events have arrived", lambda: position() == last, pause_s=0.005)
    print(f"forward: {RATE * SECONDS:,} events of 310 bytes,", end=" ")
    print(f"written at {RATE * SECONDS / (written - began):,.0f} a second:", end=" ")
    print(f"at most {max(behind):,} behind, done {time.monotonic() - written:.2f} s after the writer,", end=" ")
    print(f"peak {mebibytes(forwarder, 'VmHWM'):.0f} MiB")
    forwarder.stop()
    assert receiver.file.read_bytes().count(b'"leaf_hash"') == RATE * SECONDS
    state.unlink()
    forwarder, began = start(), time.monotonic()
    forwarder.wait_for("all events have arrived again", lambda: position() == last, pause_s=0.02)
    print(f"forward: the same as a backlog: {RATE * SECONDS / (time.monotonic() - began):,.0f} a second,", end=" ")
    print(f"peak {mebibytes(forwarder, 'VmHWM'):.0f} MiB")
    forwarder.stop()


def signer(company: Company) -> Callable[..., str]:
    shutil.copytree(ROOT / "examples/customer-links", company.directory, dirs_exist_ok=True)
    assert Process([sys.executable, "app.py", "keys"], company.directory, log="app.log").wait() == 0
    company.apply((company.directory / "access.toml").read_text() + SHOP)
    key = (company.directory / "app-private.pem").read_text()
    fixed = {"iss": "https://app.example.com", "aud": "example.com/audit"}
    return lambda **claims: jwt.encode(fixed | claims | {"exp": int(time.time()) + 900}, key, algorithm="EdDSA")


def customers(company: Company, sign: Callable[..., str]) -> None:
    connection, sizes = http.client.HTTPConnection(company.node.address), [mebibytes(company.node.process, "RssAnon")]
    for turn in range(5):
        for number in range(turn * CUSTOMERS, (turn + 1) * CUSTOMERS):
            headers = {"Authorization": f"Bearer {sign(org_id=f'c{number}')}"}
            connection.request("GET", f"/v1/query?prefix=t/c{number}/&limit=10", headers=headers)
            response = connection.getresponse()
            assert response.read() and response.status == 200
        sizes.append(mebibytes(company.node.process, "RssAnon"))
    print(f"customers: the node's MiB at first, and after each {CUSTOMERS:,} new customers: {[round(size) for size in sizes]}")


def puts(company: Company, sign: Callable[..., str]) -> None:
    tokens = {"token": company.operate("access", "token", "shop").split()[0], "JWT": sign(sub="shop")}
    rates: dict[str, list[float]] = {name: [] for name in tokens}
    for _ in range(5):
        for name, token in tokens.items():
            arguments = ["bench", "--operation=put", "--seconds=2", "--output=json", f"--server={company.node.url}"]
            printed = company.binary.output(*arguments, cwd=company.directory, SCRIBE_TOKEN=token)
            rates[name].append(json.loads(printed)["per_second"])
    plain, signed = (statistics.median(found) for found in rates.values())
    print(f"PUT a second: {plain:,.0f} with a token, {signed:,.0f} with a JWT: {signed / plain:.2f}")


def main(scribe: str, work: Path) -> None:
    company = Company(scribe, work, "forward")
    forward(company)
    company.node.stop()
    company = Company(scribe, work, "tokens")
    company.operate("put", "t/c1/a", "1")
    sign = signer(company)
    customers(company, sign)
    puts(company, sign)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
