"""The calls of `scribe query --out`, and their judge. A file must be the truth as of the time that its verdict names."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from itertools import cycle
from random import Random

from judge import Json, Judge, need, to_ms
from queries import covers, matches, some_query
from searches import EVENT_KEYS, HOUR_MS, event, hour, index_of
from signed import SIGNED_LIES
from wire import Request, ask, upload

ASKED = ("prefix", "filter", "time", "from_ms", "until_ms", "since", "appended_since_ms", "limit", "oldest_first")


def signed_calls(judge: Judge, random: Random) -> Iterator[tuple[Json, list[str]]]:
    """Each question comes without a lie, and after more events with four lies, one at a time."""
    policy = json.loads(ask(judge.port, Request("GET", "/v1/ledger")).body)["policy"]
    lies = cycle(SIGNED_LIES)
    upload(judge.port, [{"key": key, "value": event(random)} for key in EVENT_KEYS * 6])
    while True:
        judge.catch_up()
        size = len(judge.entries)
        start = hour(random)
        bounds: list[Json] = [
            {"limit": random.randint(2, 6)},
            {"since": random.randrange(size)},
            {"at": random.randint(size // 2, size)},
            {"time": "at", "from_ms": start, "until_ms": start + 3 * HOUR_MS},
        ]
        call = some_query(random) | {"call": "signed_result", "policy": policy}
        call |= {name: value for bound in bounds if random.random() < 0.25 for name, value in bound.items()}
        yield call, []
        writes: list[Json] = [{"key": key, "value": event(random)} for key in random.sample(EVENT_KEYS, 2)]
        upload(judge.port, [*writes, {"key": writes[0]["key"], "delete": True}])
        for _ in range(4):
            yield call, [next(lies)]


def is_result(call: Json, entry: Json) -> bool:
    if "time" in call:
        moment = json.loads(entry.get("value") or "{}").get(call["time"])
        if not moment or not call["from_ms"] <= to_ms(moment) < call["until_ms"]:
            return False
    return covers(call["prefix"], entry["key"]) and matches(call["filter"], entry)


def check_signed(judge: Judge, call: Json, result: Json, honest: bool) -> None:
    """Raises `FalseResult`."""
    judge.catch_up()
    if "error" in result:
        need(result["error"] in ("VerificationFailed", "UnexpectedAnswer", "Refused"), "it crashed")
        need(not honest, "an honest reply was refused")
        need(not result["files"], "a command that failed has left a file")
        return
    need(len(result["files"]) == 1, "the command has not left exactly one file")
    verdict = result["verdict"]
    first, *lines = map(json.loads, result["files"][0].splitlines())
    need(all(first[name] == call.get(name) for name in ASKED) and not first["undecided"], "the file has another question")
    need(all(verdict.get(name, value) == value for name, value in first.items()), "the verdict is not of this file")
    need([line for line in lines if "end" in line] == lines[-1:], "the file does not end with its last line")

    at = verdict["at"]
    asked_at = call.get("at", len(judge.entries))
    need(at <= asked_at and not (honest and judge.written(at, asked_at)), "the file is as of another size")
    need(verdict["as_of_ms"] <= time.time() * 1000 + 1000, "the verdict names a time that has not come")
    need(not judge.written(at, judge.size_at(verdict["as_of_ms"])), "the file leaves out entries of the verdict's time")

    below = judge.written(call.get("since", 0), at)[:: 1 if call["oldest_first"] else -1]
    true = [(entry["index"], entry.get("value", ""), 0) for entry in below if is_result(call, entry)]
    found = [(index_of(line), line.get("value"), line["code"]) for line in lines if "entry" in line]
    need(found == true[: call.get("limit")] and verdict["results"] == len(found), "these are not the results")
    need(found == true or not verdict["conclusive"], "the verdict says that there are no others")

    # The ledger has one node, so its policy demands each key that it names.
    signers = [word.partition("+")[0] for word in call["policy"].split() if "+" in word]
    notes = [line[name] for line in lines for name in ("checkpoint", "result") if name in line]
    need(signers and all(f"\n— {signer} " in note for signer in signers for note in notes), "a signature is missing")
