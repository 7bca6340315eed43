"""A ledger for each test, set up as in production. It needs `scribe` on the PATH."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import app
import pytest

ACCESS = Path(__file__).with_name("access.toml")


def operate(*arguments):
    """Runs a command as the operator of the node in the current directory."""
    variables = os.environ | {"SCRIBE_SERVER": "unix:scribe-keys"}
    return subprocess.run(["scribe", *arguments], env=variables, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture
def node(tmp_path, monkeypatch):
    """Starts a node on a free port, in an empty directory. Returns its URL."""
    monkeypatch.chdir(tmp_path)
    log = tmp_path / "node.log"
    command = ["scribe", "serve", "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0"]
    with log.open("w") as output, subprocess.Popen(command, stderr=output) as process:
        try:
            while not (ready := re.search(r"URL +(\S+)\n", log.read_text())):
                assert process.poll() is None, log.read_text()
                time.sleep(0.02)
            yield ready[1]
        finally:
            process.terminate()
    shutil.rmtree(tmp_path / "scribe-data")  # a node reserves 128 MiB


@pytest.fixture
def backend(node, monkeypatch):
    """Prepares that node for the shop, and sets LEDGER_URL."""
    Path("ledger.vkey").write_text(operate("vkey"))
    operate("describe", "t/", "--time=at", "--who=actor", "--what=action", "--object=target")
    app.make_keys()
    operate("access", "apply", shutil.copy(ACCESS, "."))
    monkeypatch.setenv("LEDGER_URL", operate("access", "token", "backend", "--url").strip())
