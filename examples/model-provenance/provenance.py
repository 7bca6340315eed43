#!/usr/bin/env python3
"""Trains a small model, and records in a Scribe ledger what it was made from.

python provenance.py train MODEL DATA RIDGE    makes the directory MODEL; the last column of DATA (CSV) is to be predicted
python provenance.py verify MODEL DATA KEY     offline: KEY is a file with the ledger's public key
"""

import csv
import json
import os
import shutil
import sys
from hashlib import sha256
from math import fsum
from pathlib import Path

import scribe_ledger as scribe

SUMS = "SHA256SUMS"


def fit(rows, ridge):
    """Least squares: weights for 1 and each column but the last, large ones at the price `ridge`."""
    rows = [[1.0, *map(float, row)] for row in rows]
    size = len(rows[0]) - 1
    # One equation for each weight. `fsum` gives the same bits on every machine.
    equations = [[fsum(row[i] * row[j] for row in rows) for j in range(size + 1)] for i in range(size)]
    for i in range(1, size):
        equations[i][i] += ridge
    for i, pivot in enumerate(equations):
        pivot[:] = [cell / pivot[i] for cell in pivot]
        for other in equations:
            if other is not pivot:
                other[:] = [cell - other[i] * known for cell, known in zip(other, pivot, strict=True)]
    return [equation[-1] for equation in equations]


def sums(directory, data):
    """What the model was made from, and the model, in the format of `sha256sum`."""
    files = [data, directory / "provenance.py", directory / "parameters.json", directory / "model.json"]
    return "".join(f"{sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files)


def key_of(directory):
    return f"models/{directory.resolve().name}/{SUMS}"


def train(directory, data, ridge):
    directory.mkdir(exist_ok=True)
    shutil.copy(__file__, directory / "provenance.py")
    (directory / "parameters.json").write_text(json.dumps({"ridge": ridge}))
    with data.open(newline="") as file:
        names, *rows = csv.reader(file)
    weights = dict(zip(["1", *names[:-1]], fit(rows, ridge), strict=True))
    (directory / "model.json").write_text(json.dumps(weights))
    # One entry for all four: so it also says that they belong together.
    with scribe.connect(os.environ.get("SCRIBE_SERVER", "http://127.0.0.1:8001"), first_use="ledger.vkey") as ledger:
        recorded = ledger.put(key_of(directory), sums(directory, data), content_type="text/plain")
    recorded.save(directory / SUMS)  # and the receipt, as SHA256SUMS.tlog-proof
    print(f"{weights}\nrecorded as {recorded.key}, index {recorded.index}")


def verify(directory, data, vkey):
    """Returns whether all files are those in the ledger."""
    listed, receipt = (directory / SUMS).read_bytes(), (directory / f"{SUMS}.tlog-proof").read_bytes()
    proved = scribe.verify_receipt(receipt, vkey, key=key_of(directory), value=listed)
    print(f"{proved.key} is in the ledger {proved.origin} since {proved.time:%Y-%m-%d %H:%M:%S} UTC")
    same = True
    for then, now in zip(listed.decode().splitlines(), sums(directory, data).splitlines(), strict=True):
        fits = then[:64] == now[:64]
        print("ok     " if fits else "CHANGED", now[66:])
        same &= fits
    return same


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["train", model, data, ridge]:
            train(Path(model), Path(data), float(ridge))
        case ["verify", model, data, key]:
            try:
                sys.exit(not verify(Path(model), Path(data), Path(key).read_text()))
            except (OSError, scribe.ScribeError) as error:
                sys.exit(f"NOT PROVED: {error}")
        case _:
            sys.exit(__doc__)
