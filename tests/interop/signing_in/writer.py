"""Writes numbers until the file `stop` exists, and watches them. Prints how many."""

import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import takewhile
from pathlib import Path

import scribe_ledger

KEY = "t/python"
ledger = scribe_ledger.connect(sys.argv[1], vkey="ledger.vkey", token_file="token", principal="shop")
with ThreadPoolExecutor() as pool:
    watched = pool.submit(list, takewhile(lambda entry: entry.value != b"end", ledger.watch(key=KEY, from_index=0)))
    count = 0
    while not Path("stop").exists():
        ledger.put(KEY, str(count))
        ledger.append(KEY, [str(count + 1), str(count + 2)])
        count += 3
    ledger.put(KEY, "end")
    assert len(watched.result()) == count
print(count)
