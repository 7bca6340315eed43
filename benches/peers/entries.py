"""Entries with random new keys, made and uploaded faster than a node appends them.

`scribe bench --operation bulk` cannot fill a ledger: each of its connections sends the same keys again and again.
"""

import http.client
import json
import random
import string
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from tools import Failure

JSON = b'{"key":"%s","value":"%s"}\n'
TABS = b"%s\t%s\n"
# As long as the keys of `scribe bench`, and scattered among them. There are 10^19.
KEY = b"bench-##########-?????"
DIGITS = (string.digits * 26).encode()[:256]
LETTERS = ((string.ascii_letters + string.digits) * 5).encode()[:256]
BATCH_BYTES = 1 << 20
CONNECTIONS = 3


def batches(form: bytes, count: int, length: int, seed: str | None = None) -> Iterator[bytes]:
    """`count` lines with values of `length` bytes. The same seed gives the same entries in each form."""
    source = random.Random(seed)
    lines = min(count, max(1, BATCH_BYTES // (length + 64)))
    batch = bytearray().join(form % (KEY, source.randbytes(length).translate(LETTERS)) for _ in range(lines))
    width = len(form % (KEY, b"")) + length
    for first in range(0, count, lines or 1):
        # A column at a time: a loop over the lines would take a core from the node.
        for column, mark in enumerate(KEY, form.index(b"%s")):
            if mark in b"#?":
                batch[column::width] = source.randbytes(lines).translate(DIGITS if mark in b"#" else LETTERS)
        yield bytes(batch[: (count - first) * width])


def check_upload(results: bytes) -> None:
    last = results[-1000:].rstrip().rpartition(b"\n")[2]
    if not last.startswith(b'{"done":true') or json.loads(last)["failed"]:
        raise Failure(f"an upload ended with: {results[-500:].decode(errors='replace')}")


def upload(url: str, count: int, length: int, progress: Callable[[int], None] = lambda done: None) -> None:
    """Appends `count` entries, and tells `progress` how many are acknowledged."""
    waiting, lock, stop, done = batches(JSON, count, length), threading.Lock(), threading.Event(), 0

    def send() -> None:
        nonlocal done
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=120)
        try:
            while not stop.is_set():
                with lock:
                    batch = next(waiting, None)
                if batch is None:
                    return
                connection.request("POST", "/v1/entries", batch, {"Content-Type": "application/x-ndjson"})
                check_upload(connection.getresponse().read())
                with lock:
                    done += len(batch) // (batch.index(b"\n") + 1)
                    progress(done)
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"an upload failed after {done:,} entries: {error!r}") from error
        finally:
            stop.set()
            connection.close()

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        try:
            for sender in [pool.submit(send) for _ in range(CONNECTIONS)]:
                sender.result()
        finally:
            stop.set()
