"""The parts `person` and `writers` of `queries`: three described logs whose older events are evicted to SeaweedFS.

A third of the events have their JSON inside a string, a third have a time that needs `--format`, and a third are rows of 200
bytes. Inventing ten million events would take longer than storing them, so each log repeats a stock that is larger than its
share of a segment, with new times and IDs. No segment has the same event twice.
"""

import dataclasses
import functools
import itertools
import json
import os
import re
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import invented
from columns import PERSON, clock_of, wait_for_columns
from ledger import Ledger
from rig import Failed

BATCH, STOCK = 1_000, 40_000
# The rows have one event of this person in each stock.
TO_FORGET = "ferdinand.quillfeather@tenant-9.example"
START_S, BATCH_S = 1_767_225_600, 2_400
DESCRIPTIONS = {
    "audit/office": ("--time=AuditData.time", "--who=AuditData.actor.email", "--what=AuditData.action"),
    "audit/cloud": ("--time=eventTime", "--format=%d.%m.%Y %H:%M:%S", "--zone=UTC", "--who=userIdentity.userName"),
    "audit/rows": ("--time=at", "--who=user", "--what=action"),
}
QUESTION = ("audit/", f"--who={PERSON}", "--from=2026-01-01", "--until=2027-01-01")


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


@functools.cache
def stock() -> list[list[bytes]]:
    """For each log, lines with `%b` in the place of an ID and of a time."""
    office, cloud, rows = [], [], []
    for number, event in enumerate(itertools.islice(invented.events(1, 30_000), STOCK)):
        office.append({"Workload": event["service"], "AuditData": compact(event | {"id": "%b", "time": "%b"})})
        cloud.append({"eventID": "", "eventTime": ""} | invented.as_cloudtrail(event) | {"eventID": "%b", "eventTime": "%b"})
        user = TO_FORGET if number == STOCK // 2 else event["actor"]["email"]
        rows.append({"id": "%b", "at": "%b", "user": user, "action": event["action"], "ip": event["client"]["ip"], "ok": True})
    return [[compact(event).encode() + b"\n" for event in log] for log in (office, cloud, rows)]


