"""Writes the files beside it: an invented journal in QLDB's export form, and Ion values with their hashes.

Amazon's libraries write the Ion text and compute the Ion hashes: pip install amazon.ion==0.9.3 ionhash==1.2.1
"""

import base64
import hashlib
import json
import struct
from pathlib import Path

import ionhash  # noqa: F401 (adds ion_hash to Ion values)
from amazon.ion import simpleion

simpleion.c_ext = False
HERE = Path(__file__).parent
VALUES = r"""null null.int null.struct true false 0 -1 11 3086 255 123456789012345678901234567890123456789012 0. -0. 0.0
-0.00 1.28 -1.28 90.250 5d3 1d-64 1d200 0e0 -0e0 1.5e0 1e-7 nan +inf -inf 2019T 2019-02T 2019-02-03 2019-02-03T
2019-02-03T04:05Z 2019-12-11T12:14:11.000Z 2019-02-03T04:05:06.128Z 2020-01-01T00:10:00+05:30 2020-02-28T23:00-08:00
2019-02-03T04:05:06.123456789-00:00 "" "\v\f\x0e\n\"" "\xe9\u20ac\U0001f600" "\ud83d\ude00" name 'null' '' {{}} {{CwwO}}
{{"a\xff"}} [] [1,[2],{a:b}] (+(a)"b") {} {b:1,a:2,a:3,'c-d':{e:[]}} a::'b'::1 {a:usd::1.50}""".split()
ANN = '{name:"Ann Müller",balance:%s,opened:2019-06-05T,photo:{{AAEC}}}'
# Each block's revisions: document, version, data.
BLOCKS = [
    [],
    [("ann", 0, ANN % "90.250"), ("bob", 0, '{name:"Bob"}')],
    [("ann", 1, ANN % "12345678901234567890.10")],
    [("redacted", 0, '{name:"Eve"}')],
    [("bob", 1, None)],
]


def ion(value):
    return simpleion.dumps(value, binary=False, omit_version_marker=True)


def digest(value):
    return bytes(simpleion.loads(ion(value)).ion_hash("sha256"))


def root(*hashes):
    if len(hashes) > 2:
        return root(*(root(*hashes[at : at + 2]) for at in range(0, len(hashes), 2)))
    pair = sorted(filter(None, hashes), key=lambda hash: struct.unpack("32b", hash)[::-1])
    return hashlib.sha256(b"".join(pair)).digest() if len(pair) == 2 else b"".join(pair)


def blocks():
    previous = b""
    for number, changes in enumerate(BLOCKS):
        address = {"strandId": "strand", "sequenceNo": number}
        time = simpleion.loads(f"2024-03-01T09:0{number}:00.120Z")
        revisions = [{"hash": digest(number)}]
        for name, version, text in changes:
            metadata = {"id": name, "version": version, "txTime": time, "txId": f"tx{number}"}
            revision = {"blockAddress": address, "hash": digest(metadata), "metadata": metadata}
            if text:
                data = simpleion.loads(text)
                revision["hash"] = root(digest(metadata), digest(data))
                revision |= {"dataHash": digest(data)} if name == "redacted" else {"data": data}
            revisions.append(revision)
        transaction = {
            "statements": [{"statement": "UPDATE ?", "startTime": time, "statementDigest": digest("statement")}],
            "documents": {name: {"tableName": "Accounts", "tableId": "table", "statements": [0]} for name, *_ in changes},
        }
        entries = [digest(transaction), root(*(revision["hash"] for revision in revisions)), b"", digest("internal")]
        block = {"blockAddress": address, "transactionId": f"tx{number}", "blockTimestamp": time}
        block |= {"previousBlockHash": previous} if previous else {}
        previous = root(root(*entries), previous)
        block |= {"blockHash": previous, "entriesHash": root(*entries), "entriesHashList": entries}
        yield block | {"transactionInfo": transaction, "revisions": revisions}


def as_json(value):
    if hasattr(value, "items"):
        return "{" + ",".join(f'"{name}":{as_json(item)}' for name, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(as_json, value)) + "]"
    if isinstance(value, bytes):
        return json.dumps(base64.b64encode(value).decode())
    if hasattr(value, "year"):
        return json.dumps(ion(value))
    return json.dumps(value) if isinstance(value, str) else str(value)


journal = list(blocks())
for form, write in ("ion", ion), ("json", as_json):
    keys = []
    for first, last in (0, 2), (3, 4):
        keys.append(f"2024/03/01/09/strand.{first}-{last}.{form}")
        path = HERE / form / keys[-1]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("".join(write(block) + "\n" for block in journal[first : last + 1]))
    (HERE / form / "export.strand.completed.manifest").write_text(write({"keys": [f"prefix/{key}" for key in keys]}) + "\n")
with open(HERE / "ion-hashes.txt", "w") as file:
    for text in VALUES:
        print(base64.b64encode(simpleion.loads(text).ion_hash("sha256")).decode(), text, file=file)
