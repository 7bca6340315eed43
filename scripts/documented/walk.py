"""Types one page into a shell, and compares what it prints. scripts/readme-walk has the rules, and starts this."""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from pages import MANUAL, ROOT
from scene import scene_of, steps_of_scene
from steps import Fault, Step, steps_of_page

TIMEOUT_S = 180
TESTS = "cargo test --workspace"
# In place of `cargo run` in a terminal of its own.
SERVER = """target/debug/scribe >node.log 2>&1 &
until curl -fs http://127.0.0.1:8001/health/ready >/dev/null; do kill -0 $!; sleep 0.1; done"""


def matches(shown: list[str], printed: str) -> bool:
    """Runs of spaces and tabs count as one space, because the width of a column depends on its values."""

    def pattern(line: str) -> str:
        return r"(?:.*\n)*" if line.strip() == "…" else ".*".join(map(re.escape, " ".join(line.split()).split("…"))) + r"\n"

    found = "".join(" ".join(line.split()) + "\n" for line in printed.splitlines())
    return re.fullmatch("".join(map(pattern, shown)), found) is not None


def wait_until(done: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + TIMEOUT_S
    while not done():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True


class Terminal:
    """One shell in a stand-in for a checkout. Its processes end with the walk's PID namespace."""

    def __init__(self, scribe: Path, work: Path, has_scene: bool) -> None:
        self.work, self.count = work, 0
        checkout = work / "checkout"
        (checkout / "target/debug").mkdir(parents=True)
        (checkout / "target/debug/scribe").symlink_to(scribe)
        for folder in ("clients", "packaging", "examples", "testdata", "tests"):
            (checkout / folder).symlink_to(MANUAL / folder)
        variables = {"PATH": os.environ["PATH"], "HOME": str(work), "TMPDIR": str(work), "LC_ALL": "C.UTF-8"}
        if has_scene:
            variables["PATH"] = f"{checkout}/target/debug:{sys.prefix}/bin:{os.environ['PATH']}"
            variables |= {"VENV": sys.prefix, "SHARED": str(work.parent), "PYTHONPATH": str(ROOT / "clients/python/src")}
            variables["PYTHONDONTWRITEBYTECODE"] = "1"
        self.shell = subprocess.Popen(["bash", "-eo", "pipefail"], cwd=checkout, env=variables, stdin=subprocess.PIPE)

    def type(self, step: Step) -> None:
        print(f"$ {step.command}", flush=True)
        if step.command == TESTS:
            print("(left to the step `test` of .ci/run)")
            return
        command = SERVER if step.command == "cargo run" else step.command
        if code := re.search(r" # exit (\d)$", command):
            command = f"code=0; {{ {command}\n}} || code=$?; [[ $code == {code[1]} ]] || {{ echo exit $code; exit 1; }}"
        self.count += 1
        output, done = self.work / f"{self.count}.out", self.work / f"{self.count}.done"
        output.touch()
        # Bash's -e lets `a && b` fail, so the status is checked, too.
        typed = f"{{ {command}\n(exit $?); }} </dev/null &>{shlex.quote(str(output))}; : >{shlex.quote(str(done))}\n"
        assert self.shell.stdin
        self.shell.stdin.write(typed.encode())
        self.shell.stdin.flush()
        in_time = wait_until(lambda: done.exists() or self.shell.poll() is not None)
        printed = output.read_text()
        if printed:
            print(printed.rstrip(), flush=True)
        if not done.exists():
            raise Fault(f"line {step.line}: the command {'failed' if in_time else f'took over {TIMEOUT_S} s'}")
        if step.output is not None and not matches(step.output, printed):
            raise Fault("\n".join([f"line {step.line}: the output is above, but the page shows:", *step.output]))


def main(scribe: str, page: str) -> int:
    started = time.monotonic()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work:
        try:
            text, scene = (MANUAL / page).read_text(), scene_of(page)
            found = steps_of_scene(scene, text) if scene.exists() else list(steps_of_page(text))
            if not scene.exists() and not any(step.output for step in found):
                raise Fault("the page shows no output")
            terminal = Terminal(Path(scribe), Path(work), scene.exists())
            for step in found:
                terminal.type(step)
        except Fault as fault:
            for log in sorted(Path(work).rglob("*.log")):
                print(f"--- the end of {log.name}", *log.read_text(errors="replace").splitlines()[-10:], sep="\n")
            print(f"error: {page}: {fault}")
            return 1
    print(f"readme-walk: {len(found)} steps did what {page} says, in {time.monotonic() - started:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
