"""Checks that each `#anchor` of a link names a heading, and that each page which a source file names exists.

The test `tidy` checks the files that links between pages lead to.
"""

import functools
import os
import re
import sys
from collections import Counter
from collections.abc import Iterator

from pages import BLOCK, ROOT, all_tracked

LINK = re.compile(r"\]\(([^)\s]*)\)")
# In a message, a comment or the URL of an alert.
MENTION = re.compile(r"(?:(?<![\w/-])|(?<=/blob/main/)|(?<=\.\./))(docs/[\w./-]+\.md)(?:#([\w-]+))?")


def blanked(text: str) -> str:
    """The page without its code blocks. Each line keeps its number."""
    return BLOCK.sub(lambda block: "\n" * block[0].count("\n"), text)


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", LINK.sub("", heading).lower()).replace(" ", "-")


@functools.cache
def anchors(page: str) -> set[str]:
    """The anchors that GitHub gives to the headings. A repeated heading gets a number."""
    text = (ROOT / page).read_text()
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


def main() -> int:
    # The last two name the pages of earlier releases.
    files = all_tracked(":!tests/fuzz/corpus", ":!testdata", ":!tests/releases/data", ":!tests/releases/accepted.toml")
    found = dict.fromkeys((file, *reference) for file in files for reference in references(file))
    faults = []
    for file, number, page, anchor in found:
        if not (ROOT / page).is_file():
            faults.append(f"{file}:{number}: there is no page `{page}`")
        elif anchor and anchor not in anchors(page):
            faults.append(f"{file}:{number}: `{page}` has no heading `#{anchor}`; allowed: {' '.join(sorted(anchors(page)))}")
    anchored = sum(bool(anchor) for *_, anchor in found)
    if not anchored:
        faults.append("no link with an anchor was found")
    print(*faults, f"links: {len(found)} to pages, {anchored} with an anchor; {len(faults)} faults", sep="\n")
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
