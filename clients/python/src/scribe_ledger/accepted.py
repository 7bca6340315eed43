"""Which checkpoints the client has accepted, and which comparisons are in progress (PROOF-12 of clients/SPEC.md).

Invariant: every accepted checkpoint is a prefix of the pinned one. The pin only moves to a tree that extends it, so an
accepted checkpoint never needs a second proof. Any other checkpoint must be compared with the pin itself: two trees can both
extend an older accepted checkpoint and still diverge from each other.

Concurrent calls wait for each other only to save requests. `Pin.replace` rejects a comparison with an outdated pin, so a
call that stops waiting cannot let a fork through.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field

from .files import Pin, renew_after_fork
from .notes import Note
from .steps import Steps, Wait

ACCEPTED_MAX = 64
# How long a call waits for another call's comparison. The other call's event loop may have stopped.
WAIT_SECONDS = 12.0

Tree = tuple[str, int, bytes]
"""Origin, size and root hash. Notes with different cosignatures can describe the same tree."""


@dataclass(eq=False)
class _Comparison:
    tree: Tree
    size: int
    is_moving_pin: bool = False
    has_succeeded: Future[bool] = field(default_factory=Future)

    def __post_init__(self) -> None:
        # A running future cannot be cancelled, so a waiting task that is cancelled does not affect the others.
        self.has_succeeded.set_running_or_notify_cancel()


class AcceptedCheckpoints:
    """Threads, tasks and event loops may share it."""

    def __init__(self, pin: Pin) -> None:
        self._pin = pin
        self._trees: deque[Tree] = deque(maxlen=ACCEPTED_MAX)
        self.renew()
        renew_after_fork(self)

    def renew(self) -> None:
        """Forgets the comparisons in progress: their threads do not exist in a child process."""
        # Reentrant, because a signal handler may use the client.
        self._lock = threading.RLock()
        self._running: dict[Tree, _Comparison] = {}

    def is_empty(self) -> bool:
        return not self._trees

    def accept(self, note: Note, known: int, compare: Callable[[], Steps[None]]) -> Steps[None]:
        """Runs `compare`, unless the checkpoint was accepted earlier or a concurrent call accepts it first.

        `known` is the number of entries that the client knew of when it sent the request. A node that responds with fewer
        is either behind or has lost entries, and only a new comparison tells which.
        """
        tree = note.origin, note.size, note.root
        with self._lock:
            if note.size >= known and tree in self._trees:
                return
            own = _Comparison(tree, note.size)
            first = self._running.setdefault(tree, own)
        is_accepted = False
        try:
            # After another call's failure, each waiting call tries for itself, and so reports its own error.
            if first is not own and (yield from self._wait(first)):
                return
            while (other := self._claim_or_find_blocker(own)) and (yield from self._wait(other)):
                pass
            yield from compare()
            is_accepted = True
        finally:
            self._finish(own, is_accepted)

    def _claim_or_find_blocker(self, own: _Comparison) -> _Comparison | None:
        """The comparison to wait for, if it is about to move the pin and so would waste the proof that `own` fetches.

        One comparison moves the pin at a time, the largest checkpoint first. The smaller checkpoints are then older than
        the pin, and are compared in parallel.
        """
        with self._lock:
            pinned = self._pin.note
            if pinned and own.size <= pinned.size:
                return None
            others = [other for other in list(self._running.values()) if other.is_moving_pin or other.size > own.size]
            own.is_moving_pin = not others
            return max(others, key=lambda other: other.size, default=None)

    def _wait(self, other: _Comparison) -> Steps[bool]:
        yield Wait(other.has_succeeded, WAIT_SECONDS)
        if other.has_succeeded.done():
            return other.has_succeeded.result()
        self._withdraw(other)
        return False

    def _withdraw(self, comparison: _Comparison) -> None:
        with self._lock:
            if self._running.get(comparison.tree) is comparison:
                del self._running[comparison.tree]

    def _finish(self, own: _Comparison, is_accepted: bool) -> None:
        with self._lock:
            if is_accepted and own.tree not in self._trees:
                self._trees.append(own.tree)
            self._withdraw(own)
        own.has_succeeded.set_result(is_accepted)
