"""Errors, by what a program does next. Branch on the class, on `code` and on `step`, never on text."""

from __future__ import annotations

import re

TEXT_MAX = 1_000

# Characters that fonts show as nothing, or as a part of the letter before. `isprintable` calls them printable.
_HIDDEN = re.compile(
    "[\u0300-\u036f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U0001d159\U000e0100-\U000e01ef]"
)


def visible(text: object) -> str:
    """Text of others on one line: invisible characters escaped, at most 1,000 characters."""
    shown = str(text)[: TEXT_MAX + 1]
    shown = "".join(c if c.isprintable() and not _HIDDEN.match(c) else f"\\u{{{ord(c):x}}}" for c in shown)
    return shown if len(shown) <= TEXT_MAX else shown[: TEXT_MAX - 1] + "…"


class ScribeError(Exception):
    """The base class of all errors of this package."""


class Unreachable(ScribeError):
    """No node answered. Nothing was written: try again later."""


class Refused(ScribeError):
    """The node refused, for the reason in `code`. Nothing was written, unless the code is `not_published`."""

    def __init__(
        self,
        code: str,
        status: int,
        detail: str,
        hint: str | None = None,
        current_index: int | None = None,
        from_node: bool = True,
        request_id: str | None = None,
    ) -> None:
        self.request_id = None if request_id is None else visible(request_id)
        self.code, self.status, self.current_index, self.from_node = visible(code), status, current_index, from_node
        self.detail, self.hint = visible(detail), None if hint is None else visible(hint)
        super().__init__(f"{self.code}: {self.detail}" + (f"; hint: {self.hint}" if self.hint else ""))


class VerificationFailed(ScribeError):
    """What the node sent is not proved, at this `step`. Do not use it. Keep `evidence`: receipts or signed checkpoints."""

    def __init__(self, step: str, message: str, *evidence: str) -> None:
        self.step, self.evidence = step, evidence
        super().__init__(f"{step}: {message}")


class OutcomeUnknown(ScribeError):
    """The write may be in the ledger. Send the same write with this `idempotency_key`: it is appended once."""

    def __init__(self, idempotency_key: str, last: ScribeError, index: int | None = None) -> None:
        self.idempotency_key, self.last = idempotency_key, last
        if index is None:
            text = f"the write may be in the ledger; send it again with idempotency_key={idempotency_key!r}"
        else:
            text = f"the node has appended the write at index {index}, but it could not be verified"
        super().__init__(f"{text}: {last}")


class InvalidArgument(ScribeError, ValueError):
    """An argument is wrong. Nothing was sent."""


class UnexpectedAnswer(ScribeError):
    """The answer is not one of this API: it is from another service, or from a newer node."""
