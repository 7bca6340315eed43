"""extract.py DIRECTORY: writes the last release's tree there, with the accepted upgrade steps applied to its manual."""

import shutil
import subprocess
import sys
from pathlib import Path

import accepted

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


def main(tree: Path) -> None:
    commit = (HERE.parent / "last").read_text().strip()
    archive = subprocess.run(["git", "archive", commit, ".", ":!tests/releases"], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode != 0:
        sys.exit(f"error: release {commit} is missing from the git history; hint: git fetch --unshallow")
    tree.mkdir()
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)

    for difference in accepted.differences():
        for edit in difference.edits:
            path = tree / edit["file"]
            text = path.read_text()
            if edit["old"] not in text:
                sys.exit(f"error: {edit['file']} of {commit} does not contain `{edit['old']}`; hint: correct {accepted.PATH}")
            path.write_text(text.replace(edit["old"], edit["new"]))
        for name in difference.rewritten:
            shutil.copy(ROOT / name, tree / name)

    # The walk types each page under docs/ that has a scene.
    for scene in (ROOT / "scripts/documented/client_scenes").iterdir():
        shutil.copy(scene, tree / "scripts/documented/scenes")
        shutil.copy(tree / "clients" / scene.stem.removeprefix("client-") / "README.md", tree / f"docs/{scene.stem}.md")
    # The pages must run with today's clients.
    shutil.rmtree(tree / "clients")
    (tree / "clients").symlink_to(ROOT / "clients")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
