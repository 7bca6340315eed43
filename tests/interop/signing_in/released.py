"""released.py SCRIBE RELEASE: a member of that release blocks the first issuer, and its commands work at level 7."""

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from rig import Binary, start_cluster, wait_for, workplace

PRINCIPALS = '[principals.shop]\nread = ["t/"]\n'
ISSUER = """identities = [{ issuer = "app", sub = "ann" }]
[issuers.app]
url = "app"
audience = "ledger"
jwks_file = "keys.json"
"""


def main(new: Binary, old: Binary) -> None:
    with workplace() as work:
        nodes = start_cluster(old, work)
        home = nodes[0].directory
        (home / "keys.json").write_text(json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "Q" * 43}]}))
        (home / "new.toml").write_text(PRINCIPALS + ISSUER)
        (home / "old.toml").write_text(PRINCIPALS + "audit = true\n")

        def said(binary: Binary, *arguments: str) -> str:
            done = binary.run("access", *arguments, cwd=home)
            return done.stdout + done.stderr

        assert "this node is too old for issuers" in said(new, "apply", "new.toml")
        for node in nodes[:2]:
            node.stop()
            node.start(new)
        wait_for(
            "the refusal names node 3",
            lambda: "level 7 on every member, but node 3 runs version" in said(new, "apply", "new.toml"),
        )
        nodes[2].stop()
        nodes[2].start(new)
        wait_for("the issuer is in force", lambda: "1 issuer and 1 identity are in force on" in said(new, "apply", "new.toml"))
        assert "`shop`, reads below `t/`" in old.output("access", "list", cwd=home)
        for arguments in (["apply", "old.toml"], ["log"], ["token", "shop"]):
            old.output("access", *arguments, cwd=home)
        listed = said(new, "list")
        assert "audits" in listed and 'a token of `app` with /sub = "ann"' in listed, listed
        assert "stay as they are" in said(new, "apply", "old.toml")
    print("sign-in: a released member blocks the first issuer by name; its `access list`, `apply` and `log` work at level 7")


if __name__ == "__main__":
    main(*(Binary(Path(path).resolve()) for path in sys.argv[1:]))
