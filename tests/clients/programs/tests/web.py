"""A web application for `gunicorn --preload`. It connects and writes before the workers are forked."""

import json
import os
import time
from pathlib import Path
from urllib.parse import parse_qsl

import scribe_ledger as scribe

ledgers = {
    mode: scribe.connect(url, vkey=Path("ledger.vkey").read_text(), token=Path("token").read_text())
    for mode, url in json.loads(os.environ["BALANCERS"]).items()
}
for ledger in ledgers.values():
    ledger.put("started", "gunicorn")


def application(request, respond):
    asked = dict(parse_qsl(request["QUERY_STRING"]))
    began, result = time.monotonic(), {"pid": os.getpid()}
    try:
        entry = ledgers[asked["mode"]].put(asked["key"], asked["value"], idempotency_key=asked["value"])
        result |= {"index": entry.index, "value": entry.text}
    except scribe.ScribeError as error:
        result |= {"error": type(error).__name__, "message": str(error)}
    respond("200 OK", [])
    return [json.dumps(result | {"seconds": time.monotonic() - began}).encode()]
