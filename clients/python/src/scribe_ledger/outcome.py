"""Says in each error of a write what became of that write (ERROR-5 of clients/SPEC.md)."""

from __future__ import annotations

from dataclasses import dataclass

from .errors import Outcome, OutcomeUnknown, Refused, ScribeError, VerificationFailed


@dataclass(slots=True)
class WriteProgress:
    """How far a write has come. As a context manager, it labels the error that ends the write."""

    idempotency_key: str | None
    may_be_repeat: bool = False
    """The caller chose the idempotency key, so an earlier call may have written under it."""
    index: int | None = None
    """Set once the node has acknowledged the write."""
    is_partial: bool = False
    """A part may be written, and only the same call finishes the rest."""

    def __enter__(self) -> WriteProgress:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if isinstance(error, Exception):  # also the OSError of a pin file
            self.label(error)

    def label(self, error: Exception) -> None:
        outcome, index = self._outcome(error)
        if index is None:
            index = getattr(error, "index", None)
        vars(error).update(outcome=outcome, idempotency_key=self.idempotency_key, index=index)

    def _outcome(self, error: Exception) -> tuple[Outcome, int | None]:
        if self.is_partial:
            return "unknown", self.index
        if self.index is not None:
            return "unknown" if isinstance(error, VerificationFailed) else "written", self.index
        if isinstance(error, Refused):
            if error.code == "erased":
                return "written", error.index
            if error.code == "not_published":
                return "written", error.current_index
            if error.code == "idempotency_mismatch":
                return "not_written", error.current_index
        may_pass = isinstance(error, ScribeError) and error.retryable
        # A repeat that the ledger has not judged says nothing about the first call.
        return "unknown" if isinstance(error, OutcomeUnknown) or (may_pass and self.may_be_repeat) else "not_written", None
