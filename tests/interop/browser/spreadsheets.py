#!/usr/bin/env python3
"""Open the CSV files of the command, the console and verify.html in LibreOffice: accents stay, and no formula runs.

    spreadsheets.py SCRIBE --page FILE [--chromium FILE] [--chromedriver FILE]

Needs `soffice`, from the Debian package libreoffice-calc.
"""

import argparse
import json
import subprocess
from pathlib import Path

import check
import console
from rig import Scribe, workplace
from search import downloads, saved
from webdriver import Browser

TEXTS = ["Zoë Müller", "Łukasz 東京", "=6*7", "+6*7", "-6*7", "@SUM(6)", " =6*7", "a;=6*7", '=HYPERLINK("x")']


def opened(file: Path, work: Path) -> str:
    """The sheet as flat XML. No encoding is named, and formulas are evaluated."""
    profile = f"-env:UserInstallation={(work / 'profile').as_uri()}"
    # As the import dialog proposes: commas, semicolons and tabs separate the cells.
    options = ["--headless", "--infilter=CSV:44/59/9,34,,1", "--convert-to", "fods"]
    command = ["soffice", profile, *options, "--outdir", str(work / "sheets"), str(file)]
    subprocess.run(command, check=True, capture_output=True)
    return (work / "sheets" / file.with_suffix(".fods").name).read_text()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scribe", type=Path)
    parser.add_argument("--page", type=Path, required=True)
    parser.add_argument("--chromium", default="/usr/bin/chromium")
    parser.add_argument("--chromedriver", default="/usr/bin/chromedriver")
    given = parser.parse_args()
    with workplace() as work, Browser(given.chromium, given.chromedriver) as browser:
        node = Scribe(given.scribe.resolve(), work, {}).serve()
        scribe = Scribe(given.scribe.resolve(), work, {"SCRIBE_SERVER": node.url})
        for text in TEXTS:
            console.put(node.port, "log", json.dumps({"user": text}), "application/json")
        scribe.run("query", "log", "user:*", "--out=result.evidence", "--csv=query.csv", "--column=user")
        scribe.run("verify", "result.evidence", "--vkey", node.vkey, "--csv=verify.csv", "--column=user")
        files = {"scribe query": work / "query.csv", "scribe verify": work / "verify.csv"}

        page = console.Page(browser, node.port, None, None)
        page.open("#/search?prefix=log&filter=user:*&column=user")
        page.shows(TEXTS[0])
        place = downloads(page, work)
        page.button("Download CSV")
        files["the console"] = saved(place, "*.csv")
        verifier = check.Page(browser, given.page)
        verifier.open()
        verifier.paste("trust", node.vkey)
        verifier.choose("receipt", work / "result.evidence")
        verifier.expect("a result", "valid")
        place = downloads(page, work)
        page.click("#save")
        files["verify.html"] = saved(place, "*.csv")

        (work / "unguarded.csv").write_text("user\n=6*7\n")
        assert "table:formula" in opened(work / "unguarded.csv", work), "LibreOffice must run an unguarded formula"
        for source, file in files.items():
            sheet = opened(file, work)
            assert "table:formula" not in sheet, f"{source}: a formula runs"
            for cell in ("index", *TEXTS[:2], "&apos;=6*7"):
                assert f"<text:p>{cell}</text:p>" in sheet, f"{source}: no cell has {cell}"
            print(f"spreadsheets: {source}: accents stay, and none of {len(TEXTS) - 2} formulas runs")


if __name__ == "__main__":
    main()
