"""The part of verify_evidence.py that verifies a signed result, or the file of one value.

It follows docs/format-results.md, whose steps the comments name. It has no filter, so it leaves out step 6.
"""

from __future__ import annotations

import collections
import contextlib
import datetime
import hashlib
import itertools
import json
import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

import verify_receipt

if TYPE_CHECKING:
    from verify_evidence import Evidence

# It has no type annotations.
receipts: Any = verify_receipt
check: Callable[[object, str], None] = receipts.check

DAY_MS = 86_400_000
# What the codes 1 to 4 mean.
UNDECIDED = ("lost", "erased", "unreadable", "untimed")
COUNTS = ("results", "events", *UNDECIDED, "zoneless", "in_names", "early", "ahead")
NOTE = re.compile(
    r"scribe-ledger/result/v1\norigin (?P<origin>.+)\ntree (?P<size>\d+) (?P<root>.+)\nquestion (?P<question>.+)\n"
    r"range (?P<first>\d+) (?P<end>\d+)\nlisted (?P<listed>\d+) (?P<hash>.+)\ncounts(?P<counts>(?: \d+){10})\n"
    r"erased (?P<by_retention>\d+) (?P<by_order>\d+)\nempty (?P<empty>[01])\n"
    r"(?:totals(?P<totals>(?: \d+){2})\nnames(?P<names>(?: \d+){6})\ndetails (?P<details>.+)\n)?"
    r"(?P<fields>(?:field \d+ \d+ .+\n)*)"
)
# The numbers of the lines `totals` and `names`.
TOTALS = ("erased_results", "gaps", "whole", "last_part", "session", "text", "confirmed_sessions", "unlisted_sessions")
DETAILS = re.compile(r"unit (day|month|none)\n((?:log .+\n)*)((?:actor .+\n)*)((?:mention .+\n)*)")
STRING = r'"(?:[^"\\\0-\x1f]|\\["\\n]|\\u00(?!0a)[01][0-9a-f])*"'
LOG_COUNTS = ("results", "events", "untimed", "erased", "gaps", "others", "@who", "@what", "@object")
UNITS = ("day", "month", "none")
CALENDAR_MAX, LISTED_MAX = 100_000, 101
EPOCH = datetime.date(1970, 1, 1)
# The calendar repeats after so many days, which are 400 years. Python has no dates after 9999.
CYCLE_DAYS = 146_097
# 2 January 10000.
LAST_DAY = 2_932_898
LINES: list[dict[str, type]] = [
    {"checkpoint": str, "consistency": str},
    {"result": str},
    {"result": str, "details": str},
    {"entry": str, "value": bytes, "code": int},
    {"entry": str, "code": int},
    {"end": bool},
]
ROLES = ("who", "what", "object")
SHOWN_MEMBERS = (
    "text",
    "time",
    "other_times",
    "format",
    "other_formats",
    "zone",
    *ROLES,
    "who_if",
    "no_actor",
    "session",
    "opens_session",
)
OFFSETS = range(-43_200, 50_401)
YEAR_10000 = 253_402_300_800
CONTROL = re.compile("[\0-\x1f\x7f-\x9f]")
# The part of a time that each directive of a format gives.
DIRECTIVES = {"Y": "year", "m": "month", "b": "month", "d": "day", "H": "hour", "I": "hour", "M": "minute", "S": "second"}
DIRECTIVES |= {"p": "half", "z": "offset"}


def covers(name: str, key: bytes) -> bool:
    return key.startswith(name.encode()) if name[-1:] in ("", "/") else key == name.encode()


def is_text(text: object, length_max: int) -> bool:
    return isinstance(text, str) and not re.search("[\ud800-\udfff]", text) and 0 < len(text.encode()) <= length_max


def is_field(field: Any) -> bool:
    """The limits apply to the name without its quotes."""
    if not isinstance(field, str) or field in ("@key", "@kind", "@author", "@meta."):
        return False
    if field.startswith('"'):
        with contextlib.suppress(ValueError):
            field = json.loads(field)
    return is_text(field, 255) and not CONTROL.search(field)


def is_format(text: Any) -> bool:
    if not is_text(text, 64) or CONTROL.search(text) or text != text.strip(" "):
        return False
    letters = re.findall("%(.?)", text)
    parts = {DIRECTIVES.get(letter) for letter in letters}
    if None in parts or len(parts) < len(letters) or not parts >= {"year", "month", "day"}:
        return False
    needs = [("minute", "hour"), ("second", "minute")]
    return ("I" in letters) == ("p" in letters) and all(larger in parts for part, larger in needs if part in parts)


