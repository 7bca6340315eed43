"""The calls of a run, from a seed. Keys and values are few, so that questions and writes come again."""

from __future__ import annotations

import random
from collections.abc import Iterator

from described import any_query, person_query
from judge import Json, Judge
from proxy import KEYS
from searches import EVENT_KEYS, HOUR_MS, INDEXES, NAMES, event, hour
from wire import upload

VALUES = ["open", "locked"]
PREFIXES = ["", "", "a/", "b/"]
# Which lies are tried on which call.
ANY = ["repeat", "swap", "reword", "relabel", "deny"]
LISTS = [*ANY, "omit", "reorder"]
DESCRIBED = [*["redescribe"] * 8, *["paint", "postdate"] * 2]
FITTING = {
    "append": [],
    "checkpoint": ["repeat", "deny"],
    "delete": [*ANY, "mislead"],
    "events": [*LISTS, "reword", "relabel", "mislead"],
    "find": [*LISTS, "reword", "add"],
    "find_complete": [*LISTS, "repeat", "reword", "add", "cut", "mix"],
    "get": [*ANY, "mislead"],
    "history": LISTS,
    "keys": [*ANY, "omit"],
    "put": [*ANY, "mislead"],
    "put_many": [*LISTS, "reword"],
    "query": [*LISTS, "reword", "reword", "reorder", "relabel", "add", "stall", "flip", "flip", "downgrade"],
    "transaction": [*LISTS, "split", "split", "mislead"],
    "watch": [*LISTS, "hide"],
}


def others_write(port: int, keys: list[str], delete: bool = False) -> None:
    """Writes past the client."""
    writes = ({"key": key, "delete": True} if delete else {"key": key, "value": f"other {at}"} for at, key in enumerate(keys))
    upload(port, list(writes))


