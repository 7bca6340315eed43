"""Packed files and pieces (docs/format-pack.md). The program `zstd` unpacks them."""

import subprocess


def is_packed(stored: bytes) -> bool:
    """The first 16 bytes are enough."""
    return stored[:4] == b"\x50\x2a\x4d\x18" and stored[8:16] == b"SCRPACK1"


def plain(stored: bytes) -> bytes:
    """The bytes to search or to compare, whether they are packed or not."""
    if not is_packed(stored):
        return stored
    return subprocess.run(["zstd", "-dc"], input=stored, stdout=subprocess.PIPE, check=True).stdout
