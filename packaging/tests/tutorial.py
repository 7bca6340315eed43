"""Types the tutorial up to its first proof with the program of each package, also one for another processor."""

import sys
from pathlib import Path

from common import ROOT, run
from rig import platforms

dist, work = map(Path, sys.argv[1:])
(package,) = dist.glob("*.deb")
architecture = run("dpkg-deb", "--field", package, "Architecture").strip()
(platform,) = (known for known in platforms.BY_NAME.values() if known.debian == architecture)


def wheel(home: Path) -> Path:
    (file,) = dist.glob(f"*manylinux*_{platform.machine}.whl")
    tag = file.stem.split("-")[-1]
    run(sys.executable, "-m", "pip", "install", "--no-index", "--no-deps", "--platform", tag, "--target", home, file)
    return home / "bin/scribe"


def npm(home: Path) -> Path:
    flags = ["--offline", "--no-audit", "--cache", home / "cache", "--prefix", home]
    run("npm", "install", *flags, *([] if platform.is_native else ["--force"]), *dist.glob("*.tgz"), cwd=home)
    return home / f"node_modules/scribe-ledger-linux-{platform.npm}/scribe"


def debian(home: Path) -> Path:
    run("dpkg-deb", "--extract", package, home)
    return home / "usr/bin/scribe"


def archive(home: Path) -> Path:
    run("tar", "-xf", *dist.glob(f"*-{platform.target}.tar.gz"), "--strip-components=1", "-C", home)
    return home / "bin/scribe"


tutorial, page = (ROOT / "docs/tutorial.md").read_text(), work / "first-proof.md"
page.write_text(tutorial[: tutorial.index("\n## ", tutorial.index("$ scribe verify"))])
for unpack in wheel, npm, debian, archive:
    home = work / unpack.__name__
    home.mkdir()
    binary = unpack(home)
    assert platforms.of_binary(binary) == platform, binary
    said = run(ROOT / "scripts/readme-walk", platforms.runnable(binary, home), page)
    print(f"{unpack.__name__}, {platform.name}: {said.splitlines()[-1]}")