class Calls:
    def __init__(self, seed: int, judge: Judge) -> None:
        self.random, self.judge = random.Random(seed), judge

    def __iter__(self) -> Iterator[Json]:
        """Rounds of writes and reads. A node makes one state a second, so answers are not asked for between writes."""
        # The run soon crosses the end of the first bundle of leaves.
        others_write(self.judge.port, [f"other/{number % 7}" for number in range(self.random.randint(200, 250))])
        while True:
            if self.random.random() < 0.3:
                others_write(self.judge.port, [self.random.choice(KEYS)])
            self.judge.catch_up()
            if self.random.random() < 0.3:
                yield {"call": "connect", "remembers": self.random.random() < 0.5}
            for _ in range(12):
                yield self.write()
                yield self.watch() if self.random.random() < 0.5 else self.get()
            for _ in range(100):
                yield self.read()
            yield from [any_query(self.random) for _ in range(24)] * 3
            yield from [person_query(self.random) for _ in range(8)] * 3
            yield from self.searches()

    def searches(self) -> Iterator[Json]:
        """Events, and questions about them. Each question comes again after more events."""
        questions = [self.question(self.random.choice(INDEXES[:1] * 3 + INDEXES)) for _ in range(6)]
        for _ in range(2):
            upload(self.judge.port, [{"key": self.random.choice(EVENT_KEYS), "delete": True}])
            self.judge.catch_up()
            for key in self.random.sample(EVENT_KEYS, 2):
                events = [event(self.random), event(self.random)]
                yield {"call": "events", "key": key, "events": self.random.choices(events, k=3)}
                # Clients send a single event as a put. It comes twice, so that an earlier reply fits.
                yield from [{"call": "events", "key": key, "events": events[:1]}] * 2
            for name in ("find", "find_complete"):
                for question in sorted(questions * 2, key=lambda found: (found["prefix"], found["field"], found["all"])):
                    yield {"call": name} | question

    def question(self, index: tuple[str, str, str | None]) -> Json:
        found = {"prefix": index[0], "field": index[1], "value": self.random.choice(NAMES), "all": self.random.random() < 0.6}
        start = hour(self.random)
        period = {"from_ms": start, "until_ms": start + self.random.randint(1, 3) * HOUR_MS}
        return found | {name: ms for name, ms in period.items() if self.random.random() < 0.4}

    def lies(self, call: Json) -> list[str]:
        fitting = (
            FITTING.get(call["call"], ANY) + DESCRIBED * ("described" in call) + ["conceal", "plant"] * 12 * ("who" in call)
        )
        return self.random.choices(fitting, k=self.random.choice([0, 0, 1, 1, 1, 2])) if fitting else []

    def size(self) -> int:
        """Mostly a recent one."""
        size = len(self.judge.entries)
        return self.random.randint(1 if self.random.random() < 0.03 else size - 25, size - 1)

    def operation(self, key: str, conditions: float) -> Json:
        write: Json = {"key": key}
        if self.random.random() < 0.85:
            write |= {"value": self.random.choice(VALUES)} | ({"by": "clerk"} if key == "c" else {})
        if self.random.random() < conditions:
            versions = self.judge.versions(key, len(self.judge.entries))
            if versions and ("value" not in write or self.random.random() < 0.7):
                write["if_index"] = self.random.choice([versions[-1], versions[-1], versions[0]])
            elif "value" in write:
                write["if_absent"] = True
        return write

    def write(self) -> Json:
        key = self.random.choice(KEYS)
        match self.random.choice(
            ["one", "one", "one", "again", "append", "put_many", "put_many", "transaction", "transaction"]
        ):
            case "one":
                write = self.operation(key, 0.3)
                return {"call": "put" if "value" in write else "delete", **write}
            case "again":
                return {"call": "put", "key": "b/2", "value": "once", "idempotency_key": f"mine-{self.random.randrange(3)}"}
            case "append":
                return {"call": "append", "key": key, "value": self.random.choice(VALUES)}
            case "put_many":
                return {"call": "put_many", "writes": [self.operation(name, 0) for name in self.random.choices(KEYS[:2], k=3)]}
        writes = [self.operation(name, 0.15) for name in KEYS[: self.random.randint(2, 3)]]
        if self.random.random() < 0.2:
            writes = [self.operation(name, 0) for name in self.random.choices(KEYS[:2], k=3)]
        if self.random.random() < 0.3:
            writes.insert(1, {"key": self.random.choice(["never", "never", "other/1"]), "check": True, "if_absent": True})
        return {"call": "transaction", "writes": writes}

    def get(self) -> Json:
        entry = self.judge.entries[self.size()]
        points: list[Json] = [{}, {"at": entry["index"]}, {"time_ms": entry["timestamp_ms"]}]
        if entry["kind"] != "system":
            points.append({"key": entry["key"], "index": entry["index"]})
        return {"call": "get", "key": self.random.choice([*KEYS, "never"])} | self.random.choice(points)

    def watch(self) -> Json:
        return {"call": "watch", "prefix": self.random.choice(PREFIXES), "from": self.size()}

    def read(self) -> Json:
        at = {"at": self.size()} if self.random.random() < 0.35 else {}
        if at and self.random.random() < 0.3:
            at = {"time_ms": self.judge.entries[at["at"]]["timestamp_ms"]}
        match self.random.choice([*["get", "latest"] * 3, "keys", "keys", "history", "versions", "watch", "checkpoint"]):
            case "get":
                return self.get()
            case "latest":
                return {"call": "latest", "key": self.random.choice([*KEYS, "never"])} | at
            case "keys":
                return {"call": "keys", "prefix": self.random.choice(PREFIXES)} | at
            case "history":
                return {"call": "history", "key": self.random.choice([*KEYS[2:], "never"])}
            case "versions":
                return {"call": "versions", "key": self.random.choice([*KEYS[2:], "never"])} | at
            case "watch":
                return self.watch()
        return {"call": "checkpoint"}
