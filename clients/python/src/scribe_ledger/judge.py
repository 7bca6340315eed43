"""`python -m scribe_ledger.judge` judges receipts and answers, one a line, for comparison with the other verifiers.

A line is `{"receipt", "trust", "key", "value"}`, each in base64; key and value may be null. An answer stands in
the place of the receipt, beside a member `question`: see clients/SPEC.md. Each line is answered with `valid`, or the step
that failed.
"""

from __future__ import annotations

import json
import sys
from base64 import b64decode
from functools import lru_cache

from .answer import Question, verify_answer
from .errors import InvalidArgument, VerificationFailed
from .evidence import verify_evidence
from .trust import Trust
from .verify import restore, verify

_trust = lru_cache(maxsize=64)(Trust)


def judge(line: str | bytes) -> str:
    members = json.loads(line)
    receipt, trust, key, value = (
        None if members.get(name) is None else b64decode(members[name]) for name in ("receipt", "trust", "key", "value")
    )
    try:
        if "evidence" in members:
            found = verify_evidence(b64decode(members["evidence"]), _trust((trust or b"").decode()))
            indexes = ",".join(str(proof.leaf_index) for proof, _, _ in found.results) or "-"
            return f"valid {found.first.at} {found.reach} {found.first.unreadable} {found.erased} {indexes}"
        if "question" in members:
            asked = members["question"]
            question = Question(asked["claim"], b64decode(asked["key"]), b64decode(asked["end"] or ""), asked["since"])
            verify_answer(restore(receipt or b"").decode(), _trust((trust or b"").decode()), question, asked["at"])
            return "valid"
        proof = verify(restore(receipt or b""), _trust((trust or b"").decode()))
        if key is not None:
            proof.check_key(key)
        if value is not None:
            proof.check_value(value)
    except (InvalidArgument, UnicodeDecodeError):
        return "trust"
    except VerificationFailed as error:
        return error.step
    return "valid"


if __name__ == "__main__":
    for line in sys.stdin.buffer:
        print(judge(line), flush=True)
