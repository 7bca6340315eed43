"""Entries of every kind, and copies of one ledger for the two binaries."""

import contextlib
import json
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

from rig import Binary, Node, wait_for
from rig.packed import is_packed, plain

ODD_KEYS = (b"\xff\x00", b"two words", b"line\nbreak", b'"quotes"', b"base64:eA==", "schlüssel".encode(), b"x" * 1024)


def path_of(key: str | bytes) -> str:
    return f"/v1/keys/{quote(key, safe='')}"


def entries_of(node: Node, prefix: str, start: int | None = 0) -> Iterator[Any]:
    while start is not None:
        page = node.require("GET", f"/v1/entries?from={start}&limit=1000").json()
        yield from (entry for entry in page["entries"] if (entry.get("key") or "").startswith(prefix))
        start = page.get("next")


def versions_of(node: Node, key: str) -> list[Any]:
    path = f"{path_of(key)}/history"
    response = wait_for(f"GET {path}", lambda: found if (found := node.request("GET", path)).status in (200, 404) else None)
    return list(response.json().get("versions", []))


def segments_of(node: Node) -> list[bytes]:
    """Their plain bytes, oldest first. The last one is open."""

    def read(path: Path) -> bytes:
        before, stored = path.stat().st_ino, path.read_bytes()
        # A node frees a file that it has replaced, also during this read.
        return plain(stored).rstrip(b"\0") if path.stat().st_ino == before else read(path)

    return [read(path) for path in sorted(node.directory.glob("scribe-data/log/0*.seg"))]


def packed_below(folder: Path) -> list[Path]:
    found = []
    for path in filter(Path.is_file, folder.rglob("*")):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            if is_packed(file.read(16)):
                found.append(path)
    return found


def level_of(node: Node) -> int:
    """The format level in the node's MANIFEST. Levels 1 and 2 both give 1."""
    return int((node.directory / "scribe-data/MANIFEST").read_bytes()[7:8])


def fill(node: Node, prefix: str) -> None:
    """Each write has an idempotency key, so a repetition after "try again" appends nothing."""

    def write(name: str, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> bytes:
        return node.require(method, path, body, {"Idempotency-Key": f"{prefix}-{name}", **(headers or {})}).body

    write("first", "PUT", path_of(f"{prefix}/text"), "first", {"Content-Type": "text/plain", "Scribe-Meta-By": "ann"})
    write("second", "PUT", path_of(f"{prefix}/text"), "second")
    write("bytes", "PUT", path_of(f"{prefix}/bytes"), bytes(range(255, -1, -1)), {"If-None-Match": "*"})
    write("empty", "PUT", path_of(f"{prefix}/empty"), b"")
    write("doomed", "PUT", path_of(f"{prefix}/deleted"), "doomed")
    write("delete", "DELETE", path_of(f"{prefix}/deleted"))
    operations = [
        {"check": {"key": f"{prefix}/absent", "if_absent": True}},
        {"put": {"key": f"{prefix}/together", "value": "1", "metadata": {"part": "one"}}},
        {"delete": {"key": f"{prefix}/other"}},
    ]
    write("transaction", "POST", "/v1/transactions", {"operations": operations})
    # More than one tile.
    lines = [{"key": f"{prefix}/bulk/{n % 100:02}", "value": f"{n}", "idempotency_key": f"{prefix}-{n}"} for n in range(270)]
    upload = "".join(f"{json.dumps(line)}\n" for line in lines)

    def is_uploaded() -> bool:
        response = node.require("POST", "/v1/entries", upload, {"Content-Type": "application/x-ndjson"})
        return bool(json.loads(response.body.splitlines()[-1]).get("failed") == 0)

    wait_for(f"{node.directory.name} takes an upload", is_uploaded)


def seal(node: Node, prefix: str) -> None:
    """Writes until the node seals a segment, which its manifest then lists."""
    manifest = node.directory / "scribe-data/MANIFEST"
    before = manifest.stat().st_size
    # Letters: a control character takes six bytes in the JSON that an audit reads.
    for number in range(17):
        node.require("PUT", path_of(f"zz/{prefix}/{number}"), bytes([65 + number]) * (4 << 20))
    node.publish()
    # A manifest also has a header, which may grow by a few bytes.
    wait_for("the node seals a segment", lambda: manifest.stat().st_size > before + 16)


def written_by(binary: Binary, work: Path) -> Node:
    """A killed node with a rotated key. Its directory also has the files that users keep."""
    node = Node(work / "original", "--origin", "example.com/compared").start(binary)
    fill(node, "a")
    for key in ODD_KEYS:
        node.require("PUT", path_of(key), "odd")
    (node.directory / "early.checkpoint").write_bytes(node.publish())
    (node.directory / "vkey").write_text(node.ask(binary, "cluster", "rotate-key"))
    fill(node, "b")
    (node.directory / "late.checkpoint").write_bytes(node.publish())
    (node.directory / "policy").write_text(node.ask(binary, "policy", "show"))
    node.ask(binary, "prove", "b/text", "--out", "receipt")
    node.ask(binary, "get", "b/text", "--out", "value")
    node.stop(signal.SIGKILL)
    return node


def copy_of(original: Node, name: str, binary: Binary) -> Node:
    directory = original.directory.with_name(name)
    shutil.copytree(original.directory, directory, ignore=shutil.ignore_patterns("*.sock"))
    node = Node(directory).start(binary)
    wait_for(f"{name} has a checkpoint", lambda: node.request("GET", "/checkpoint").status == 200)
    return node