def is_zone(zone: Any) -> bool:
    if not isinstance(zone, dict) or set(zone) != {"name", "offsets"}:
        return False
    name, rows = zone["name"], zone["offsets"]
    if not (isinstance(name, str) and re.fullmatch("[A-Za-z0-9_+:/-]{1,64}", name) and isinstance(rows, list)):
        return False
    before = -1
    for row in rows:
        if not (isinstance(row, list) and len(row) == 2 and type(row[0]) is int and before < row[0] < YEAR_10000):
            return False
        if not (row[1] is None or (type(row[1]) is int and row[1] in OFFSETS)):
            return False
        before = row[0]
    return 1 <= len(rows) <= 512


def is_list(items: Any, length_max: int, is_item: Callable[[Any], bool]) -> bool:
    return isinstance(items, list) and len(items) <= length_max and all(map(is_item, items))


def is_condition(pair: Any) -> bool:
    return isinstance(pair, list) and len(pair) == 2 and is_field(pair[0]) and isinstance(pair[1], str)


def check_description(stream: dict[str, Any], rules: int) -> None:
    """The filters in `who_if` and `no_actor` are not parsed."""
    fields_max = 8 if rules == 3 else 4
    members: dict[str, Callable[[Any], bool]] = {"keys": bool, "time": is_field, "format": is_format, "zone": is_zone}
    members |= dict.fromkeys(ROLES, lambda fields: is_list(fields, fields_max, is_field))
    if rules == 3:
        members |= {
            "other_times": lambda fields: is_list(fields, 7, is_field),
            "other_formats": lambda formats: "format" in stream and is_list(formats, 7, is_format),
            "text": lambda flag: flag is True and "format" in stream,
            "who_if": lambda pairs: is_list(pairs, 8 - len(stream.get("who", [])), is_condition),
            "no_actor": lambda text: isinstance(text, str),
            "session": members["who"],
            "opens_session": members["who"],
        }
    check(set(stream) <= set(members), "a description has an unknown member")
    if "text" in stream:
        check(set(stream) <= {"keys", "text", "format", "other_formats", "zone"}, "the description of a text log has a field")
    else:
        check("time" in stream, "a description has no `time`")
    for name, is_valid in members.items():
        check(name not in stream or is_valid(stream[name]), f"a description has an invalid `{name}`")


def read_streams(streams: list[Any], rules: int) -> list[dict[str, Any]]:
    """See "Descriptions". Returns them with each zone written out, in the order of their positions."""
    length = len(json.dumps(streams, separators=(",", ":"), ensure_ascii=False).encode(errors="replace"))
    check(length <= (1 << 20 if rules == 3 else 256 << 10), "`streams` is too long")
    zones: dict[str, Any] = {}
    for stream in streams:
        check(isinstance(stream, dict) and is_text(stream.get("keys"), 1024), "a description has no valid `keys`")
        if "ignore" in stream:
            check(stream["ignore"] is True and len(stream) == 2, "`ignore` must be true, and alone beside `keys`")
            continue
        if rules == 3 and isinstance(stream.get("zone"), str):
            stream["zone"] = zones.get(stream["zone"])
        check_description(stream, rules)
        if "zone" in stream:
            zones[stream["zone"]["name"]] = stream["zone"]
    check(len({stream["keys"] for stream in streams}) == len(streams), "two descriptions have the same `keys`")
    return sorted(streams, key=lambda stream: stream["keys"].encode())


def check_sessions(sessions: list[Any], streams: list[dict[str, Any]], leaves: range) -> None:
    """See "Sessions"."""

    def is_session(pair: Any) -> bool:
        return (
            isinstance(pair, list) and len(pair) == 2 and is_text(pair[0], 128) and type(pair[1]) is int and pair[1] in leaves
        )

    check(is_list(sessions, 10_000, is_session) and len(dict(sessions)) == len(sessions), "`sessions` is invalid")
    check(not sessions or any(stream.get("opens_session") for stream in streams), "no description opens sessions")


def show_offset(seconds: int | None) -> str:
    if seconds is None:
        return "any offset"
    minutes, rest = divmod(abs(seconds), 60)
    return f"{'-' if seconds < 0 else '+'}{minutes // 60:02}:{minutes % 60:02}" + (f":{rest:02}" if rest else "")


