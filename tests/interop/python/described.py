#!/usr/bin/env python3
"""Compares described queries with an independent implementation of rules 3, without sessions. Exit 1 if they differ.

Each seed starts a node, appends random logs, describes them, and asks random questions. The expected answers follow
docs/format-results.md and docs/queries.md, with `strptime` for formats and `zoneinfo` for zones. They never use the table
of offsets that `scribe describe` stores.
"""

import argparse
import csv
import functools
import io
import json
import random
import re
import sys
import unicodedata
import urllib.request
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from rig import Binary, Failed, Scribe, workplace  # noqa: E402

SECOND, MINUTE, HOUR, DAY = 1000, 60_000, 3_600_000, 86_400_000
MILLISECOND, EPOCH = timedelta(milliseconds=1), datetime(1970, 1, 1)
ROLES = ("who", "what", "object")
# The first and the last millisecond.
Span = tuple[int, int]


@dataclass
class Description:
    keys: str
    time: str = ""
    format: str | None = None
    zone: str | None = None
    roles: dict[str, list[str]] = field(default_factory=dict)
    ignore: bool = False


@dataclass
class Event:
    key: str
    value: str
    metadata: dict[str, str]
    index: int = -1


@dataclass(frozen=True)
class Term:
    """True if the role has one of the names, or without names, any scalar."""

    role: str
    names: tuple[str, ...]
    negated: bool = False


@dataclass
class Question:
    prefix: str
    terms: list[Term]
    start: int | None
    end: int | None


# The rules: fields.


@dataclass
class Scalars:
    """What a field holds, outside and inside strings of JSON."""

    outside: list[str] = field(default_factory=list)
    inside: list[str] = field(default_factory=list)
    unknown: bool = False

    def collect(self, value: Any, path: str, strings: int = 0) -> None:
        if isinstance(value, list):
            for element in value:
                self.collect(element, path, strings)
        elif isinstance(value, dict):
            for name, member in value.items():
                if f"{path}.".startswith(f"{name}."):
                    self.collect(member, path[len(name) + 1 :], strings)
        elif not path:
            if value is not None:
                (self.inside if strings else self.outside).append(value if isinstance(value, str) else json.dumps(value))
        elif isinstance(value, str) and value.startswith(("{", "[")):
            if strings == 3:
                self.unknown = True
            else:
                self.enter(value, path, strings + 1)

    def enter(self, text: str, path: str, strings: int) -> None:
        try:
            value = json.loads(text, parse_int=str, parse_float=str)
        except ValueError:
            self.unknown = True
        else:
            self.collect(value, path, strings)


def role_scalars(event: Event, names: list[str]) -> Scalars:
    found = scalars(event, names)
    outside, inside = ([text for text in texts if text.strip(" \t\n\r")] for texts in (found.outside, found.inside))
    return Scalars(outside, inside, found.unknown)


def scalars(event: Event, names: list[str]) -> Scalars:
    found = Scalars()
    for name in names:
        if not name.startswith("@meta."):
            found.enter(event.value, name, 0)
        elif (value := event.metadata.get(name.removeprefix("@meta."))) is not None:
            found.outside.append(value)
    return found


# The rules: times.

BUILT_IN = [f"%Y-%m-%d{middle}%H:%M:%S{end}" for middle in "T " for end in ("", "%z", " %z")] + ["%Y-%m-%d"]


@functools.cache
def shape(form: str) -> re.Pattern[str]:
    """What the rules demand beyond `strptime`, which ignores case and lets any number omit its zero."""
    parts = re.findall(r"%.| +|.", form)
    patterns = {"%Y": r"\d{4}", "%b": "[A-Za-z]{3}", "%p": "[A-Za-z]{2}", "%z": r"(?P<offset>[+-]\d\d(?::?\d\d)?+|[Zz])"}
    pattern = ""
    for before, part, after in zip(["", *parts], parts, [*parts[1:], ""], strict=False):
        if re.fullmatch("%[mdHIMS]", part):
            touches = any(re.fullmatch(r"%[YmdHIMS]|\d", other) for other in (before, after))
            pattern += r"\d\d" if touches else r"\d\d?+"
        else:
            pattern += patterns.get(part, " +" if part.isspace() else re.escape(part))
        if part == "%S":
            pattern += rf"(?P<fraction>[{'.,'.replace(after, '')}]\d+)?+"
    return re.compile(pattern, re.ASCII)


