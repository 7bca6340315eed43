"""Copies what Dockerfile.dockerignore lets into the image's build, and checks that cargo finds its files there."""

import os
import re
import shutil
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

from common import PACKAGING, ROOT

lines = (PACKAGING / "docker/Dockerfile.dockerignore").read_text().splitlines()
rules = [line for line in lines if line and not line.startswith("#")]


def matches(pattern, parts):
    """A rule that names a directory also names all that is in it."""
    if not pattern:
        return True
    if pattern[0] == "**":
        return any(matches(pattern[1:], parts[skip:]) for skip in range(len(parts) + 1))
    return bool(parts) and fnmatchcase(parts[0], pattern[0]) and matches(pattern[1:], parts[1:])


def is_copied(name):
    fitting = [rule for rule in rules if matches(rule.lstrip("!").split("/"), name.split("/"))]
    return not fitting or fitting[-1].startswith("!")


context = Path(sys.argv[1])
names = list(filter(is_copied, subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()))
for name in names:
    (context / name).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(ROOT / name, context / name, follow_symlinks=False)

needed = {context / name for name in names}
for source in context.glob("crates/*/src/**/*.rs"):
    if not any(part.endswith(("tests", "tests.rs")) for part in source.relative_to(context).parts):
        product = source.read_text().split("#[cfg(test)]\nmod tests {")[0]
        needed |= {source.parent / name for name in re.findall(r'include_(?:str|bytes)!\(\s*"([^"]+)"', product)}
missing = sorted(os.path.relpath(path.resolve(), context) for path in needed if not path.exists())
assert not missing, f"the build needs files that Dockerfile.dockerignore keeps out: {missing}"
subprocess.run(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=context, stdout=subprocess.DEVNULL, check=True)
print(f"the image's build gets {len(names)} files: cargo reads the workspace, and each link and included file is there")