def batch(number: int) -> tuple[str, bytes]:
    """The logs take turns."""
    turn, log = divmod(number, len(DESCRIPTIONS))
    key, first, ids = list(DESCRIPTIONS)[log], turn * BATCH % STOCK, os.urandom(16 * BATCH).hex().encode()
    spelling = "%d.%m.%Y %H:%M:%S" if key == "audit/cloud" else "%Y-%m-%dT%H:%M:%SZ"
    # Five events share a second.
    times = [time.strftime(spelling, time.gmtime(START_S + number * BATCH_S + at)).encode() for at in range(0, BATCH, 5)]
    lines = enumerate(stock()[log][first : first + BATCH])
    return key, b"".join(line % (ids[32 * at : 32 * at + 32], times[at // 5]) for at, line in lines)


def send(ledger: Ledger, batches: Iterator[tuple[str, bytes]]) -> None:
    with ThreadPoolExecutor(3) as senders:
        while some := list(itertools.islice(batches, 30)):
            list(senders.map(lambda one: ledger.ask("POST", f"/v1/streams/{one[0]}", one[1]), some))


def grow_to(ledger: Ledger, events: int) -> None:
    send(ledger, map(batch, range(ledger.events // BATCH, events // BATCH)))
    if not ledger.events:
        for key, flags in DESCRIPTIONS.items():
            ledger.run("describe", key, *flags)
        (ledger.home / "policy").write_text(json.loads(ledger.ask("GET", "/v1/ledger"))["policy"])
    ledger.events = events
    ledger.archive_all()
    ledger.rest()
    wait_for_columns(ledger)


def memory_mib(ledger: Ledger, name: str) -> float:
    return int(re.findall(rf"{name}:\s+(\d+)", ledger.of_process("status"))[0]) / 1_024


def sign(ledger: Ledger, rounds: int) -> tuple[float, str]:
    """The node's processor time for each event, and all figures as text. Each round begins with empty caches."""
    names, runs = ("evicted_reads_total", "archive_received_bytes_total"), []
    for _ in range(rounds):
        ledger.restart()
        ledger.rest()
        (file := ledger.home / "person.evidence").unlink(missing_ok=True)
        # Resets the peak.
        Path(f"/proc/{ledger.node.pid}/clear_refs").write_text("5")
        clock = clock_of(ledger)
        before = [time.monotonic(), clock(), memory_mib(ledger, "VmRSS"), *map(ledger.metric, names)]
        ledger.run("query", *QUESTION, f"--out={file}", "--policy=policy")
        after = [time.monotonic(), clock(), memory_mib(ledger, "VmHWM"), *map(ledger.metric, names)]
        runs.append([later - earlier for earlier, later in zip(before, after, strict=True)])
    seconds, processor_s, mib, reads, fetched = map(statistics.median, zip(*runs, strict=True))
    verdict = json.loads(ledger.scribe.run(
        "verify", "--conclusive=false", str(file), "--policy=policy", "--output=json"
    ).splitlines()[0])
    sent = (stock()[number % 3][number // 3 * BATCH % STOCK :][:BATCH] for number in range(ledger.events // BATCH))
    if verdict["results"] != (due := sum(f'"{PERSON}'.encode() in line and is_actor(line) for lines in sent for line in lines)):
        raise Failed(f"the logs have {due} results, and the file has {verdict['results']}")
    return processor_s / ledger.events, (
        f"{due} results in {seconds:.2f} s; the node's processor {processor_s:.2f} s, {1e9 * processor_s / ledger.events:.0f} "
        f"ns an event; peak {mib:.0f} MiB above idle; {reads:.0f} reads of evicted segments fetch {fetched / 1e6:.1f} MB"
    )


def is_actor(line: bytes) -> bool:
    event = json.loads(line)
    if "AuditData" in event:
        return bool(json.loads(event["AuditData"])["actor"]["email"] == PERSON)
    return PERSON in (event.get("user"), event.get("userIdentity", {}).get("userName"))


def measure_person(ledger: Ledger, sizes: list[int], rounds: int) -> Iterator[str]:
    costs = []
    for events in sizes:
        if ledger.events:
            # A tenth of the events stay on the disk.
            kept = ledger.metric("archive_stored_bytes") * events // ledger.events // 10
            settings = {**ledger.scribe.settings, "SCRIBE_ARCHIVE_KEEP": f"{(kept >> 20) + 100}MiB"}
            ledger.scribe = dataclasses.replace(ledger.scribe, settings=settings)
            ledger.restart()
        grow_to(ledger, events)
        evicted, sealed, columns = map(ledger.metric, ("evicted_segments", "sealed_segments", "column_bytes"))
        stored = ledger.metric("archive_stored_bytes")
        sizes_found = f"archive {stored / 1e6:,.0f} MB; columns {columns / events:.1f} bytes an event"
        yield f"{events:,} events: {evicted} of {sealed} segments evicted; {sizes_found}"
        cost, text = sign(ledger, rounds)
        costs.append(cost)
        yield f"{events:,} events: {text}"
    yield f"processor time for each event, largest ÷ smallest: {costs[-1] / costs[0]:.2f}"
    began = time.monotonic()
    ledger.run("forget", "T-1", "--in=audit/rows", f"--filter=user={TO_FORGET}", "--yes", "--wait=1h")
    seconds, missing = time.monotonic() - began, ledger.metric("column_missing_segments")
    yield f"after a forget of {seconds:.0f} s, which leaves {missing} segments without columns: {sign(ledger, rounds)[1]}"


def events_a_second(ledger: Ledger, batches: list[tuple[str, bytes]]) -> float:
    """The first three batches are not timed."""
    send(ledger, iter(batches[:3]))
    for key, flags in DESCRIPTIONS.items():
        ledger.run("describe", key, *flags)
    began = time.monotonic()
    send(ledger, iter(batches[3:]))
    return BATCH * (len(batches) - 3) / (time.monotonic() - began)
