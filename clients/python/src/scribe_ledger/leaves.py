"""Verifies a bundle of leaves against a checkpoint: how a client proves entries that have no receipt. No input or output."""

from __future__ import annotations

from collections.abc import Sequence

from .errors import VerificationFailed
from .notes import Note, check, hashed
from .verify import Tree, inclusion_root

WIDTH = 256
BUNDLE_MAX = WIDTH * (2 + 16_384)


def bundle_path(first: int, size: int) -> str:
    """The path of the bundle that begins at leaf `first`, in a tree of this size."""
    digits = f"{first // WIDTH:03}"
    digits = digits.zfill(-(-len(digits) // 3) * 3)
    groups = [digits[at : at + 3] for at in range(0, len(digits), 3)]
    partial = f".p/{size - first}" if size - first < WIDTH else ""
    return "/tile/entries/" + "".join(f"x{group}/" for group in groups[:-1]) + groups[-1] + partial


def verify_bundle(data: bytes, first: int, hashes: Sequence[object], note: Note) -> list[bytes]:
    """The leaves from `first` on. `hashes` is the inclusion proof of the first one."""
    leaves: list[bytes] = []
    at, width = 0, min(WIDTH, note.size - first)
    while at < len(data) and len(leaves) < width:
        end = at + 2 + int.from_bytes(data[at : at + 2], "big")
        leaves.append(data[at + 2 : end])
        at = end
    try:
        check(at == len(data) and len(leaves) == width, f"the bundle does not have {width} leaves")
        # The bundle is a subtree: the proof's lower hashes are inside it, the others lead from it to the root.
        above = [bytes.fromhex(str(found)) for found in hashes[(width - 1).bit_length() :]]
        check(all(len(found) == 32 for found in above), "a hash has 32 bytes")
        subtree = Tree(hashed(b"\0", leaf) for leaf in leaves).root()
        root = inclusion_root(subtree, first // WIDTH, -(-note.size // WIDTH), above)
        check(root == note.root, "they do not lead to the checkpoint's root hash")
    except ValueError as error:
        raise VerificationFailed("inclusion", f"the leaves from index {first} on: {error}", note.text) from None
    return leaves
