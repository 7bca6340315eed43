#!/usr/bin/env python3
"""Erase in an encrypted archive on a real S3 server (SeaweedFS).

    archive_erasure.py SCRIBE WORK --weed WEED

In a plain bucket, in one with versions and a lock, and with a node that may not overwrite. Another implementation of the
cipher (`cryptography`) decrypts what the store has.
"""
import argparse
import base64
import concurrent.futures
import hashlib
import http.client
import http.server
import json
import pathlib
import re
import sys
import threading
import urllib.request
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
import rig
from cryptography.cobblestone import Cobblestone256Decryptor, Cobblestone256Encryptor
from rig.packed import plain
from rig.stores import Store

SECRET, NEIGHBOUR = b"marker-of-an-erased-value", b"marker-of-its-neighbour"
LOCK = (b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
        b"<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
DENIED = b"<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>"


def call(url: str, method: str = "GET", body: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
    headers = {"Content-Type": "application/octet-stream"} | (headers or {})
    with urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method), timeout=30) as response:
        return bytes(response.read())


class Gate(http.server.ThreadingHTTPServer):
    """Forwards requests to the store. `may_replace` gets the path of each PUT that could overwrite an object."""

    def __init__(self, store_port: int, may_replace: Callable[[str], bool]) -> None:
        super().__init__(("127.0.0.1", 0), Forward)
        self.store_port, self.may_replace = store_port, may_replace
        # For each such PUT below log/: whether it had If-Match, and the store's status.
        self.replacements: list[tuple[bool, int]] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Forward(http.server.BaseHTTPRequestHandler):
    server: Gate

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        replaces = self.command == "PUT" and "If-None-Match" not in self.headers
        status, headers, answer = 403, [("Content-Length", str(len(DENIED)))], DENIED
        if not replaces or self.server.may_replace(self.path):
            store = http.client.HTTPConnection("127.0.0.1", self.server.store_port, timeout=60)
            store.request(self.command, self.path, body, dict(self.headers))
            response = store.getresponse()
            status, headers, answer = response.status, response.getheaders(), response.read()
            store.close()
        if replaces and "/log/" in self.path:
            self.server.replacements.append(("If-Match" in self.headers, status))
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("transfer-encoding", "connection"):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_HEAD = do_PUT = forward


class Ledger:
    """A node that archives to a new bucket, has a secret there, and has been told to erase it."""

    def __init__(self, program: str, store: Any, work: pathlib.Path, may_replace: Callable[[str], bool]) -> None:
        work.mkdir()
        self.work, self.gate = work, Gate(store.port, may_replace)
        self.bucket = f"http://127.0.0.1:{store.port}/{work.name}"
        settings = store.settings | {"SCRIBE_ARCHIVE": f"s3://{work.name}/a", "SCRIBE_ARCHIVE_KEY_FILE": "archive.keys",
                                     "SCRIBE_ARCHIVE_TILES": "false"}
        self.admin = rig.Scribe(program, work, settings)
        self.admin.run("archive", "keygen", "archive.keys")
        gated = rig.Scribe(program, work, settings | {"SCRIBE_ARCHIVE_ENDPOINT": f"http://127.0.0.1:{self.gate.server_port}"})
        self.node = gated.serve()
        self.url = self.node.url

    def erase(self) -> None:
        call(f"{self.url}/v1/keys/person", "PUT", SECRET)
        call(f"{self.url}/v1/keys/neighbour?wait=archived", "PUT", NEIGHBOUR)
        assert SECRET in self.log()
        order = json.dumps({"action": "erase", "key": "person"}).encode()
        ordered = call(f"{self.url}/v1/erasures", "POST", order, {"Content-Type": "application/json"})
        self.erasure = json.loads(ordered)["entries"][0]

    def status(self) -> Any:
        return json.loads(call(f"{self.url}/v1/erasures/{self.erasure}"))

    def done(self) -> str:
        """Waits for the done entry, and returns what it says about the archive."""
        rig.wait_until("the erasure is done", lambda: self.status()["state"] == "done")
        log = self.log()
        assert SECRET not in log and NEIGHBOUR in log
        assert "1 erased values are gone, 0 are still there" in self.admin.run("archive", "check")
        return str(json.loads(call(f"{self.url}/v1/erasures/{self.status()['closed_by']}"))["in_archive"])

    def key(self) -> bytes:
        return base64.b64decode((self.work / "archive.keys").read_text())

    def decrypt(self, name: str, stored: bytes) -> bytes:
        """As docs/format-archive.md says."""
        key = self.key()
        assert stored[:12] == b"SCRCRYP1" + hashlib.sha256(b"scribe/archive-key/v1\n" + key).digest()[:4]
        assert not any(text in stored for text in (SECRET, NEIGHBOUR, b"neighbour"))
        cipher = Cobblestone256Decryptor(key, stored[12:28] + name.encode())
        return bytes(cipher.update(stored[28:]) + cipher.finalize())

    def log(self, versions: bool = False) -> bytes:
        """The plain text of the current objects, or of all their versions."""
        listed = call(f"{self.bucket}?{'versions' if versions else 'list-type=2'}&prefix=a/log/").decode()
        found = re.findall(r"<Key>a/(log/\d+/\d+)</Key>(?:<VersionId>([^<]+))?", listed)
        return b"".join(plain(self.decrypt(name, call(f"{self.bucket}/a/{name}" + f"?versionId={version}" * versions)))
                        for name, version in found)

    def __enter__(self) -> "Ledger":
        return self

    def __exit__(self, *_: object) -> None:
        self.node.kill()
        self.node.wait()
        self.gate.shutdown()


