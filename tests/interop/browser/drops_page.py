"""The part of check.py that drops several files, packed files and useless files on the page."""

from __future__ import annotations

import gzip
import lzma
import pathlib
import zipfile
from typing import Any

from evidence_page import saved_table
from signed_page import Auditor, expect


def check(page: Any, directory: pathlib.Path, receipt: dict[str, str]) -> None:
    directory.mkdir()
    auditor = Auditor(page, directory)

    def write(name: str, content: bytes) -> pathlib.Path:
        (directory / name).write_bytes(content)
        return directory / name

    def drop(paths: list[pathlib.Path], verdict: str, *says: str, target: str = "body") -> None:
        page.drop(paths, target)
        names = [path.name for path in paths]
        page.expect(f"a drop of {names}", verdict, [*names, *says])

    good, changed, one = (write(f"{name}.evidence", auditor.cases[name]["evidence"].encode())
                          for name in ("several pages", "a dropped last entry", "one value"))
    packed = write("good.gz", gzip.compress(good.read_bytes()))
    empty, other, zipped = write("empty.bin", b""), write("other.gz", gzip.compress(b"text")), directory / "good.zip"
    with zipfile.ZipFile(zipped, "w") as archive:
        archive.write(good, good.name)
    policy = auditor.cases["several pages"]["policy"]
    page.open()
    page.paste("trust", policy)

    drop([zipped], "waiting", "unpack it")
    for paths in ([changed, good], [empty, good], [one, empty, other]):
        drop(paths, "unreadable", "Not checked")
    for useless in (zipped, other, empty, write("mail.txt", b"quorum of us says:\n" + changed.read_bytes())):
        drop([good], "valid")
        drop([useless], "unreadable", "Not checked")
    page.paste("trust", policy)
    page.expect("the old verdict does not come back", "waiting")
    drop([one], "valid")
    drop([other], "mismatch", "does not have the value you gave")
    drop([good], "valid")
    drop([one], "valid")
    drop([one, write("8.value", b"\xff\0<b>")], "valid")

    drop([packed], "valid", "4 results")
    expect("the rows saved from gzip", len(saved_table(page, directory / "good.csv")), 5)
    drop([write("changed.gz", gzip.compress(changed.read_bytes()))], "mismatch")
    for path in (zipped, write("good.xz", lzma.compress(good.read_bytes()))):
        drop([path], "unreadable", "Unpack it", target="[data-field=receipt]")
    for path in (write("cut.gz", packed.read_bytes()[:-4]), write("more.gz", packed.read_bytes() + other.read_bytes())):
        drop([path], "unreadable", "cut off or damaged", "unpack it", target="[data-field=receipt]")
    for encoding in "utf-16-le", "utf-16-be":
        drop([write(f"{encoding}.evidence", f"\ufeff{good.read_text()}".encode(encoding))], "valid", "4 results")

    drop([good], "valid")
    for encoding in "utf-8", "utf-8-sig", "utf-16":
        page.drop([write(f"{encoding}.txt", policy.replace("\n", "\r\n").encode(encoding))], "[data-field=trust]")
        page.expect(f"a policy with CRLF in {encoding}", "valid")

    # A value is its bytes, and is never unpacked.
    page.paste("trust", receipt["trust"])
    proof, value = pathlib.Path(receipt["receipt"]), pathlib.Path(receipt["value"])
    drop([value, proof], "valid")
    drop([write("value.gz", gzip.compress(value.read_bytes())), proof], "mismatch", "alue does not match")
    print("browser: a verdict is about the whole of the last drop; evidence may be packed with gzip")
