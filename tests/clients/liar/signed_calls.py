"""The calls for signed results, and their judges. A file must be the truth as of the time that its verdict names."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from itertools import cycle
from random import Random

from described import STREAMS, any_query, describe, is_described_result, streams_under
from judge import Json, Judge, need, to_ms
from queries import covers, matches
from searches import EVENT_KEYS, HOUR_MS, event, hour, index_of
from signed import SIGNED_LIES
from wire import Request, ask, upload

ASKED = ("prefix", "filter", "from_ms", "until_ms", "since", "appended_since_ms", "limit", "oldest_first")
DOWNLOAD_LIES = ["flip", "redescribe", "swap", "backdate"]


def prepare(port: int, random: Random) -> str:
    """Adds events and their descriptions. Returns the ledger's policy."""
    upload(port, [{"key": key, "value": event(random)} for key in EVENT_KEYS * 6])
    describe(port)
    policy: str = json.loads(ask(port, Request("GET", "/v1/ledger")).body)["policy"]
    return policy


def signed_calls(judge: Judge, random: Random) -> Iterator[tuple[Json, list[str]]]:
    """Each question comes without a lie, and after more events with four lies, one at a time."""
    policy = prepare(judge.port, random)
    lies = cycle(SIGNED_LIES)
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
        call = any_query(random) | {"call": "signed_result", "policy": policy}
        if "described" in call:
            bounds.pop()
        call |= {name: value for bound in bounds if random.random() < 0.25 for name, value in bound.items()}
        yield call, []
        writes: list[Json] = [{"key": key, "value": event(random)} for key in random.sample(EVENT_KEYS, 2)]
        upload(judge.port, [*writes, {"key": writes[0]["key"], "delete": True}])
        for _ in range(4):
            yield call, [next(lies)]


def download_calls(judge: Judge, random: Random) -> Iterator[tuple[Json, list[str]]]:
    """Each question comes without a lie, and then with each lie."""
    policy = prepare(judge.port, random)
    while True:
        call = any_query(random) | {"call": "download", "policy": policy}
        for lies in ([], *([lie] for lie in DOWNLOAD_LIES)):
            yield call, lies


def is_result(call: Json, entry: Json, first: Json) -> bool:
    if "described" in call:
        return is_described_result(call, entry, first["streams"])
    if "time" in call:
        value = entry.get("value", "")
        moment = value.startswith("{") and json.loads(value).get(call["time"])
        if not moment or not call["from_ms"] <= to_ms(moment) < call["until_ms"]:
            return False
    return covers(call["prefix"], entry["key"]) and matches(call["filter"], entry)


def check_question(call: Json, first: Json, honest: bool) -> None:
    is_described = "described" in call
    need(first["rules"] == (2 if is_described else 1), "the file has other rules")
    need(isinstance(first.get("streams"), list) if is_described else "streams" not in first, "the file has wrong `streams`")
    need(first["time"] == ("@time" if is_described else call.get("time")), "the file has another time field")
    need(all(first[name] == call.get(name) for name in ASKED) and not first["undecided"], "the file has another question")
    if honest and is_described:
        need(first["streams"] == streams_under(call["prefix"], STREAMS), "these are not the descriptions")


def check_results(judge: Judge, call: Json, first: Json, lines: list[Json]) -> tuple[int, int]:
    """Returns the number of results in the file, and in the ledger."""
    below = judge.written(call.get("since", 0), first["at"])[:: 1 if call["oldest_first"] else -1]
    true = [(entry["index"], entry.get("value", ""), 0) for entry in below if is_result(call, entry, first)]
    found = [(index_of(line), line.get("value"), line["code"]) for line in lines if "entry" in line]
    need(found == true[: call.get("limit")], "these are not the results")
    return len(found), len(true)


def check_download(judge: Judge, call: Json, result: Json, honest: bool, file: str | None) -> None:
    """Raises `FalseResult`. A client without a filter claims only that the file has its question."""
    judge.catch_up()
    if "error" in result:
        need(result["error"] in ("VerificationFailed", "UnexpectedAnswer", "Refused"), "it crashed")
        need(not honest, "an honest reply was refused")
        need(file is None, "a call that failed has left a file")
        return
    need(file, "the call has left no file")
    first, *lines = map(json.loads, str(file).splitlines())
    check_question(call, first, honest)
    if honest or judge.has_filter:
        check_results(judge, call, first, lines)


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
    check_question(call, first, honest)
    need("streams" in verdict or "streams" not in first, "the verdict does not show the descriptions")
    need(all(verdict.get(name, value) == value for name, value in first.items()), "the verdict is not of this file")
    need([line for line in lines if "end" in line] == lines[-1:], "the file does not end with its last line")

    at = verdict["at"]
    asked_at = call.get("at", len(judge.entries))
    need(at <= asked_at and not (honest and judge.written(at, asked_at)), "the file is as of another size")
    need(verdict["as_of_ms"] <= time.time() * 1000 + 1000, "the verdict names a time that has not come")
    need(not judge.written(at, judge.size_at(verdict["as_of_ms"])), "the file leaves out entries of the verdict's time")

    found, true = check_results(judge, call, first, lines)
    need(verdict["results"] == found, "the verdict counts other results")
    need(found == true or not verdict["conclusive"], "the verdict says that there are no others")

    # The ledger has one node, so its policy demands each key that it names.
    signers = [word.partition("+")[0] for word in call["policy"].split() if "+" in word]
    notes = [line[name] for line in lines for name in ("checkpoint", "result") if name in line]
    need(signers and all(f"\n— {signer} " in note for signer in signers for note in notes), "a signature is missing")
