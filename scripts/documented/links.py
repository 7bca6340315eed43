"""Checks that each `#anchor` of a link names a heading, and that each page which a source file names exists.

The test `tidy` checks the files that links between pages lead to.

A released program cannot change its links, so tests/releases/links.txt lists the pages and anchors that must remain.
"""

import argparse
import functools
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator

from pages import BLOCK, ROOT, all_tracked

LINK = re.compile(r"\]\(([^)\s]*)\)")
# In a message, a comment or the URL of an alert.
MENTION = re.compile(r"(?:(?<![\w/-])|(?<=/blob/main/)|(?<=\.\./))(docs/[\w./-]+\.md)(?:#([\w-]+))?")
RELEASED = "tests/releases/links.txt"
# The sources of messages, alerts, installed files and the clients' documentation.
SHIPPED = (
    "crates/*/src/*", "crates/*/ui/*", "packaging", "scribe.toml", "clients",
    ":!*/tests/*", ":!*/test/*", ":!*tests.rs", ":!*_test.go",
)  # fmt: skip
# What no user of a crate's program sees: comments, unit tests, and the line breaks within a string.
UNSEEN = re.compile(r"^ *(?://|/?\* ).*|^#\[cfg\(test\)\]\nmod \w+ \{(?s:.*?)^\}|\\\n *", re.M)


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def blanked(text: str) -> str:
    """The page without its code blocks. Each line keeps its number."""
    return BLOCK.sub(lambda block: "\n" * block[0].count("\n"), text)


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", LINK.sub("", heading).lower()).replace(" ", "-")


@functools.cache
def anchors(page: str, commit: str = "") -> set[str]:
    """The anchors that GitHub gives to the headings. A repeated heading gets a number."""
    text = git("show", f"{commit}:{page}") if commit else (ROOT / page).read_text()
    seen: Counter[str] = Counter()
    found = set()
    for heading in re.findall(r"^#{1,6} +(.*?) *$", blanked(text), re.M):
        name = anchor_of(heading)
        found.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return found


def references(file: str) -> Iterator[tuple[int, str, str]]:
    """Line number, page and anchor of each reference. The anchor may be empty."""
    text = (ROOT / file).read_bytes().decode(errors="replace")
    for number, line in enumerate(text.split("\n"), 1):
        yield from ((number, page, anchor) for page, anchor in MENTION.findall(line))
    if file.endswith(".md"):
        for number, line in enumerate(blanked(text).split("\n"), 1):
            for target in LINK.findall(line):
                path, _, anchor = target.partition("#")
                page = os.path.normpath(os.path.join(os.path.dirname(file), path)) if path else file
                if "://" not in target and page.endswith(".md"):
                    yield number, page, anchor


def released_links(commit: str) -> Iterator[str]:
    """The pages and anchors that a release names. A message may also name a heading after the page and a comma."""
    for file in git("grep", "-Il", "docs/", commit, "--", *SHIPPED).splitlines():
        text = git("show", file)
        if "/src/cli/" in file:
            # These comments become the text of `--help`.
            text = text.replace("///", "")
        if file.startswith(f"{commit}:crates/"):
            text = UNSEEN.sub("", text)
        for mention in MENTION.finditer(text):
            yield mention[0]
            heading = re.match(r", ([A-Z][\w -]*)", text[mention.end() :])
            if heading and (anchor := anchor_of(heading[1])) in anchors(mention[1], commit):
                yield f"{mention[1]}#{anchor}"


def frozen_links() -> set[str]:
    return set((ROOT / RELEASED).read_text().split())


def freeze(commit: str) -> None:
    before = frozen_links()
    after = before | set(released_links(commit))
    (ROOT / RELEASED).write_text("".join(f"{link}\n" for link in sorted(after)))
    print(f"{RELEASED}: {len(after)} links, {len(after - before)} of them new")


def lost_links() -> list[str]:
    """The lines that have left the list since they were committed."""
    commits = git("log", "--format=%h", "--diff-filter=AM", "--", RELEASED).split()
    return sorted({link for commit in commits for link in git("show", f"{commit}:{RELEASED}").split()} - frozen_links())


def main() -> int:
    # The files of a release never change.
    files = all_tracked(":!tests/fuzz/corpus", ":!testdata", ":!tests/releases/data", ":!tests/releases/programs")
    found = dict.fromkeys((file, *reference) for file in files for reference in references(file))
    faults = [f"{RELEASED} has lost the line `{link}`; the list may only grow" for link in lost_links()]
    for file, number, page, anchor in found:
        if not (ROOT / page).is_file():
            faults.append(f"{file}:{number}: there is no page `{page}`")
        elif anchor and anchor not in anchors(page):
            faults.append(f"{file}:{number}: `{page}` has no heading `#{anchor}`; allowed: {' '.join(sorted(anchors(page)))}")
    anchored = sum(bool(anchor) for *_, anchor in found)
    if not anchored:
        faults.append("no link with an anchor was found")
    hints = []
    if any(fault.startswith(RELEASED) for fault in faults):
        hints.append(f"hint: released programs refer their users to each line of {RELEASED}; restore what is missing")
    print(*faults, *hints, f"links: {len(found)} to pages, {anchored} with an anchor; {len(faults)} faults", sep="\n")
    return int(bool(faults))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--freeze", metavar="COMMIT", help="add the links of this release to the list before the check")
    if release := parser.parse_args().freeze:
        freeze(release)
    sys.exit(main())