def plain_bucket(program: str, store: Any, work: pathlib.Path) -> str:
    call(f"http://127.0.0.1:{store.port}/plain", "PUT")

    def interfere(path: str) -> bool:
        """Once, another writer replaces the object between the leader's read and its write."""
        if "/log/" in path and not ledger.gate.replacements:
            url, name = f"http://127.0.0.1:{store.port}{path}", path.removeprefix("/plain/a/")
            stored = call(url)
            cipher = Cobblestone256Encryptor(ledger.key(), stored[12:28] + name.encode())
            call(url, "PUT", stored[:28] + cipher.update(ledger.decrypt(name, stored)) + cipher.finalize())
        return True

    with Ledger(program, store, work / "plain", interfere) as ledger:
        ledger.erase()
        assert ledger.done() == "replaced"
        assert ledger.gate.replacements[:2] == [(True, 412), (True, 200)], ledger.gate.replacements
    return "an object is replaced only if it is the one that was read"


def locked_bucket(program: str, store: Any, work: pathlib.Path) -> str:
    bucket = f"http://127.0.0.1:{store.port}/locked"
    call(bucket, "PUT", headers={"x-amz-bucket-object-lock-enabled": "true"})
    call(f"{bucket}?object-lock", "PUT", LOCK)
    with Ledger(program, store, work / "locked", lambda _: True) as ledger:
        ledger.erase()
        assert ledger.done() == "may_keep_versions"
        assert SECRET in ledger.log(versions=True)
        assert "cannot be deleted before" in ledger.admin.run("archive", "check", "--locks")
    return "a bucket with versions and a lock keeps the old object, and the done entry says so"


def without_the_right(program: str, store: Any, work: pathlib.Path) -> str:
    """SeaweedFS has no such right. The gate refuses what a policy with `s3:if-none-match` refuses at Amazon."""
    call(f"http://127.0.0.1:{store.port}/withheld", "PUT")
    with Ledger(program, store, work / "withheld", lambda _: False) as ledger:
        ledger.erase()
        rig.wait_until("the leader says why", lambda: "scribe archive erase" in json.dumps(ledger.status()))
        assert ledger.status()["state"] == "in_force" and SECRET in ledger.log()
        assert "0 erased values are gone, 1 are still there" in ledger.admin.run("archive", "check")
        assert "1 erasures are carried out" in ledger.admin.run("archive", "erase")
        assert ledger.done() == "replaced"
    return "a node that may not overwrite waits for `scribe archive erase`"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe")
    parser.add_argument("work", type=pathlib.Path)
    parser.add_argument("--weed", required=True)
    arguments = parser.parse_args()
    arguments.work.mkdir(parents=True, exist_ok=True)
    store = Store(arguments.weed, arguments.work / "store", ["Admin", "Read", "Write", "List"])
    try:
        store.warm_up(arguments.scribe, arguments.work)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            cases = (plain_bucket, locked_bucket, without_the_right)
            for result in [pool.submit(case, arguments.scribe, store, arguments.work) for case in cases]:
                print("erasure:", result.result())
    finally:
        store.stop()


if __name__ == "__main__":
    main()
