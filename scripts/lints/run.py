"""Runs the linters. scripts/lint installs them and starts this."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from launchers import launchers, tests_and_benchmarks
from sources import ROOT, exempt, grouped, is_test, language, linted, outer_workspaces

HERE = Path(__file__).resolve().parent
TOOLS = Path(os.environ.get("LINT_TOOLS", ""))
Findings = Iterator[str]


def run(*command: str | Path, cwd: Path = Path(), **variables: str) -> Findings:
    """What the command says, if it fails."""
    done = subprocess.run(command, cwd=ROOT / cwd, env=os.environ | variables, capture_output=True, text=True)
    if done.returncode != 0:
        yield (done.stdout + done.stderr).strip() or f"{command[0]} ended with {done.returncode}"


def outside_exempt(findings: Findings, base: Path = Path()) -> Findings:
    """Drops the messages that start with an exempt file or a library, with their indented lines."""
    old = exempt()
    for text in findings:
        for message in re.split(r"\n(?=\S)", text):
            place = Path(os.path.normpath(base / re.split(r"[:(]", message)[0]))
            if place not in old and "node_modules" not in place.parts and not message.startswith("# "):
                yield message


def ruff(files: list[Path]) -> Findings:
    yield from run("ruff", "check", "--no-cache", "--output-format=concise", *files)


def mypy(files: list[Path]) -> Findings:
    untyped = [f"--untyped-calls-exclude={path.stem}" for path in sorted(exempt()) if language(path) == "python"]
    # Scripts in two directories may have the same name, so each directory is a program of its own.
    programs: dict[Path, list[Path]] = {}
    for path in files:
        top = next(place for place in path.parents if not (ROOT / place / "__init__.py").exists())
        programs.setdefault(top, []).append(path)
    for top, members in programs.items():
        # Scripts import from their own directory, from those above it, and from the rig.
        search = ":".join(str(ROOT / place) for place in [top, *top.parents[:-1], Path("tests"), Path("clients/python/src")])
        options = [f"--config-file={HERE}/mypy.ini", f"--cache-dir={TOOLS}/mypy-cache", *untyped]
        yield from run("mypy", *options, *members, MYPYPATH=search)


def eslint(files: list[Path]) -> Findings:
    # The rules import packages, which Node.js finds only beside them.
    with tempfile.TemporaryDirectory(dir=TOOLS) as directory:
        rules = shutil.copy(HERE / "eslint.config.mjs", directory)
        yield from run("eslint", "--config", rules, "--max-warnings=0", *(path for path in files if path.suffix))
        for path in files:
            if not path.suffix:
                yield from run("sh", "-c", 'eslint --config "$0" --stdin --stdin-filename "$1.mjs" <"$1"', rules, path)


def tsc(files: list[Path]) -> Findings:
    for path in files:
        if not path.suffix:
            yield f"{path}: tsc reads only files with a suffix; hint: name it {path.name}.mjs"
    options = "--ignoreConfig --noEmit --pretty false --strict --allowJs --checkJs --skipLibCheck --target es2023"
    options += " --module preserve --moduleDetection force --lib esnext,dom --types node"
    types = TOOLS / "node_modules/@types"
    yield from outside_exempt(run("tsc", *options.split(), "--typeRoots", types, *(path for path in files if path.suffix)))


def vet(files: list[Path]) -> Findings:
    for module, members in grouped(files, "go.mod").items():
        if module == Path():
            for package in sorted({path.parent for path in members}):
                yield from run("go", "vet", *(path for path in members if path.parent == package))
            continue
        with tempfile.TemporaryDirectory() as directory:
            manifest = (ROOT / module / "go.mod").read_text()
            if "golang.org/x/mod" in manifest:
                # The toolchain's own copy needs no download.
                toolchain = subprocess.check_output(["go", "env", "GOROOT"], text=True).strip()
                copy = Path(shutil.copytree(f"{toolchain}/src/cmd/vendor/golang.org/x/mod", f"{directory}/x-mod"))
                (copy / "go.mod").write_text("module golang.org/x/mod\n\ngo 1.27\n")
                manifest += f"\nreplace golang.org/x/mod => {copy}\n"
            Path(directory, "go.mod").write_text(manifest)
            for message in outside_exempt(run("go", "vet", f"-modfile={directory}/go.mod", "./...", cwd=module), module):
                yield f"{module}: {message}"


def shellcheck(files: list[Path]) -> Findings:
    yield from run("shellcheck", "--external-sources", "--format=gcc", *files)


def clippy(files: list[Path]) -> Findings:
    for workspace, members in outer_workspaces(files).items():
        # With the cap, a lint in an exempt file cannot stop the compiler.
        command = ["cargo", "clippy", "--locked", "--workspace", "--all-targets", "--message-format=json"]
        done = subprocess.run([*command, "--", "--cap-lints=warn"], cwd=ROOT / workspace, stdout=subprocess.PIPE, text=True)
        messages = [line["message"] for line in map(json.loads, done.stdout.splitlines()) if "message" in line]
        yield from {
            message["rendered"]
            for message in messages
            if message["level"] == "error"
            or any(span["is_primary"] and workspace / span["file_name"] in members for span in message["spans"])
        }
        if done.returncode != 0:
            yield f"{workspace}: cargo clippy ended with {done.returncode}"


def main() -> int:
    files = linted()

    def source(*languages: str) -> list[Path]:
        return [path for name in languages for path in files[name] if not is_test(path)]

    checks: dict[str, tuple[Callable[[list[Path]], Findings], list[Path]]] = {
        "ruff": (ruff, files["python"]),
        "mypy": (mypy, source("python")),
        "eslint": (eslint, files["javascript"]),
        "tsc": (tsc, source("javascript") + files["typescript"]),
        "vet": (vet, files["go"]),
        "shellcheck": (shellcheck, files["shell"]),
        "launchers": (launchers, tests_and_benchmarks()),
        "clippy": (clippy, [path for found in outer_workspaces(files["rust"]).values() for path in found]),
    }
    names = sys.argv[1:] or [name for name in checks if name != "clippy"]
    failed = False
    for name in names:
        if name not in checks:
            sys.exit(f"error: unknown check `{name}`; allowed: {' '.join(checks)}")
        check, members = checks[name]
        findings = list(check(members)) if members else []
        print(*findings, f"{name}: {len(members)} files, {'FAILED' if findings else 'passed'}", sep="\n", flush=True)
        failed |= bool(findings)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
