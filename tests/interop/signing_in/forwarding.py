"""forwarding.py SCRIBE WORK: `scribe forward` under kills, refusals and a restore."""

import contextlib
import json
import random
import shutil
import signal
import sys
import time
from pathlib import Path
from typing import Any

from company import HERE, Company
from rig import Binary, Process, free_port, start_cluster

EVENTS = 100_000


class Receiver:
    def __init__(self, work: Path, name: str) -> None:
        self.file, self.port = Path(work, f"{name}.jsonl"), free_port()
        self.url = f"http://127.0.0.1:{self.port}/secret-path"
        self.file.touch()
        self.start()

    def start(self) -> None:
        self.process = Process(
            [sys.executable, HERE / "receiver.py", self.port, self.file], self.file.parent, log="receiver.log"
        )
        self.process.wait_for("the receiver listens", lambda: "listens" in self.process.text())

    def take(self) -> list[Any]:
        """The records since the last call."""
        records = []
        for line in self.file.read_bytes().split(b"\n"):
            with contextlib.suppress(ValueError):
                records.append(json.loads(line))
        self.file.write_bytes(b"")
        return records


def kills(scribe: str, work: Path) -> None:
    binary, receiver = Binary(Path(scribe)), Receiver(work, "kills")
    nodes = start_cluster(binary, work)
    command = [scribe, "forward", "t/", receiver.url, "--state=siem.json", "--batch-size=128KiB", f"--server={nodes[0].url}"]
    command += [f"--other-server={node.url}" for node in nodes[1:]]
    forwarder = Process(command, work, log="forward.log")

    def wait_for_index(index: int) -> None:
        forwarder.wait_for(
            f"it sends {index}", lambda: json.loads((work / "siem.json").read_text())["after"]["index"] >= index, pause_s=0.002
        )

    portion, dice = EVENTS // 10, random.Random(1)
    for turn in range(10):
        # The kill must meet a backlog.
        forwarder.send_signal(signal.SIGSTOP)
        events = "".join(f'{{"n":{number}}}\n' for number in range(turn * portion, (turn + 1) * portion))
        appended = nodes[0].require("POST", "/v1/streams/t/events", events, {"Idempotency-Key": str(turn)}).json()
        forwarder.send_signal(signal.SIGCONT)
        wait_for_index(appended["first_index"])
        time.sleep(dice.uniform(0, 0.02))
        node = nodes[turn // 3 % 3]
        if turn % 3 == 0:
            forwarder.stop(signal.SIGKILL)
            forwarder = Process(command, work, log="forward.log")
        elif turn % 3 == 1:
            receiver.process.stop(signal.SIGKILL)
            receiver.start()
        else:
            node.stop(signal.SIGKILL)
        # A killed node stays away until another one has served the rest.
        wait_for_index(appended["last_index"])
        if turn % 3 == 2:
            node.start(binary)
    last = int(nodes[0].require("PUT", "/v1/keys/t%2Flast", json.dumps({"n": EVENTS})).json()["index"])
    wait_for_index(last)
    second = binary.run(*command[1:], cwd=work)
    assert second.returncode == 1 and "another process forwards" in second.stderr, second.stderr
    forwarder.stop()
    assert forwarder.returncode == 0 and f"up to index {last:,}" in forwarder.text(), forwarder.text()
    records = receiver.take()
    first_of_each = {record["index"]: record for record in records}
    assert [record["event"]["n"] for record in first_of_each.values()] == list(range(EVENTS + 1))
    assert nodes[0].require("GET", f"/v1/entries/{last}").json()["leaf_hash"] == first_of_each[last]["leaf_hash"]
    print(f"forward: {EVENTS + 1} events arrive in order through 10 kills of it, its nodes and the receiver;", end=" ")
    print(f"{len(records) - len(first_of_each)} arrive twice")
    for node in nodes:
        node.stop()


def refusals(company: Company, receiver: Receiver) -> None:
    def forward(query: str, *flags: str, state: str, status: int = 0) -> str:
        arguments = ["forward", "t/", f"{receiver.url}?{query}", f"--state={state}", "--until-now", *flags]
        said = company.operate(*arguments, status=status)
        assert "secret" not in said, said
        return said

    company.operate("append", "t/a", stdin="".join(f'{{"n":{number}}}\n' for number in range(50)))
    values = {"t/poison": "poison", "t/long": "x" * 100_000, "t/erased": "gone", "u/other": "1"}
    indexes = {
        key: company.node.require("PUT", f"/v1/keys/{key.replace('/', '%2F')}", value).json()["index"]
        for key, value in values.items()
    }
    company.operate("erase", "t/erased", "--yes")
    assert "forwarded 54 events" in forward("", state="all")
    *_, long, erased, tombstone = receiver.take()
    assert (long["value"], "value" in erased, "erased_by" in erased, tombstone["kind"]) == (
        values["t/long"],
        False,
        True,
        "delete",
    )
    assert "forwarded 0 events" in forward("", state="all")

    assert f"refuses the event at index {indexes['t/long']}: 413" in forward("limit=900", state="small", status=1)
    assert "1 of them without their value" in forward("limit=900", "--value-max=500B", state="small")
    assert len(receiver.take()) == 54
    # Two batches are too long, with 54 and at most 27 events. The smaller size then stays.
    forward("slow_above=4000", "--value-max=500B", "--retry-for=20s", state="slow")
    sent = [record["index"] for record in receiver.take()]
    assert len(set(sent)) == 54 and len(sent) <= 54 + 54 + 27, sent
    refuse = "refuse=:%22poison"
    assert f"--skip-value {indexes['t/poison']} " in forward(refuse, state="picky", status=1)
    forward(refuse, f"--skip-value={indexes['t/poison']}", state="picky")
    assert [record["index"] for record in receiver.take() if "omitted_bytes" in record] == [indexes["t/poison"]]

    assert "401 Unauthorized" in forward("token=secret", "--format=hec", state="hec", status=1)
    assert "no redirect is followed" in forward("status=302", state="hec", status=1)
    assert "503" in forward("status=503", "--retry-for=1s", state="hec", status=2)
    assert not (company.directory / "hec").exists()
    (company.directory / "headers").write_text("Authorization: Splunk secret\n")
    forward("token=secret", "--format=hec", "--headers-file=headers", f"--from={indexes['t/poison']}", state="hec")
    assert [one["event"]["key"] for one in receiver.take()] == ["t/poison", "t/long", "t/erased", "t/erased"]
    assert "is for `t/`" in company.operate("forward", "u/", receiver.url, "--state=all", status=1)
    assert "another path or query" in forward("table=other", state="all", status=1)
    # The first append was one transaction. Until the receiver has accepted an event, a start may move back, but never on.
    poison = indexes["t/poison"]
    forward("status=401", f"--from={poison}", state="middle", status=1)
    assert "another path or query" in forward("", state="middle", status=1)
    assert f"continues at index {poison};" in forward("status=401", state="middle", status=1)
    forward("", f"--from={poison - 3}", state="middle")
    assert [one["event"]["n"] for one in receiver.take() if "event" in one] == [47, 48, 49]
    for number in range(2):
        size = company.node.require("GET", "/v1/ledger").json()["tree_size"]
        forward("", f"--from={size}", state="timer")
        company.operate("append", "t/a", stdin=f'{{"n":{100 + number}}}\n')
    assert [one["event"]["n"] for one in receiver.take()] == [100]
    (company.directory / "link").symlink_to("no/disk")
    assert "must be a regular file" in forward("", state="link", status=1)
    assert "at most the ledger's size" in forward("", "--from=1800000000", state="late", status=1)
    pinned = f"--server=https://127.0.0.1:1#ca={'0' * 64}"
    arguments = ["forward", "t/", receiver.url, "--state=ca", "--retry-for=1s", pinned, "--other-server=https://127.0.0.1:2"]
    said = company.binary.run(*arguments, cwd=company.directory)
    assert said.returncode == 1 and "each needs its own" in said.stderr, said.stderr
    print("forward: it halves a batch, names a refused event, and never moves past what was not accepted")


def start_forwarder(company: Company, *arguments: str) -> Process:
    command = [str(company.binary.path), "forward", *arguments, f"--server={company.node.url}"]
    return Process(command, company.directory, log="forward.log")


def erasure_during_outage(company: Company, receiver: Receiver) -> None:
    company.operate("put", "e/ann", "a name")
    receiver.process.stop()
    forwarder = start_forwarder(company, "e/", receiver.url, "--state=outage", "--until-now")
    forwarder.wait_for("it has read the value", lambda: "the receiver takes no events" in forwarder.text())
    company.operate("erase", "e/ann", "--yes", "--wait=60s")
    # The age that a page may have.
    time.sleep(1)
    receiver.start()
    assert forwarder.wait(90) == 0, forwarder.text()
    assert ["erased_by" in record and "value" not in record for record in receiver.take()] == [True]
    print("forward: a value that is erased while the receiver is away does not reach it")


def restore(company: Company, receiver: Receiver, bucket: Path) -> None:
    def forward(*flags: str, status: int) -> str:
        return company.operate("forward", "r/", receiver.url, "--until-now", *flags, status=status)

    company.operate("put", "r/kept", "1", "--wait=archived")
    company.node.stop()
    shutil.copytree(bucket, bucket.with_name("backup"))
    company.node.start(company.binary)
    company.operate("append", "r/lost", stdin="1\n" * 200)
    forward("--state=restore", status=0)
    size = company.node.require("GET", "/v1/ledger").json()["tree_size"]
    idle = start_forwarder(company, "quiet/", receiver.url, "--state=quiet", f"--from={size}")
    idle.wait_for("it has caught up", lambda: "forwarded 0 events" in idle.text())
    idle.stop()
    forward("--state=late", f"--from={size}", status=0)
    running = start_forwarder(company, "r/", receiver.url, "--state=running", f"--from={size}")
    running.wait_for("it has caught up", lambda: "forwarded 0 events" in running.text())
    company.node.stop()
    shutil.rmtree(bucket)
    shutil.rmtree(company.directory / "scribe-data")
    bucket.with_name("backup").rename(bucket)
    shutil.rmtree(company.directory / "scribe-keys")
    for command in (["restore", f"file://{bucket}"], ["repair", "--new-keys"]):
        company.binary.output(*command, "--data-dir=scribe-data", "--key-dir=scribe-keys", cwd=company.directory)
    # New keys need an empty archive.
    shutil.rmtree(bucket)
    bucket.mkdir()
    company.node.start(company.binary)
    receiver.take()
    quiet = company.node.require("PUT", "/v1/keys/quiet%2Fnew", "1").json()["index"]
    assert "the ledger has only" in forward("--state=restore", status=3)
    assert running.wait(90) == 3, running.text()
    company.operate("append", "r/lost", stdin="2\n" * 400)
    assert "but in the ledger it has" in forward("--state=restore", status=3)
    assert "but in the ledger it has" in forward("--state=late", f"--from={size}", status=3)
    assert not receiver.take()
    # The ledger is as long as before, and has a new event below --from.
    company.operate("forward", "quiet/", receiver.url, "--state=quiet", f"--from={size}", "--until-now")
    assert [record["index"] for record in receiver.take()] == [quiet] and quiet < size
    print("forward: after a restore that lost forwarded events it exits with 3, also when the ledger has grown again")


def main(scribe: str, work: Path) -> None:
    work = Path(work, "forwarding")
    (work / "bucket").mkdir(parents=True)
    company = Company(scribe, work, "single", f"--archive=file://{work}/bucket", "--archive-interval=1s")
    receiver = Receiver(work, "single")
    refusals(company, receiver)
    erasure_during_outage(company, receiver)
    restore(company, receiver, work / "bucket")
    company.node.stop()
    kills(scribe, work)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
