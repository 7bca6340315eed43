"""The core without a network: what is sent when, for answers that a node seldom gives."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import VECTORS
from scribe_ledger import answers as answers_module
from scribe_ledger import core as core_module
from scribe_ledger.answers import judge
from scribe_ledger.core import Core
from scribe_ledger.errors import visible
from scribe_ledger.steps import END, Answer, Emit, Lost, Next, Pause, Read, Run, Send
from scribe_ledger.watching import WatchState

KEY = "example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"
NODES = ("http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3")


def new(nodes: int = 1, deadline: float = 10.0) -> Core:
    return Core(NODES[:nodes], KEY, None, None, None, deadline)


class Network:
    """Answers the core's steps, and has its own clock."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, answer: Callable[[Send], Any]) -> None:
        self.answer, self.now = answer, 0.0
        self.pauses: list[float] = []
        self.asked: list[int] = []
        self.stream = b""
        monkeypatch.setattr(core_module.time, "monotonic", lambda: self.now)
        monkeypatch.setattr(core_module.random, "uniform", lambda low, high: low)

    def run(self, steps: Any, writes: Any = ()) -> tuple[Any, list[Any]]:
        """The result, and what was handed over."""
        reply, found, source = None, [], iter(writes)
        try:
            while True:
                match steps.send(reply):
                    case Emit(value):
                        found.append(value)
                        reply = None
                    case Pause(seconds):
                        self.pauses.append(round(seconds, 3))
                        self.now += seconds
                        reply = None
                    case Run(function):
                        reply = function()
                    case Next():
                        reply = next(source, END)
                    case Read():
                        reply, self.stream = self.stream[:7], self.stream[7:]
                    case Send() as send:
                        self.asked.append(send.server)
                        reply = self.answer(send)
        except StopIteration as end:
            return end.value, found


def problem(status: int, code: str, **more: Any) -> Answer:
    kind = "urn:scribe-ledger:problem:" + code
    body = {"type": kind, "title": "t", "status": status, "code": code, "detail": "d"} | more
    return Answer(status, {}, json.dumps(body).encode())


APPENDED = Answer(201, {}, b'{"index":7,"timestamp_ms":1,"leaf_hash":"00"}')


def put(core: Core) -> Any:
    return core.append(scribe_sent(), False)


def scribe_sent() -> Any:
    return core_module.Sent.of(scribe.Write("a", "1", idempotency_key="mine"))


def test_answers() -> None:
    """[ERROR-2] [RETRY-4] what each answer means"""
    answers = json.loads((VECTORS / "clients" / "answers.json").read_text())["answers"]
    assert len(answers) > 30
    for answer in answers:
        found = judge(answer["status"], answer["code"], answer["from_node"])
        assert found._asdict() == {name: answer[name] for name in found._fields}, answer


def test_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-1] pauses of 100, 200, 400, 400 … ms, for 10 s in all"""
    network = Network(monkeypatch, lambda _: problem(503, "overloaded"))
    with pytest.raises(scribe.Refused) as refused:
        network.run(new().checkpoint())
    assert refused.value.code == "overloaded"
    assert network.pauses[:5] == [0.1, 0.2, 0.4, 0.4, 0.4] and 9.5 < network.now <= 10
    once = Network(monkeypatch, lambda _: problem(503, "overloaded"))
    with pytest.raises(scribe.Refused):
        once.run(new(deadline=0).checkpoint())
    assert once.asked == [0]


def test_retry_after(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-1] a node's own pause is kept, from the header and from the problem"""
    for answer in (
        problem(429, "rate_limited", retry_after_ms=3000),
        problem(429, "rate_limited")._replace(headers={"retry-after": "3"}),
    ):
        network = Network(monkeypatch, lambda _, answer=answer: answer)
        with pytest.raises(scribe.Refused):
            network.run(new().checkpoint())
        assert network.pauses == [3, 3, 3]


