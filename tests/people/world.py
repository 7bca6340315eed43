"""Invents a seed's logs, and records what each event means while it writes it, so that no check has to parse or fold text."""

import json
import random
import unicodedata
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Literal

HOUR_S, DAY_S = 3_600, 86_400
SESSION_MAX_S = 36 * HOUR_S
# Each group has names that a careless comparison confuses. A person is known by the first spelling.
NAMESAKES: list[list[tuple[str, ...]]] = [
    [("noor", "Noor", "NOOR", "ｎｏｏｒ", "no\u00ador"), ("noora", "NOORA"), ("anoor", "Anoor")],
    [("zoë", "ZOË", "Zoë"), ("zoe", "ZOE")],
    [("strauß", "STRAUSS", "STRAUẞ"), ("straus", "Straus")],
    [("ışıl", "IŞIL", "Işıl"), ("ipek", "İPEK", "İpek")],
    [("οδυσσέας", "ΟΔΥΣΣΈΑΣ"), ("οδυσσέα", "Οδυσσέα")],
    [("андрей", "АНДРЕЙ"), ("андрейка", "Андрейка")],
    [("田中",), ("田中子",)],
    [("김민준",), ("نور",), ("fiona", "ﬁona", "FIONA")],
]
# Chinese characters are not letters, so a line with the longer name also has the shorter one as a whole word.
ALSO_IN_LINE = {"田中子": "田中"}
ISSUER = "userIdentity.sessionContext.sessionIssuer.userName"
SOURCE_IDENTITY = "userIdentity.sessionContext.sourceIdentity"
SESSION, OPENS = "userIdentity.accessKeyId", "responseElements.credentials.accessKeyId"
DESCRIPTIONS: dict[str, dict[str, Any]] = {
    "auth": {"text": True, "format": "%Y-%m-%dT%H:%M:%S%z"},
    "aws/": {
        "time": "eventTime",
        "who": ["userIdentity.userName", SOURCE_IDENTITY, "userIdentity.arn"],
        "who_if": [[ISSUER, "userIdentity.type=FederatedUser"]],
        "no_actor": "eventCategory=Insight",
        "session": [SESSION],
        "opens_session": [OPENS],
    },
    "idle": {"time": "at", "who": ["user"]},
    "login": {"time": "published", "who": ["actor.alternateId", "actor.id"]},
    "office": {
        "time": "Created",
        "other_times": ["Date"],
        "format": "%d.%m.%Y %H:%M:%S",
        "other_formats": ["%Y/%m/%d %H:%M:%S"],
        "zone": {"name": "+05:30", "offsets": [[0, 19_800]]},
        "who": ["AuditData.UserId"],
    },
}
Way = Literal["text", "whole", "last_part", "session", "mention"]


@dataclass(frozen=True)
class Naming:
    """A place where an event has a person's name. A mention is not an actor."""

    person: str
    way: Way
    field: str = ""
    value: str = ""


@dataclass(eq=False)
class Event:
    log: str
    time_s: int | None
    """None if the time is unreadable."""
    person: str | None = None
    """Who really did it."""
    fields: dict[str, Any] = field(default_factory=dict)
    line: str | None = None
    namings: list[Naming] = field(default_factory=list)
    """The actors are in the order of the description's fields."""
    session: "Event | None" = None
    """The event that opened its session."""
    opens: str | None = None
    lacks_actor: bool = False
    is_erased: bool = False
    key: str = ""
    index: int = -1

    def set(self, path: str, value: object) -> None:
        *parents, name = path.split(".")
        place = self.fields
        for parent in parents:
            place = place.setdefault(parent, {})
        place[name] = value

    def name(self, path: str, value: str, person: str, way: Way) -> None:
        self.set(path, value)
        self.namings.append(Naming(person, way, path, value))


def shown(time_s: int, pattern: str = "%Y-%m-%dT%H:%M:%SZ") -> str:
    return datetime.fromtimestamp(time_s, UTC).strftime(pattern)


