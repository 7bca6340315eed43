"""The calls for signed results, and their judges. A file must be the truth as of the time that its verdict names."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from itertools import cycle, islice
from pathlib import Path
from random import Random

from described import (
    DAY_MS,
    STREAMS,
    any_query,
    describe,
    is_described_result,
    person_query,
    streams_under,
    told_coverage,
    true_coverage,
    true_sessions,
)
from judge import Json, Judge, need, to_ms
from queries import covers, matches
from searches import EVENT_KEYS, FIRST_MS, HOUR_MS, event, hour, index_of, to_text
from signed import SIGNED_LIES
from wire import Request, ask, upload

ASKED = ("prefix", "filter", "from_ms", "until_ms", "since", "appended_since_ms", "limit", "oldest_first")
DOWNLOAD_LIES = ["flip", "redescribe", "swap", "backdate", "conceal", "plant", "paint", "downgrade"]


def prepare(port: int, random: Random) -> str:
    """Adds events and their descriptions. Returns the ledger's policy."""
    upload(port, [{"key": key, "value": event(random)} for key in EVENT_KEYS * 6])
    # Each log is silent for the week before this event.
    later = json.dumps({"who": "cy", "boss": "cy", "at": to_text(FIRST_MS + 8 * DAY_MS)})
    upload(port, [{"key": key, "value": later} for key in EVENT_KEYS])
    describe(port)
    policy: str = json.loads(ask(port, Request("GET", "/v1/ledger")).body)["policy"]
    return policy


def signed_calls(judge: Judge, random: Random) -> Iterator[tuple[Json, list[str]]]:
    """Each question comes without a lie, and after more events with one lie at a time: four, or seven if it has a name."""
    policy = prepare(judge.port, random)
    lies = cycle(SIGNED_LIES)
    for question in cycle([person_query, any_query, any_query]):
        judge.catch_up()
        size = len(judge.entries)
        start = hour(random)
        bounds: list[Json] = [
            {"limit": random.choice([0, 0, random.randint(2, 6), random.randint(2, 6)])},
            {"since": random.randrange(size)},
            {"at": random.randint(size // 2, size)},
            {"time": "at", "from_ms": start, "until_ms": start + 3 * HOUR_MS} | random.choice([{}, {"zone": "UTC"}]),
        ]
        call = question(random) | {"call": "signed_result", "policy": policy}
        if "described" in call:
            bounds.pop()
        call |= {name: value for bound in bounds if random.random() < 0.25 for name, value in bound.items()}
        yield call, []
        writes: list[Json] = [{"key": key, "value": event(random)} for key in random.sample(EVENT_KEYS, 2)]
        upload(judge.port, [*writes, {"key": writes[0]["key"], "delete": True}])
        for lie in [*islice(lies, 4), *(["conceal", "plant", "paint"] if "who" in call else [])]:
            yield call, [lie]


def download_calls(judge: Judge, random: Random) -> Iterator[tuple[Json, list[str]]]:
    """Each question comes without a lie, and then with each lie."""
    policy = prepare(judge.port, random)
    for question in cycle([person_query, any_query]):
        call = question(random) | {"call": "download", "policy": policy}
        for lies in ([], *([lie] for lie in DOWNLOAD_LIES)):
            yield call, lies


def is_result(call: Json, entry: Json, first: Json) -> bool:
    if "described" in call:
        return is_described_result(call, entry, first["streams"], {name for name, _ in first["sessions"]})
    if "time" in call:
        value = entry.get("value", "")
        moment = value.startswith("{") and json.loads(value).get(call["time"])
        if not moment or not call["from_ms"] <= to_ms(moment) < call["until_ms"]:
            return False
    return covers(call["prefix"], entry["key"]) and matches(call["filter"], entry)


def check_question(call: Json, first: Json, honest: bool) -> None:
    is_described = "described" in call
    need(first["rules"] == 3, "the file has other rules")
    need(isinstance(first.get("sessions"), list) if is_described else "sessions" not in first, "the file has wrong `sessions`")
    need((first.get("zone") or {}).get("name") == call.get("zone"), "the file has another zone")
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


def check_coverage(judge: Judge, call: Json, first: Json, verdict: Json) -> None:
    """The sessions and the coverage of a valid file must be true, under its descriptions."""
    if "streams" not in first:
        return
    entries = judge.written(call.get("since", 0), first["at"])
    listed, true = {name for name, _ in first["sessions"]}, true_sessions(call, entries, first["streams"])
    need(listed <= true, "the file has another person's session")
    need(listed == true or not verdict["conclusive"], "the verdict says that there are no others, but a session is hidden")
    if "partial" not in verdict["open"]:
        logs = told_coverage(verdict["coverage"]["logs"])
        need(logs == true_coverage(call, entries, first["streams"], listed), "the verdict has false coverage")


def verified(scribe: str, call: Json, path: Path) -> Json | None:
    """The verdict of `scribe verify`, or None if it rejects the file."""
    policy = path.with_name("policy")
    policy.write_text(call["policy"])
    arguments = [scribe, "verify", str(path), f"--policy={policy}", "--conclusive=false", "--output=json"]
    done = subprocess.run(arguments, capture_output=True, check=False)
    need(done.returncode in (0, 3), "it crashed: scribe verify")
    verdict: Json | None = None if done.returncode else json.loads(done.stdout)
    return verdict


def check_download(judge: Judge, call: Json, result: Json, honest: bool, scribe: str) -> bool:
    """Raises `FalseResult`. Returns whether the client and then `scribe verify` have accepted the file.

    A client without a filter claims only that the file has its question.
    """
    path = Path(call["path"])
    judge.catch_up()
    if "error" in result:
        need(result["error"] in ("VerificationFailed", "UnexpectedAnswer", "Refused"), "it crashed")
        need(not honest, "an honest reply was refused")
        need(not path.exists(), "a call that failed has left a file")
        return False
    need(path.exists(), "the call has left no file")
    first, *lines = map(json.loads, path.read_text().splitlines())
    check_question(call, first, honest)
    verdict = verified(scribe, call, path)
    need(verdict or not (honest or judge.has_filter), "`scribe verify` rejects the file")
    if verdict:
        check_results(judge, call, first, lines)
        check_coverage(judge, call, first, verdict)
    return verdict is not None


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
    shown = verdict | {"sessions": [[one["name"], one["index"]] for one in verdict.get("sessions") or []]}
    asked = first | {"zone": call.get("zone")}
    need(all(shown.get(name, value) == value for name, value in asked.items()), "the verdict is not of this file")
    need([line for line in lines if "end" in line] == lines[-1:], "the file does not end with its last line")

    at = verdict["at"]
    asked_at = call.get("at", len(judge.entries))
    need(at <= asked_at and not (honest and judge.written(at, asked_at)), "the file is as of another size")
    need(verdict["as_of_ms"] <= time.time() * 1000 + 1000, "the verdict names a time that has not come")
    need(not judge.written(at, judge.size_at(verdict["as_of_ms"])), "the file leaves out entries of the verdict's time")

    found, true = check_results(judge, call, first, lines)
    counted = true if call.get("limit") == 0 else found
    need(verdict["results"] == counted, "the verdict counts other results")
    need(counted == true or not verdict["conclusive"], "the verdict says that there are no others")
    check_coverage(judge, call, first, verdict)

    # The ledger has one node, so its policy demands each key that it names.
    signers = [word.partition("+")[0] for word in call["policy"].split() if "+" in word]
    notes = [line[name] for line in lines for name in ("checkpoint", "result") if name in line]
    need(signers and all(f"\n— {signer} " in note for signer in signers for note in notes), "a signature is missing")
