"""The token of each request: a fixed one, or the one in a file that a platform replaces (TRUST-7)."""

from __future__ import annotations

import contextlib
import os
import re
import time

from .errors import InvalidArgument

REFRESH_SECONDS = 60.0
FILE_MAX = 64 * 1024

_TOKEN = re.compile(r"scribe_[0-9A-Za-z]{38}|e[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*\.[A-Za-z0-9_-]*")
_PRINCIPAL = re.compile("[!-~]+")


def checked_token(text: str) -> str:
    """The error does not repeat the text."""
    token = text.strip()  # a line from a file has an end
    if not _TOKEN.fullmatch(token):
        raise InvalidArgument("a token is scribe_ and 38 letters and digits, or a JWT; the text given is not")
    return token


def checked_principal(name: str) -> str:
    if not isinstance(name, str) or not _PRINCIPAL.fullmatch(name):
        raise InvalidArgument("principal is the name of one principal, found something else")
    return name


class TokenFile:
    """Threads may share it."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        self._read_at = time.monotonic()
        try:
            self.token = self._read()
        except OSError as error:
            # The error does not repeat the path, which may be a token in the wrong place.
            raise InvalidArgument(f"token_file cannot be read: {error.strerror}; hint: pass a file's name") from None

    def _read(self) -> str:
        with open(self._path, encoding="utf-8-sig", errors="replace") as file:
            return checked_token(file.read(FILE_MAX))

    def is_due(self) -> bool:
        return time.monotonic() - self._read_at >= REFRESH_SECONDS

    def read_again(self) -> None:
        """The token stays while the file is missing or has none: a writer may be replacing it."""
        self._read_at = time.monotonic()
        with contextlib.suppress(OSError, InvalidArgument):
            self.token = self._read()