class World:
    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        self.seed, self.prefix = seed, f"seed-{seed}/"
        self.spellings = {person[0]: person for group in rng.sample(NAMESAKES, 2) for person in group}
        self.people = list(self.spellings)
        self.asked = rng.choice(self.people)
        self.from_s = (20_089 + rng.randrange(300)) * DAY_S + rng.choice([0, 0, 9 * HOUR_S])
        self.until_s = self.from_s + rng.randrange(10, 45) * DAY_S
        self.events: list[Event] = []
        self.add_aws()
        self.add_logins()
        for time_s in self.times(25):
            self.add_office_event(time_s)
        for time_s in self.times(25):
            self.add_line(time_s)
        # Files arrive late and in any order, so a session's events may precede its opener in the ledger.
        rng.shuffle(self.events)
        for event in self.events:
            event.key = self.prefix + event.log + (rng.choice(["east", "west"]) if event.log == "aws/" else "")
        if rng.random() < 0.1:
            openers = [event for event in self.events if event.opens and event.person == self.asked]
            for event in rng.sample(self.events, 2) + openers[: rng.randrange(2)]:
                event.is_erased = True
        self.gaps = [(rng.choice(self.events), kind) for kind in ("cut", "missing", "split_line") if rng.random() < 0.07]
        """An event of the stream, and the kind of gap."""

    def descriptions(self) -> list[dict[str, Any]]:
        return [{"keys": self.prefix + log, **members} for log, members in DESCRIPTIONS.items()]

    def value_of(self, event: Event) -> str:
        return event.line or json.dumps(event.fields, ensure_ascii=self.rng.random() < 0.3)

    def spell(self, person: str, domain: str | None = None) -> str:
        """Either of the person's two names, unless the domain is given."""
        if domain is None:
            domain = self.rng.choice(["", "@birch.example", "@Birch.Example"])
        return unicodedata.normalize(self.rng.choice(("NFC", "NFD")), self.rng.choice(self.spellings[person])) + domain

    def anyone(self) -> str:
        return self.rng.choice([*self.people, self.asked])

    def times(self, count: int) -> list[int]:
        """The times of one log: around the period and at its edges, except during an outage, which may include an edge."""
        rng = self.rng
        times = [rng.randrange(self.from_s - 2 * DAY_S, self.until_s + 2 * DAY_S) for _ in range(count)]
        times += rng.sample([self.from_s - 1, self.from_s, self.until_s - 1, self.until_s], 2)
        outage_s, length_s = rng.randrange(self.from_s - 5 * DAY_S, self.until_s), rng.choice([0, 3, 7]) * DAY_S
        return [time_s for time_s in times if not outage_s <= time_s < outage_s + length_s]

    def add(self, log: str, time_s: int | None, person: str | None) -> Event:
        self.events.append(Event(log, time_s, person))
        return self.events[-1]

    def add_call(self, time_s: int, person: str | None, kind: str | None) -> Event:
        event = self.add("aws/", time_s, person)
        event.fields = {"eventTime": shown(time_s), "sourceIPAddress": "2001:db8::7"}
        event.set("userIdentity.type", kind)
        return event

    def add_user_call(self, time_s: int, person: str) -> Event:
        name, event = self.spell(person), self.add_call(time_s, person, "IAMUser")
        if self.rng.random() < 0.2:
            event.set("userIdentity.type", "FederatedUser")
            event.set("userIdentity.arn", "arn:aws:sts::111122223333:federated-user/guest")
            event.name(ISSUER, name, person, "whole")
            return event
        if self.rng.random() < 0.7:
            event.name("userIdentity.userName", name, person, "whole")
        event.name("userIdentity.arn", f"arn:aws:iam::111122223333:user/{name}", person, "last_part")
        return event

    def add_session(self, opener: Event, times: list[int], depth: int = 0) -> None:
        """Its first event may open another session, up to `depth` times."""
        rng, person = self.rng, opener.person
        assert person
        opener.opens = f"ASIA{rng.getrandbits(64):016X}"
        opener.set(OPENS, opener.opens)
        # The caller chooses the session's label, and may choose another person's name.
        label = rng.choice([None, None, None, person, person if depth else self.anyone()])
        role, has_source = self.anyone(), rng.random() < 0.15
        for time_s in times:
            event = self.add_call(time_s, person, "AssumedRole")
            event.session = opener
            event.set(SESSION, opener.opens)
            event.name(ISSUER, self.spell(role), role, "mention")
            if has_source:
                event.name(SOURCE_IDENTITY, self.spell(person), person, "whole")
            arn = "arn:aws:sts::111122223333:assumed-role/Ops/"
            if label:
                event.name("userIdentity.arn", arn + self.spell(label), label, "last_part")
            else:
                event.set("userIdentity.arn", arn + "botocore-session-17")
            if depth:
                self.add_session(event, self.times_after(time_s), depth - 1)
                depth = 0

    def times_after(self, time_s: int) -> list[int]:
        return [time_s + self.rng.randrange(HOUR_S) for _ in range(self.rng.randrange(1, 4))]

    def add_aws(self) -> None:
        rng = self.rng
        for time_s in self.times(16):
            event = self.add_user_call(time_s, self.anyone())
            # A chain that began before the 36 hours is not followed, as the verdict says.
            if rng.random() < 0.6:
                self.add_session(event, self.times_after(time_s), rng.randrange(4) if time_s >= self.from_s - DAY_S else 0)
        # Both sessions are used in their last second.
        for time_s in (self.from_s - SESSION_MAX_S, self.from_s - SESSION_MAX_S - 1):
            self.add_session(self.add_user_call(time_s, self.anyone()), [time_s + SESSION_MAX_S])
        for time_s in self.times(2):
            self.add_call(time_s, None, None).set("eventCategory", "Insight")
        # This line claims a person's name as a session, and must import none of that person's events.
        claim, other = self.add_user_call(self.from_s, self.asked), rng.choice(self.people)
        claim.opens = other
        claim.name(OPENS, other, other, "mention")
        # A session's name is exact, and counts only in the field that is described for it.
        key = rng.choice([event.opens for event in self.events if event.opens and event is not claim])
        self.add_user_call(self.from_s, self.anyone()).set(SESSION, key.lower())
        self.add_login(self.from_s, self.anyone(), "actor.alternateId").set(SESSION, key)

    def add_login(self, time_s: int | None, person: str, path: str) -> Event:
        rng, event = self.rng, self.add("login", time_s, person)
        event.set("published", "yesterday" if time_s is None else rng.choice([shown(time_s), time_s * 1_000]))
        name = rng.choice(["", "", " "]) + self.spell(person) + rng.choice(["", "", "\t"])
        event.name(path, name, person, "whole" if path == "actor.alternateId" else "mention")
        targets = [self.anyone() for _ in range(rng.choice([0, 0, 1, 2]))]
        event.set("target", [{"alternateId": self.spell(target)} for target in targets])
        event.namings += [Naming(target, "mention", "target.alternateId") for target in targets]
        return event

    def add_logins(self) -> None:
        rng = self.rng
        renamed_s = rng.randrange(self.from_s, self.until_s) if rng.random() < 0.4 else self.until_s + 9 * DAY_S
        # With an opaque ID, an event still has an actor after the rename, so only the mentions reveal it.
        has_ids = rng.random() < 0.7
        for time_s in self.times(40):
            event = self.add_login(time_s, self.anyone(), "actor.alternateId" if time_s < renamed_s else "actor.email")
            if has_ids:
                event.set("actor.id", f"00u{rng.getrandbits(32):x}")
            event.lacks_actor = time_s >= renamed_s and not has_ids
        if rng.random() < 0.15:
            self.add_login(None, self.anyone(), "actor.alternateId")
        # Enough results for several signed pages.
        if self.seed % 50 == 1:
            for time_s in self.times(2_000):
                self.add_login(time_s, self.asked, "actor.alternateId")

    def add_office_event(self, time_s: int) -> None:
        rng, person = self.rng, self.anyone()
        start = rng.choice(["", "CORP\\", "i:0#.f|membership|", "live.com#", "urn:user:", "svc-"])
        is_service = start == "svc-"
        event = self.add("office", time_s, None if is_service else person)
        event.name("AuditData.UserId", start + self.spell(person), person, "last_part" if start else "whole")
        if is_service:
            event.namings.clear()
        if rng.random() < 0.5:
            event.set("AuditData", json.dumps(event.fields["AuditData"]))
        for name in rng.sample(["Created", "Date"], rng.randrange(1, 3)):
            event.set(name, shown(time_s + 19_800, rng.choice(["%d.%m.%Y %H:%M:%S", "%Y/%m/%d %H:%M:%S"])))

    def add_line(self, time_s: int) -> None:
        rng, person, target = self.rng, self.anyone(), self.anyone()
        event, name, named = self.add("auth", time_s, person), self.spell(person), {person}
        # Composed, because a line is also searched as it is written, and `zoe\xCC\x88` has the whole word `zoe`.
        composed = unicodedata.normalize("NFC", name).encode()
        escaped = "".join(chr(byte) if byte < 128 else f"\\x{byte:02X}" for byte in composed)
        message = rng.choice([f"sshd[41]: Accepted publickey for {name} from 203.0.113.7", f'web: - {escaped} "GET /"', ""])
        if not message:
            message = f"sudo: {name} : USER={self.spell(target)} ; COMMAND=/bin/ls"
            named.add(target)
        event.line = f"{rng.choice(['', '<38>1 '])}{shown(time_s - 7 * HOUR_S, '%Y-%m-%dT%H:%M:%S.250-07:00')} db1 {message}"
        named |= {ALSO_IN_LINE[one] for one in named if one in ALSO_IN_LINE}
        event.namings = [Naming(one, "text") for one in sorted(named)]
