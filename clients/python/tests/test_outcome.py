"""An error says what became of a write, and where a watch stopped."""

from __future__ import annotations

import asyncio
import itertools
import pickle
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from test_core import problem
from test_forget import raised

import scribe_ledger as scribe
from conftest import Node, binary
from scribe_ledger.steps import Lost

DOWN, BROKEN = Lost("connect", "down"), Lost("broken", "broken")


def test_outcomes(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[ERROR-5]"""
    with scribe.connect(node.url, vkey=node.vkey, deadline=0) as ledger:
        ledger.put("k", "v")
        half = raised(scribe.Refused, ledger.append, "log", ["a", bytes(9 << 20)])
        assert (half.outcome, half.operation) == ("unknown", 1)
        appended = ledger.put("k", "v", wait="appended")
        single = [
            lambda **key: ledger.put("k", "v", **key),
            lambda **key: ledger.delete("k", wait="appended", **key),
            lambda **key: ledger.transaction().put("k", "v").commit(**key),
        ]
        others = [
            lambda **key: ledger.append("k", ["e", "f"], **key),
            lambda **key: list(ledger.put_many([scribe.Write("k", "v", **key)])),
            lambda **key: ledger.erase("k", **key),
        ]
        for reply, key, outcome, index in [
            (problem(503, "not_published", current_index=7), None, "written", 7),
            (problem(410, "erased", index=7), "mine", "written", 7),
            (problem(422, "idempotency_mismatch", first_outcome="written", current_index=7), "mine", "not_written", 7),
            (problem(422, "idempotency_mismatch", first_outcome="not_written"), "mine", "not_written", None),
            (problem(422, "idempotency_mismatch"), "mine", "not_written", None),
            (problem(412, "condition_failed", current_index=7), "mine", "not_written", None),
            (problem(503, "unavailable"), "mine", "unknown", None),
            (BROKEN, None, "unknown", None),
            (DOWN, None, "not_written", None),
            (DOWN, "mine", "unknown", None),
        ]:
            monkeypatch.setattr(ledger, "_send", lambda _, reply=reply: (reply, None))
            for write in single if index else single + others:
                error = pickle.loads(pickle.dumps(raised(scribe.ScribeError, write, idempotency_key=key)))
                assert (error.outcome, error.index) == (outcome, index), reply
                assert re.fullmatch(key or "[0-9a-f]{32}", error.idempotency_key)
        for reply, retryable in (DOWN, True), (problem(502, "x"), True), (problem(403, "forbidden"), False):
            monkeypatch.setattr(ledger, "_send", lambda _, reply=reply: (reply, None))
            assert raised(scribe.ScribeError, ledger.get, "k").retryable is retryable
        monkeypatch.setattr(ledger, "_send", lambda _: (DOWN, None))
        error = raised(scribe.OutcomeUnknown, appended.verify)
        assert (error.outcome, error.index) == ("written", appended.index)
        error = raised(scribe.Unreachable, ledger.forget, "T-1", keys=["k"])
        assert (error.outcome, error.idempotency_key) == ("unknown", "T-1")


def test_a_proxy_that_drops_metadata_gets_nothing_written(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-9] as nginx does with a name that has an underscore"""
    with scribe.connect(node.url, vkey=node.vkey) as ledger:
        send = ledger._send

        def dropping(step: Any) -> Any:
            step.call.headers.pop("scribe-meta-user_id", None)
            return send(step)

        monkeypatch.setattr(ledger, "_send", dropping)
        error = raised(scribe.Refused, ledger.put, "dropped", "v", metadata={"user_id": "7", "shop": "a"}, wait="appended")
        assert (error.code, error.outcome) == ("metadata_invalid", "not_written") and ledger.get("dropped") is None


def test_the_transfer_of_the_manual(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[ERROR-5] four threads send each payment twice, while requests and answers are lost"""
    page = (Path(__file__).parents[3] / "docs/developers.md").read_text("utf-8")
    [block] = [block for block in re.findall(r"```python\n(.*?)```", page, re.S) if "def transfer" in block]
    with scribe.connect(node.url, vkey=node.vkey, deadline=0) as ledger:
        names: dict[str, Any] = {"ledger": ledger, "scribe_ledger": scribe}
        exec(block, names)
        send, count = ledger._send, itertools.count()

        def unreliable(step: Any) -> Any:
            turn = next(count) % 4 if "/transactions" in step.call.target else None
            reply = (DOWN, None) if turn == 1 else send(step)
            return (BROKEN, None) if turn == 0 else reply

        monkeypatch.setattr(ledger, "_send", unreliable)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda n: names["transfer"](f"p-{n // 2}", "ann", "bob", 10), range(14)))
        assert [ledger.get(f"accounts/{name}").text for name in ("ann", "bob")] == ["0", "100"]
        assert len(list(ledger.history("accounts/ann"))) == 9
        monkeypatch.undo()

        # Only the first request is stored, so the loop must not report success.
        ledger.transaction().put("a", "first").commit(idempotency_key="shared")
        second = ledger.transaction().put("a", "second")
        reusing = SimpleNamespace(commit=lambda **_: second.commit(idempotency_key="shared"))
        assert raised(scribe.Refused, names["commit"], reusing).outcome == "not_written"


def test_a_watch_of_one_key_begins_at_the_call(connect: Any, tmp_path: Path) -> None:
    """[READ-13] also with the right to read only that key"""
    with Node(tmp_path) as node:
        command = [binary(), "access", "add", "shop", "--read", "k", "--write-all", "--url", "--key-dir", "keys"]
        url = subprocess.check_output(command, cwd=tmp_path, env={"SCRIBE_SERVER": node.url}, text=True)
        ledger = connect(url, vkey=node.vkey)
        ledger.put("k", "before")
        watches = [ledger.watch(key="k"), ledger.unverified.watch(key="k")]
        ledger.put("k2", "beside")
        ledger.put("k", "after")
        for watch in watches:
            assert next(watch).text == "after"
            watch.close()


def test_no_call_overtakes_the_beginning_of_a_watch(node: Node) -> None:
    """[READ-13]"""

    async def main() -> None:
        async with scribe.connect_async(node.url, vkey=node.vkey) as ledger, asyncio.timeout(60):
            send, steps = ledger._send, []

            async def noted(step: Any) -> Any:
                steps.append(step.call.method)
                reply = await send(step)
                steps.append("answer")
                return reply

            ledger._send = noted
            watch = ledger.watch("k")
            await ledger.put("k", "v", wait="appended")
            assert steps == ["GET", "answer", "PUT", "answer"]
            await watch.ready()
            assert (await anext(watch)).text == "v"
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.05)
            await ledger.put("k", "after a cancelled read")
            assert (await anext(watch)).text == "after a cancelled read"
            await watch.aclose()

    asyncio.run(main())


def test_a_watch_outlasts_an_outage(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[READ-14] the stream and the receipts each fail for longer than the deadline"""
    with scribe.connect(node.url, vkey=node.vkey, deadline=0.001) as ledger:
        watch, send, replies = ledger.watch("k"), ledger._send, {"/v1/watch": DOWN, "/v1/receipts": DOWN}
        first = ledger.put("k", "1")

        def failing(step: Any) -> Any:
            reply = replies.pop(step.call.target.partition("?")[0], None)
            return (reply, None) if reply else send(step)

        monkeypatch.setattr(ledger, "_send", failing)
        assert next(watch) == first and not replies
        ledger.put("k", "2")
        replies["/v1/receipts"] = problem(403, "forbidden")
        assert raised(scribe.Refused, next, watch).next_index == first.index + 1
        replies["/v1/watch"] = DOWN
        assert raised(scribe.Unreachable, next, ledger.watch(from_index=2)).next_index == 2
