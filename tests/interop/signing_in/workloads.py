"""workloads.py SCRIBE WORK: four clients write with the short tokens of oidc-provider. WORK has the program `writer-go`."""

import contextlib
import itertools
import json
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from company import HERE, ROOT, Company, Provider
from rig import NO_RESPONSE, Node, Process, wait_for

ACCESS = """
[issuers.platform]
url = "{url}"
audience = "ledger"
{more}

[principals.shop]
read = ["t/"]
write = ["t/"]
identities = [{{ issuer = "platform", sub = "shop" }}]

[principals.other]
status = true
identities = [{{ issuer = "platform", claims = {{ "/client_id" = "shop" }} }}]
"""


def writers(company: Company, provider: Provider) -> None:
    home, url = company.directory, company.node.url

    def renew() -> str:
        token = provider.workload_token()
        (home / "token.new").write_text(token)
        (home / "token.new").replace(home / "token")
        return token

    provider.set_life(1)
    lives, token = 0, renew()
    (home / "ledger.vkey").write_text(company.operate("vkey").splitlines()[0])
    variables = {"SCRIBE_SERVER": url, "SCRIBE_TOKEN_FILE": "token", "SCRIBE_PRINCIPAL": "shop"}
    variables["PYTHONPATH"] = str(ROOT / "clients/python/src")
    commands: dict[str, list[object]] = {
        "python": [sys.executable, "-B", HERE / "writer.py", url],
        "js": ["node", HERE / "writer.mjs", url],
        "go": [home.parent / "writer-go", url],
        "rust": [company.binary.path, "append", "t/rust", "--lines"],
        "rust-watch": [company.binary.path, "watch", "t/rust", "--from=0", "--output=json"],
    }
    running = {
        name: Process(command, home, log=f"{name}.log", variables=variables, stdin=subprocess.PIPE)
        for name, command in commands.items()
    }
    lines, pipe = itertools.count(), running["rust"].stdin
    assert pipe
    while lives < 4:
        assert all(process.poll() is None for process in running.values()), [one.text() for one in running.values()]
        pipe.write(f"{next(lines)}\n".encode())
        pipe.flush()
        time.sleep(0.2)
        newest = renew()
        if company.get("/v1/access/self", token).json().get("detail", "").startswith("the token has expired"):
            lives, token = lives + 1, newest
            if lives == 2:
                # The file outlasts the provider's restart.
                provider.set_life(30)
                renew()
                provider.process.stop()
                provider.start()
                provider.set_life(1)
    provider.set_life(600)
    renew()
    (home / "stop").touch()
    pipe.close()
    counts = {"rust": next(lines)}
    for name in ("python", "js", "go", "rust"):
        assert running[name].wait(90) == 0, running[name].text()
        count = counts.get(name) or counts.setdefault(name, int(running[name].text()))
        assert [value for value in company.values(f"t/{name}") if value != "end"] == list(map(str, range(count))), name
    watch = running["rust-watch"]
    watch.wait_for("the watch has each line", lambda: watch.text().count('"value"') == counts["rust"])
    watch.stop()
    print(f"sign-in: writers and watches outlast {lives} token lives and a key rotation, nothing lost or doubled: {counts}")


def issuer_down(company: Company, provider: Provider) -> None:
    company.apply(ACCESS.format(url=provider.url, more='record_reads = "reads/shop"'))
    company.node.headers = {"Authorization": f"Bearer {provider.workload_token()}", "Scribe-Principal": "shop"}
    provider.process.stop()
    served: list[str] = []
    numbers = itertools.count()

    def read() -> None:
        with contextlib.suppress(*NO_RESPONSE):
            for number in numbers:
                if company.node.request("GET", f"/v1/query?prefix=t/go&limit=1&filter=-{number}").status == 200:
                    served.append(f"-{number}")

    with ThreadPoolExecutor() as pool:
        for kills in range(1, 4):
            readers = [pool.submit(read) for _ in range(4)]
            wait_for("reads are served", lambda: len(served) >= 40 * kills)  # noqa: B023
            company.node.stop(signal.SIGKILL)
            for reader in readers:
                reader.result()
            company.node.start(company.binary)
    recorded = {json.loads(value)["question"]["filter"] for value in company.values("reads/shop")}
    assert recorded >= set(served), set(served) - recorded
    print(f"sign-in: with the issuer down and three kills of the node, each of {len(served)} reads has its record")

    company.operate("put", "t/last", "1", "--wait=archived")
    replica = Node(company.directory.parent / "replica", f"--follow=file://{company.directory.parent}/bucket")
    provider.start()
    replica.start(company.binary)
    replica.headers = {"Authorization": f"Bearer {provider.workload_token()}", "Scribe-Principal": "shop"}
    wait_for("the replica refuses", lambda: b"must be recorded" in replica.request("GET", "/v1/keys/t%2Flast").body)
    print("sign-in: a read replica cannot record, and gives no value")


def main(scribe: str, work: Path) -> None:
    Path(work, "bucket").mkdir()
    company = Company(scribe, work, "workloads", f"--archive=file://{work}/bucket", "--archive-interval=1s")
    provider = Provider(work, "http://127.0.0.1/")
    access = ACCESS.format(url=provider.url, more="")
    company.apply(access)
    for right, wrong in (('issuer = "platform", sub', 'issuer = "platfrom", sub'), ('"/client_id"', '"client_id"')):
        (company.directory / "access.toml").write_text(access.replace(right, wrong))
        company.operate("access", "apply", "access.toml", "--dry-run", status=1)
    (company.directory / "access.toml").write_text(access.replace("status", "audit"))
    assert "audits" in company.operate("access", "apply", "access.toml", "--dry-run")
    writers(company, provider)
    issuer_down(company, provider)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