def test_next_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-1] the next node is asked at once if it may do better, and pauses come between rounds"""
    network = Network(monkeypatch, lambda send: APPENDED if len(network.asked) == 5 else problem(503, "not_leader"))
    network.run(put(new(3)))
    assert (network.asked, network.pauses) == ([0, 1, 2, 0, 1], [0.1])
    network = Network(monkeypatch, lambda _: APPENDED if len(network.asked) == 2 else problem(503, "overloaded"))
    network.run(put(new(3)))
    assert (network.asked, network.pauses) == ([0, 0], [0.1])


def test_patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-2] 12 s for an answer and one more per MiB; then one other node is still asked"""

    def silent(send: Send) -> Lost:
        assert send.timeout == 12 + 3
        network.now += send.timeout
        return Lost("timeout", "")

    network = Network(monkeypatch, silent)
    with pytest.raises(scribe.OutcomeUnknown) as unknown:
        network.run(new(3).append(core_module.Sent.of(scribe.Write("a", b"x" * 3 * 2**20, idempotency_key="k")), False))
    assert (network.asked, unknown.value.idempotency_key) == ([0, 1], "k")


@pytest.mark.parametrize(
    ("answers", "error"),
    [
        ([Lost("connect", "")], scribe.Unreachable),
        ([Lost("broken", ""), Lost("connect", "")], scribe.OutcomeUnknown),
        ([problem(504, "unknown_outcome"), problem(503, "overloaded")], scribe.OutcomeUnknown),
        ([Lost("broken", ""), problem(412, "condition_failed")], scribe.Refused),
        ([problem(412, "condition_failed")], scribe.Refused),
        ([problem(500, "internal")], scribe.OutcomeUnknown),
        ([problem(400, "invalid_key")], scribe.Refused),
        ([Lost("broken", ""), problem(503, "not_published")], scribe.Refused),
        ([Answer(502, {}, b"<html>")], scribe.OutcomeUnknown),
        ([Answer(413, {}, b"<html>")], scribe.Refused),
        ([Answer(302, {}, b"")], scribe.OutcomeUnknown),
        ([Answer(200, {}, b"<html>")], scribe.OutcomeUnknown),
        ([Lost("certificate", "")], scribe.Unreachable),
    ],
)
def test_outcomes(monkeypatch: pytest.MonkeyPatch, answers: list[Any], error: type[Exception]) -> None:
    """[RETRY-3] [ERROR-1] what is known of a write after its last attempt"""
    network = Network(monkeypatch, lambda _: answers[min(len(network.asked), len(answers)) - 1])
    with pytest.raises(scribe.ScribeError) as found:
        network.run(put(new()))
    assert type(found.value) is error


