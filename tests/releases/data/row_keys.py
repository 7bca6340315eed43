"""Ledgers with what 0.1.4 was the first to store, and with summaries of several segments. Neither needs a format level."""

import json
import os
import signal
import time

from home import DIRECTORIES, Home, two_days_ago, wait_until
from level_7 import run_with_status, table


def keyed(home: Home) -> None:
    """Sources with row keys, and each field of their records. The source NAME sends exports/NAME/ to audit/NAME."""
    old = int(time.time()) - 3 * 86_400

    def write(name: str, content: bytes, *, is_fresh: bool = False) -> None:
        path = home.path / "exports" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        if not is_fresh:
            moment = old + 60 * int(path.stem)
            os.utime(path, (moment, moment))

    def send(name: str, flags: str = "--csv --row-key id", status: int = 0) -> None:
        run_with_status(home, status, f"append audit/{name} exports/{name}/ --source {name} {flags}")

    with home.serving(*DIRECTORIES, stop=signal.SIGKILL, variables=two_days_ago()):
        home.wait_ready()
        for number, (first, end) in enumerate(((0, 20), (10, 30))):
            write(f"overlapping/{number}.csv", table(first, end))
            send("overlapping")
        home.erase_matches("audit/overlapping", "user=u25", "--wait", "5m")

        write("adopted/0.csv", table(0, 20))
        send("adopted", "--csv --row-key none")
        write("adopted/1.csv", table(10, 30))
        send("adopted")

        write("late/0.csv", table(0, 30))
        send("late", "--csv --row-key id --from-end")

        # The last row of an old file is sent without its newline. That of a fresh file waits for it.
        write("unterminated/0.csv", table(0, 30).rstrip())
        send("unterminated")
        write("waiting/0.csv", table(0, 30).rstrip(), is_fresh=True)
        send("waiting", status=2)

        write("lists/0.json", json.dumps([{"user": {"id": number}, "day": "monday"} for number in range(3)]).encode())
        send("lists", "--events-in . --row-key user.id,day")
        home.keep_entries()


def summarized(home: Home) -> None:
    """Three sealed segments with one month of events each, their summaries, and queries that these serve."""
    months = ("01", "02", "03")
    with home.serving(*DIRECTORIES):
        home.wait_ready()
        for month in months:
            events = "".join(f'{{"at":"2026-{month}-{day:02}T12:00:00Z","user":"u{day % 2}"}}\n' for day in range(1, 21))
            home.ask("POST", "/v1/streams/audit/app", events.encode(), Content_Type="application/x-ndjson")
            # Each erasure seals a segment.
            home.put(month.encode(), b"forgotten")
            home.run("erase", month, "--yes", "--wait", "5m")
        query = "query audit/app user=u1 --time at --output json"
        home.keep_outputs(*(f"{query} --from 2026-{month}-01 --until 2026-{month}-11" for month in months))
        summaries = [home.path / f"data/summaries/{number:010}" for number in range(len(months))]
        wait_until("each segment has columns", lambda: all(b"SCRCOL1" in path.read_bytes() for path in summaries))
        home.keep_entries()


LEDGERS = (keyed, summarized)
