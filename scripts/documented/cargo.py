"""Whether a cargo command names what the workspaces have."""

import functools
import json
import re
import subprocess
from typing import Any

from pages import ROOT, Command, tracked


@functools.cache
def packages() -> dict[str, Any]:
    found: dict[str, Any] = {}
    for manifest in tracked("Cargo.toml", "*/Cargo.toml"):
        if "[workspace]" in (ROOT / manifest).read_text():
            command = ["cargo", "metadata", "--no-deps", "--offline", "--format-version=1", "--manifest-path", manifest]
            metadata = json.loads(subprocess.check_output(command, cwd=ROOT))
            found |= {package["name"]: package for package in metadata["packages"]}
    return found


def fault(command: Command) -> str | None:
    words = [part for word in command.words for part in (word.split("=", 1) if word.startswith("--") else [word])]
    if "--" in words:
        words = words[: words.index("--")]

    def values(*flags: str, distance: int = 1) -> list[str]:
        """Without variables and placeholders."""
        given = [value for flag, value in zip(words, words[distance:], strict=False) if flag in flags]
        return [value for value in given if re.fullmatch(r"[a-z][\w,./-]*", value)]

    names = values("-p", "--package", "--exclude") + values("--git", distance=2)
    for name in names:
        if name not in packages():
            return f"there is no package `{name}`; allowed: {' '.join(packages())}"
    chosen = [packages()[name] for name in values("-p", "--package")] or list(packages().values())
    for kind in ("bin", "bench", "test", "example"):
        targets = {target["name"] for package in chosen for target in package["targets"] if kind in target["kind"]}
        for name in values(f"--{kind}"):
            if name not in targets:
                return f"there is no {kind} `{name}`; allowed: {' '.join(sorted(targets))}"
    features = {feature for package in chosen for feature in package["features"]}
    for name in (name for value in values("--features", "-F") for name in value.split(",")):
        if name.split("/")[-1] not in features:
            return f"there is no feature `{name}`; allowed: {' '.join(sorted(features))}"
    for name in values("--manifest-path", "--path"):
        if "/" in name and not (ROOT / name).exists():
            return f"there is no path `{name}`"
    return None
