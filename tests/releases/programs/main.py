"""Freezes the names of a release, or checks today's against them. `check` and `freeze` install the tools and start this."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import crossing
import frozen
import proxied
from names import command_line, javascript, served
from rig import Binary, Failed, workplace

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


def git(*arguments: str | Path) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def clients_of(commit: str, work: Path) -> Path | None:
    """A copy of a release's clients, if it has some."""
    if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True).returncode != 0:
        raise Failed(f"the history lacks release {commit}; hint: git fetch --unshallow")
    if not git("ls-tree", commit, "clients"):
        return None
    (work / commit).mkdir()
    git("archive", "--output", work / commit / "clients.tar", commit, "clients")
    subprocess.run(["tar", "-xf", "clients.tar"], cwd=work / commit, check=True)
    return work / commit / "clients"


def names(binary: Binary, clients: Path | None, work: Path) -> dict[str, set[str]]:
    lists = {
        "commands": set(command_line.commands(binary, work)),
        "settings": set(command_line.settings(binary, work)),
        **served.names(binary, work),
    }
    if clients:
        python = frozen.output(sys.executable, "-B", HERE / "names/python.py", PYTHONPATH=str(clients / "python/src"))
        lists["python"] = set(python.splitlines())
        lists["javascript"] = set(javascript.names(clients / "js"))
        lists["go"] = set(frozen.output("go", "run", HERE / "names/exported.go", clients / "go").splitlines())
    return lists


def edits(path: Path) -> Iterator[str]:
    """Lines that a frozen list has lost since it was committed."""
    name, lines = path.relative_to(ROOT), set(path.read_text().splitlines() if path.exists() else [])
    # Earlier commits have the lists in releases/.
    for then in (name, name.relative_to("tests")):
        for commit in git("log", "--format=%h", "--diff-filter=AM", "--", then).split():
            for line in sorted(set(git("show", f"{commit}:{then}").splitlines()) - lines):
                yield f"{name} has lost the line `{line}`; a frozen list may only grow"


def check(binary: Binary, work: Path) -> Iterator[str]:
    today = names(binary, ROOT / "clients", work)
    releases = [path for path in sorted(HERE.iterdir()) if re.fullmatch("[0-9a-f]{7,40}", path.name)]
    if not releases:
        yield f"{HERE} has no release"
    released: dict[str, Path] = {}
    for release in releases:
        count = 0
        for kind, found in today.items():
            path = release / f"{kind}.txt"
            yield from edits(path)
            for line in path.read_text().splitlines() if path.exists() else []:
                count += 1
                if line not in found:
                    yield f"release {release.name} has this, and today's tree lacks it: {kind}: {line}"
        print(f"{release.name}: {count} names compared", flush=True)
        if own := clients_of(release.name, work):
            released[release.name] = own
            yield from frozen.uncalled(release)
            for whose, clients in (("today's", ROOT / "clients"), ("its own", own)):
                yield from frozen.failures(release, whose, clients, binary)
            if not frozen.knows_erasure(release):
                yield from crossing.failures(release, own, binary)
    if released:
        newest = max(released, key=lambda commit: int(git("rev-list", "--count", commit)))
        yield from proxied.failures(HERE / newest, released, ROOT / "clients", binary)


def freeze(binary: Binary, commit: str, work: Path) -> Iterator[str]:
    release = HERE / commit
    if any(release.glob("*.txt")):
        yield f"release {commit} is frozen already"
        return
    release.mkdir(exist_ok=True)
    for kind, lines in names(binary, clients_of(commit, work), work).items():
        (release / f"{kind}.txt").write_text("".join(f"{line}\n" for line in sorted(lines)))
        print(f"{release.relative_to(ROOT)}/{kind}.txt: {len(lines)} names")


def main() -> int:
    verb, binary = sys.argv[1], Binary(Path(sys.argv[2]))
    faults = 0
    try:
        with workplace() as work:
            for fault in check(binary, work) if verb == "check" else freeze(binary, sys.argv[3], work):
                faults += 1
                print(f"error: {fault}", flush=True)
    except Failed as error:
        faults += 1
        print(f"error: {error}")
    if faults and verb == "check":
        print("hint: a program written against a release must keep working; bring back what is gone or changed")
    print(f"programs: {'FAILED' if faults else 'passed'}")
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
