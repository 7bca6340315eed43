"""drive.py URL VKEY FILE text|objects: appends the lines of a file, and prints the processor time of that call."""

import json
import sys
import time
from pathlib import Path

import scribe_ledger

url, vkey, file, form = sys.argv[1:]
events = [json.loads(line) if form == "objects" else line for line in Path(file).read_text().splitlines()]
ledger = scribe_ledger.connect(url, vkey=vkey)
before = time.process_time()
entries = ledger.append("audit", events)
print(time.process_time() - before)
sys.exit(len(entries) != len(events))
