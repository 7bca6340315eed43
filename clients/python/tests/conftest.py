"""Real nodes and clusters for the tests, from the binary that the variable SCRIBE names."""

from __future__ import annotations

import asyncio
import inspect
import json
import os
import shutil
import signal
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from rig import LocalCluster, Serving

import scribe_ledger as scribe

VECTORS = Path(__file__).parents[3] / "testdata"


def binary() -> str:
    assert os.environ.get("SCRIBE"), "set SCRIBE to the path of the scribe binary"
    return os.environ["SCRIBE"]


class Node(Serving):
    def __init__(self, directory: Path, *more: str) -> None:
        super().__init__(binary(), directory, "--data-dir", "data", "--key-dir", "keys", *more)


class Cluster(LocalCluster):
    def leader(self) -> int:
        with urllib.request.urlopen(self.urls[0] + "/v1/cluster/leader") as answer:
            return int(json.load(answer)["node_id"]) - 1

    def kill_leader(self) -> None:
        os.kill(self.pids[self.leader()], signal.SIGKILL)


class Blocked:
    """Lets a test call the asyncio client as if it were the blocking one."""

    def __init__(self, target: Any, runner: asyncio.Runner) -> None:
        self._target, self._runner = target, runner

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._target, name)
        if name == "unverified":
            return Blocked(found, self._runner)
        return (lambda *args, **options: self._wait(found(*args, **options))) if callable(found) else found

    def _wait(self, result: Any) -> Any:
        if inspect.isawaitable(result):
            found = self._runner.run(_awaited(result))
            return Blocked(found, self._runner) if isinstance(found, scribe.Appended) else found
        if isinstance(result, scribe.AsyncQueryResults):
            return Blocked(result, self._runner)
        return self._each(result) if hasattr(result, "__anext__") else result

    def _each(self, results: Any) -> Iterator[Any]:
        try:
            while True:
                try:
                    yield self._runner.run(_awaited(anext(results)))
                except StopAsyncIteration:
                    return
        finally:
            if not self._runner.get_loop().is_running():  # else the garbage collector ends this generator
                self._runner.run(results.aclose())

    def __iter__(self) -> Iterator[Any]:
        return self._each(self._target)

    def __enter__(self) -> Blocked:
        self._runner.run(self._target.__aenter__())
        return self

    def __exit__(self, *error: object) -> None:
        self._runner.run(self._target.__aexit__(*error))


async def _awaited(result: Any) -> Any:
    return await result


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request: pytest.FixtureRequest) -> Iterator[Callable[..., Any]]:
    """Each test that connects runs with both clients."""
    opened: list[Any] = []
    runner = asyncio.Runner()

    def connect(*addresses: str, **options: Any) -> Any:
        if request.param == "blocking":
            ledger: Any = scribe.connect(*addresses, **options)
        else:
            ledger = Blocked(scribe.connect_async(*addresses, **options), runner)
        opened.append(ledger.__enter__())
        return ledger

    yield connect
    for ledger in opened:
        ledger.__exit__(None, None, None)
    runner.close()


@pytest.fixture
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("node")
    found = Node(directory)
    yield found
    found.stop()
    # A node reserves 128 MiB, and pytest would keep that until all tests have ended.
    shutil.rmtree(directory / "data")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    found = Cluster(binary(), tmp_path)
    yield found
    found.stop()


@pytest.fixture
def ledger(node: Node, connect: Callable[..., Any]) -> Any:
    return connect(node.url, vkey=node.vkey)
