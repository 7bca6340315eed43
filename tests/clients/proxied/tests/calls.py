"""See ../run.py. Prints `ok` or the error for each call."""

import json
import os

import scribe_ledger as scribe

CALLS = {
    "put": lambda ledger, key: ledger.put(key, "a"),
    "delete": lambda ledger, key: ledger.delete(key),
    "put_many": lambda ledger, key: [result.index for result in ledger.put_many([(key, "a")])],
    "append one": lambda ledger, key: ledger.append(key, ["a"]),
    "append two": lambda ledger, key: ledger.append(key, ["a", "b"]),
    "get": lambda ledger, key: ledger.get(key),
    "latest": lambda ledger, key: ledger.latest(key).version,
    "history": lambda ledger, key: list(ledger.history(key)),
    "query": lambda ledger, key: next(results := ledger.query(key, limit=1)) and results.count().results == 2,
}

calls = json.loads(os.environ["CALLS"])
ledgers = {url: scribe.connect(url, vkey=os.environ["LEDGER_VKEY"], deadline=60) for url in {call["url"] for call in calls}}
for call in calls:
    try:
        print("ok" if CALLS[call["call"]](ledgers[call["url"]], call["key"]) else "nothing was found")
    except scribe.ScribeError as error:
        print(repr(error))
