"""A thief has the ledger key and some nodes' keys, and shows each client a checkpoint under true lists of every size.

tests/clients/liar/thresholds.py SCRIBE CLIENT...

A list never lowers a threshold: a call must succeed exactly if the cosigners reach both the policy's threshold and the
list's majority.
"""

from __future__ import annotations

import base64
import hashlib
import shutil
import sys
import tempfile
from collections import Counter
from functools import partial
from itertools import product
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from judge import Json
from lists import ORIGIN, Thief, carrying, recovered, signature
from rig.nodes import Scribe
from run import ROOT, driver, started

# The policies name the nodes from 1 on, and the lists those from this ID on.
FIRST_LISTED = 10
CALLS: list[Json] = [
    *({"call": name, "key": "k", "value": "true"} for name in ("get", "latest", "history", "put")),
    {"call": "keys", "prefix": "k"},
    {"call": "checkpoint"},
]


class NodeKey:
    def __init__(self, number: int) -> None:
        self.number, self.name = number, f"{ORIGIN}/node/{number}"
        self._private = Ed25519PrivateKey.from_private_bytes(bytes([number]) * 32)
        public = b"\x04" + self._private.public_key().public_bytes_raw()
        self._id = hashlib.sha256(f"{self.name}\n".encode() + public).digest()[:4]
        self.encoded = base64.b64encode(public).decode()
        self.vkey = f"{self.name}+{self._id.hex()}+{self.encoded}"

    def cosignature(self, text: str) -> str:
        time_s = 7
        signed = self._private.sign(f"cosignature/v1\ntime {time_s}\n{text}".encode())
        return f"— {self.name} {base64.b64encode(self._id + time_s.to_bytes(8) + signed).decode()}\n"


def policy_of(vkey: str, count: int) -> str:
    """The policy of the first day, for a cluster of this many nodes."""
    nodes = [NodeKey(number) for number in range(1, count + 1)]
    witnesses = "".join(f"witness node-{node.number} {node.vkey}\n" for node in nodes)
    group = f"group node-majority {count // 2 + 1} {' '.join(f'node-{node.number}' for node in nodes)}"
    return f"# scribe-owner {vkey} 0\nlog {vkey}\n{witnesses}{group}\nquorum node-majority\n"


def list_of(nodes: list[NodeKey], recovery_list: str, owner: Path) -> str:
    """The list of the recovery, with these nodes instead of its own."""
    head = recovery_list.partition("\nnode ")[0]
    text = f"{head}\n" + "".join(f"node {node.number} {node.encoded}\n" for node in nodes)
    return f"{text}\n{signature(owner, text)}"


def signatures(key: Path, cosigners: list[NodeKey], signer_list: str, text: str) -> str:
    return signature(key, text) + "".join(node.cosignature(text) for node in cosigners) + carrying(signer_list)


def check(program: str, client: str, home: Path) -> Counter[str]:
    scribe = Scribe(program, home, {"SCRIBE_ORIGIN": ORIGIN})
    with scribe.serve() as node:
        vkey = node.vkey
    shutil.copy(home / "scribe-keys/ledger.key", home / "owner.key")
    recovery_list = recovered(scribe, "stolen.key")
    counts: Counter[str] = Counter()
    with scribe.serve() as node, Thief(node.port, 1) as thief, started(driver(client, program, ROOT, home)) as (send, pin):

        def judge(written: int, listed: int, signed: int) -> None:
            url, threshold = f"http://127.0.0.1:{thief.server_port}", written // 2 + 1
            is_enough = signed >= max(threshold, listed // 2 + 1)
            for call in CALLS:
                pin.unlink(missing_ok=True)
                send({"call": "connect", "url": url, "policy": policy_of(vkey, written), "pin": str(pin)})
                result = send(call)
                case = f"{client}: {signed} of a list of {listed} against {threshold} of {written}: {call}: {result}"
                assert ("error" not in result, pin.exists()) == (is_enough, is_enough), case
                assert (f"and your policy requires {threshold}" in str(result)) == (listed < threshold), case
                counts["accepted" if is_enough else "rejected"] += 1

        # The recovered node itself, as a snapshot of it would answer.
        judge(written=3, listed=1, signed=1)
        for written, listed in product((1, 3, 5), (1, 2, 3, 5)):
            nodes = [NodeKey(FIRST_LISTED + place) for place in range(listed)]
            signer_list = list_of(nodes, recovery_list, home / "owner.key")
            # One cosigner too few, and just enough if the list has them.
            required = max(written // 2 + 1, listed // 2 + 1)
            for signed in sorted({min(required - 1, listed), min(required, listed)}):
                thief.sign = partial(signatures, home / "stolen.key", nodes[:signed], signer_list)
                judge(written, listed, signed)
        thief.shutdown()
    return counts


if __name__ == "__main__":
    for each in sys.argv[2:]:
        with tempfile.TemporaryDirectory() as directory:
            found = check(sys.argv[1], each, Path(directory))
        print(f"{each}: {found['rejected']} calls below a threshold, {found['accepted']} at it, 0 false results")
