"""What a query for one person must report, by docs/format-results.md and by what the world knows of its events."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from world import DAY_S, SESSION_MAX_S, Event, Naming, World

LOG_COUNTS = ("results", "events", "untimed", "erased", "gaps", "others")
WAYS = ("text", "whole", "last_part", "session")
LISTED_MAX = 101


@dataclass
class Report:
    """The counts of a query, in a form in which pages add up. Logs are named by their keys."""

    logs: Counter[tuple[str, str]] = field(default_factory=Counter)
    days: set[tuple[str, int]] = field(default_factory=set)
    ways: Counter[str] = field(default_factory=Counter)
    actors: Counter[str] = field(default_factory=Counter)
    mentions: Counter[tuple[str, str]] = field(default_factory=Counter)
    sessions: set[tuple[str, int]] = field(default_factory=set)
    reasons: set[str] = field(default_factory=set)

    def add(self, page: Any) -> None:
        """Adds a page of `GET /v1/query`, or the output of `scribe verify`."""
        for log in page["coverage"]["logs"]:
            self.logs.update({(log["keys"], name): log[name] for name in LOG_COUNTS})
            self.logs[log["keys"], "no who"] += log["lacking"]["who"]
            self.days |= {(log["keys"], first + day) for first, length in log["runs"] for day in range(length)}
        names = page["names"]
        self.ways.update({way: names[way] for way in WAYS})
        self.actors.update({actor["value"]: actor["count"] for actor in names["actors"]})
        self.mentions.update({(it["keys"], it["field"]): it["count"] for it in names["mentions"]})
        self.sessions |= {(session["name"], session["index"]) for session in page.get("sessions", [])}
        self.reasons |= {*page.get("reasons", []), *page.get("open", [])}
        self.keep_first_actors()

    def keep_first_actors(self) -> None:
        self.actors = Counter({actor: self.actors[actor] for actor in sorted(self.actors, key=str.encode)[:LISTED_MAX]})


class Truth:
    def __init__(self, world: World) -> None:
        self.world, self.report = world, Report()
        self.results: set[int] = set()
        self.has_untimed_match = False
        for event in world.events:
            self.count(event)
        for event, kind in world.gaps:
            if kind != "split_line":
                self.report.logs[world.prefix + event.log, "gaps"] += 1
                self.report.reasons.add("recorded_gap")
        self.report.keep_first_actors()

    def is_in_period(self, event: Event, earlier_s: int = 0) -> bool:
        return event.time_s is not None and self.world.from_s - earlier_s <= event.time_s < self.world.until_s

    def match(self, event: Event) -> Naming | None:
        own = [naming for naming in event.namings if naming.person == self.world.asked and naming.way != "mention"]
        if event.session and self.is_followed(event.session):
            own.append(Naming(self.world.asked, "session"))
        return min(own, key=lambda naming: WAYS.index(naming.way), default=None)

    def is_followed(self, opener: Event) -> bool:
        return not opener.is_erased and self.is_in_period(opener, SESSION_MAX_S) and self.match(opener) is not None

    def count(self, event: Event) -> None:
        report, log = self.report, self.world.prefix + event.log
        if event.is_erased:
            report.logs[log, "erased"] += 1
            report.reasons.add("undecided")
            return
        if event.opens and self.is_followed(event):
            report.sessions.add((event.opens, event.index))
        if event.time_s is None:
            report.logs[log, "untimed"] += 1
        elif self.is_in_period(event):
            report.logs[log, "events"] += 1
            report.days.add((log, event.time_s // DAY_S))
        else:
            return
        if event.lacks_actor:
            report.logs[log, "no who"] += 1
            report.reasons.add("missing_field")
        match = self.match(event)
        if match is None:
            fields = {naming.field for naming in event.namings if naming.person == self.world.asked}
            report.logs[log, "others"] += bool(fields)
            report.mentions.update((log, name) for name in fields)
        elif event.time_s is None:
            self.has_untimed_match = True
            report.reasons.add("undecided")
        else:
            self.results.add(event.index)
            report.logs[log, "results"] += 1
            report.ways[match.way] += 1
            report.actors.update([match.value] if match.value else [])

    def longest_silence(self, log: str) -> dict[str, int] | None:
        """The first of the log's longest runs of whole days without an event."""
        runs: list[dict[str, int]] = []
        for day in range(-(-self.world.from_s // DAY_S), self.world.until_s // DAY_S):
            if (log, day) in self.report.days:
                continue
            if not runs or runs[-1]["first"] + runs[-1]["length"] != day:
                runs.append({"first": day, "length": 0})
            runs[-1]["length"] += 1
        return max(runs, key=lambda run: run["length"], default=None)
