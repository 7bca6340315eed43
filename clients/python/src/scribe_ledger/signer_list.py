"""Signer lists: notes in which a ledger's owner names the keys that sign it now (docs/format-proof.md)."""

from __future__ import annotations

import re
from itertools import pairwise

from .errors import VerificationFailed
from .notes import Key, Note, SignedText, check, decimal, hashed, unbase64

LIST_MAX = 16_384

_LIST = re.compile(
    r"scribe-ledger/signers/v1\norigin (.*)\nserial (.*)\nlog (.*)\n((?:node [^ \n]* .*\n){1,64})(?:recovered (.*) (.*)\n)?"
)


def carried(note: Note) -> list[bytes]:
    """What the checkpoint's lines for a list contain."""
    return [raw for name, key_id, raw in note.signatures if key_id == bytes(4) and name == f"{note.origin}/signers"]


def is_node(key: Key, origin: str) -> bool:
    number = key.name.removeprefix(f"{origin}/node/")
    try:
        return number != key.name and decimal(number) >= 0
    except ValueError:
        return False


def _key(name: str, encoded: str, kind: int) -> Key:
    key_id = hashed(name.encode(), b"\n", unbase64(encoded))[:4]
    return Key(f"{name}+{key_id.hex()}+{encoded}", kind)


class SignerList:
    """A well-formed list of this origin. It proves nothing until `is_signed_by` holds for a trusted key."""

    def __init__(self, line: bytes, origin: str) -> None:
        check(len(line) <= LIST_MAX, "a signer list has at most 16384 bytes")
        self._note = SignedText(line.decode())
        found = _LIST.fullmatch(self._note.signed_text)
        if not found or found[1] != origin:
            raise ValueError("it is no signer list of this ledger")
        self.serial, self.log = decimal(found[2]), _key(origin, found[3], 1)
        nodes = [node.split(" ", 2) for node in found[4][:-1].split("\n")]
        self.nodes = [(decimal(number), _key(f"{origin}/node/{number}", key, 4)) for _, number, key in nodes]
        # The serial and the tree size of the latest recovery.
        self.recovery = None if found[5] is None else (decimal(found[5]), decimal(found[6]))
        check(0 < (self.recovery[0] if self.recovery else 1) <= self.serial, "a serial is above 0, and a recovery's no later")
        check(all(one[0] < other[0] for one, other in pairwise(self.nodes)), "nodes are in ascending order")
        check(len({self.log.public, *(key.public for _, key in self.nodes)}) > len(nodes), "a public key is listed twice")
        names = [name for name, _, _ in self._note.signatures]
        check(len(names) <= 4 and set(names) == {origin}, "one to four owners sign, named after the origin")

    def is_signed_by(self, owner: Key) -> bool:
        try:
            return owner.signed(self._note)
        except VerificationFailed:
            return False
