"""Forgetting a person, with a real node."""

from __future__ import annotations

import json
import pickle
import subprocess
from pathlib import Path
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import Node, binary


def raised(kind: type[Exception], call: Any, *arguments: Any, **options: Any) -> Any:
    with pytest.raises(kind) as found:
        call(*arguments, **options)
    return found.value


def test_zone(ledger: Any) -> None:
    """[FORGET-3] near the period's end, a time without a zone is undecided unless the search names one"""
    ledger.append("audit/a", [{"id": "u1", "at": "2020-12-31T23:30:00"}])
    for zone, expected in [({}, (0, 1)), ({"zone": "UTC"}, (1, 0))]:
        plan = ledger.plan_forget("T-1", searches=[("audit/", "id=u1", {"time": "at", "until": "2021-01-01"} | zone)])
        assert (plan.values, plan.undecided) == expected


def test_forget(node: Node, ledger: Any, tmp_path: Path) -> None:
    """[FORGET-1]"""
    places = {
        "keys": [b"m\xff"],
        "prefixes": ["c/1/"],
        "searches": [("audit/", "id=u1", {"time": "at", "until": "2021-01-01"})],
    }
    for key in (b"m\xff", "c/1/name", "c/1/tax/1"):
        ledger.put(key, "secret")
    events = ledger.append("audit/a", [{"id": "u1", "at": f"{year}-06-01T00:00:00Z"} for year in (2020, 2022)] + [{"id": "u1"}])
    ledger.order_erasure("hold", prefix="c/1/tax/", reference="TAX")
    assert raised(scribe.NotForgotten, ledger.forget, "T-0", keys=["nobody"]).reason == "nothing_found"
    plan = ledger.plan_forget("T-1", **places)
    assert (plan.values, plan.undecided, plan.earlier.state) == (3, 1, "none")
    raised(scribe.InvalidArgument, ledger.forget, plan, keys=["other"])
    ledger.put("c/1/late", "late")
    error = pickle.loads(pickle.dumps(raised(scribe.NotForgotten, ledger.forget, plan)))
    assert error.reason == "left" and error.file and ledger.get("c/1/late").text == "late"
    assert raised(scribe.NotForgotten, ledger.forget, "T-1", **places).reason == "undecided"
    gone = ledger.forget("T-1", keep_undecided=True, **places)
    assert (gone.values, gone.undecided, [(held.reference, held.values) for held in gone.held]) == (4, 1, [("TAX", 1)])
    raised(scribe.Erased, ledger.get, "audit/a", index=events[0].index)
    assert "2022" in ledger.get("audit/a", index=events[1].index).text
    assert (gone.other_places, gone.may_keep_versions) == (False, False)
    assert ledger.forget("T-1", keys=places["keys"]).other_places

    ledger.put("guarded", "secret")
    ledger.order_erasure("guard", age_ms=1)
    for decide, values in ((ledger.cancel_order, 0), (ledger.confirm_order, 1)):
        assert raised(scribe.NotForgotten, ledger.forget, "T-2", keys=["guarded"]).reason == "waiting"
        assert ledger.latest("guarded").version.text == "secret"
        status = decide("T-2", ledger.order_status("T-2").tree_size)
        assert (status.values, status.waiting) == (values, ())
    (tmp_path / "T-2.jsonl").write_text(ledger.forget("T-2", keys=["guarded"]).file)
    assert b"erased 1 value" in subprocess.check_output([binary(), "verify", tmp_path / "T-2.jsonl", "--vkey", node.vkey])


def test_prefix_given_as_a_key_is_refused(ledger: Any) -> None:
    for key in ("mail/1", "c/1/name"):
        ledger.put(key, "secret")
    for prefix in ("c/1/", b"c/\xff/"):
        error = raised(scribe.Refused, ledger.forget, "T-1", keys=["mail/1", prefix])
        assert "ends in /" in error.detail
    assert ledger.get("mail/1").text == "secret"


def test_wrong_arguments_and_answers(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """[FORGET-2] [FORGET-3] [FORGET-4]"""
    with scribe.connect(node.url, vkey=node.vkey, deadline=0) as ledger:
        send, files = ledger._send, []
        for reference, key in (("T-0", "a"), ("T-1", "b"), ("T-1", "c")):
            ledger.put(key, "secret")
            files.append(ledger.forget(reference, keys=[key]).file.splitlines(keepends=True))
        other, earlier, (one, two, done) = files

        def forget(path: str, *answers: object) -> scribe.Forgotten:
            lines = iter(answers)

            def changed(step: Any) -> Any:
                answer, stream = send(step)
                if step.call.target.endswith(path):
                    assert step.call.headers["accept"] == "application/x-ndjson"
                    answer = answer._replace(status=200, body=f'{{"progress":{{}}}}\n{json.dumps(next(lines))}\n'.encode())
                return answer, stream

            monkeypatch.setattr(ledger, "_send", changed)
            return ledger.forget("T-1", keys=["c"])

        last = {"remains": {"held": [], "left": 0, "undecided": 0, "other_places": True}}
        assert forget("files", {"text": one, "next": "x"}, {"text": two + done, **last}).file == one + two + done
        for lines in (
            *([], earlier, [one, two], [two, done], [two, two, done]),
            [other[0].replace("T-0", "T-1"), two, done],
            [one, two, earlier[1].replace('"lines":2', '"lines":3')],
            [one, two, done.replace('"left":0', '"left":1')],
        ):
            assert raised(scribe.VerificationFailed, forget, "files", {"text": "".join(lines), **last}).step == "erasure"
        held = {"error": {"type": "urn:scribe-ledger:problem:held", "title": "", "detail": "", "code": "held", "status": 409}}
        assert raised(scribe.Refused, forget, "orders", held).code == "held"
        raised(scribe.Unreachable, forget, "plans", {"progress": {}})
        for path in ("orders", "files"):
            assert "the same call" in str(raised(scribe.OutcomeUnknown, forget, path, {"progress": {}}))

        monkeypatch.setattr(ledger, "_send", lambda _: pytest.fail("a request was sent"))
        periods = (None, {"until": None}, {"until": 5}, {"from_time": "7d"}, {"untl": "2021-01-01"})
        for wrong in (
            *({name: given} for name in ("keys", "prefixes", "searches") for given in ("a/", None, [None], [7], [""])),
            *({"searches": [("a/", "id=1", period)]} for period in periods),
            *({"searches": [("a/", None)]}, {"dry_run": True}, {"keep_undecided": "no"}, {"timeout": None}),
        ):
            raised(scribe.InvalidArgument, ledger.forget, "T-1", **wrong)
        raised(scribe.InvalidArgument, ledger.confirm_order, "T-1", None)
        raised(scribe.InvalidArgument, ledger.order_status, "..")
