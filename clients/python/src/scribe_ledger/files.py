"""What the client keeps on disk: a key for trust on first use, and the largest checkpoint it verified."""

from __future__ import annotations

import os
import re
import secrets
import threading
import weakref
from typing import Protocol

from .errors import InvalidArgument, visible
from .notes import Note
from .trust import POLICY_MAX


class Store(Protocol):
    """Keeps one text. Protect it: who changes it changes what the client trusts."""

    def load(self) -> str | None:
        """The text stored last, or `None` before the first."""

    def store(self, text: str) -> None:
        """Replaces the text. It is durable when this returns."""


class FileStore:
    """A text in a file, which is replaced as a whole. Give each program its own: the last write wins."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = os.fspath(path)

    def load(self) -> str | None:
        try:
            with open(self.path, "rb") as file:
                data = file.read(POLICY_MAX + 1)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise InvalidArgument(f"{self.path} cannot be read: {error}") from None
        return data.decode("utf-8", "replace")

    def store(self, text: str) -> None:
        temporary = f"{self.path}.{secrets.token_hex(8)}.tmp"
        try:
            with open(temporary, "x", encoding="utf-8", newline="\n") as file:
                file.write(text)
                file.flush()
                os.fsync(file.fileno())
            # Crash here: the old file is in place.
            os.replace(temporary, self.path)
        except BaseException:
            if os.path.exists(temporary):
                os.remove(temporary)
            raise
        if os.name == "posix":  # the rename is durable once the directory is synced
            directory = os.open(os.path.dirname(self.path) or ".", os.O_RDONLY)
            try:
                os.fsync(directory)
            finally:
                os.close(directory)


class Renewable(Protocol):
    def renew(self) -> None:
        """Replaces what a child process must not share with its parent."""


_RENEWED: weakref.WeakSet[Renewable] = weakref.WeakSet()
renew_after_fork = _RENEWED.add


def _renew_all() -> None:
    for each in list(_RENEWED):
        each.renew()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_renew_all)


class Pin:
    """The largest checkpoint verified so far."""

    def __init__(self, store: Store | None) -> None:
        self._store, self._lock = store, threading.Lock()
        self.is_stored = store is not None
        renew_after_fork(self)
        text = store.load() if store else None
        try:
            # The user's own memory: signatures are not verified again, as the policy may name newer keys by now.
            self.note = None if text is None else Note(text)
        except ValueError as error:
            raise InvalidArgument(f"the remembered checkpoint cannot be read: {visible(error)}") from None
        self._archived = FileStore(f"{store.path}.archived") if isinstance(store, FileStore) else None
        # A busy ledger's newest checkpoint is never archived yet, so an earlier one waits until it is.
        self._candidate, self._archived_size = self.note, 0

    def next_archived(self, size: int) -> Note | None:
        """The checkpoint for the file `.archived`, now that the archive holds so many entries."""
        if not self._archived or not self.note:
            return None
        self._candidate = self._candidate or self.note
        best = next((note for note in (self.note, self._candidate) if note.size <= size), None)
        if best:
            self._candidate = self.note
        return best if best and best.size > self._archived_size else None

    def store_archived(self, note: Note) -> None:
        with self._lock:
            if self._archived and note.size > self._archived_size:
                self._archived.store(note.text)
                self._archived_size = note.size

    def renew(self) -> None:
        """The thread that held the lock at a fork does not exist in the child."""
        self._lock = threading.Lock()

    def replace(self, expected: Note | None, note: Note) -> bool:
        """Remembers a note, unless another one than `expected` is remembered by now."""
        with self._lock:
            if self.note is not expected:
                return False
            if self._store:
                self._store.store(note.text)
            self.note = note
            return True


def read_vkey(given: str | os.PathLike[str]) -> str:
    """A verifier key, or the one in this file. Text in the form of a key is never taken for a file's name."""
    if isinstance(given, str) and re.search(r"\+[0-9a-f]{8}\+", given):
        return given
    try:
        with open(os.fspath(given), encoding="utf-8-sig") as file:
            return file.read()
    except (OSError, TypeError, ValueError) as error:
        # The error does not repeat the text, which may be a token in the wrong place.
        why = error.strerror if isinstance(error, OSError) else type(given).__name__
        rule = "vkey is a verifier key, <name>+<key id>+<base64>, or the name of a file with one"
        raise InvalidArgument(f"{rule}, found neither ({why}); hint: the ledger's operator has the key") from None
