"""Types the commands of docs/customers.md, compares its samples with examples/customer-links, and runs that example's tests."""

import json
import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

from rig import Process, Serving, wait_until

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/customer-links"


def main(scribe: str, work: Path) -> None:
    blocks = re.findall(r"```(\w+)\n(.*?)```", (ROOT / "docs/customers.md").read_text(), re.S)
    sources = "".join(path.read_text() for path in EXAMPLE.iterdir() if path.is_file())
    for kind, text in blocks:
        for part in text.split("\n\n\n") if kind in ("python", "toml") else ():
            assert part.strip() in sources, f"the example lacks this sample:\n{textwrap.indent(part, '  ')}"

    place = Path(shutil.copytree(EXAMPLE, work / "application"))
    (programs := work / "programs").mkdir()
    (programs / "scribe").symlink_to(Path(scribe).resolve())
    os.environ["PATH"] = os.pathsep.join([str(programs), str(Path(sys.executable).parent), os.environ["PATH"]])
    os.environ["PYTHONPATH"] += f"{os.pathsep}{ROOT / 'clients/python/src'}"
    # The first block installs the client and starts a node on the default port.
    _, setup, pay, worker, read, _, forget, keep, _ = (text for kind, text in blocks if kind == "sh")
    with Serving(scribe, place, "--raft-addr=127.0.0.1:0"):

        def shell(script: str) -> str:
            return subprocess.run(["bash", "-ec", script], cwd=place, check=True, stdout=subprocess.PIPE, text=True).stdout

        os.environ["LEDGER_URL"] = shell(f"{setup}\n{pay}\necho $LEDGER_URL").splitlines()[-1]
        with Process(["bash", "-c", f"exec {worker.replace(' &', '')}"], place, log="worker.log"):
            events = wait_until("the worker has sent the event", lambda: json.loads(shell(read))["events"])
        assert [event["action"] for event in events] == ["invoice.paid"], events
        assert json.loads(shell(f"export SCRIBE_SERVER=unix:scribe-keys\n(\n{forget}{keep}) >&2\n{read}"))["events"] == []
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"], cwd=place, check=True)
    print("sign-in: the commands, samples and tests of the application in docs/customers.md work")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
