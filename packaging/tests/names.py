"""Checks that the certificate from make-secrets is for the usual names of the Service and its pods, and for further ones."""

import base64
import os
import re
import sys
from pathlib import Path

from common import PACKAGING, attempt, run

scribe, work = (Path(path).absolute() for path in sys.argv[1:])
(work / "names").mkdir()
(work / "names/scribe").symlink_to(scribe)
os.chdir(work / "names")
os.environ["PATH"] = f"{work}/names:{os.environ['PATH']}"
make = PACKAGING / "kubernetes/make-secrets", "ledger", "example.com/ledger"
secrets = run(*make, "ledger.example.com", "192.0.2.7", "2001:db8::7")
certificate = base64.b64decode(re.findall(r"tls\.crt: (\S+)", secrets)[0]).decode()
assert Path("owner.key").read_text().startswith("PRIVATE+KEY+example.com/ledger+")
assert "owner.key exists" in attempt(*make).stderr

ends = ["", ".ledger", ".ledger.svc", ".ledger.svc.cluster.local"]
hosts = [name + end for name in ("scribe", "scribe-2.scribe-nodes") for end in ends] + ["localhost", "ledger.example.com"]
names = [("-checkhost", host) for host in hosts] + [
    ("-checkip", address) for address in ("127.0.0.1", "192.0.2.7", "2001:db8::7")
]
for name in names:
    assert "does match" in run("openssl", "x509", "-noout", *name, input=certificate), name
for wrong in "https://ledger.example.com", "ledger.example.com:8001", "a,b":
    refused = attempt(*make, wrong)
    assert (refused.returncode, refused.stdout) == (1, "") and wrong in refused.stderr, refused
print(f"the pods' certificate is for all {len(names)} names")
