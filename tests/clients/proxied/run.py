"""What passed through a proxy with any release's client must pass with today's.

A frozen program ends at its first failed call, and no client can put a key with a slash through these proxies. Comparing whole
runs would therefore check nothing. Instead, there are two checks:

- `program_failures` runs the frozen programs through each proxy. Only those requests bypass the proxy's rule in which the
  release's own client also sent `%2F`. The newest release suffices, since its programs contain those of the earlier ones.
- `call_failures` makes single calls with the clients of every release, and looks at the keys that the ledger has afterwards.
  This also covers a call that the newest release has broken.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from enum import IntEnum
from itertools import product
from pathlib import Path
from typing import NamedTuple

import frozen
from nginx import DECODING, POST_ONLY, REJECTING, TRANSPARENT, Nginx
from rig import Binary, Failed, Node, workplace

HERE = Path(__file__).resolve().parent
PROGRAMS = {"python": "calls.py", "javascript": "calls.mjs", "go": "calls/main.go"}
PATH_PROXIES = {"decodes paths": DECODING, "rejects %2F": REJECTING}
PROXIES = PATH_PROXIES | {"allows only GET and POST": POST_ONLY}
# A proxy that decodes paths turns the second key into an unknown route, and the third into the key `orders`.
KEYS = ("plain", "audit/app", "/orders")
# How many versions each call writes. The key of a read gets one beforehand.
WRITES = {"put": 1, "delete": 1, "put_many": 1, "append one": 1, "append two": 2}
READS = ("get", "latest", "history")
TODAY = "today"


def run_program(release: Path, language: str, clients: Path, binary: Binary, rule: str, exempt: Collection[str]) -> set[str]:
    """Runs a frozen program with a proxy in front of each ledger. Returns its requests."""
    with workplace() as work:
        variables = frozen.new_ledgers(release, binary, work)
        names = [name for name in variables if name.endswith("_URL")]
        (work / "program").mkdir()
        with Nginx(work, [(rule, variables[name]) for name in names], exempt) as proxy:
            variables |= zip(names, proxy.urls, strict=True)
            frozen.run(language, release / frozen.PROGRAMS[language], clients, work / "program", variables)
        return proxy.requests()


def program_failures(release: Path, language: str, own: Path, today: Path, binary: Binary) -> list[str]:
    program, faults = f"the {language} program of {release.name}", []
    try:
        exempt = [request for request in run_program(release, language, own, binary, TRANSPARENT, ()) if "%2F" in request]
    except Failed as error:
        return [f"{program}, with its own client behind a transparent proxy: {error}"]
    for proxy, rule in PATH_PROXIES.items():
        what = f"{program}, with today's client behind a proxy that {proxy}"
        try:
            requests = run_program(release, language, today, binary, rule, exempt)
        except Failed as error:
            faults.append(f"{what}: {error}")
        else:
            print(f"{what}: passed, {len(requests.intersection(exempt))} of {len(requests)} paths exempt", flush=True)
    return faults


class Case(NamedTuple):
    proxy: str
    call: str
    key: str


class Result(IntEnum):
    """From worst to best."""

    WRITES_TO_ANOTHER_KEY = 0
    FAILS = 1
    PASSES = 2

    def __str__(self) -> str:
        return self.name.lower().replace("_", " ")


CASES = [Case(*parts) for parts in product(PROXIES, [*WRITES, *READS], KEYS)]


def make_calls(language: str, clients: Path, node: Node, urls: Mapping[str, str], vkey: str, directory: Path) -> list[str]:
    """Makes each call on a key that ends in `@DIRECTORY.POSITION`. Returns `ok` or the error for each."""
    label = directory.name
    calls = [{"url": urls[case.proxy], "call": case.call, "key": f"{case.key}@{label}.{at}"} for at, case in enumerate(CASES)]
    values = "".join(json.dumps({"key": call["key"], "value": "a"}) + "\n" for call in calls if call["call"] in READS)
    node.require("POST", "/v1/entries?wait=published", values, {"Content-Type": "application/x-ndjson"})
    directory.mkdir()
    variables = {"LEDGER_VKEY": vkey, "CALLS": json.dumps(calls)}
    return frozen.run(language, HERE / "tests" / PROGRAMS[language], clients, directory, variables).splitlines()


def stored_keys(node: Node) -> dict[str, list[str]]:
    """For each suffix after `@`, the rest of the key of every version that has this suffix."""
    keys = defaultdict(list)
    first: int | None = 0
    while first is not None:
        page = node.require("GET", f"/v1/entries?from={first}&limit=1000").json()
        for entry in page["entries"]:
            key, _, label = entry.get("key", "").partition("@")
            keys[label].append(key)
        first = page["next"]
    return keys


def result_of(case: Case, printed: str, keys: list[str]) -> Result:
    if set(keys) - {case.key}:
        return Result.WRITES_TO_ANOTHER_KEY
    return Result.PASSES if printed == "ok" and len(keys) == WRITES.get(case.call, 1) else Result.FAILS


def call_failures(released: Mapping[str, Path], today: Path, binary: Binary) -> Iterator[str]:
    clients = {**released, TODAY: today}
    with workplace() as work, ThreadPoolExecutor(3) as pool:
        node = Node(work / "node").start(binary)
        node.publish()
        vkey = node.ask(binary, "checkpoint", "--print", "vkey").strip()
        urls = dict(zip(PROXIES, Nginx(work, [(rule, node.url) for rule in PROXIES.values()]).urls, strict=True))
        runs = {
            (language, name): pool.submit(make_calls, language, clients[name], node, urls, vkey, work / f"{language}-{name}")
            for language, name in product(PROGRAMS, clients)
        }
        printed = {run: dict(zip(CASES, future.result(), strict=True)) for run, future in runs.items()}
        stored = stored_keys(node)
    for language in PROGRAMS:
        faults, passed = [], 0
        for at, case in enumerate(CASES):
            results = {
                name: result_of(case, printed[language, name][case], stored[f"{language}-{name}.{at}"]) for name in clients
            }
            found, best = results.pop(TODAY), max(results, key=results.__getitem__)
            what = f"{language}: `{case.call}` of `{case.key}` behind a proxy that {case.proxy}"
            passed += results[best] == Result.PASSES
            if found < results[best]:
                faults.append(f"{what} {results[best]} with {best}, but today it {found}: {printed[language, TODAY][case]}")
            # Without these two conditions, a broken program or a proxy without effect would pass unnoticed.
            if case.key == "plain" and case.proxy in PATH_PROXIES and results[best] != Result.PASSES:
                faults.append(f"{what} passes with no release, although the proxy does not affect it")
            if case.key != "plain" and case.call == "put" and min(results.values()) == Result.PASSES:
                faults.append(f"{what} passes with every release, so the proxy has no effect")
        yield from faults
        if not faults:
            print(f"{language} behind proxies: {passed} of {len(CASES)} calls pass with a release, and today", flush=True)


def failures(newest: Path, released: Mapping[str, Path], today: Path, binary: Binary) -> Iterator[str]:
    """`released` has the clients of each release. `newest` is the directory with the programs of the last one."""
    # The frozen programs mostly wait for erasures, so all run at once. Each needs a process for its `workplace`.
    with ProcessPoolExecutor(len(frozen.PROGRAMS)) as pool:
        own = released[newest.name]
        programs = [pool.submit(program_failures, newest, language, own, today, binary) for language in frozen.PROGRAMS]
        yield from call_failures(released, today, binary)
        for program in programs:
            yield from program.result()
