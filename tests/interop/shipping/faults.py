"""faults.py SCRIBE WORK SHIPPER...: the faults of tests/interop/shippers, one after the other, while the shippers send."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event

from ledger import Ledger, until
from senders import SHIPPERS, Shipper


def say(text: str, began: float = time.monotonic()) -> None:
    print(f"--- {time.monotonic() - began:4.0f} s  {text}", flush=True)


def more_of(what: str, shippers: list[Shipper], count: Callable[[Shipper], int]) -> None:
    """Waits until this count has grown for each shipper."""
    before = [count(shipper) for shipper in shippers]
    until(what, lambda: all(count(shipper) > old for shipper, old in zip(shippers, before, strict=True)))


def faults(ledger: Ledger, shippers: list[Shipper]) -> None:
    def deliver() -> None:
        more_of("each shipper delivers", shippers, lambda shipper: shipper.delivered())

    until("each shipper delivers its first events", lambda: all(shipper.delivered() for shipper in shippers))
    for leader, which in [(1, "the shippers' own node"), (2, "another node")]:
        say(f"the leader is killed: {which}")
        ledger.make_leader(leader)
        deliver()
        ledger.restart(leader)
    deliver()

    say("the leader's disk is full: " + ("a file system of its own" if ledger.is_mounted else "by its reserve"))
    ledger.set_disk(is_full=True)
    more_of("each shipper gets 503", shippers, lambda shipper: shipper.refused(503))
    assert "the disk is nearly full" in (ledger.work / "node-1.log").read_text()
    ledger.set_disk(is_full=False)
    deliver()

    say("the shippers reach their limit of bytes")
    for shipper in shippers:
        ledger.access("change", shipper.name, *shipper.rights, "--write-bytes", "8KiB")
    until("each shipper gets 429", lambda: all(shipper.refused(429) for shipper in shippers))
    for shipper in shippers:
        ledger.access("change", shipper.name, *shipper.rights)
    deliver()


def main(scribe: str, work: str, *names: str) -> None:
    stop = Event()

    def feed(shipper: Shipper) -> None:
        while not stop.wait(0.05):
            shipper.make_events()

    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        stack.callback(stop.set)
        ledger = Ledger(scribe, Path(work), stack)
        shippers = [SHIPPERS[name](ledger) for name in names]
        feeders = [pool.submit(feed, shipper) for shipper in shippers]
        faults(ledger, shippers)
        stop.set()
        for feeder in feeders:
            feeder.result()
        until("all events are delivered", lambda: all(shipper.delivered() >= shipper.made for shipper in shippers))
        for shipper in shippers:
            ids = shipper.check(ledger.events(shipper.stream))
            doubled = len(ids) - len(set(ids))
            say(f"{shipper.name}: {shipper.delivered()} delivered, none lost; {len(ids)} versions, {doubled} doubled")
            assert shipper.may_double or not doubled


if __name__ == "__main__":
    main(*sys.argv[1:])
