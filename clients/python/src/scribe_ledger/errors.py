"""Errors, by what a program does next. Branch on the class, on `code` and on `step`, never on text."""

from __future__ import annotations

import re
from typing import Any, Literal

from .records import Erasure, Included, OrderStatus

TEXT_MAX = 1_000

Outcome = Literal["written", "unknown", "not_written"]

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

    outcome: Outcome | None = None
    """Of a write. `written`: it is done. `unknown`: retry with `idempotency_key`. `not_written`: this call wrote nothing."""
    idempotency_key: str | None = None
    index: int | None = None
    """Of a write: its entry, if the node has named one."""
    next_index: int | None = None
    """Of a watch: pass it as `from_index` to continue. `None` if the watch never knew its first index."""
    retryable: bool = False
    """Whether the same call may succeed later, as after an outage. Repeat a write with `idempotency_key`."""
    _may_pass = False  # only the deadline has ended the attempts

    def __reduce__(self) -> tuple[Any, ...]:
        # `multiprocessing` pickles errors. The default would call the constructor with the message alone.
        return _restore, (type(self), self.args), self.__dict__


def _restore(kind: type[ScribeError], args: tuple[Any, ...]) -> ScribeError:
    error = kind.__new__(kind)
    error.args = args
    return error


class Unreachable(ScribeError):
    """No node answered. This call wrote nothing: try again later."""

    retryable = True


class Refused(ScribeError):
    """The node refused, for the reason in `code`. Of a write, `outcome` says whether it is in the ledger even so."""

    def __init__(
        self,
        code: str,
        status: int,
        detail: str,
        hint: str | None = None,
        current_index: int | None = None,
        from_node: bool = True,
        request_id: str | None = None,
        operation: int | None = None,
        index: int | None = None,
        erased_by: int | None = None,
        lost: bool = False,
        filter_at: tuple[int, int] | None = None,
    ) -> None:
        self.retryable = status in (408, 429) or status > 501
        self.filter_at = filter_at
        """Where the mistake in a query's filter begins and ends, in bytes of its UTF-8."""
        self.lost = lost
        """With the code `erased`: the node says that the value is lost, and that no one ordered its erasure."""
        self.index, self.erased_by = index, erased_by
        """With the code `erased`: the version and its erasure, by the node's word. Only `Erased` is proved."""
        self.operation = operation
        """Which operation of a transaction, or which event of `append`, was refused, from 0."""
        self.request_id = None if request_id is None else visible(request_id)
        self.code, self.status, self.current_index, self.from_node = visible(code), status, current_index, from_node
        self.detail, self.hint = visible(detail), None if hint is None else visible(hint)
        super().__init__(f"{self.code}: {self.detail}" + (f"; hint: {self.hint}" if self.hint else ""))


class Erased(ScribeError):
    """The value of `entry` is gone for good, by the order `erasure`: both are proved. After a write, all of it is appended."""

    def __init__(self, entry: Included, erasure: Erasure) -> None:
        self.entry, self.erasure = entry, erasure
        why = ", ".join(text for text in (erasure.ground, erasure.reference) if text)
        self.lost = erasure.ground == "lost"
        """`erasure` records a loss, and is no order."""
        what = f"is lost, as entry {erasure.index} records" if self.lost else f"was erased by entry {erasure.index}"
        super().__init__(f"the value of entry {entry.index} {what} ({why})")


class NotForgotten(ScribeError):
    """`forget` has found nothing, or values stay that no hold keeps."""

    def __init__(self, reason: str, why: str, status: OrderStatus, file: str = "") -> None:
        self.reason = reason
        """`waiting`, `left`, `undecided` or `nothing_found`."""
        self.file = file
        """The order's verified file so far. It may be empty."""
        self.status = status
        super().__init__(visible(f"order {status.reference} {why}"))


class VerificationFailed(ScribeError):
    """What the node sent is not proved, at this `step`. Do not use it. Keep `evidence`: receipts or signed checkpoints."""

    lacks_cosignature: bool = False  # the ledger has signed, and a witness may only be away

    def __init__(self, step: str, message: str, *evidence: str) -> None:
        self.step, self.evidence = step, evidence
        super().__init__(f"{step}: {message}")


class NeedsNewerVersion(VerificationFailed):
    """This package does not know the format. That is no sign of a forgery, and nothing was verified: update the package."""

    def __init__(self, step: str, what: str, *evidence: str, index: int | None = None) -> None:
        self.step, self.evidence, self.index = step, evidence, index
        ScribeError.__init__(self, f"{what}: it needs a newer version of this package; hint: update scribe-ledger")


class OutcomeUnknown(ScribeError):
    """The write may be in the ledger. Send the same write with this `idempotency_key`: it is appended once."""

    retryable = True

    idempotency_key: str
    outcome: Outcome | None = "unknown"

    def __init__(self, idempotency_key: str, last: ScribeError, index: int | None = None) -> None:
        self.idempotency_key, self.last, self.index = idempotency_key, last, index
        if index is None:
            text = f"the write may be in the ledger; send it again with idempotency_key={idempotency_key!r}"
        else:
            text = f"the node has appended the write at index {index}, but it could not be verified"
            if isinstance(last, Refused) and last.code == "forbidden":
                text += '. Do not send it again: ask for the right to read the key, or write with wait="appended"'
        super().__init__(f"{text}: {last}")


class InvalidArgument(ScribeError, ValueError):
    """An argument is wrong. Nothing was sent."""

    outcome: Outcome | None = "not_written"


class UnexpectedAnswer(ScribeError):
    """The answer is not one of this API: it is from another service, or from a newer node."""
