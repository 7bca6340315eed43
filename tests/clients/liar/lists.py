"""A thief has a ledger's former keys, and shows each client a longer tree under every list that can be had or made.

tests/clients/liar/lists.py SCRIBE CLIENT...
"""

from __future__ import annotations

import base64
import json
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from proxy import Liar
from rig.nodes import Scribe
from run import ROOT, driver, started
from wire import Reply, Request, ask, upload

ORIGIN = "example.com/ledger"
CHECKPOINT = re.compile(rf"({ORIGIN}\n\d+\n\S{{44}}\n)\n(?:— .*\n)+")


def signature(key_file: Path, text: str) -> str:
    key_id, seed = key_file.read_text().split("+", 4)[3:]
    signed = Ed25519PrivateKey.from_private_bytes(base64.b64decode(seed)[1:]).sign(text.encode())
    return f"— {ORIGIN} {base64.b64encode(bytes.fromhex(key_id) + signed).decode()}\n"


def carrying(*lists: str) -> str:
    return "".join(f"— {ORIGIN}/signers {base64.b64encode(bytes(4) + each.encode()).decode()}\n" for each in lists)


class Thief(Liar):
    """Replaces the signatures of each checkpoint with those that `sign` makes of its text."""

    sign: Callable[[str], str] | None = None

    def reply(self, request: Request) -> Reply:
        found = self.honest(replace(request, headers={k: v for k, v in request.headers.items() if k != "scribe-prove"}))
        if self.sign and "/json" in found.headers.get("content-type", ""):
            return replace(found, body=json.dumps(self.resigned(json.loads(found.body))).encode())
        if self.sign and "— ".encode() in found.body:
            return replace(found, body=self.resigned(found.body.decode()).encode())
        return found

    def resigned(self, item: Any) -> Any:
        if isinstance(item, dict):
            return {name: self.resigned(each) for name, each in item.items()}
        if isinstance(item, list):
            return [self.resigned(each) for each in item]
        sign = self.sign
        return CHECKPOINT.sub(lambda note: f"{note[1]}\n{sign(note[1])}", item) if sign and isinstance(item, str) else item


def recovered(scribe: Scribe, keep_as: str) -> str:
    """Continues under new keys, and returns their list."""
    shutil.rmtree(scribe.work / "scribe-keys")
    scribe.run("repair", "--new-keys", "--owner-key=owner.key")
    shutil.copy(scribe.work / "scribe-keys/ledger.key", scribe.work / keep_as)
    with scribe.serve() as node:
        upload(node.port, [{"key": "k", "value": "true"}])
        return str(json.loads(ask(node.port, Request("GET", "/v1/ledger")).body)["signer_list"])


def check(program: str, client: str, home: Path) -> int:
    scribe, stolen = Scribe(program, home, {"SCRIBE_ORIGIN": ORIGIN}), home / "stolen.key"
    with scribe.serve() as node:
        vkey = node.vkey
    shutil.copy(home / "scribe-keys/ledger.key", home / "owner.key")
    former, newest = recovered(scribe, "stolen.key"), recovered(scribe, "today.key")
    text, _, owners = former.partition("\n\n")
    later = re.sub(r"serial \d+", "serial 99999999999", text) + "\n"
    lies = {
        "its own list": [former],
        "the newest list": [newest],
        "no list": [],
        "both lists": [newest, former],
        "both lists, its own first": [former, newest],
        "a raised serial": [f"{later}\n{owners}"],
        "a list that it signed itself": [f"{later}\n{signature(stolen, later)}"],
        "a list without signatures": [later],
    }
    calls = [{"call": name, "key": "k", "prefix": "k", "value": "false"} for name in ("get", "latest", "history", "put")]
    calls += [{"call": "keys", "prefix": "k"}, {"call": "checkpoint"}]
    refused = 0
    with scribe.serve() as node, Thief(node.port, 1) as thief, started(driver(client, program, ROOT, home)) as (send, pin):
        connect = {"call": "connect", "url": f"http://127.0.0.1:{thief.server_port}", "vkey": vkey, "pin": str(pin)}
        send(connect)
        assert "error" not in (result := send(calls[3] | {"value": "true"})), result
        pinned = pin.read_text()
        upload(node.port, [{"key": "k", "value": "false"}])
        for name, lists in lies.items():
            thief.sign = lambda text, lists=lists: signature(stolen, text) + carrying(*lists)
            for call in calls:
                send(connect)
                result = send(call)
                assert "error" in result and pin.read_text() == pinned, f"{client} accepts {name}: {call}: {result}"
                refused += 1
        # Only the key makes these false.
        thief.sign = lambda text: signature(home / "today.key", text) + carrying(newest)
        for call in calls:
            assert "error" not in (result := send(call)), (call, result)
        thief.shutdown()
    return refused


if __name__ == "__main__":
    for each in sys.argv[2:]:
        with tempfile.TemporaryDirectory() as directory:
            print(f"{each}: {check(sys.argv[1], each, Path(directory))} calls to a former signer, 0 false results")
