"""What packaging/release and the scripts in packaging/tests share."""
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[1]
PACKAGING = ROOT / "packaging"

# The caller's settings could lead a command to a real ledger.
for variable in [name for name in os.environ if name.startswith("SCRIBE_")]:
    del os.environ[variable]
sys.stdout.reconfigure(line_buffering=True)


def attempt(*command, **options):
    return subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)


def run(*command, **options):
    """Returns the command's output. Ends the script if the command fails."""
    done = attempt(*command, **options)
    if done.returncode:
        sys.exit(f"error: `{' '.join(done.args)}` ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def poll(what, condition, seconds=90):
    """Returns the first true result of the condition. An OSError counts as false."""
    deadline, problem = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
            problem = ""
        except OSError as error:
            problem = f" ({error})"
        time.sleep(0.2)
    sys.exit(f"error: not within {seconds} s: {what}{problem}")


@contextlib.contextmanager
def serving(scribe, directory):
    """Runs a node in the directory, on a free port. Yields its URL."""
    log = directory / "node.log"
    command = [scribe, "serve", "--http-addr", "127.0.0.1:0"]
    with log.open("w") as out, subprocess.Popen(command, cwd=directory, stdout=out, stderr=out) as node:

        def url():
            assert node.poll() is None, log.read_text()
            return re.search(r"(http://127\.0\.0\.1:\d+)\D", log.read_text())

        try:
            yield poll("the node prints its URL", url)[1]
        finally:
            node.terminate()
    assert node.returncode == 0, log.read_text()