def test_same_idempotency_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-2] every attempt has the same key, and every write another one"""
    keys: list[str] = []

    def answer(send: Send) -> Any:
        keys.append(send.call.headers["idempotency-key"])
        return APPENDED if len(keys) % 3 == 0 else Lost("broken", "")

    network = Network(monkeypatch, answer)
    for _ in range(2):
        network.run(new().append(core_module.Sent.of(scribe.Write("a", "1")), False))
    assert keys[0] == keys[1] == keys[2] != keys[3] == keys[4] and len(keys[0]) == 32


def test_unproved_write(monkeypatch: pytest.MonkeyPatch) -> None:
    """[ERROR-1] a write whose proof cannot be fetched is no `Unreachable`, which means that nothing was written"""
    answers = {"PUT": APPENDED, "GET": Answer(200, {}, json.dumps({"verifier_keys": [KEY]}).encode())}
    network = Network(monkeypatch, lambda send: answers.get(send.call.method, Lost("connect", "")))
    with pytest.raises(scribe.OutcomeUnknown) as unknown:
        network.run(new().write(scribe_sent()))
    assert unknown.value.idempotency_key == "mine" and isinstance(unknown.value.last, scribe.Unreachable)
    assert "index 7" in str(unknown.value)


def test_trust_is_needed() -> None:
    """[TRUST-1] without one trust nothing is sent, and the error says where to get a key"""
    for options in ({}, {"vkey": KEY, "first_use": "x"}):
        with pytest.raises(scribe.InvalidArgument, match="--print vkey"):
            scribe.connect(NODES[0], **options)
    for vkey in ("", "x", KEY[:-1], KEY.replace("+3481d542+", "+3481d543+"), f"log {KEY}\nquorum none\n"):
        with pytest.raises(scribe.InvalidArgument):
            scribe.connect(NODES[0], vkey=vkey)
    with pytest.raises(scribe.InvalidArgument):
        scribe.connect(vkey=KEY)


TOKEN = "scribe_" + "a" * 38


def test_addresses() -> None:
    """[TRUST-4] tokens go to this machine or over TLS, and no error shows them"""
    for address in (
        f"http://{TOKEN}@10.0.0.1:1",
        f"http://{TOKEN}@ledger",
        f"ftp://{TOKEN}@a",
        f"https://{TOKEN}@a/#ca=1",
        f"{TOKEN}@a",
    ):
        with pytest.raises(scribe.InvalidArgument) as refused:
            scribe.connect(address, vkey=KEY)
        assert "aaaa" not in str(refused.value)
    for address in (f"http://{TOKEN}@127.0.0.1:1", f"http://{TOKEN}@[::1]:1/", f"https://{TOKEN}@a.b/x/#ca={'0' * 64}"):
        ledger = scribe.connect(address, vkey=KEY)
        assert "aaaa" not in repr(ledger) + repr(vars(ledger._core)["addresses"])


def test_token_file(monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> None:
    """[TRUST-7] the file is read again after a refusal and each minute, and a bad one changes nothing"""
    file, accepted, sent = tmp_path / "token", ["eyJ.1.x"], []

    def answer(send: Send) -> Answer:
        sent.append(send.call.headers["authorization"].removeprefix("Bearer "))
        assert "eyJ" not in repr(send)
        return APPENDED if sent[-1] in accepted else problem(401, "unauthorized")

    def tokens_of_call() -> list[str]:
        sent.clear()
        network.run(core.send(core_module.get("/"), lambda answer: answer))
        return sent

    network = Network(monkeypatch, answer)
    file.write_text("eyJ.1.x\n")
    core = Core(NODES[:1], KEY, None, None, None, 10.0, token_file=file)
    file.write_text("eyJ.2.x")
    assert tokens_of_call() == ["eyJ.1.x"]
    accepted[:] = ["eyJ.2.x", "eyJ.3.x"]
    assert tokens_of_call() == ["eyJ.1.x", "eyJ.2.x"]
    for text in ("eyJ.3.x", ""):
        file.write_text(text)
        network.now += 60
        assert tokens_of_call() == ["eyJ.3.x"]
    accepted.clear()
    with pytest.raises(scribe.Refused, match="unauthorized"):
        tokens_of_call()
    assert sent == ["eyJ.3.x"]
    for wrong in ({"token_file": file}, {"token_file": "eyJ.secret.x"}, {"token": "eyJsecret"}, {"principal": "a\nb"}):
        with pytest.raises(scribe.InvalidArgument) as refused:
            scribe.connect(NODES[0], vkey=KEY, **wrong)
        assert "secret" not in str(refused.value)
    file.write_text("eyJ.1.x")
    with pytest.raises(scribe.InvalidArgument, match="over https only"):
        scribe.connect("http://ledger", vkey=KEY, token_file=file)


def test_text_of_servers() -> None:
    """[ERROR-3] escaped, and 1,000 characters at most"""
    error = scribe.Refused("a\x1b[2J", 400, "b\u202ec\n" + "d" * 9_999, "e\0")
    assert str(error).startswith("a\\u{1b}[2J: b\\u{202e}c\\u{a}ddd") and str(error).endswith("…; hint: e\\u{0}")
    assert len(visible("x" * 1_001)) == 1_000 == len(visible("x" * 1_000))


FORBIDDEN = b"event: error\ndata: " + problem(403, "forbidden").body + b"\n\n"


def event(index: int, **more: Any) -> bytes:
    data = {"index": index, "kind": "put", "key": f"é{index}", "timestamp_ms": 1, "value": "v", "value_length": 1} | more
    return f"id: {index}-aa\nevent: entry\ndata: {json.dumps(data, ensure_ascii=False)}\n\n".encode()


def test_watch_cut_at_every_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    """[READ-4] a stream that ends anywhere goes on without a gap or a repetition"""
    events = {3: event(3), 4: event(4, kind="system", key=""), 6: event(6), 9: event(9)}
    whole = b": hello\r\n\r\n" + b"".join(events.values())
    for cut in range(len(whole) + 1):
        asked: list[str] = []

        def answer(send: Send, cut: int = cut, asked: list[str] = asked) -> Answer:
            asked.append(send.call.target)
            begin = int(send.call.target.split("from=")[1])
            network.stream = whole[:cut] if len(asked) == 1 else b"".join(data for at, data in events.items() if at >= begin)
            if len(asked) == 3:
                network.stream = FORBIDDEN
            return Answer(200, {}, b"")

        network = Network(monkeypatch, answer)
        found: list[int] = []
        steps = new().watch(WatchState(), (3, math.inf), False)
        with pytest.raises(scribe.Refused):
            network.run(_noting(steps, found))
        assert found == [3, 6, 9], cut


@pytest.mark.parametrize(
    ("end", "cut", "batches"), [(3, 3, [[0, 1, 2]]), (3, 2, [[0, 1], [2]]), (math.inf, 3, [[0], [1], [2]])]
)
def test_only_a_watch_until_now_holds_entries_back(
    monkeypatch: pytest.MonkeyPatch, end: float, cut: int, batches: list[list[int]]
) -> None:
    """[READ-8] entries share a request for receipts, and a lost stream drops none of them"""
    handed: list[list[int]] = []

    def hand_over(_: Core, found: list[Any], verified: bool, watch: WatchState) -> Any:
        handed.append([entry.index for entry in found])
        yield from ()

    monkeypatch.setattr(Core, "_hand_over", hand_over)
    pieces = iter([*map(event, range(cut)), b"", *map(event, range(cut, 3)), FORBIDDEN])
    steps = new().watch(WatchState(prefix="é"), (0, end), True)
    with pytest.raises(scribe.Refused if end == math.inf else StopIteration):
        step = next(steps)
        while True:
            step = steps.send(
                next(pieces) if isinstance(step, Read) else Answer(200, {}, b"") if isinstance(step, Send) else None
            )
    assert handed == batches


def _noting(steps: Any, found: list[int]) -> Any:
    """Passes steps on, and notes the entries."""
    reply = None
    while True:
        step = steps.send(reply)
        if isinstance(step, Emit):
            found.append(step.value.index)
            reply = None
        else:
            reply = yield step


def test_upload_cut_at_every_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-4] an answer that ends anywhere: the other lines are sent again, and nothing is appended twice"""
    part = [core_module.Sent.line_of(scribe.Write(f"k{n}", "v")) for n in range(3)]
    for cut in range(260):
        ledger: dict[str, int] = {}

        def answer(send: Send, cut: int = cut, ledger: dict[str, int] = ledger) -> Answer:
            lines = [json.loads(line) for line in (send.call.body or b"").splitlines()]
            results = [
                {
                    "line": n,
                    "index": ledger.setdefault(line["idempotency_key"], len(ledger)),
                    "timestamp_ms": 1,
                    "leaf_hash": "",
                }
                for n, line in enumerate(lines, 1)
            ]
            body = "".join(json.dumps(result) + "\n" for result in [*results, {"done": True}]).encode()
            return Answer(200, {}, body[:cut] if len(network.asked) == 1 else body)

        network = Network(monkeypatch, answer)
        for sent, _ in part:
            sent.index = -1
        assert network.run(new()._upload(part))[0] is None
        assert [sent.index for sent, _ in part] == [0, 1, 2] and len(ledger) == 3


