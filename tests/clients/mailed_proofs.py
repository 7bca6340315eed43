"""Gives true receipts and answers with changed white space to each judge, and checks its verdicts against PROOF-11.

python tests/clients/mailed_proofs.py JUDGE...
"""

import json
import shlex
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any

VECTORS = Path(__file__).resolve().parents[2] / "testdata/vectors"
# Each change, and whether a proof survives it.
ENDS = {"": True, "\n": True, "\ufeff": True, " \t\r\n\r\ufeff\n": True, "\u00a0": False, "\f": False, "x": False}
LINE_ENDS = {"\n": True, "\r\n": True, "\r": False, "\r\r\n": False, " \n": False}


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


def valid_vectors(name: str) -> Iterator[dict[str, Any]]:
    return (case for case in json.loads((VECTORS / name).read_text("utf-8"))["cases"] if case["valid"])


def cases() -> Iterator[tuple[str, bool, str]]:
    """The change, whether the proof survives it, and the line for a judge."""
    receipt = next(valid_vectors("receipt.json"))
    answer = next(case for case in valid_vectors("answer.json") if case["claim"] == "latest" and not case["system"])
    question = {
        "claim": 1,
        "key": b64encode(bytes.fromhex(answer["key"])).decode(),
        "end": None,
        "since": 0,
        "at": answer["at"],
    }
    for name, vector, more in (("receipt", receipt, {}), ("answer", answer, {"question": question})):
        for before, line_end, after in product(ENDS, LINE_ENDS, ENDS):
            text = before + vector[name].strip().replace("\n", line_end) + after
            line = {"receipt": encoded(text), "trust": encoded(vector["policy"]), "key": None, "value": None, **more}
            survives = ENDS[before] and LINE_ENDS[line_end] and ENDS[after]
            yield f"{name} with {(before, line_end, after)!a}", survives, json.dumps(line) + "\n"


def main(judges: list[str]) -> None:
    made = list(cases())
    for judge in judges:
        verdicts = subprocess.check_output(shlex.split(judge), input="".join(line for _, _, line in made), text=True)
        for (change, survives, _), verdict in zip(made, verdicts.splitlines(), strict=True):
            if verdict != ("valid" if survives else "receipt"):
                sys.exit(f"error: `{judge}` says {verdict} of the {change}")
    print(f"mailed proofs: {len(judges)} judges are right about {len(made)} proofs")


if __name__ == "__main__":
    if len(sys.argv) < 2 or "--help" in sys.argv:
        print(__doc__)
    else:
        main(sys.argv[1:])