def show_offsets(rows: list[list[Any]], from_ms: int | None, until_ms: int | None) -> str:
    """The offsets that can decide whether an event lies in the time range. See "Zones"."""
    # A row also applies to some local times of its neighbours, by up to the whole range of offsets.
    first, end = (from_ms or 0) // 1000 - len(OFFSETS), (until_ms or 2**64) // 1000 + len(OFFSETS)
    rows = rows if rows[0][0] == 0 else [[0, None], *rows]
    ends = [*(start for start, _ in rows[1:]), 2**64]
    applying = [offset for (start, offset), until in zip(rows, ends, strict=True) if start < end and first < until]
    return " or ".join(map(show_offset, dict.fromkeys(applying)))


def month_of(day: int) -> int:
    date = EPOCH + datetime.timedelta(day % CYCLE_DAYS)
    return (day // CYCLE_DAYS * 400 + date.year - 1970) * 12 + date.month - 1


def show_unit(number: int, unit: str) -> str:
    if unit == "month":
        return f"{1970 + number // 12}-{number % 12 + 1:02}"
    return f"{show_unit(month_of(number), 'month')}-{(EPOCH + datetime.timedelta(number % CYCLE_DAYS)).day:02}"


def read_string(written: str) -> str:
    check(re.fullmatch(STRING, written), "the details have a malformed string")
    text: str = json.loads(written)
    check(len(text.encode()) <= 256, "the details have a string of over 256 bytes")
    return text


def read_numbers(text: str, separator: str) -> list[int]:
    return [receipts.decimal(digits) for digits in text.split(separator)]


class Details:
    """The details of one page, or the union of several. See "The details"."""

    def __init__(self) -> None:
        self.unit = "day"
        # These two are by the log's position.
        self.logs: collections.defaultdict[int, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        self.calendars: collections.defaultdict[int, set[int]] = collections.defaultdict(set)
        self.actors: dict[str, int] = {}
        self.mentions: dict[tuple[int, str], int] = {}

    @staticmethod
    def read(text: str, positions: set[int]) -> Details:
        if not (parts := DETAILS.fullmatch(text)):
            raise ValueError("the details are malformed")
        details, room = Details(), CALENDAR_MAX
        details.unit = parts[1]
        logs, actors, mentions = (lines.split("\n")[:-1] for lines in parts.groups()[1:])
        for line in logs:
            room -= details.read_log(line, room)
        for line in actors:
            _, count, written = line.split(" ", 2)
            details.actors[read_string(written)] = receipts.decimal(count)
        for line in mentions:
            _, count, position, written = line.split(" ", 3)
            details.mentions[receipts.decimal(position), read_string(written)] = receipts.decimal(count)
        lists: list[tuple[list[str], list[Any]]] = [
            (logs, list(details.logs)),
            (actors, list(details.actors)),
            (mentions, list(details.mentions)),
        ]
        # Code points have the same order as their UTF-8.
        check(all(len(keys) == len(lines) and keys == sorted(keys) for lines, keys in lists), "the details are out of order")
        check(max(len(actors), len(mentions)) <= LISTED_MAX, "the details have too many actors or mentions")
        check(
            all([*details.actors.values(), *details.mentions.values()]), "the details have an actor or a mention without events"
        )
        check({*details.logs, *(position for position, _ in details.mentions)} <= positions, "the details have an unknown log")
        return details

    def read_log(self, line: str, room: int) -> int:
        """Returns the number of its days or months, which may not exceed `room`."""
        numbers, _, calendar = line.removeprefix("log ").rpartition(" ")
        position, *counts = read_numbers(numbers, " ")
        check(len(counts) == len(LOG_COUNTS) and any(counts), "the details have a malformed log")
        self.logs[position].update(dict(zip(LOG_COUNTS, counts, strict=True)))
        runs = [] if calendar == "-" else read_numbers(calendar, ",")
        total, events = sum(runs[1::2]), self.logs[position]["events"]
        is_in_time = sum(runs) - 1 <= (LAST_DAY if self.unit == "day" else month_of(LAST_DAY))
        check(len(runs) % 2 == 0 and all(runs[1:]) and total <= room and is_in_time, "the details have a malformed calendar")
        check(
            total <= events and bool(total) == (events > 0 and self.unit != "none"), "a log's calendar does not fit its events"
        )
        for first, end in itertools.islice(itertools.pairwise(itertools.accumulate(runs)), 0, None, 2):
            self.calendars[position].update(range(first, end))
        return total

    def coarsen(self) -> None:
        self.unit = UNITS[UNITS.index(self.unit) + 1]
        for position, days in self.calendars.items():
            self.calendars[position] = set(map(month_of, days)) if self.unit == "month" else set()

    def add(self, page: Details) -> None:
        while self.unit != page.unit:
            min(self, page, key=lambda one: UNITS.index(one.unit)).coarsen()
        for position, counts in page.logs.items():
            self.logs[position].update(counts)
            self.calendars[position] |= page.calendars[position]
        while sum(map(len, self.calendars.values())) > CALENDAR_MAX:
            self.coarsen()
        self.actors = dict(sorted((collections.Counter(self.actors) + collections.Counter(page.actors)).items())[:LISTED_MAX])
        mentions = collections.Counter(self.mentions) + collections.Counter(page.mentions)
        self.mentions = dict(sorted(mentions.items())[:LISTED_MAX])

    def silence(self, position: int, from_ms: int | None, end_ms: int) -> range:
        """The log's longest run of whole days or months without an event. Of equal ones, the earliest."""

        def number_at(ms: int) -> int:
            return ms // DAY_MS if self.unit == "day" else month_of(ms // DAY_MS)

        calendar, end = self.calendars[position], number_at(end_ms)
        before = min(calendar, default=end) if from_ms is None else number_at(from_ms - 1)
        edges = [before, *sorted(number for number in calendar if before < number < end), end]
        return max((range(last + 1, following) for last, following in itertools.pairwise(edges)), key=len)


class Entry(NamedTuple):
    key: bytes
    leaf_index: int
    kind: str
    value: bytes | None
    ledger_ms: int
    code: int


class Note:
    """The note of a page. Nothing in it is true before its signatures are verified."""

    def __init__(self, whole: str) -> None:
        text, _, block = whole.rpartition("\n\n")
        self.text = text + "\n"
        parts = NOTE.fullmatch(self.text)
        if not parts or len(whole.encode()) > 131072 or re.search("[\0-\x09\x0b-\x1f]", whole):
            raise ValueError("the note is malformed")
        # A checkpoint has the same lines of signatures.
        tree = receipts.Checkpoint(f"{parts['origin']}\n{parts['size']}\n{parts['root']}\n\n{block}")
        self.signatures = tree.signatures
        self.tree = (tree.origin, tree.size, tree.root)
        self.question, self.hash = map(receipts.unbase64, parts.group("question", "hash"))
        self.first, self.end, self.listed = map(receipts.decimal, parts.group("first", "end", "listed"))
        self.counts = {COUNTS[at]: receipts.decimal(digits) for at, digits in enumerate(parts["counts"].split())}
        self.erased = {name: receipts.decimal(parts[name]) for name in ("by_retention", "by_order")}
        self.is_empty = parts["empty"] == "1"
        self.details_hash = parts["details"] and receipts.unbase64(parts["details"])
        totals = f"{parts['totals'] or ''}{parts['names'] or ''}".split()
        self.totals = {TOTALS[at]: receipts.decimal(digits) for at, digits in enumerate(totals)}
        fields = re.findall(r"field (\d+) (\d+) (.+)\n", parts["fields"])
        self.fields = [(name, receipts.decimal(events), receipts.decimal(objects)) for events, objects, name in fields]


class SignedFile:
    """The lines after the first. Its fields are true only when `entries` has ended without an error."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.asked = evidence.asked
        self.question = receipts.sha256(evidence.line)
        self.counts: collections.Counter[str] = collections.Counter()
        self.erased: collections.Counter[str] = collections.Counter()
        self.field_events: collections.Counter[str] = collections.Counter()
        self.field_objects: collections.Counter[str] = collections.Counter()
        self.is_empty: bool | None = None
        self.is_partial = self.is_delete = self.has_too_few_signers = False
        self.totals: collections.Counter[str] = collections.Counter()
        self.details = Details()
        self.signer_counts: set[int] = set()
        self.nodes: set[str] = set()
        self.rules: int = self.asked.get("rules", 0)
        self.is_described = "streams" in self.asked
        self.roles = [f"@{role}" for role in ROLES] if self.is_described else []
        self.streams = read_streams(self.asked.get("streams", []), self.rules)
        # The `keys` of each log, by its position.
        self.logs: dict[int, str] = {at: stream["keys"] for at, stream in enumerate(self.streams) if "ignore" not in stream}
        self.sessions: list[Any] = self.asked.get("sessions", [])
        # The listed entries by the `keys` of their description, which is None if they have none.
        self.listed_by_stream: collections.Counter[str | None] = collections.Counter()

    def next(self, name: str, allows_checkpoint: bool = False) -> dict[str, Any]:
        line = self.evidence.read_any(LINES)
        if allows_checkpoint and "checkpoint" in line:
            self.evidence.take_checkpoint(line["checkpoint"], receipts.unbase64(line["consistency"]))
            return self.next(name)
        check(name in line, f"expected {name}, found {', '.join(line)}")
        check(self.evidence.note, "no checkpoint is before this line")
        return line

    def entry(self, line: dict[str, Any]) -> Entry:
        proof, value = line["entry"], line.get("value")
        check(proof.find("\n\n") == len(proof) - 2 > 0, "the proof is malformed")
        receipt = proof + self.evidence.note.whole
        index, (kind, key, time_ms, commitment), opening, _, _ = receipts.verify(receipt, self.evidence)
        if line["code"] in (1, 2):
            check(kind == "put" and not opening and value is None, "a lost or erased version must be a redacted put")
        elif not opening or value is None:
            raise ValueError("the value or its salt is missing")
        else:
            found = receipts.sha256(b"scribe/entry/v1\n", opening, len(value).to_bytes(8, "big"), value)
            check(found == commitment, "the value is not what the leaf commits to")
        return Entry(key, index, kind, value, time_ms, line["code"])

    def verify_signers(self, note: Note) -> None:
        """Step 2."""
        policy, checkpoint = self.evidence.policy, self.evidence.note
        ledgers = [key.name for key in policy.logs if key.find(note) is not None]
        check(checkpoint.origin in ledgers, "no ledger key that you trust has signed the note")
        node_name = re.escape(checkpoint.origin) + "/node/(0|[1-9][0-9]*)"
        self.nodes = {name for name, key in policy.witnesses.items() if re.fullmatch(node_name, key.name)}
        signers = {
            name for name, key in policy.witnesses.items() if key.find(note if name in self.nodes else checkpoint) is not None
        }
        count = len(signers & self.nodes)
        if (self.nodes and 2 * count <= len(self.nodes)) or not policy.units[policy.quorum[0]](signers):
            self.has_too_few_signers = True
            raise ValueError(f"too few of the policy's nodes have signed; missing: {', '.join(sorted(self.nodes - signers))}")
        self.signer_counts.add(count)

    def add_details(self, note: Note, text: str) -> None:
        """What rules 3 add to step 4."""
        check(receipts.sha256(text.encode()) == note.details_hash, "the details are not those that the note has signed")
        opened = sum(note.first <= index < note.end for _, index in self.sessions)
        check(note.totals["confirmed_sessions"] == opened, "the signers do not confirm the question's sessions")
        self.totals.update(note.totals)
        if not self.is_described:
            check(not text, "a plain query has details")
            return
        page = Details.read(text, set(self.logs))
        check(sum(log["results"] for log in page.logs.values()) <= note.counts["results"], "the logs have too many results")
        self.details.add(page)

    def note(self) -> Note:
        """Steps 1, 2 and 4."""
        line = self.next("result", allows_checkpoint=True)
        note = Note(line["result"])
        check(("details" in line) == bool(note.totals) == (self.rules == 3), "the page has other rules than the question")
        tree = self.evidence.note
        check(note.tree == (tree.origin, tree.size, tree.root), "the note is not of the checkpoint before it")
        check(tree.size >= self.asked["at"], "the checkpoint does not cover the question")
        check(note.question == self.question, "the note answers another question than the first line")
        self.verify_signers(note)
        undecided = sum(note.counts[name] for name in UNDECIDED)
        listed = undecided if self.asked["undecided"] else note.counts["results"]
        is_listed = note.listed == (0 if self.asked["limit"] == 0 else listed)
        check(is_listed and note.counts["early"] <= undecided, "the note's counts do not fit each other")
        check(self.is_empty in (None, note.is_empty) and not (note.is_empty and listed), "the prefix is both empty and not")
        if self.rules == 3:
            self.add_details(note, line["details"])
        self.is_empty = note.is_empty
        self.counts.update(note.counts)
        self.erased.update(note.erased)
        for name, events, objects in note.fields:
            self.field_events[name] += events
            self.field_objects[name] += objects
        return note

    def listed(self, note: Note) -> Iterator[Entry]:
        """Step 5."""
        first, end = note.first, note.end
        digest = hashlib.sha256()
        for _ in range(note.listed):
            entry = self.entry(self.next("entry"))
            check(entry.code in ((1, 2, 3, 4) if self.asked["undecided"] else (0, 1, 2)), "this code does not belong here")
            check(covers(self.asked["prefix"], entry.key), "the key is not of the prefix")
            matching = (stream for stream in self.streams if covers(stream["keys"], entry.key))
            stream: dict[str, Any] = max(matching, key=lambda one: len(one["keys"]), default={})
            check("ignore" not in stream, "the key's description says to ignore it")
            self.listed_by_stream[stream.get("keys")] += 1
            check(entry.ledger_ms >= (self.asked["appended_since_ms"] or 0), "the entry was appended too early")
            check(first <= entry.leaf_index < end, "the entry is outside its note's range, repeated or moved")
            first, end = (entry.leaf_index + 1, end) if self.asked["oldest_first"] else (first, entry.leaf_index)
            digest.update(entry.leaf_index.to_bytes(8, "big") + bytes([entry.code]))
            if self.rules < 3:
                self.totals["erased_results"] += entry.value is None and not self.asked["undecided"]
            yield entry
        check(digest.digest() == note.hash, "the entries are not those that their note lists")

    def pages(self) -> Iterator[Entry]:
        """Step 3."""
        asked = self.asked
        has_period = asked["until_ms"] is None or (asked["from_ms"] or 0) < asked["until_ms"]
        has_rules = asked["time"] == "@time" if self.is_described else self.rules in (1, 3)
        is_possible = has_rules and (asked["limit"] != 0 or self.rules == 3) and len(asked["prefix"].encode()) <= 1024
        has_zone = asked.get("zone") is None or (asked["time"] is not None and is_zone(asked["zone"]))
        check(has_period and is_possible and has_zone, "no possible question")
        first, end = min(asked["since"] or 0, asked["at"]), asked["at"]
        check_sessions(self.sessions, self.streams, range(first, end))
        room = asked["limit"] or 2**64
        while True:
            note = self.note()
            joins = note.first == first if asked["oldest_first"] else note.end == end
            is_inside = first <= note.first < note.end <= end or (note.first, note.end) == (first, end)
            check(joins and is_inside, "the range does not join: a page is missing, repeated or moved")
            first, end = (note.end, end) if asked["oldest_first"] else (first, note.first)
            room -= note.listed
            check(room >= 0, "the pages list more entries than the limit")
            yield from self.listed(note)
            self.is_partial = first < end
            if not (self.is_partial and room):
                return

    def entries(self) -> Iterator[Entry]:
        if self.asked["proves"] == "query":
            yield from self.pages()
        else:
            entry = self.entry(self.next("entry", allows_checkpoint=True))
            named = (self.asked["key"], self.asked["index"], 0)
            check((entry.key, entry.leaf_index, entry.code) == named, "the first line names another entry")
            self.is_delete = entry.kind == "delete"
            yield entry
        check(self.next("end")["end"], "the last line is malformed")

    def exceptions(self, accepted: int) -> int:
        """The number of erased versions that may be results, if the reader accepts them all; otherwise 0."""
        unknown = sum(self.counts[name] for name in UNDECIDED) + self.totals["erased_results"]
        count = unknown - (0 if self.counts["ahead"] else self.counts["early"])
        return count if unknown == sum(self.erased.values()) and count <= min(accepted, self.erased["by_order"]) else 0

    def is_accepted(self, name: str, may_lack: list[str]) -> bool:
        """Whether the reader accepts all events without this role. `@events` stands for the recorded gaps."""
        count, total = ("gaps", self.totals["gaps"]) if name == "@events" else (name, self.field_objects[name])
        shares = {keys: share for at, keys in self.logs.items() if (share := self.details.logs[at][count])}
        return name in may_lack or (all(f"{name}:{keys}" in may_lack for keys in shares) and sum(shares.values()) >= total)

    def gaps(self, may_lack: list[str], accepted: int = 0) -> dict[str, str]:
        """What a query leaves open, by the names of "The verdict"."""
        asked, counts = self.asked, self.counts
        described = [*self.roles, "@time"] if self.is_described else []
        absent = [name for name, events in self.field_events.items() if not events and name not in described]
        lacking = [name for name in self.roles if not self.is_accepted(name, may_lack)]
        missing = [name for name in absent if self.field_objects[name] or name not in may_lack]
        reasons = [f"no event has a text at {' or '.join(missing)}"] if missing and counts["events"] else []
        reasons += [f"{name} is missing in {self.field_objects[name]} of the events" for name in lacking]
        undecided = sum(counts[name] for name in UNDECIDED)
        last_ms = asked["until_ms"] - 1 if asked["until_ms"] else asked["from_ms"] or 0
        partial = "lists the undecided versions, and not the results" if asked["undecided"] else "stops at its limit"
        covers_nothing = (asked["since"] or 0) >= asked["at"] or (asked["appended_since_ms"] or 0) > asked["as_of_ms"]
        has_undecided = undecided and (undecided > counts["early"] or counts["ahead"])
        has_erased_result = self.totals["erased_results"] and not self.exceptions(accepted)
        gaps = [
            ("partial", self.is_partial or asked["undecided"], f"the file {partial}"),
            ("empty", self.is_empty, "the prefix had no version by then, and may be mistyped"),
            ("empty", covers_nothing, "the question begins after the last entry that the file covers"),
            ("missing_field", reasons, f"{', and '.join(reasons)}; see --may-lack"),
            ("undecided", has_undecided and not self.exceptions(accepted), "undecided versions may match, too"),
            ("later", last_ms > asked["as_of_ms"], "the period had not ended by then"),
            ("erased_result", has_erased_result, "the value of a result is erased or lost"),
            ("doubt", counts["in_names"], "more events would match if a word also looked at names and metadata"),
            ("recorded_gap", not self.is_accepted("@events", may_lack), "a source has recorded a gap; see --may-lack @events"),
            ("unlisted_session", self.totals["unlisted_sessions"], "a name opened sessions that the file does not follow"),
        ]
        return {name: reason for name, applies, reason in gaps if applies}

    def show_zone(self, zone: dict[str, Any]) -> str:
        return f"{zone['name']} ({show_offsets(zone['offsets'], self.asked['from_ms'], self.asked['until_ms'])})"

    def silence(self, position: int) -> range:
        end_ms = min(self.asked["until_ms"] or 2**64, self.asked["as_of_ms"] + 1)
        return self.details.silence(position, self.asked["from_ms"], end_ms)

    def coverage(self) -> Iterator[str]:
        unit = self.details.unit
        yield "what each log had in the period, whatever the filter:"
        for position, keys in self.logs.items():
            counts = self.details.logs[position]
            parts = [f"{name}: {counts[name]}" for name in ("results", "events")]
            parts += [f"{name}: {counts[name]}" for name in ("untimed", "erased", "gaps") if counts[name]]
            parts += [f"without {role}: {counts[role]}" for role in self.roles if counts[role]]
            if unit == "none":
                silence = "unknown"
            elif run := self.silence(position):
                silence = f"{len(run)} {unit}{'s' * (len(run) > 1)}, {show_unit(run[0], unit)} to {show_unit(run[-1], unit)}"
            else:
                silence = "none" if counts["events"] else "no event at all"
            yield f"- {receipts.show_key(keys.encode())}: {', '.join(parts)}; longest silence: {silence}"

    def names(self) -> Iterator[str]:
        totals, details = self.totals, self.details
        if any(totals[name] for name in ("whole", "last_part", "session", "text")):
            yield (
                f"results under a name: {totals['whole']} by the whole name, {totals['last_part']} by an actor's last part, "
                f"{totals['session']} in a session, {totals['text']} in lines of text"
            )
        if totals["last_part"]:
            yield "note: a caller can choose the last part of its own name"
        for actor, count in details.actors.items():
            yield f"- actor {json.dumps(actor, ensure_ascii=False)}: {count}"
        if any(stream.get("opens_session") for stream in self.streams):
            yield f"sessions: {len(self.sessions)} listed, {totals['confirmed_sessions']} of them confirmed by the signers"
            yield "note: a session opened over 36 hours before the period, or in an account without a log here, is not followed"
        if others := sum(counts["others"] for counts in details.logs.values()):
            yield f"other events that have a name in another field: {others}"
        for (position, field), count in details.mentions.items():
            yield f"- {receipts.show_key(self.logs[position].encode())}, field {field}: {count}"
        if LISTED_MAX in (len(details.actors), len(details.mentions)):
            yield f"note: only the first {LISTED_MAX} actors and fields are listed"

    def descriptions(self) -> Iterator[str]:
        yield "these descriptions are part of the question; the signers do not vouch for them:"
        noun = "undecided" if self.asked["undecided"] else "listed" if self.asked["limit"] == 0 else "results"
        for stream in self.streams:
            keys = receipts.show_key(stream["keys"].encode())
            if "ignore" in stream:
                yield f"- {keys}: ignored"
                continue
            parts = [
                f"{name} {self.show_zone(stream[name]) if name == 'zone' else json.dumps(stream[name], ensure_ascii=False)}"
                for name in SHOWN_MEMBERS
                if name in stream
            ]
            yield f"- {keys}: {noun}: {self.listed_by_stream[stream['keys']]}; {', '.join(parts)}"
        if self.listed_by_stream[None] or not self.streams:
            yield f"- keys without a description: {noun}: {self.listed_by_stream[None]}"

    def summary(self, may_lack: list[str], show_time: Callable[[int], str], accepted: int = 0) -> Iterator[str]:
        asked, origin = self.asked, self.evidence.largest.origin
        if asked["proves"] == "entry":
            what = "which DELETED the key" if self.is_delete else "with its value"
            key = receipts.show_key(asked["key"])
            yield f"valid: entry {asked['index']}, a version of {key}, {what}. A newer version may exist"
            yield f"ledger {origin}"
            return
        ends = [f"{word} {show_time(ms)}" for word, ms in (("from", asked["from_ms"]), ("before", asked["until_ms"])) if ms]
        yield f"valid as of the first {asked['at']} entries of {origin}"
        yield f"prefix: {receipts.show_key(asked['prefix'].encode())}" if asked["prefix"] else "no prefix: all keys"
        yield f"filter: {asked['filter']}" if asked["filter"] else "no filter: all events"
        clock = f"the field {asked['time']}" if asked["time"] else "the ledger's time"
        clock = "each stream's described time" if self.is_described else clock
        yield f"period: {' and '.join(ends)}, by {clock}" if ends else "no period: any time"
        yield f"results: {self.counts['results']}. Undecided: " + ", ".join(f"{self.counts[name]} {name}" for name in UNDECIDED)
        if asked.get("zone"):
            yield f"zone of times without their own: {self.show_zone(asked['zone'])}"
        if asked["limit"] == 0:
            yield "the file has only counts, and lists no event"
        if self.is_described:
            yield from self.descriptions()
        if self.is_described and self.rules == 3:
            # The pages that a partial file leaves out would look like a silence.
            yield from ["no coverage: the file stops at its limit"] if self.is_partial else self.coverage()
            yield from self.names()
        if any(self.erased.values()):
            yield f"erased: {self.erased['by_retention']} by a rule of retention, {self.erased['by_order']} on someone's order"
        gaps = self.gaps(may_lack, accepted)
        from_ms = asked["appended_since_ms"] or 0
        if self.counts["early"] and not self.counts["ahead"] and not gaps:
            # A query that follows sessions has a bound of 60 hours, but only its filter says so. This one claims less.
            from_ms = max(from_ms, (asked["from_ms"] or 0) - DAY_MS)
        scope = f" from index {asked['since']} on," if asked["since"] else ""
        scope += f" appended from {show_time(from_ms)}" if from_ms else " appended"
        exceptions = f", except at most {count} erased," if (count := self.exceptions(accepted)) else ""
        claim = "These counts are of" if gaps else f"No others{exceptions} among"
        claim = "Up to its limit, the file skips none of" if self.is_partial else claim
        signers = f"and {min(self.signer_counts)} of your policy's {len(self.nodes)} nodes" if self.nodes else "alone"
        yield f"{claim} the entries{scope} up to {show_time(asked['as_of_ms'])}. Signed by the ledger's key {signers}"
        yield from (f"not conclusive: {reason}" for reason in gaps.values())
        for name in self.roles:
            if self.field_objects[name] and self.is_accepted(name, may_lack):
                yield f"accepted: {name} is missing in {self.field_objects[name]} of the events, which may match, too"
        if self.totals["gaps"] and self.is_accepted("@events", may_lack):
            yield f"accepted: recorded gaps, in which events may be missing: {self.totals['gaps']}"
        if "=" in asked["filter"]:
            yield "note: a=x is case-sensitive, and an asterisk in it is a literal character; a:x ignores case"
        if (size := self.evidence.largest.size) > asked["at"]:
            yield f"note: the file covers the first {asked['at']} of the {size} entries that the ledger had when it was signed"
        yield "not checked: this program does not apply filter and period again, and cannot see whether the filter is doubtful"
        if any("who_if" in stream or "no_actor" in stream for stream in self.streams):
            yield "not checked: the filters in the descriptions"
        yield "hint: `scribe verify` and verify.html do both"
