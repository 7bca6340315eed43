"""The vectors of field indexes and evidence files."""

from __future__ import annotations

import json
from typing import Any

import pytest

from conftest import VECTORS
from scribe_ledger import NeedsNewerVersion, VerificationFailed
from scribe_ledger.evidence import verify_evidence
from scribe_ledger.field import parse_path, read_field
from scribe_ledger.trust import Trust

Case = dict[str, Any]


def cases(name: str) -> Any:
    found = json.loads((VECTORS / "vectors" / f"{name}.json").read_text())["cases"]
    found = [case for case in found if name == "field" or case["asked"]["proves"] == "find"]
    assert {case["valid"] for case in found} == {True, False}
    return pytest.mark.parametrize("case", found, ids=[case["name"][:60] for case in found])


@cases("field")
def test_field(case: Case) -> None:
    """[FIND-1] text and time of each value"""
    time_field = parse_path(case["time_field"]) if case.get("time_field") else None
    found = read_field(bytes.fromhex(case["value"]), parse_path(case["field"]), time_field)
    assert found == ((case["text"], case["time_ms"]) if case["valid"] else None)


@cases("evidence")
def test_evidence(case: Case) -> None:
    """[FIND-3] results and step of each file, and that it answers no other question"""
    data, trust = case["evidence"].encode(), Trust(case["policy"])
    if not case["valid"]:
        with pytest.raises(VerificationFailed) as failed:
            verify_evidence(data, trust)
        assert (failed.value.step, isinstance(failed.value, NeedsNewerVersion)) == (case["step"], case["needs_newer_version"])
        return
    found = verify_evidence(data, trust)
    assert case["results"] == [
        {"key": proof.leaf.key.hex(), "index": proof.leaf_index, "kind": 1, "value": value.hex(), "event_ms": event_ms}
        for proof, value, event_ms in found.results
    ]
    facts = found.first._asdict() | {"reach": found.reach, "tree_size": found.largest.size, "erased": found.erased}
    facts["time_field"] = found.first.rule.time_field or None
    names = ["at", "reach", "tree_size", "time_field", "time_ms", "unreadable", "erased"]
    assert [facts[name] for name in names] == [case[name] for name in names]
    others = {"prefix": "x/", "field": "x", "value": "x", "all": not found.search.all, "from_ms": 7, "until_ms": 7}
    for name, other in others.items():
        with pytest.raises(VerificationFailed, match=r"^question"):
            verify_evidence(data, trust, found.search._replace(**{name: other}))
