"""The examples of the README and of the manual's tutorial, as they stand."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from conftest import Node

README = Path(__file__).parents[1] / "README.md"


def test_readme(node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """All blocks run one after the other; only the port differs."""
    monkeypatch.chdir(tmp_path)
    names: dict[str, object] = {}
    blocks = re.findall(r"```python\n(.*?)```", README.read_text("utf-8"), re.S)
    for block in blocks:
        for call, verb in [("ledger.find(", "index add"), ("who=", "describe")]:
            if call in block:
                [command] = re.findall(f"`scribe ({verb} .*?)`", README.read_text("utf-8"))
                subprocess.run([os.environ["SCRIBE"], *command.split()], env={"SCRIBE_SERVER": node.url}, check=True)
        exec(block.replace("http://127.0.0.1:8001", node.url), names)
    shown = capsys.readouterr().out
    assert shown.startswith("100 EUR 3 20") and "condition_failed 3" in shown and "reading/4999 True" in shown
    assert "refused" not in shown and '2026-03-02 09:30:00+00:00 {"user"' in shown and len(blocks) == 16
    assert "audit/shop 1 1 Silence(first=datetime.date(2026, 3, 3), length=29)" in shown
    assert "3 values are gone; held: ()" in shown
    assert "erased on request T-17" in shown and "1 ('unproved',)\n{'refund': 1}\n" in shown


def test_the_program_of_the_tutorial(node, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    [block] = re.findall(r"```python\n(.*?)```", (README.parents[2] / "docs/tutorial.md").read_text("utf-8"), re.S)
    exec(block.replace("http://127.0.0.1:8001", node.url), {})
    assert capsys.readouterr().out == '{"eur":40}\n'
