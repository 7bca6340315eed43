"""Turns a guide and its scene into steps. scripts/readme-walk says what a scene is."""

import re
import shlex
import textwrap
from collections.abc import Iterator
from pathlib import Path

from pages import BLOCK, MANUAL
from steps import Fault, Step, steps_of_block

HERE = Path(__file__).parent
# These show what a program prints or sends.
SAMPLES = ("json", "text")


class Guide:
    """The blocks of a page that no step has used yet."""

    def __init__(self, page: str) -> None:
        self.blocks = {
            page.count("\n", 0, block.start()) + 2: (block[1], textwrap.dedent(block[2]))
            for block in BLOCK.finditer(page)
            if block[1] not in SAMPLES and not re.search(r"<!-- tested: \S+ -->\n\Z", page[: block.start()])
        }

    def lines_with(self, text: str) -> list[int]:
        found = [line for line, (_, body) in self.blocks.items() if text in body]
        if not found:
            raise Fault(f"the scene names `{text}`, but no block that is left has that text")
        return found

    def replace(self, old: str, new: str) -> None:
        for line in self.lines_with(old):
            language, body = self.blocks[line]
            self.blocks[line] = (language, body.replace(old, new))

    def steps(self, directive: str, text: str, *more: str) -> Iterator[Step]:
        if directive == "@replace":
            self.replace(*(part.replace("\\n", "\n") for part in (text, *more)))
        elif directive == "@save-all":
            lines = [line for line, (language, _) in self.blocks.items() if language == text]
            if not lines:
                raise Fault(f"the scene saves the `{text}` blocks, but none is left")
            for line in lines:
                yield Step(line, f"mkdir -p {more[0]}; printf %s {shlex.quote(self.blocks.pop(line)[1])} >{more[0]}/{line:04}")
        elif directive == "@untyped":
            print(f"(not typed: `{text}`, because {more[0]})")
            for line in self.lines_with(text):
                del self.blocks[line]
        else:
            line = self.lines_with(text)[0]
            _, body = self.blocks.pop(line)
            if directive == "@save":
                yield Step(line, f"printf %s {shlex.quote(body)} >{more[0]}")
            else:
                yield from steps_of_block(line, body)


def scene_of(page: str) -> Path:
    return MANUAL / "scripts/documented/scenes" / f"{Path(page).stem}.sh"


def steps_of_scene(scene: Path, page: str) -> list[Step]:
    guide, steps = Guide(page), [Step(0, f". {shlex.quote(str(HERE / 'stage.sh'))}")]
    for part in re.split(r"^(@.*)\n", scene.read_text(), flags=re.M):
        if part.startswith("@prints "):
            steps[-1].output = ["…", f"…{shlex.split(part)[1]}…", "…"]
        elif part.startswith("@"):
            steps += guide.steps(*shlex.split(part))
        elif re.search(r"^[^#\n]", part, re.M):
            steps.append(Step(0, part.rstrip()))
    if guide.blocks:
        raise Fault(f"line {min(guide.blocks)}: {scene.name} neither uses this block nor says why not")
    return steps
