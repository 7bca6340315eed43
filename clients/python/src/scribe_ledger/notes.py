"""Keys, signed notes and checkpoints, as docs/format-proof.md describes them."""

from __future__ import annotations

import re
from binascii import a2b_base64, b2a_base64
from functools import lru_cache
from hashlib import sha256

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from .errors import VerificationFailed, visible

NOTE_MAX = 131_072
NODES_KEPT = 256  # the proofs of neighbouring entries differ only in their lowest nodes

_DECIMAL = re.compile("0|[1-9][0-9]{0,19}")
_NOT_IN_NOTES = re.compile("[\0-\x09\x0b-\x1f]")
# Unicode's White_Space and control characters, and `+`.
_NOT_IN_NAMES = re.compile("[\0-\x20\x7f-\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000+]")


def check(holds: object, message: str) -> None:
    if not holds:
        raise ValueError(message)  # as wrong base64 and wrong UTF-8 do


def hashed(*parts: bytes) -> bytes:
    return sha256(b"".join(parts)).digest()


def unbase64(text: str) -> bytes:
    data = a2b_base64(text)
    if b2a_base64(data, newline=False).decode() != text:
        raise ValueError("base64 is not canonical")
    return data


@lru_cache(NODES_KEPT)
def unbase64_hash(text: str) -> bytes:
    data = unbase64(text)
    if len(data) != 32:
        raise ValueError("a hash has 32 bytes")
    return data


def decimal(text: str) -> int:
    if not _DECIMAL.fullmatch(text):
        raise ValueError("a number has no sign and no leading zeros")
    if (number := int(text)) >= 2**64:
        raise ValueError("a number is below 2^64")
    return number


# Ed25519. OpenSSL takes points of small order and any 32 bytes as a public key; the ledger's verifiers must not.

_P = 2**255 - 19
_D = -121665 * pow(121666, -1, _P) % _P
_ORDER = 2**252 + 27742317777372353535851937790883648493


def small_order(point: bytes) -> bool:
    """Whether 8 times this point is the neutral element, so that anyone can sign for it. True for five y only."""
    y = int.from_bytes(point, "little") % 2**255
    return y * (y * y - 1) * (_D * y**4 + 2 * y * y - 1) % _P == 0


def usable_key(key: bytes) -> bool:
    """Whether these bytes are the one encoding of a point of the curve, and not of small order."""
    y = int.from_bytes(key, "little") % 2**255
    # y² - 1 = x² (d y² + 1) has a solution if both factors are squares, or neither.
    square = (y * y - 1) * (_D * y * y + 1) % _P
    return len(key) == 32 and y < _P and not small_order(key) and pow(square, (_P - 1) // 2, _P) == 1


def signature_fits(key: Ed25519PublicKey, signature: bytes, message: bytes) -> bool:
    if len(signature) != 64 or int.from_bytes(signature[32:], "little") >= _ORDER or small_order(signature[:32]):
        return False
    try:
        key.verify(signature, message)
    except InvalidSignature:
        return False
    return True


class Key:
    """A verifier key: `name+key id+base64(type, public key)`. Type 1 is a ledger's, type 4 a node's or a witness's."""

    def __init__(self, text: str, kind: int) -> None:
        self.name, plus, rest = text.partition("+")
        key_id, second_plus, encoded = rest.partition("+")
        check(plus and second_plus, "a verifier key is text, <name>+<key id>+<base64>, not the name of a file")
        check_name(self.name)
        raw = unbase64(encoded)
        check(len(raw) == 33 and raw[0] in (1, 4), "the key has another type or length")
        check(raw[0] == kind, "the key is of a ledger, not of a witness" if kind == 4 else "the key is not a ledger's")
        check(usable_key(raw[1:]), "the key is no usable Ed25519 key")
        self.id = hashed(self.name.encode(), b"\n", raw)[:4]
        check(self.id.hex() == key_id, "the key id does not belong to the key")
        self.text, self.kind, self.public = text, kind, raw[1:]
        self._ed25519 = Ed25519PublicKey.from_public_bytes(self.public)

    def signed(self, note: SignedText) -> bool:
        """Whether this key signed. Each signature that claims to be by this key must fit."""
        found = False
        for name, key_id, raw in note.signatures:
            if key_id != self.id or name != self.name:
                continue
            message = note.signed_text.encode()
            if self.kind == 4:
                time, raw = int.from_bytes(raw[:8], "big"), raw[8:]
                message = f"cosignature/v1\ntime {time}\n".encode() + message
                if time >= 2**63:
                    raw = b""
            if not signature_fits(self._ed25519, raw, message):
                raise VerificationFailed("signature", f"the one of {visible(name)} does not fit", note.text)
            found = True
        return found


def check_name(name: str) -> None:
    fits = 0 < len(name.encode()) <= 1024 and not _NOT_IN_NAMES.search(name)
    check(fits, "a key's name has 1 to 1024 bytes without spaces, control characters and +")


class SignedText:
    """A text with signature lines (c2sp.org/signed-note). None of them is checked."""

    __slots__ = ("signatures", "signed_text", "text")

    def __init__(self, text: str) -> None:
        check(len(text.encode()) <= NOTE_MAX and not _NOT_IN_NOTES.search(text), "too long, or control characters")
        body, separator, block = text.rpartition("\n\n")
        check(separator and block.endswith("\n"), "a checkpoint ends in signature lines")
        lines = block[:-1].split("\n")
        check(len(lines) <= 128, "a checkpoint has at most 128 signatures")
        self.signatures = [self._signature(line) for line in lines]
        self.text, self.signed_text = text, body + "\n"

    @staticmethod
    def _signature(line: str) -> tuple[str, bytes, bytes]:
        name, space, encoded = line[2:].partition(" ")
        check(line[:2] == "\u2014 " and space, "a signature line is an em dash, a name and base64")
        check_name(name)
        raw = unbase64(encoded)
        check(len(raw) > 4, "a signature line has no signature")
        return name, raw[:4], raw[4:]


class Note(SignedText):
    """A signed checkpoint. Nothing in it counts before `Trust.evaluate` accepted it."""

    __slots__ = ("origin", "root", "size")

    def __init__(self, text: str) -> None:
        super().__init__(text)
        head = self.signed_text[:-1].split("\n")
        check(len(head) >= 3 and all(head), "a checkpoint has origin, tree size and root hash, and no empty line")
        self.origin, self.size, self.root = head[0], decimal(head[1]), unbase64_hash(head[2])
        check(self.size or self.root == hashed(), "the tree is empty, the root hash is not")
