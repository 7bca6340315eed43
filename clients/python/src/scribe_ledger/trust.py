"""Whose signatures count: a verifier key or a policy, and the signer lists of their owners."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache

from .errors import InvalidArgument, VerificationFailed, visible
from .notes import Key, Note, check, decimal
from .signer_list import SignerList, carried, is_node

POLICY_MAX = 262_144
NOTES_KEPT = 16  # the nodes of a cluster, and concurrent calls, show several checkpoints in turn
NODE_GROUP = "node-majority"

_SPACES = "\t\n\x0b\x0c\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))


class Trust:
    """Whose signatures count: a ledger's verifier key (one word), or a policy (c2sp.org/tlog-policy)."""

    def __init__(self, text: str, nodes_required: int = 0) -> None:
        """`nodes_required` is for the result of a signer list: the threshold that the policy had before, which remains."""
        self.text = text
        self._nodes_required = nodes_required
        self.logs: list[Key] = []
        self.is_key = not re.search(f"[{_SPACES}]", text.strip(_SPACES))
        self.owners: list[tuple[Key, int]] = []  # each with the lowest serial that it accepts
        self._witnesses: dict[str, Key] = {}
        self._rules: dict[str, Callable[[set[str]], bool]] = {"none": lambda _: True}
        self._quorum = "none"
        self._lines: list[list[str]] = []
        self._accepted: dict[str, tuple[Note, SignerList | None]] = {}
        # One checkpoint after another carries the same list.
        self._following = lru_cache(NOTES_KEPT)(self._follow)
        try:
            if self.is_key:
                key = Key(text.strip(_SPACES), 1)
                self.logs, self.owners, self._lines = [key], [(key, 0)], [["log", key.text], ["quorum", "none"]]
            else:
                self._read_policy(text)
        except ValueError as error:
            what = "verifier key" if self.is_key else "policy"
            raise InvalidArgument(f"the {what} cannot be used: {visible(error)}") from None

    def _read_policy(self, text: str) -> None:
        check(len(text.encode()) <= POLICY_MAX, "it is longer than 262144 bytes")
        quorums: list[str] = []
        grouped: set[str] = {"none"}
        for number, line in enumerate(text.split("\n"), 1):
            check(not re.search("[\0-\x08\x0a-\x1f\x7f]", line), f"line {number} has control characters")
            words = [word for word in re.split("[ \t]+", line) if word]
            if not words or (words[0].startswith("#") and words[:2] != ["#", "scribe-owner"]):
                continue
            self._lines.append(words)
            match words:
                case ["#", _, key, serial]:
                    self.owners.append((Key(key, 1), decimal(serial)))
                case ["log", key] | ["log", key, _]:
                    self.logs.append(Key(key, 1))
                case ["witness", name, key] | ["witness", name, key, _] if name not in self._rules:
                    self._witnesses[name] = Key(key, 4)
                    self._rules[name] = lambda cosigners, name=name: name in cosigners  # type: ignore[misc]
                case ["group", name, threshold, *members] if members and name not in self._rules:
                    need = {"any": 1, "all": len(members)}.get(threshold) or decimal(threshold)
                    check(1 <= need <= len(members), f"line {number}: the threshold is not from 1 to the number of members")
                    for member in members:
                        known = member in self._rules and member not in grouped
                        check(known, f"line {number}: a member is not defined above, or in a group already")
                        grouped.add(member)
                    if name == NODE_GROUP:
                        need = max(need, self._nodes_required)
                    self._rules[name] = self._group(need, [self._rules[member] for member in members])
                case ["quorum", name] if name in self._rules:
                    quorums.append(name)
                case _:
                    raise ValueError(f"line {number} is not understood, or defines a name again")
        check(len(quorums) == 1, "a policy has one quorum line")
        groups = len(self._rules) - 1 - len(self._witnesses)
        most = max(len(self.owners), len(self.logs), len(self._witnesses), groups)
        check(most <= 128, "at most 128 owners, logs, witnesses and groups each")
        for keys in (self.logs, self._witnesses.values()):
            check(len({key.public for key in keys}) == len(keys), "a public key is listed twice")
        both = [*self.logs, *self._witnesses.values()]
        check(len({(key.name, key.id) for key in both}) == len(both), "two keys have the same name and key id")
        self._quorum = quorums[0]

    @staticmethod
    def _group(need: int, rules: list[Callable[[set[str]], bool]]) -> Callable[[set[str]], bool]:
        return lambda cosigners: sum(rule(cosigners) for rule in rules) >= need

    def has_outside_witness(self) -> bool:
        """Whether a witness is named that is no node of the ledger."""
        nodes = tuple(f"{log.name}/node/" for log in self.logs)
        return any(not key.name.startswith(nodes) for key in self._witnesses.values())

    def names(self, keys: list[object]) -> bool:
        """Whether one of these keys is trusted, as a ledger's or as an owner's."""
        return any(key.text in keys for key in (*self.logs, *(owner for owner, _ in self.owners)))

    def read(self, text: str) -> Note:
        """Parses a note, or returns an accepted one with the same text: most receipts share a checkpoint."""
        accepted = self._accepted.get(text)
        return accepted[0] if accepted else Note(text)

    def evaluate(self, note: Note) -> SignerList | None:
        """Checks that a log with this origin signed, the quorum cosigned, and no signature of a known key is wrong.

        Returns the checkpoint's list if the keys are those that an owner has named there.
        """
        if (known := self._accepted.get(note.text)) and known[0] is note:
            return known[1]
        signers = self._evaluate_listed(note)
        # A new dictionary, because other threads may read the old one.
        accepted = {**self._accepted, note.text: (note, signers)}
        if len(accepted) > NOTES_KEPT:
            del accepted[next(iter(accepted))]
        self._accepted = accepted
        return signers

    def _signers(self, note: Note) -> SignerList | None:
        """The list under which a checkpoint is accepted. A pin has none if its keys count no longer."""
        try:
            return self.evaluate(note) if carried(note) else None
        except VerificationFailed:
            return None

    def serial(self, note: Note) -> int:
        return signers.serial if (signers := self._signers(note)) else 0

    def loss_since(self, pinned: Note, found: Note) -> int | None:
        """The size of the copy from which the ledger continues, if its owner admits that it lacks pinned entries."""
        signers = self._signers(found)
        serial, size = (signers.recovery if signers else None) or (0, 0)
        return size if size < pinned.size and serial > self.serial(pinned) else None

    def expect_successor(self, pinned: Note, found: Note) -> None:
        """Former signers may still show older trees, but no newer one."""
        if (before := self.serial(pinned)) and (now := self.serial(found)) < before:
            text = f"the checkpoint is signed under the signer list {now}, but an earlier one under the later list {before}"
            raise VerificationFailed("signature", text, pinned.text, found.text)

    def _evaluate_listed(self, note: Note) -> SignerList | None:
        lines = carried(note) if any(owner.name == note.origin for owner, _ in self.owners) else []
        if len(lines) > 1:
            raise VerificationFailed("signature", "the checkpoint carries more than one signer list", note.text)
        if not (following := lines and self._following(note.origin, lines[0])):
            self._evaluate_as_written(note)
            return None
        signers, listed = following
        try:
            listed._evaluate_as_written(note)
        except VerificationFailed as failure:
            try:
                self._evaluate_as_written(note)
            except VerificationFailed:
                raise failure from None  # the list names today's signers, so its error says what is missing
            return None
        return signers

    def _follow(self, origin: str, line: bytes) -> tuple[SignerList, Trust] | None:
        """A list that an owner vouches for, and this policy with its keys. Anyone can add a line, so others are ignored."""
        try:
            signers = SignerList(line, origin)
            if any(signers.serial >= lowest and signers.is_signed_by(owner) for owner, lowest in self.owners):
                lines, nodes_required = self._lines_with(signers)
                return signers, Trust("".join(" ".join(words) + "\n" for words in lines), nodes_required)
        except (ValueError, InvalidArgument):
            pass
        return None

    def _lines_with(self, signers: SignerList) -> tuple[list[list[str]], int]:
        """The lines of this policy with the listed keys, and the threshold of the nodes that they replace, or 0."""
        origin = signers.log.name
        lines = [words for words in self._lines if not (words[0] == "log" and words[1].startswith(f"{origin}+"))]
        check(len(lines) < len(self._lines), "the policy has no such ledger")
        lines.append(["log", signers.log.text])
        group = next((words for words in lines if words[:2] == ["group", NODE_GROUP]), None)
        former = group[3:] if group else []
        are_nodes = all(name in self._witnesses and is_node(self._witnesses[name], origin) for name in former)
        # A group that its user has changed stays as it is, so that no list drops a witness.
        if not group or group[2] != str(len(former) // 2 + 1) or not are_nodes:
            return lines, 0
        check(self._quorum not in former, "the quorum is a former node")
        nodes = {f"node-{number}": key.text for number, key in signers.nodes}
        majority = ["group", NODE_GROUP, str(len(nodes) // 2 + 1), *nodes]
        kept = (words for words in lines if not (words[0] == "witness" and words[1] in former))
        listed = [["witness", *node] for node in nodes.items()]
        return [*listed, *(majority if words is group else words for words in kept)], int(group[2])

    def _why_unmet(self, cosigners: set[str]) -> str:
        if self._rules[self._quorum](set(self._witnesses)):
            return f"too few cosignatures: {len(cosigners)}"
        # Only a list with too few nodes makes a quorum that all cosigners together do not meet.
        listed = next(len(words[3:]) for words in self._lines if words[:2] == ["group", NODE_GROUP])
        nodes = "node" if listed == 1 else "nodes"
        return (
            f"the owner's list names {listed} {nodes}, and your policy requires {self._nodes_required}; "
            "hint: ask again once the cluster has grown and its owner has signed"
        )

    def _evaluate_as_written(self, note: Note) -> None:
        # Each key is looked at: the signatures of other logs count for nothing, but must fit.
        signed = any([log.signed(note) and log.name == note.origin for log in self.logs])
        if note.origin not in [log.name for log in self.logs]:
            raise VerificationFailed("origin", f"the checkpoint is of {visible(note.origin)}, which is not trusted", note.text)
        if not signed:
            raise VerificationFailed("signature", "the checkpoint is not signed by a trusted key of the ledger", note.text)
        cosigners = {name for name, key in self._witnesses.items() if key.signed(note)}
        if not self._rules[self._quorum](cosigners):
            failure = VerificationFailed("signature", self._why_unmet(cosigners), note.text)
            failure.lacks_cosignature = True
            raise failure
