"""The download of a signed result, against a real node. `scribe verify` checks the files."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from test_events import command
from test_forgery import Liar, liar  # noqa: F401

import scribe_ledger as scribe
from conftest import Cluster, Node, binary
from scribe_ledger.evidence import verify_evidence
from scribe_ledger.trust import Trust

# One more than a part has.
COUNT = 1_001
BOUNDS: dict[str, Any] = {"time": '"at"', "from_time": "2026-03-01", "until": "2026-04-01", "from_index": 1}
BOUNDS |= {"appended_since": "1h", "at": 500, "limit": 2, "oldest_first": True}


def fill(url: str, vkey: str) -> None:
    with scribe.connect(url, vkey=vkey) as ledger:
        ledger.append("log", [{"n": n, "at": "2026-03-02T09:30:00Z"} for n in range(COUNT)])


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    found = Node(tmp_path_factory.mktemp("node"))
    fill(found.url, found.vkey)
    yield found
    found.stop()


def verdict(file: Path, vkey: str) -> tuple[int, list[str]]:
    done = subprocess.run(
        [binary(), "verify", "--conclusive=false", file, "--vkey", vkey, "--output=json"], capture_output=True, check=True
    )
    found = json.loads(done.stdout.splitlines()[-1])
    return found["results"], found["open"]


def test_download(node: Node, ledger: Any, tmp_path: Path) -> None:
    """[SIGNED-1] [SIGNED-4] [SIGNED-6] each option; a private file stays private; the older verifier names the command"""
    file = tmp_path / "result"
    file.touch(0o600)
    download = ledger.unverified.download_signed_result
    download(file, "log", " n>3\n", **BOUNDS)
    assert verdict(file, node.vkey) == (2, ["partial"]) and file.stat().st_mode & 0o777 == 0o600
    download(file, "", from_index=10**6, undecided=True)
    assert verdict(file, node.vkey) == (0, ["partial", "empty"])
    for path, options in [(file, {"count_by": "n"}), (file, {"limt": 1}), (tmp_path, {})]:
        with pytest.raises(scribe.InvalidArgument):
            download(path, "log", **options)
    assert list(tmp_path.iterdir()) == [file]
    command(node, "prove", "log", "--values", "--out", tmp_path / "value")
    for path in (file, tmp_path / "value"):
        with pytest.raises(scribe.NeedsNewerVersion, match=r"`scribe verify FILE` does$"):
            verify_evidence(path.read_bytes(), Trust(node.vkey))


def test_wrong_answers(node: Node, liar: Liar, connect: Any, tmp_path: Path) -> None:  # noqa: F811
    """[SIGNED-2] [SIGNED-3] [SIGNED-4] another question, a broken file or a rejection leaves the old file"""
    file = tmp_path / "result"
    file.write_text("old")
    download = connect(liar.url, vkey=node.vkey).unverified.download_signed_result
    for name in "prefix filter time from until since appended_since at limit oldest_first undecided".split():
        liar.path = lambda path: re.sub(f"(?<=[?&]){name}=[^&]*&", "", path)
        with pytest.raises(scribe.VerificationFailed, match=f"question: .* its {name}"):
            download(file, "log", "n:1", undecided=True, **BOUNDS)
    liar.path = str
    for gone, said in [(rb'\{"end".*\n', "not whole"), (rb'\{"result".*\n', "not whole"), (rb"^.*\n", "does not begin")]:
        liar.answer = lambda _, body: re.sub(gone, b"", body)
        with pytest.raises(scribe.UnexpectedAnswer, match=said):
            download(file, "log", "n:1")
    liar.answer = lambda _, body: body
    liar.path = lambda path: path.partition("&cursor")[0]
    with pytest.raises(scribe.UnexpectedAnswer, match="does not lead"):
        download(file, "log")
    liar.path = lambda path: path.replace("evidence", "later")
    with pytest.raises(scribe.Refused, match="no_such_path"):
        download(file, "log")
    assert list(tmp_path.iterdir()) == [file] and file.read_text() == "old"


def test_cancelled(node: Node, tmp_path: Path) -> None:
    """[SIGNED-4] a task that is cancelled after the first part leaves no file"""

    async def run() -> None:
        async with scribe.connect_async(node.url, vkey=node.vkey) as ledger:
            call = ledger.unverified.download_signed_result(tmp_path / "result", "log", progress=lambda *_: task.cancel())
            task = asyncio.create_task(call)
            await asyncio.wait([task])
            assert task.cancelled() and not list(tmp_path.iterdir())

    asyncio.run(run())


def test_node_dies(cluster: Cluster, tmp_path: Path) -> None:
    """[SIGNED-1] the first part is on disk before the second is asked for, and another node sends that"""
    fill(cluster.urls[0], cluster.vkey)
    file = tmp_path / "result"
    sizes = []

    def progress(done: int, total: int) -> None:
        sizes.extend(draft.stat().st_size for draft in tmp_path.glob("result.*.tmp"))
        if len(sizes) == 1:
            cluster.kill_leader()

    first = cluster.leader()
    with scribe.connect(*cluster.urls[first:], *cluster.urls[:first], vkey=cluster.vkey, deadline=60) as ledger:
        ledger.unverified.download_signed_result(file, "log", progress=progress)
    assert verdict(file, cluster.vkey) == (COUNT, []) and len(sizes) > 1 and sizes[0] > 0
