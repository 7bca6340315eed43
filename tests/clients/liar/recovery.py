"""Takes each client through a total loss: it follows the owner's list, names the recovery, and goes on from its archived pin.

tests/clients/liar/recovery.py SCRIBE CLIENT...
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from judge import Json
from rig.nodes import Scribe
from run import ROOT, driver, started


def check(program: str, client: str, home: Path) -> None:
    archive = home / "archive"
    archive.mkdir()
    scribe = Scribe(program, home, {"SCRIBE_ARCHIVE": archive.as_uri(), "SCRIBE_ARCHIVE_INTERVAL": "1h"})
    with started(driver(client, program, ROOT, home)) as (send, pin):
        archived = pin.with_name("pin.archived")

        def put(url: str, count: int = 1) -> Json:
            send({"call": "connect", "url": url, "vkey": vkey, "pin": str(pin)})
            return [send({"call": "put", "key": "k", "value": str(number)}) for number in range(count)][-1]

        with scribe.serve() as node:
            vkey = node.vkey
            assert "error" not in put(node.url)
            scribe.run("put", "k", "v", "--wait=archived", f"--server={node.url}")
            assert "error" not in put(node.url)
            kept = archived.read_bytes()
            assert kept != pin.read_bytes(), "the archive does not have the newest entry yet"
        shutil.copytree(archive, home / "bucket")
        with scribe.serve() as node:
            assert "error" not in put(node.url, 9)
        (home / "scribe-keys/ledger.key").rename(home / "owner.key")
        for lost in ("archive", "scribe-keys", "scribe-data"):
            shutil.rmtree(home / lost)
        (home / "bucket").rename(archive)
        scribe.run("restore", archive.as_uri())
        scribe.run("repair", "--new-keys", "--owner-key=owner.key")
        with scribe.serve() as node:
            assert node.vkey == vkey
            assert "the ledger was recovered at" in str(refused := put(node.url)), refused
            pin.write_bytes(kept)
            assert "error" not in (result := put(node.url)), result
            assert b"/signers " in pin.read_bytes()


if __name__ == "__main__":
    for each in sys.argv[2:]:
        with tempfile.TemporaryDirectory() as directory:
            check(sys.argv[1], each, Path(directory))
        print(f"{each}: goes on after a recovery")
