#!/usr/bin/env python3
"""One vkey and one policy verify a cluster through replacements, a rotation, a theft and a total loss.

    ten_years.py SCRIBE --page FILE [--chromium FILE] [--chromedriver FILE] [--screenshots DIR]

After each event, the four clients write under their pins, the console compares the ledger with what it remembers, a
read replica serves a receipt, and verify.html verifies the files of all years so far. Go and Node.js must be on the PATH.
"""

import argparse
import contextlib
import json
import shutil
import signal
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/liar"))
import check
import console
from rig import Binary, Node, start_cluster, wait_for, workplace
from run import ROOT, driver, started  # type: ignore[import-not-found]
from webdriver import Browser

CLIENTS = ("python", "js", "go", "rust")
OFTEN, SELDOM = "--archive-interval=1s", "--archive-interval=1h"


class Years:
    def __init__(self, stack: contextlib.ExitStack, binary: Binary, work: Path, browser: Browser, page: Path) -> None:
        self.binary, self.work, self.archive = binary, work, (work / "archive").as_uri()
        (work / "archive").mkdir()
        self.nodes = start_cluster(binary, work)
        self.first = self.nodes[0]
        for node in self.nodes:
            node.stop()
            node.arguments += ["--archive", self.archive, OFTEN]
            node.launch(binary)
        self.first.wait_until_ready()
        (work / "seeds/owner.key").rename(work / "owner.key")
        self.vkey, self.policy = self.run("vkey").strip(), self.run("policy", "show")
        (work / "policy").write_text(self.policy)
        self.clients = [stack.enter_context(started(driver(name, str(binary.path), ROOT, work))) for name in CLIENTS]
        self.console = console.Page(browser, int(self.first.address.rpartition(":")[2]), None, None)
        self.verifier, self.files = check.Page(browser, page), list[Path]()
        # The files that a recovered node has signed alone, which the policy of two of three rejects.
        self.signed_alone = set[Path]()

    def run(self, *arguments: str) -> str:
        return self.binary.output(*arguments, cwd=self.work, SCRIBE_SERVER=self.first.url)

    def writes(self, key: str) -> list[str]:
        """The errors of the clients."""
        for send, pin in self.clients:
            send({"call": "connect", "url": self.first.url, "vkey": self.vkey, "pin": str(pin)})
        results = [send({"call": "put", "key": key, "value": "{}"}) for send, _ in self.clients]
        return [json.dumps(result) for result in results if "error" in result]

    def console_says(self, text: str) -> None:
        self.console.open("#/ledger")
        self.console.shows(text)

    def verify(self, year: str, console_says: str = "Consistent with what this browser saw") -> None:
        assert not (errors := self.writes(f"log/{year}")), errors
        self.files += [self.work / f"{year}.tlog-proof", self.work / f"{year}.evidence"]
        self.run("prove", f"log/{year}", f"--out={self.files[-2]}")
        self.run("query", "log/", f"--out={self.files[-1]}")
        if len(self.nodes) == 1:
            self.signed_alone.update(self.files[-2:])
        self.console_says(console_says)
        replica = Node(self.work / f"replica-{year}", "--follow", self.archive).start(self.binary)
        trusted = f"--vkey={self.vkey}" if self.signed_alone else "--policy=policy"
        read = ("get", f"log/{year}", "--included", trusted, f"--server={replica.url}")
        wait_for("the replica has the receipt", lambda: self.binary.run(*read, cwd=self.work).returncode == 0)
        replica.stop()
        for file in self.files:
            for trust in (self.vkey, self.policy):
                self.verifier.open()
                self.verifier.choose("receipt", file)
                self.verifier.paste("trust", trust)
                if trust == self.policy and file in self.signed_alone:
                    says = ["too few nodes", "names 1 node, and your policy requires 2"]
                    self.verifier.expect(f"{file.name} after {year}", "unreadable", says)
                    continue
                says = ["signed the list of keys", *["cosigned 20"] * (trust == self.policy)]
                self.verifier.expect(f"{file.name} after {year}", "valid" if file.suffix == ".evidence" else "exists", says)
        print(f"ten years: {year}: 4 clients, the console and a replica go on; verify.html verifies {len(self.files)} files")

    def replace(self, old: int) -> None:
        node = Node(self.work / f"for-{old}", "--join=token", "--learner", "--archive", self.archive, OFTEN)
        (node.directory / "token").touch(0o600)
        (node.directory / "token").write_text(self.run("cluster", "token"))
        node.start(self.binary)
        replace = ("cluster", "replace", str(old), f"--by={node.require('GET', '/health/ready').json()['node_id']}")
        wait_for("it votes", lambda: self.binary.run(*replace, f"--server={self.first.url}", cwd=self.work).returncode == 0)
        self.nodes[old - 1].stop(signal.SIGKILL)
        self.nodes[old - 1] = node
        self.sign()

    def sign(self) -> None:
        self.run("policy", "sign", "--owner-key=owner.key", "--yes")

    def recover(self, *lost: str) -> None:
        """Goes on at the first node's address, so that the browser takes it for the same site."""
        for node in self.nodes:
            node.stop(signal.SIGKILL)
        self.nodes, home = [self.first], self.first.directory
        for name in lost:
            shutil.rmtree(home / name)
        if "scribe-data" in lost:
            self.binary.output("restore", self.archive, cwd=home)
        self.binary.output("repair", "--new-keys", "--owner-key=../owner.key", cwd=home, SCRIBE_ARCHIVE=self.archive)
        self.first.arguments = [OFTEN if it == SELDOM else it for it in self.first.arguments if it != "--member"]
        self.first.start(self.binary)

    def lose_everything(self, screenshots: Path | None) -> None:
        self.first.stop()
        self.first.arguments[self.first.arguments.index(OFTEN)] = SELDOM
        self.first.start(self.binary)
        assert not self.writes("log/archived")
        self.run("checkpoint")
        self.console_says("Consistent with what this browser saw")
        for _ in range(5):
            assert not self.writes("lost")
        self.console_says("Consistent with what this browser saw")
        self.recover("scribe-keys", "scribe-data")
        errors = self.writes("log/refused")
        assert len(errors) == len(CLIENTS) and all("was recovered at" in error for error in errors), errors
        for _, pin in self.clients:
            shutil.copy(pin.with_name("pin.archived"), pin)
        self.console_says("This ledger was recovered from a loss.")
        self.console.shows("are proved to be unchanged")
        if screenshots:
            self.console.browser.screenshot(screenshots / "recovered.png")
        # To a browser that takes the lost entries for archived ones, this is a rewrite.
        swap = """const name = Object.keys(localStorage).find((it) => it.startsWith('scribe-ledger '));
            const kept = localStorage[name], it = JSON.parse(kept);
            localStorage[name] = arguments[0] ?? JSON.stringify({ ...it, archived: it });
            return kept"""
        kept = self.console.browser.run(swap, None)
        self.console_says("This ledger contradicts itself.")
        self.console.browser.run(swap, kept)
        self.console_says("This ledger was recovered from a loss.")
        self.console.button("Continue with the recovered ledger")
        self.console.shows("Consistent with what this browser saw")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--page", type=Path, required=True)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    parser.add_argument("--screenshots", type=Path)
    given = parser.parse_args()
    with workplace() as work, Browser(given.chromium, given.chromedriver) as browser, contextlib.ExitStack() as stack:
        years = Years(stack, Binary(given.scribe.resolve()), work, browser, given.page)
        years.verify("first-day", "This browser remembers the ledger from now on")
        for old in (2, 3):
            years.replace(old)
        years.verify("replacements")
        years.run("cluster", "rotate-key")
        years.sign()
        years.verify("rotation")
        years.recover("scribe-keys")
        years.verify("theft")
        years.lose_everything(given.screenshots)
        years.verify("total-loss")
        if given.screenshots:
            browser.screenshot(given.screenshots / "listed.png")


if __name__ == "__main__":
    main()
