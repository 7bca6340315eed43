"""The part of verify_evidence.py that verifies a signed result, or the file of one value.

It follows docs/format-results.md, whose steps the comments name. It has no filter, so it leaves out step 6.
"""

from __future__ import annotations

import collections
import contextlib
import hashlib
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
    r"erased (?P<by_retention>\d+) (?P<by_order>\d+)\nempty (?P<empty>[01])\n(?P<fields>(?:field \d+ \d+ .+\n)*)"
)
LINES: list[dict[str, type]] = [
    {"checkpoint": str, "consistency": str},
    {"result": str},
    {"entry": str, "value": bytes, "code": int},
    {"entry": str, "code": int},
    {"end": bool},
]
ROLES = ("who", "what", "object")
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


def check_streams(streams: list[Any]) -> None:
    """See "Descriptions"."""
    for stream in streams:
        check(isinstance(stream, dict) and is_text(stream.get("keys"), 1024), "a description has no valid `keys`")
        if "ignore" in stream:
            check(stream["ignore"] is True and len(stream) == 2, "`ignore` must be true, and alone beside `keys`")
            continue
        check(set(stream) <= {"keys", "time", "format", "zone", *ROLES}, "a description has an unknown member")
        check(is_field(stream.get("time")), "a description has no valid `time`")
        check("format" not in stream or is_format(stream["format"]), "a description has an invalid `format`")
        check("zone" not in stream or is_zone(stream["zone"]), "a description has an invalid `zone`")
        for role in ROLES:
            fields = stream.get(role, [])
            is_valid = isinstance(fields, list) and len(fields) <= 4 and all(map(is_field, fields))
            check(is_valid, f"a description has an invalid `{role}`")
    check(len({stream["keys"] for stream in streams}) == len(streams), "two descriptions have the same `keys`")
    check(len(json.dumps(streams, separators=(",", ":"), ensure_ascii=False).encode()) <= 256 << 10, "`streams` is too long")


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
        self.erased_results = 0
        self.signer_counts: set[int] = set()
        self.nodes: set[str] = set()
        self.is_described = self.asked.get("rules") == 2
        self.roles = [f"@{role}" for role in ROLES] if self.is_described else []
        self.streams: list[dict[str, Any]] = self.asked.get("streams", [])
        check_streams(self.streams)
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

    def note(self) -> Note:
        """Steps 1, 2 and 4."""
        note = Note(self.next("result", allows_checkpoint=True)["result"])
        tree = self.evidence.note
        check(note.tree == (tree.origin, tree.size, tree.root), "the note is not of the checkpoint before it")
        check(tree.size >= self.asked["at"], "the checkpoint does not cover the question")
        check(note.question == self.question, "the note answers another question than the first line")
        self.verify_signers(note)
        undecided = sum(note.counts[name] for name in UNDECIDED)
        listed = undecided if self.asked["undecided"] else note.counts["results"]
        check(note.listed == listed and note.counts["early"] <= undecided, "the note's counts do not fit each other")
        check(self.is_empty in (None, note.is_empty) and not (note.is_empty and listed), "the prefix is both empty and not")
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
            self.erased_results += entry.value is None and not self.asked["undecided"]
            yield entry
        check(digest.digest() == note.hash, "the entries are not those that their note lists")

    def pages(self) -> Iterator[Entry]:
        """Step 3."""
        asked = self.asked
        has_period = asked["until_ms"] is None or (asked["from_ms"] or 0) < asked["until_ms"]
        has_rules = asked["time"] == "@time" if self.is_described else asked["rules"] == 1
        is_possible = has_rules and asked["limit"] != 0 and len(asked["prefix"].encode()) <= 1024
        check(has_period and is_possible, "no possible question")
        first, end = min(asked["since"] or 0, asked["at"]), asked["at"]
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
        unknown = sum(self.counts[name] for name in UNDECIDED) + self.erased_results
        count = unknown - (0 if self.counts["ahead"] else self.counts["early"])
        return count if unknown == sum(self.erased.values()) and count <= min(accepted, self.erased["by_order"]) else 0

    def gaps(self, may_lack: list[str], accepted: int = 0) -> dict[str, str]:
        """What a query leaves open, by the names of "The verdict"."""
        asked, counts = self.asked, self.counts
        described = [*self.roles, "@time"] if self.is_described else []
        absent = [name for name, events in self.field_events.items() if not events and name not in described]
        lacking = [name for name in self.roles if self.field_objects[name] and name not in may_lack]
        missing = [name for name in absent if self.field_objects[name] or name not in may_lack]
        reasons = [f"no event has a text at {' or '.join(missing)}"] if missing and counts["events"] else []
        reasons += [f"{name} is missing in {self.field_objects[name]} of the events" for name in lacking]
        undecided = sum(counts[name] for name in UNDECIDED)
        last_ms = asked["until_ms"] - 1 if asked["until_ms"] else asked["from_ms"] or 0
        partial = "lists the undecided versions, and not the results" if asked["undecided"] else "stops at its limit"
        covers_nothing = (asked["since"] or 0) >= asked["at"] or (asked["appended_since_ms"] or 0) > asked["as_of_ms"]
        has_undecided = undecided and (undecided > counts["early"] or counts["ahead"])
        gaps = [
            ("partial", self.is_partial or asked["undecided"], f"the file {partial}"),
            ("empty", self.is_empty, "the prefix had no version by then, and may be mistyped"),
            ("empty", covers_nothing, "the question begins after the last entry that the file covers"),
            ("missing_field", reasons, f"{', and '.join(reasons)}; see --may-lack"),
            ("undecided", has_undecided and not self.exceptions(accepted), "undecided versions may match, too"),
            ("later", last_ms > asked["as_of_ms"], "the period had not ended by then"),
            ("erased_result", self.erased_results and not self.exceptions(accepted), "the value of a result is erased or lost"),
            ("doubt", counts["in_names"], "more events would match if a word also looked at names and metadata"),
        ]
        return {name: reason for name, applies, reason in gaps if applies}

    def descriptions(self) -> Iterator[str]:
        yield "these descriptions are part of the question; the signers do not vouch for them:"
        noun = "undecided" if self.asked["undecided"] else "results"
        for stream in self.streams:
            keys = receipts.show_key(stream["keys"].encode())
            if "ignore" in stream:
                yield f"- {keys}: ignored"
                continue
            parts = [f"{name} {json.dumps(stream[name], ensure_ascii=False)}" for name in ("time", "format") if name in stream]
            if zone := stream.get("zone"):
                offsets = show_offsets(zone["offsets"], self.asked["from_ms"], self.asked["until_ms"])
                parts += [f"zone {zone['name']} ({offsets})"]
            parts += [f"{role} {json.dumps(stream[role], ensure_ascii=False)}" for role in ROLES if role in stream]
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
        if self.is_described:
            yield from self.descriptions()
        if any(self.erased.values()):
            yield f"erased: {self.erased['by_retention']} by a rule of retention, {self.erased['by_order']} on someone's order"
        gaps = self.gaps(may_lack, accepted)
        from_ms = asked["appended_since_ms"] or 0
        if self.counts["early"] and not self.counts["ahead"] and not gaps:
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
            if name in may_lack and self.field_objects[name]:
                yield f"accepted: {name} is missing in {self.field_objects[name]} of the events, which may match, too"
        if "=" in asked["filter"]:
            yield "note: a=x is case-sensitive, and an asterisk in it is a literal character; a:x ignores case"
        if (size := self.evidence.largest.size) > asked["at"]:
            yield f"note: the file covers the first {asked['at']} of the {size} entries that the ledger had when it was signed"
        yield "not checked: this program does not apply filter and period again, and cannot see whether the filter is doubtful"
        yield "hint: `scribe verify` and verify.html do both"
