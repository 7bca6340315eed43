"""Ledgers with the signer lists and the revocations that 0.1.6 was the first to store."""

import contextlib
import json
import shutil
import subprocess
import time
from pathlib import Path

from home import DIRECTORIES, OPERATOR, Home, wait_until
from level_7 import run_with_status
from rig import Process, free_address

ORIGIN = "example.com/owned"


def copy(source: Path, target: Path) -> None:
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock"))


def keep_files(user: Home, name: str, policy: str) -> None:
    """Writes log/NAME under both kinds of trust, and keeps the two pins, a receipt, a signed result and a checkpoint."""

    def write(pin: str, *trust: str) -> bool:
        """Once a response says that the archive has the pin, the command keeps it as FILE.archived."""
        user.put(b"archived", b"1", "?wait=archived")
        user.run("put", f"log/{name}", "{}", *trust, "--pin", pin)
        return (user.path / f"{pin}.archived").exists()

    wait_until("the vkey's pin is archived", lambda: write(f"{name}.vkey-pin", "--vkey", "vkey"))
    wait_until("the policy's pin is archived", lambda: write(f"{name}.policy-pin", "--policy", policy))
    user.run("prove", f"log/{name}", "--out", f"{name}.receipt")
    user.run("query", "log/", "--out", f"{name}.evidence")
    user.keep(f"{name}.verified", "verify", f"{name}.evidence", "--vkey", "vkey", "--output", "json")
    user.keep(f"{name}.checkpoint", "checkpoint")


def owned(top: Home) -> None:
    """A cluster with three signer lists: its first, one with a new ledger key and a second owner, and that of a recovery.

    `recovered` continues node 3 without the last entries of the others. `unstarted` is a copy from before its first start.
    """
    homes = [Home(top.binary, top.path / f"node-{number}") for number in (1, 2, 3)]
    raft = [free_address() for _ in homes]
    seeds = [f"--node={at + 1}={raft[at]},{home.address}" for at, home in enumerate(homes)]
    top.run("cluster", "init", "--out", "seeds", "--origin", ORIGIN, *seeds)
    for home in homes:
        (top.path / "seeds" / home.path.name / "keys").rename(home.path / "keys")
    (top.path / "seeds/owner.key").rename(top.path / "owner.key")
    shutil.rmtree(top.path / "seeds")
    (top.path / "archive").mkdir()
    top.url = homes[0].url
    witness, recovered = (Home(top.binary, top.path / name) for name in ("witness", "recovered"))
    (witness.path / "keys").mkdir(0o700)
    key = witness.run("keygen", "--cosigner", "--origin", "witness.example/w", "--out", "keys/witness.key").strip()
    serve = [*DIRECTORIES, "--member", "--archive", f"file://{top.path}/archive", "--witness", f"{key} {witness.url}"]

    with contextlib.ExitStack() as running:
        members = [running.enter_context(home.serving(*serve, "--raft-addr", at)) for home, at in zip(homes, raft, strict=True)]
        for home in homes:
            home.wait_ready()
        top.fill("owned")
        top.keep("vkey", "vkey")
        top.keep("policy", "policy", "show")
        flags = ["--key-dir", "keys", "--state-dir", "state", "--log", (top.path / "vkey").read_text().strip()]
        command = [top.binary, "witness", *flags, "--http-addr", witness.address]
        witnessing = running.enter_context(Process(command, witness.path, stderr=subprocess.DEVNULL))
        keep_files(top, "first", "policy")

        top.run("cluster", "rotate-key")
        top.keep("second.vkey", "keygen", "--origin", ORIGIN, "--out", "second.key")
        listed = top.run("policy", "sign", "--owner-key=owner.key", "--owner-key=second.key", "--yes", "--output=json")
        top.run("policy", "update", "--policy", "policy", "--out", "rotated.policy", "--yes")
        keep_files(top, "rotated", "rotated.policy")
        for number in range(2):
            top.put(b"monitored", b"%d" % number, "?wait=archived")
            top.run("monitor", top.url, "--vkey", "vkey", "--state", "monitor", "--once")
        wait_until("the witness cosigns", lambda: "— witness.example/w ".encode() in top.ask("GET", "/checkpoint"))
        (witness.path / "cosigned.checkpoint").write_bytes(top.ask("GET", "/checkpoint"))
        witnessing.stop()
        witnessing.log.unlink()

        wait_until("node 3 has all entries", lambda: homes[2].size() == top.size())
        members[2].stop()
        copy(homes[2].path / "data", recovered.path / "data")
        copy(top.path / "archive", recovered.path / "archive")
        for number in range(30):
            top.run("put", "lost", str(number), "--vkey", "vkey", "--pin", "lost.pin")
        top.keep_entries()

    # A serial is a time in seconds.
    wait_until("a second has passed", lambda: time.time() > json.loads(listed)["serial"] + 1)
    recovered.run("repair", "--new-keys", "--owner-key=../owner.key", "--owner-key=../second.key", *DIRECTORIES)
    copy(recovered.path, top.path / "unstarted")
    top.url = recovered.url
    with recovered.serving(*DIRECTORIES, "--archive", f"file://{recovered.path}/archive"):
        recovered.wait_ready()
        recovered.put(b"published", b"1", "?wait=published")
        top.run("policy", "update", "--policy", "policy", "--out", "recovered.policy", "--yes")
        keep_files(top, "recovered", "policy")
        run_with_status(top, 3, "put after 1 --vkey vkey --pin lost.pin")
        recovered.keep_ledger("/v1/keys/log%2Frecovered/history")


def revoked(home: Home) -> None:
    """A restore to the time before a token was revoked. Its next start repeats the revocation."""
    original = Home(home.binary, home.path / "original")
    (original.path / "archive").mkdir()
    archive = f"file://{original.path}/archive"
    with original.serving(*DIRECTORIES, "--archive", archive):
        original.wait_ready()
        original.put(b"a", b"kept value")
        for name in ("kept", "revoked"):
            token = original.run("access", "add", name, "--read-all", "--key-dir", "keys")
            (home.path / f"{name}.token").write_text(token.strip())
        size = json.loads(original.run("put", "b", "1", "--wait", "archived", "--output", "json", *OPERATOR))["index"] + 1
        original.run("access", "revoke", "revoked", "--key-dir", "keys")
        original.run("put", "end", "1", "--wait", "archived", *OPERATOR)
    home.run("restore", archive, "--at", str(size), *DIRECTORIES)
    home.run("repair", "--new-keys", *DIRECTORIES)
    shutil.rmtree(original.path)


LEDGERS = (owned, revoked)