def test_lines_of_an_upload(monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-4] a line that may pass is sent again; a code that ends the upload is raised after the results before it"""
    bodies: list[int] = []

    def answer(send: Send) -> Answer:
        count = len((send.call.body or b"").splitlines())
        bodies.append(count)
        ok = {"timestamp_ms": 1, "leaf_hash": ""}
        busy = json.loads(problem(503, "overloaded").body)
        full = json.loads(problem(507, "disk_full").body)
        results = [{"line": 1, "index": 5, **ok}, {"line": 2, "error": busy}, {"line": 3, "index": 6, **ok}]
        return Answer(
            200, {}, b"\n".join(json.dumps(r).encode() for r in (results if count == 4 else [{"line": 1, "error": full}]))
        )

    part = [core_module.Sent.line_of(scribe.Write(f"k{n}", "v")) for n in range(4)]
    failed, _ = Network(monkeypatch, answer).run(new()._upload(part))
    assert bodies == [4, 2] and isinstance(failed, scribe.OutcomeUnknown | scribe.Refused)
    assert [sent.index for sent, _ in part] == [5, -1, 6, -1]


def test_order_of_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-4] versions of a key travel together, and a refused line is not sent again after a later one of its key"""
    ledger: list[str] = []

    def answer(send: Send) -> Answer:
        results: list[Any] = []
        for number, line in enumerate((send.call.body or b"").splitlines(), 1):
            if len(network.asked) == 1 and number <= 2:
                results.append({"line": number, "error": json.loads(problem(503, "overloaded").body)})
                continue
            ledger.append(json.loads(line)["value"])
            results.append({"line": number, "index": len(ledger), "timestamp_ms": 1, "leaf_hash": ""})
        return Answer(200, {}, b"\n".join(json.dumps(result).encode() for result in results))

    def confirm(sent: Any) -> Any:
        yield from ()
        return [write.value.decode() for write in sent]

    core, network = new(), Network(monkeypatch, answer)
    monkeypatch.setattr(core, "meet", lambda: ())
    monkeypatch.setattr(core, "confirm", confirm)
    _, (refused, *results) = network.run(core.put_many(None, None), [("a", "old"), ("b", "other"), ("a", "new")])
    assert (refused.code, results, ledger) == ("overloaded", ["other", "new"], ["new", "other"])


