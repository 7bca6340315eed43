"""A file that gets its name only when it is whole."""

from __future__ import annotations

import contextlib
import os
import secrets
import stat

from .errors import InvalidArgument, visible


class Draft:
    """A temporary file beside `path`. The end of its `with` block removes it, unless `finish` was called."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        self._temporary = f"{self._path}.{secrets.token_hex(8)}.tmp"

    def __enter__(self) -> Draft:
        mode = os.lstat(self._path).st_mode if os.path.lexists(self._path) else stat.S_IFREG | 0o666
        if not stat.S_ISREG(mode):
            raise InvalidArgument(f"only a regular file can be replaced, and {visible(self._path)} is none")
        self._file = open(self._temporary, "xb", opener=lambda name, flags: os.open(name, flags, mode & 0o777))
        return self

    def write(self, data: bytes) -> None:
        self._file.write(data)

    def finish(self) -> None:
        self._file.flush()
        os.fsync(self._file.fileno())
        self._file.close()
        # Crash here: the old file is in place, and the temporary one beside it.
        os.replace(self._temporary, self._path)

    def __exit__(self, *_: object) -> None:
        # On a full disk, closing fails as the write did.
        with contextlib.suppress(OSError):
            self._file.close()
        with contextlib.suppress(FileNotFoundError):
            os.remove(self._temporary)