def parse(text: str, form: str) -> datetime | None:
    found = shape(form).fullmatch(text)
    if not found:
        return None
    fraction, offset = (found.groupdict().get(name) or "" for name in ("fraction", "offset"))
    # `strptime` knows neither `z` nor `+HH`, and its `%S` takes no fraction.
    changes = {"fraction": "", "offset": offset + "00" if len(offset) == 3 else offset.upper()}
    for name in sorted((name for name in changes if found.groupdict().get(name)), key=found.start, reverse=True):
        text = text[: found.start(name)] + changes[name] + text[found.end(name) :]
    try:
        return datetime.strptime(text, form) + int(fraction[1:4].ljust(3, "0")) * MILLISECOND
    except ValueError:
        return None


def zone_of(name: str) -> tzinfo:
    return datetime.strptime(name, "%z").tzinfo or UTC if name[0] in "+-" else ZoneInfo(name)


def offsets(local: datetime, zone: str | None) -> list[int]:
    """Both readings of a repeated or skipped time. A region's offsets are known from 2000 to 2059."""
    if zone is None or ("/" in zone and not 2000 <= local.year <= 2059):
        return [-12 * HOUR, 14 * HOUR]
    return [(local.replace(tzinfo=zone_of(zone), fold=fold).utcoffset() or timedelta()) // MILLISECOND for fold in (0, 1)]


def span_of(text: str, description: Description) -> Span | None:
    if description.format:
        text = text.strip(" \t\r\n")
    elif re.fullmatch(r"\d{10}|\d{13}", text):
        return (int(text.ljust(13, "0")),) * 2
    for form in [description.format] if description.format else BUILT_IN:
        if first := parse(text, form):
            break
    else:
        return None
    length = 1 if "%S" in form else MINUTE if "%M" in form else HOUR if re.search("%[HI]", form) else DAY
    start = (first.replace(tzinfo=None) - EPOCH) // MILLISECOND
    if (offset := first.utcoffset()) is not None:
        largest = smallest = offset // MILLISECOND
    else:
        largest = max(offsets(first, description.zone))
        smallest = min(offsets(first + (length - 1) * MILLISECOND, description.zone))
    if first.year < 1970 or start <= (offset or timedelta()) // MILLISECOND:
        return None
    return max(0, start - largest), max(0, start + length - 1 - smallest)


def spans_of(event: Event, description: Description) -> list[Span | None]:
    found = scalars(event, [description.time])
    if not found.outside and found.unknown:
        return [None]
    return [span_of(text, description) for text in found.outside or found.inside] or [None]


# The rules: questions.


def trimmed(text: str) -> str:
    """Enough of folding for `NAMES`."""
    return unicodedata.normalize("NFKC", text.casefold()).strip(" \t\n\r")


@dataclass
class Reading:
    """An event under its description."""

    event: Event
    spans: list[Span | None]
    roles: dict[str, Scalars]

    def time(self) -> int | None:
        return None if None in self.spans else min(span[0] for span in self.spans if span)

    def names(self, role: str) -> list[str]:
        return self.roles[role].outside + self.roles[role].inside

    def lacks(self, role: str) -> bool:
        return not self.names(role) and not self.roles[role].unknown

    def place(self, question: Question) -> str:
        if question.start is None and question.end is None:
            return "inside"
        start, end = question.start or 0, question.end or 2**63
        if all(span and start <= span[0] and span[1] < end for span in self.spans):
            return "inside"
        return "outside" if all(span and (span[1] < start or end <= span[0]) for span in self.spans) else "untimed"

    def matches(self, terms: list[Term], if_lacking: bool | None) -> bool | None:
        """The conjunction of the terms, where None is unknown."""
        truths = []
        for term in terms:
            found, wanted = (set(map(trimmed, names)) for names in (self.names(term.role), term.names))
            if term.role != "what":
                found |= {name[at + 1 :] for name in found for at, character in enumerate(name) if character in "/:|#\\"}
            if found & wanted or (found and not wanted):
                truth: bool | None = True
            else:
                truth = if_lacking if self.lacks(term.role) else None if self.roles[term.role].unknown else False
            truths.append(None if truth is None else truth != term.negated)
        return False if False in truths else None if None in truths else True


def covers(keys: str, key: str) -> bool:
    return key.startswith(keys) if keys.endswith("/") else key == keys


def read(events: list[Event], descriptions: list[Description]) -> Iterator[Reading]:
    for event in events:
        description = max((it for it in descriptions if covers(it.keys, event.key)), key=lambda it: len(it.keys), default=None)
        if description is None:
            yield Reading(event, [None], {role: Scalars(unknown=True) for role in ROLES})
        elif not description.ignore:
            roles = {role: role_scalars(event, description.roles.get(role, [])) for role in ROLES}
            yield Reading(event, spans_of(event, description), roles)


@dataclass
class Answer:
    results: list[Reading] = field(default_factory=list)
    undecided: list[tuple[Reading, str]] = field(default_factory=list)
    lacking: Counter[str] = field(default_factory=Counter)
    events: int = 0


def answer(readings: list[Reading], question: Question) -> Answer:
    found = Answer()
    for reading in sorted(readings, key=lambda it: (it.time() is None, it.time(), it.event.index)):
        place = reading.place(question)
        if place == "outside" or not covers(question.prefix, reading.event.key):
            continue
        found.events += 1
        if reading.matches(question.terms, if_lacking=None) is not False:
            found.lacking.update({f"@{term.role}" for term in question.terms if reading.lacks(term.role)})
        truth = reading.matches(question.terms, if_lacking=False)
        if truth and place == "inside":
            found.results.append(reading)
        elif truth is not False:
            found.undecided.append((reading, "untimed" if truth else "unreadable"))
    return found


# Random logs.

ZONES = """Australia/Sydney Australia/Lord_Howe Australia/Adelaide America/St_Johns America/Sao_Paulo America/New_York
    Pacific/Chatham Pacific/Apia Asia/Kolkata Asia/Kathmandu Europe/Berlin Europe/Dublin UTC +05:30 -03:30""".split()
NAMES: dict[str, list[Any]] = {
    "who": ["ann", "Ann", "ann@example.com", "Zoë", "ZOË", "CORP\\ann", 'Ann "A" Lee', " ann", "(ann OR bob)", 1042],
    "what": ["login", "Login", "file.delete", True],
    "object": ["doc-1", "doc 2", 7],
}
MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split()


def local_time(instant: int, zone: tzinfo) -> datetime:
    return (EPOCH.replace(tzinfo=UTC) + instant * MILLISECOND).astimezone(zone)


@functools.cache
def clock_changes(zone: str, year: int) -> list[int]:
    def offset(instant: int) -> timedelta | None:
        return local_time(instant, zone_of(zone)).utcoffset()

    changes, start = [], (datetime(year, 1, 1) - EPOCH) // MILLISECOND
    for low in range(start, start + 365 * DAY, DAY):
        high = low + DAY
        if offset(low) != offset(high):
            while high - low > 1:
                middle = (low + high) // 2
                low, high = (middle, high) if offset(middle) == offset(low) else (low, middle)
            changes.append(high)
    return changes


class World(random.Random):
    """The logs and questions of one seed. Their times cluster around a few moments, mostly clock changes."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.zones = self.sample(ZONES, 3)
        # Samoa skipped a day in 2011, and Newfoundland changed its clocks at 00:01 until then.
        year = self.choice([2000, 2011, 2011, 2026, 2059, self.randint(2000, 2059), self.randint(2000, 2059)])
        self.moments = [change for zone in self.zones for change in clock_changes(zone, year)]
        other = self.choice([datetime(year, 3, 1), datetime(2024, 1, 1), datetime(1995, 6, 1), datetime(2070, 6, 1)])
        self.moments.append((other - EPOCH) // MILLISECOND)
        keys = ["logs/a", "logs/ab", "logs/eu/", "logs/eu/own", "logs/z"]
        self.descriptions = [self.description(key) for key in keys]
        # `describe` checks its arguments against these events. The others are appended afterwards.
        self.samples = [self.event(it, is_sample=True) for it in self.descriptions]
        self.events = [self.event(self.choice(self.descriptions)) for _ in range(400)]
        for key in self.sample(["logs/undescribed", "logs/a/below", "logs/ignored", "other"], 3):
            self.events += [Event(key, event.value, event.metadata) for event in self.sample(self.events, 3)]
        self.descriptions.append(Description("logs/ignored", ignore=True))
        self.shuffle(self.events)

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def instant(self) -> int:
        unit, reach = self.choice([(1, 2), (SECOND, 90), (MINUTE, 130), (15 * MINUTE, 8), (30 * MINUTE, 4), (HOUR, 30)])
        return self.choice(self.moments) + unit * self.randint(-reach, reach) + self.choice([0, 0, 0, -1, self.randrange(unit)])

    def format(self) -> str:
        date = self.sample(["%Y", self.choice(["%m", "%m", "%b"]), "%d"], 3)
        hour = self.choice(["%H", "%I"])
        clock = self.choice([":", ":", ".", "", "h"]).join([hour, "%M", "%S"][: self.choice([0, 1, 2, 2, 3, 3, 3])])
        if "%I" in clock:
            clock = self.choice([f"{clock} %p", f"{clock}%p", f"%p {clock}"])
        parts = [self.choice(["-", "/", ".", " ", "", ", ", "年"]).join(date), clock][:: self.choice([1, 1, -1])]
        form = self.choice([" ", " ", "T", ":", ",", ".", "", "  ", " at ", "0"]).join(filter(None, parts))
        if self.chance(0.25):
            form += self.choice(["%z", " %z"])
        return f"[{form}]" if self.chance(0.1) else form

    def description(self, keys: str) -> Description:
        envelope = self.choice(["", "", "data.", "log.body."])

        def path(name: str) -> str:
            return f"@meta.{name}" if self.chance(0.08) else envelope + self.choice([name, f"{name}.id", f"{name}.first.value"])

        roles = {role: [path(f"{role}{n}") for n in range(self.choice([0, 1, 1, 1, 1, 2, 2, 2, 3, 4]))] for role in ROLES}
        form = self.format() if self.chance(0.8) else None
        is_optional = form is None or "%z" in form
        zone = None if is_optional and self.chance(0.4) else self.choice(self.zones)
        return Description(keys, path("at"), form, zone, roles)

    def written(self, local: datetime, form: str, is_exact: bool) -> str:
        """Unless `is_exact`, it uses the freedoms of a format, also where they do not apply."""
        omits_zeros = not is_exact and self.chance(0.4)

        def write(found: re.Match[str]) -> str:
            part = found[0]
            text = MONTHS[local.month - 1] if part == "%b" else local.strftime(part)
            if is_exact:
                return text
            if part == "%z":
                short = [text[:3]] * text.endswith("00") + ["Z", "z"] * (text == "+0000")
                return self.choice([text, f"{text[:3]}:{text[3:]}", *short])
            if part in ("%b", "%p"):
                return self.choice([text, text.lower(), text.upper()])
            if part == " ":
                return self.choice([" ", " ", "   "])
            text = str(int(text)) if omits_zeros and self.chance(0.7) else text
            if part == "%S" and self.chance(0.6):
                text += self.choice("..,") + f"{local.microsecond // 1000:03}999999"[: self.choice([1, 2, 3, 3, 6, 9])]
            return text

        return re.sub(r"%.| ", write, form)

    def time(self, description: Description, is_sample: bool) -> str | int:
        instant, form = self.instant(), description.format
        local = local_time(instant, zone_of(description.zone or self.choice(self.zones)))
        if not is_sample and self.chance(0.25):
            # The clock was not changed, so the time may be one that the zone skips.
            local = local_time(instant - DAY, local.tzinfo or UTC) + timedelta(days=1)
        if form is None:
            if not is_sample and self.chance(0.05):
                return self.choice(["last week", "", "20260301", "01/Mar/2026", "2026-02-30", "1970-01-01T00:00:00Z"])
            forms: list[str | int] = [local.isoformat(timespec="milliseconds"), local.strftime("%Y-%m-%dT%H:%M:%SZ")]
            if not is_sample:
                forms += [local.strftime("%Y-%m-%d %H:%M:%S"), local.strftime("%Y-%m-%d")]
                forms += [instant, instant // SECOND, str(instant)] * (instant >= 10**12)
            return self.choice(forms)
        if "%z" in form and self.chance(0.5):
            local = local.astimezone(zone_of(self.choice(["UTC", "-08:00", "+05:45", "+14:00"])))
        text = self.written(local, form, is_sample)
        if is_sample or self.chance(0.85):
            return text
        at = self.randrange(len(text))
        others = [f" {text}\t", f"{text} UTC", text[:at], text[:at] + text[at + 1 :], text.swapcase(), local.isoformat()]
        others += [self.written(local, form.replace(part, wrong), False) for part, wrong in self.sample(WRONG, 4)]
        return self.choice(others)

    def nest(self, fields: dict[str, Any], is_sample: bool) -> dict[str, Any]:
        """An object with these paths, through objects, dotted names, arrays and strings."""
        members: dict[str, Any] = {}
        for name in dict.fromkeys(path.partition(".")[0] for path in fields):
            below = {path.partition(".")[2]: value for path, value in fields.items() if path.partition(".")[0] == name}
            if "" in below:
                members[name] = below[""]
            elif self.chance(0.1):
                members |= {f"{name}.{path}": value for path, value in below.items()}
            else:
                members[name] = self.wrap(self.nest(below, is_sample), is_sample)
        return members

    def wrap(self, value: Any, is_sample: bool) -> Any:
        if self.chance(0.15):
            value = [{"other": "ann"}, value]
        if is_sample or self.chance(0.6):
            return value
        text = json.dumps(value, ensure_ascii=self.chance(0.5))
        if self.chance(0.85):
            return text
        return self.choice([text[:-1], f"{text} x", f"see {text}", [value, text[:-1]], [text, "{"], json.dumps([text])])

    def name(self, role: str, is_sample: bool) -> Any:
        if is_sample or self.chance(0.8):
            return self.choice(NAMES[role])
        return self.choice([None, [], {}, "", {"name": NAMES[role][0]}, self.sample(NAMES[role], 2), [None, [NAMES[role][0]]]])

    def event(self, description: Description, is_sample: bool = False) -> Event:
        key = description.keys + self.choice(["1", "2/3"]) if description.keys.endswith("/") else description.keys
        fields: dict[str, Any] = {description.time: self.time(description, is_sample)}
        for role, paths in description.roles.items():
            fields |= {path: self.name(role, is_sample) for path in paths if is_sample or self.chance(0.8)}
        if not is_sample and self.chance(0.06):
            fields[description.time] = self.choice([None, {}, [fields[description.time], self.time(description, False)]])
        # Metadata cannot contain a tab.
        metadata = {path[6:]: str(fields.pop(path)).replace("\t", " ") for path in list(fields) if path.startswith("@meta.")}
        value = {"note": "ann"} | self.nest(fields, is_sample)
        first, _, rest = description.time.partition(".")
        if not is_sample and rest and first in value and self.chance(0.05):
            # A second time, which counts only if the first is inside a string too.
            value[first] = [value[first], json.dumps({rest: self.time(description, False)})]
        text = json.dumps(value, ensure_ascii=False)
        return Event(key, text[:-1] if not is_sample and self.chance(0.01) else text, metadata)

    def question(self, readings: list[Reading]) -> Question:
        def term(role: str, negated: bool = False) -> Term:
            names = self.sample(NAMES[role], self.randint(1, len(NAMES[role]) // 2))
            return Term(role, tuple(name if isinstance(name, str) else json.dumps(name) for name in names), negated)

        terms = [term("who")] if self.chance(0.7) else []
        for role in ROLES[1:]:
            if self.chance(0.2):
                terms.append(term(role, self.chance(0.3)) if self.chance(0.7) else Term(role, (), self.chance(0.3)))
        spans = [span for reading in readings for span in reading.spans if span and span[0] > DAY]
        edges: set[int] = set()
        while len(edges) < 2:
            edges.add(self.choice(self.choice(spans)) + self.choice([-1, 0, 0, 1, 1]) if self.chance(0.7) else self.instant())
        start, end = sorted(edges)
        if self.chance(0.15):
            end = start + self.choice([1, SECOND, MINUTE, HOUR, DAY])
        prefix = self.choice(["logs/"] * 5 + ["logs/eu/", "logs/eu/1", "logs/a"])
        return Question(prefix, terms, None if self.chance(0.15) else start, None if self.chance(0.15) else end)


WRONG = [("%d", "31"), ("%d", "00"), ("%m", "13"), ("%b", "June"), ("%H", "24"), ("%I", "00"), ("%I", "13"), ("%M", "60")]
WRONG += [("%S", "61"), ("%Y", "1969"), ("%Y", "26"), ("%p", ""), ("%z", ""), ("%z", "CET"), (" ", ""), (" ", "\t")]


# The comparison.


class Differs(Exception):
    pass


def iso(instant: int) -> str:
    return local_time(instant, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def flags_of(question: Question) -> list[str]:
    flags, terms = [], []
    for term in question.terms:
        if term.role == "who":
            flags += [f"--who={name}" for name in term.names]
        else:
            names = f"({' OR '.join(map(json.dumps, term.names))})" if term.names else "*"
            terms.append(f"{'-' * term.negated}@{term.role}:{names}")
    flags = flags or ["--described"]
    flags += [f"--filter={' '.join(terms)}"] * bool(terms)
    edges = {"from": question.start, "until": question.end}
    return [question.prefix, *flags, *(f"--{name}={iso(edge)}" for name, edge in edges.items() if edge is not None)]


class Comparison:
    def __init__(self, binary: Binary, work: Path, url: str, vkey: str, totals: Counter[str]) -> None:
        self.binary, self.work, self.url, self.vkey, self.totals = binary, work, url, vkey, totals
        self.events: dict[int, Event] = {}
        self.command: tuple[str, ...] = ()

    def scribe(self, *arguments: str) -> tuple[str, str]:
        self.command = arguments
        done = self.binary.run(*arguments, cwd=self.work, SCRIBE_SERVER=self.url)
        self.expect(f"the exit code after {done.stderr!r}", done.returncode, 0)
        return done.stdout, done.stderr

    def expect(self, what: str, found: object, wanted: object) -> None:
        if found != wanted:
            raise Differs(f"{what}: found {found}, expected {wanted}\n  command: {self.command}")

    def expect_rows(self, what: str, found: list[tuple[Any, ...]], wanted: list[tuple[Any, ...]]) -> None:
        """A row begins with its index."""
        ours, theirs = ({row[0]: row for row in rows} for rows in (wanted, found))
        for index in sorted(ours.keys() | theirs.keys()):
            self.expect(f"{what}: {self.events.get(index)}", theirs.get(index), ours.get(index))
        self.expect(f"the order of the {what}", [row[0] for row in found], [row[0] for row in wanted])

    def append(self, events: list[Event]) -> None:
        body = "".join(json.dumps({"key": it.key, "value": it.value, "metadata": it.metadata}) + "\n" for it in events)
        request = urllib.request.Request(f"{self.url}/v1/entries", body.encode(), {"Content-Type": "application/x-ndjson"})
        with urllib.request.urlopen(request, timeout=90) as response:
            *lines, last = map(json.loads, response)
        if last["failed"]:
            raise Failed(f"events are not appended: {[line for line in lines if 'index' not in line]}")
        for event, line in zip(events, lines, strict=True):
            event.index = line["index"]
            self.events[event.index] = event

    def describe(self, it: Description) -> None:
        flags = [f"--{name}={value}" for name in ("time", "format", "zone") if (value := getattr(it, name))]
        flags += [f"--{role}={path}" for role, paths in it.roles.items() for path in paths]
        self.scribe("describe", it.keys, *(["--ignore"] if it.ignore else flags))

    def unsigned(self, question: Question, wanted: Answer) -> None:
        results: list[tuple[Reading, str | None]] = [(it, None) for it in wanted.results]
        for what, listed in (("results", results), ("undecided", wanted.undecided)):
            output, summary = self.scribe("query", *flags_of(question), "--output=json", *["--undecided"] * (what != "results"))
            found = [
                (it["index"], it.get("event_ms"), it.get("undecided"), [set(it["roles"][role]) for role in ROLES])
                for it in map(json.loads, output.splitlines())
            ]
            rows = [(it.event.index, it.time(), why, [set(it.names(role)) for role in ROLES]) for it, why in listed]
            self.expect_rows(what, found, rows)
            lacking = {role: int(count) for role, count in re.findall(r"“(@who|@what|@object)” is missing in (\d+)", summary)}
            self.expect(f"lacking roles in {summary!r}", lacking, dict(wanted.lacking))
        self.totals.update(why for _, why in wanted.undecided)
        self.totals.update(questions=1, results=len(wanted.results), lacking=wanted.lacking.total())

    def signed(self, question: Question, wanted: Answer) -> None:
        file = f"{self.totals['signed']}.evidence"
        self.scribe("query", *flags_of(question), "--out", file)
        verdict = json.loads(self.scribe(
            "verify", "--conclusive=false", file, "--vkey", self.vkey, "--output=json"
        )[0].splitlines()[-1])
        reasons = Counter(why for _, why in wanted.undecided)
        counts = {"results": len(wanted.results), "events": wanted.events, "zoneless": 0}
        counts |= {why: reasons[why] for why in ("unreadable", "untimed")}
        self.expect("signed counts", {name: verdict["counts"][name] for name in counts}, counts)
        lacking = {it["name"]: it["objects"] for it in verdict["counts"]["fields"] if it["name"] != "@time" and it["objects"]}
        self.expect("signed counts of lacking roles", lacking, dict(wanted.lacking))
        self.expect("`missing_field`", "missing_field" in verdict["open"], bool(wanted.lacking))
        table = self.scribe("verify", "--conclusive=false", file, "--vkey", self.vkey, "--csv=-")[0]
        found = [(int(row["index"]), row["event_time"]) for row in csv.DictReader(io.StringIO(table))]
        rows = [(it.event.index, "" if (time := it.time()) is None else iso(time)) for it in wanted.results]
        self.expect_rows("rows of the CSV file", found, rows)
        self.totals.update(signed=1)


def compare(binary: Binary, world: World, totals: Counter[str]) -> None:
    with workplace() as work, Scribe(binary.path, work, {}).serve() as node:
        comparison = Comparison(binary, work, node.url, node.vkey, totals)
        comparison.append(world.samples)
        for description in world.descriptions:
            comparison.describe(description)
        comparison.append(world.events)
        readings = list(read(world.samples + world.events, world.descriptions))
        totals.update(events=len(readings))
        # The first question shows how each event is read.
        for number, question in enumerate([Question("logs/", [], None, None), *(world.question(readings) for _ in range(9))]):
            wanted = answer(readings, question)
            comparison.unsigned(question, wanted)
            if number % 4 == 1:
                comparison.signed(question, wanted)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--seeds", type=int, default=100, help="how many seeds to run (default: 100)")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    arguments = parser.parse_args()
    totals, failed = Counter[str](), 0
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        world = World(seed)
        try:
            compare(Binary(arguments.scribe.resolve()), world, totals)
        except (Differs, Failed) as error:
            failed += 1
            print(f"FAILED seed {seed}: {error}", *world.descriptions, sep="\n  ", flush=True)
    print(
        f"described: {arguments.seeds - failed} of {arguments.seeds} seeds agree with strptime and zoneinfo: "
        f"{totals['events']} events, {totals['questions']} questions ({totals['signed']} signed), {totals['results']} results, "
        f"{totals['untimed']} untimed, {totals['unreadable']} unreadable, {totals['lacking']} lacking roles"
    )
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