def test_order_after_a_lost_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    """[WRITE-4] the last version stays the latest if the node refused an earlier one, and its response was lost"""
    ledger: dict[str, str] = {}

    def answer(send: Send) -> Any:
        lines, is_first = [json.loads(line) for line in (send.call.body or b"").splitlines()], len(network.asked) == 1
        ledger.update((line["idempotency_key"], line["value"]) for line in lines[is_first:])
        if is_first:
            return Lost("broken", "")
        indexes = [list(ledger).index(line["idempotency_key"]) for line in lines]
        results = [{"line": n, "index": index, "timestamp_ms": 1, "leaf_hash": ""} for n, index in enumerate(indexes, 1)]
        return Answer(200, {}, b"\n".join(json.dumps(result).encode() for result in results))

    def confirm(sent: Any) -> Any:
        yield from ()
        return [write.index for write in sent]

    core, network = new(), Network(monkeypatch, answer)
    monkeypatch.setattr(core, "meet", lambda: ())
    monkeypatch.setattr(core, "confirm", confirm)
    _, indexes = network.run(core.put_many(None, None), [("a", "old"), ("b", "other"), ("a", "new")])
    assert (indexes, list(ledger.values())) == ([2, 0, 3], ["other", "new", "old", "new"])


def test_second_opinion(monkeypatch: pytest.MonkeyPatch) -> None:
    """[RETRY-6] a node that does not know a token does not decide alone"""
    network = Network(monkeypatch, lambda send: APPENDED if send.server else problem(401, "unauthorized"))
    network.run(put(new(3)))
    assert network.asked == [0, 1]
    network = Network(monkeypatch, lambda send: Lost("connect", "") if send.server == 2 else problem(401, "unauthorized"))
    with pytest.raises(scribe.Refused, match="unauthorized"):
        network.run(put(new(3)))
    assert network.asked == [0, 1, 2, 0]


def test_node_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    """[PROOF-4] one node with fewer entries is behind; if all have fewer, the ledger lost entries"""
    old, newer = (SimpleNamespace(origin="o", size=size, root=b"", text="", signatures=[]) for size in (3, 5))
    network = Network(monkeypatch, lambda send: problem(400, "future") if send.server else Lost("connect", ""))
    with pytest.raises(scribe.Unreachable, match="behind"):
        network.run(new(2)._compare(newer, old))
    with pytest.raises(scribe.VerificationFailed, match="forked"):
        Network(monkeypatch, lambda _: problem(400, "future")).run(new(2)._compare(newer, old))


def test_hostile_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """[LIMIT-1] [LIMIT-2] [ERROR-1] JSON of any depth or kind is an unexpected answer; large numbers are exact"""
    for body in (b"[" * 100_000, b"{}", b"[]", b"null", b'{"index":true}', b"\xff", b"1" * 5_000, b'{"tree_size":1e999}'):
        network = Network(monkeypatch, lambda _, body=body: Answer(200, {}, body))
        for steps in (
            new().checkpoint(),
            new().span(WatchState()),
            new().history("a", True),
            new().keys("", None),
            new().get("a", None, None),
        ):
            with pytest.raises(scribe.UnexpectedAnswer):
                network.run(steps)
    events = answers_module.Events()
    exact = Network(monkeypatch, lambda _: Answer(200, {}, b'{"tree_size":9007199254740993}'))
    assert exact.run(new().span(WatchState()))[0] == (2**53 + 1, math.inf)
    long = Network(monkeypatch, lambda send: Answer(200, {}, b"x" * (send.call.limit + 1)))
    with pytest.raises(scribe.UnexpectedAnswer, match="67108864 bytes"):
        long.run(new().get("a", None, None))
    monkeypatch.setattr(answers_module, "LINE_MAX", 100)
    with pytest.raises(scribe.UnexpectedAnswer, match="too long"):
        for _ in range(20):
            assert list(events.push(b"data: 7")) == []
