"""Ledgers with what 0.1.3 was the first to store."""

import base64
import contextlib
import gzip
import itertools
import json
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from home import DIRECTORIES, OPERATOR, Home, two_days_ago, wait_until
from rig import Binary, Failed
from shop import open_shop

CENTURY_S = 36_500 * 86_400
ACCESS = """
[issuers.company]
url = "company"
audience = "ledger"
jwks_file = "issuer.json"
life_max = "36500d"
record_reads = "reads/staff"

[issuers.app]
url = "app"
audience = "ledger"
jwks_file = "issuer.json"
life_max = "36500d"

[principals.security]
read = ["t/"]
identities = [{ issuer = "company", claims = { "/groups" = "security" } }]

[principals.customers]
read = ["t/"]
identities = [{ issuer = "app", narrow = "/org_id" }]

[principals.shop]
read = ["t/"]
write = ["t/"]

[[principals.shop.identities]]
issuer = "app"
sub = "shop"
"""
REMOVED_ACCESS = """
[[principals.shop.identities]]
issuer = "app"
sub = "former"

[[principals.shop.identities]]
issuer = "provider"
sub = "shop"

[issuers.provider]
url = "{url}"
audience = "ledger"
life_max = "36500d"
console = true
scopes = ["groups"]
"""


@contextlib.contextmanager
def web_server(documents: Mapping[str, object], posted: list[bytes]) -> Iterator[str]:
    """Serves these JSON documents by path, and collects the bodies that are posted. Yields its URL."""

    class Handler(BaseHTTPRequestHandler):
        def respond(self, document: object) -> None:
            body = json.dumps(document).encode()
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            self.respond(documents[self.path])

        def do_POST(self) -> None:
            posted.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.respond({})

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def run_with_status(home: Home, status: int, line: str) -> str:
    done = Binary(home.binary).run(*line.split(), cwd=home.path, SCRIBE_SERVER=home.url)
    if done.returncode != status:
        raise Failed(f"`{line}` exits with {done.returncode}, not {status}: {done.stdout}{done.stderr}")
    return done.stdout


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def keep_jwts(home: Home, **tokens: Mapping[str, object]) -> object:
    """Writes NAME.jwt for each set of claims, valid for a century. Returns the key set, and discards the private key."""

    def openssl(line: str) -> bytes:
        return subprocess.check_output(["openssl", *line.split()], cwd=home.path)

    openssl("genpkey -algorithm ed25519 -out private.pem")
    public = openssl("pkey -in private.pem -pubout -outform DER")[-32:]
    issued = int(time.time()) - 2 * 86_400
    for name, claims in tokens.items():
        parts = ({"alg": "EdDSA", "kid": "1"}, {"aud": "ledger", "iat": issued, "exp": issued + CENTURY_S, **claims})
        signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        (home.path / f"{name}.jwt").write_text(signed)
        signature = openssl(f"pkeyutl -sign -rawin -inkey private.pem -in {name}.jwt")
        (home.path / f"{name}.jwt").write_text(f"{signed}.{base64url(signature)}")
    (home.path / "private.pem").unlink()
    return {"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": base64url(public)}]}


def signed_in(home: Home) -> None:
    """Level 7: identities of each kind, a recorded read, fetched keys, and an issuer and an identity that were removed.

    The remaining issuers have their keys in the ledger, so a node that opens it fetches nothing.
    """
    documents: dict[str, object] = {}
    (home.path / "archive").mkdir()
    serve = [*DIRECTORIES, "--archive", f"file://{home.path}/archive"]
    with web_server(documents, []) as url, home.serving(*serve, stop=signal.SIGKILL):
        documents["/keys"] = keep_jwts(
            home,
            staff={"iss": "company", "sub": "ann", "groups": ["security"]},
            customer={"iss": "app", "sub": "bo", "org_id": "c1"},
            workload={"iss": "app", "sub": "shop"},
            removed_identity={"iss": "app", "sub": "former"},
            removed_issuer={"iss": url, "sub": "shop"},
        )
        endpoints = {"jwks_uri": f"{url}/keys", "authorization_endpoint": f"{url}/authorize", "token_endpoint": f"{url}/token"}
        documents["/.well-known/openid-configuration"] = {"issuer": url, **endpoints}
        (home.path / "issuer.json").write_text(json.dumps(documents["/keys"]))
        home.wait_ready()
        home.fill("t")
        home.put(b"t/c1/a", b"own")
        home.put(b"t/c2/a", b"other")
        (home.path / "access.toml").write_text(ACCESS + REMOVED_ACCESS.format(url=url))
        home.run("access", "apply", "access.toml", "--key-dir", "keys")
        for token in sorted(home.path.glob("*.jwt")):
            home.run("get", "t/c1/a", "--token-file", token.name)
        wait_until("the fetched keys are saved", (home.path / "keys/issuer-keys.json").exists)
        (home.path / "access.toml").write_text(ACCESS)
        home.run("access", "apply", "access.toml", "--key-dir", "keys")
        token_of_all = home.run("access", "add", "all", "--read-all", "--audit", "--key-dir", "keys").strip()
        for moment in ("archived", "published"):
            home.run("put", "t/end", "1", "--wait", moment, "--token-file", "workload.jwt")
        home.keep("ledger.vkey", "vkey", *OPERATOR)
        home.keep("last.checkpoint", "checkpoint", *OPERATOR)
        home.run("export", "--out", "export", *OPERATOR)
        home.run("export", "--tiles", "tiles", "--values", *OPERATOR)
        home.keep_entries(Authorization=f"Bearer {token_of_all}")


def lines(name: str, first: int, end: int) -> bytes:
    return "".join(f"{name} {number}\n" for number in range(first, end)).encode()


def table(first: int, end: int) -> bytes:
    return b"id,user\n" + b"".join(b"%d,u%d\n" % (number, number) for number in range(first, end))


def sourced(home: Home) -> None:
    """Sources with each kind of batch and of gap, and a named run. The source NAME sends logs/NAME/ to audit/NAME.

    The files and the node's clock are old, so that no later run depends on how long ago this one was.
    """
    times = itertools.count(int(time.time()) - 3 * 86_400, 60)

    def write(name: str, content: bytes) -> Path:
        path, moment = home.path / "logs" / name, next(times)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        os.utime(path, (moment, moment))
        return path

    def send(name: str, flags: str = "--lines", status: int = 0) -> None:
        run_with_status(home, status, f"append audit/{name} logs/{name}/ --source {name} {flags}")

    with home.serving(*DIRECTORIES, "--value-length-max", "64KiB", stop=signal.SIGKILL, variables=two_days_ago()):
        home.wait_ready()
        write("rotated/log.2.gz", gzip.compress(lines("rotated", 0, 150)))
        log = write("rotated/log", lines("rotated", 150, 300))
        send("rotated")
        log.rename(log.with_name("log.1"))
        write("rotated/log", lines("rotated", 300, 310) + b"long" * 20_000 + b"\n")
        send("rotated")

        for name, flags, before, after, status in (
            ("late", "--lines --from-end", lines("late", 0, 20), lines("late", 0, 25), 0),
            ("cut", "--lines", lines("cut", 0, 20), lines("cut", 20, 25), 3),
            ("split", "--lines", b"whole\nfirst half", b"whole\nfirst half, second half\nnext\n", 0),
        ):
            write(f"{name}/log", before)
            send(name, flags)
            write(f"{name}/log", after)
            send(name, flags, status)

        lost = write("missing/lost", lines("lost", 0, 20))
        write("missing/log", lines("kept", 0, 20))
        send("missing")
        lost.unlink()
        send("missing", status=3)

        # The second file begins with lines of the first, and the third ends with such lines.
        for number, (first, end) in enumerate(((150, 400), (250, 450), (0, 300))):
            write(f"shared/{number}.txt", lines("shared", first, end))
            send("shared")
        write("tables/0.csv", table(0, 80))
        send("tables", "--csv --row-key none")
        write("lists/0.json", b'{"Records":[{"id":1},{"id":2}]}')
        send("lists", "--events-in Records --row-key none")

        write("named", lines("named", 0, 20))
        home.run("append", "audit/named", "--lines", "--idempotency-key", "load-1", stdin=lines("named", 0, 20).decode())
        home.keep_entries()


def forwarded(home: Home) -> None:
    """Two state files of `scribe forward`: one after an accepted batch, and one that has only its `--from`."""
    posted: list[bytes] = []
    with web_server({}, posted) as url, home.serving(*DIRECTORIES):
        home.wait_ready()
        home.put(b"t/sent", b'{"user":"ann"}', Content_Type="application/json", Scribe_Meta_Who="shop")
        forward = ["forward", "t/", f"{url}/in", "--until-now", "--state"]
        home.run(*forward, "accepted.json")
        home.put(b"t/before", b"1")
        home.run(*forward, "from.json", "--from", str(home.size()))
        home.put(b"t/after", b"2")
    (home.path / "received").write_bytes(b"".join(posted))


def keep_verdict(home: Home, name: str, *flags: str) -> None:
    home.keep(f"{name}.verified",
        "verify", f"{name}.evidence", "--policy", "policy", "--output", "json", "--conclusive=false", *flags
    )


def keep_signed_result(home: Home, name: str, question: str) -> None:
    home.run("query", *question.split(), "--out", f"{name}.evidence")
    keep_verdict(home, name, "--csv", f"{name}.csv")


def forgotten(home: Home) -> None:
    """Signed results, the file of one value, and the file of an order that a hold has kept from erasing one value.

    `paused` is an import of this ledger before its first start, and `held` is one after it.
    """
    with home.serving(*DIRECTORIES, stop=signal.SIGKILL):
        home.wait_ready()
        home.send_events()
        for key in (b"mail/1", b"customers/1/name", b"customers/1/invoices/1", b"logs/1"):
            home.put(key, b"a value", "?wait=published")
        home.keep("policy", "policy", "show")
        keep_signed_result(home, "search", "audit/app user.name:ann --time at --from 2026-02-01 --until 2026-03-01")
        keep_signed_result(home, "conclusive", "customers/")
        home.run("prove", "logs/1", "--values", "--out", "value.evidence")
        keep_verdict(home, "value")
        home.order("retain", prefix="logs/", age_ms=CENTURY_S * 1000)
        hold = home.order("hold", prefix="customers/1/invoices/", age_ms=CENTURY_S * 1000, reference="TAX")
        (home.path / "hold").write_text(str(hold))
        places = "--key mail/1 --prefix customers/1/ --in audit/app --filter user.name=forgotten-bob"
        home.run("forget", "T-17", *places.split(), "--keep-undecided", "--yes")
        next(home.path.glob("T-17-*.jsonl")).rename(home.path / "order.evidence")
        keep_verdict(home, "order")
        keep_signed_result(home, "erased", "audit/app user.name:forgotten-bob")
        home.keep_outputs("erasure status T-17 --output json")
        home.keep_ledger("/v1/erasures")
    paused, held = (Home(home.binary, home.path / name) for name in ("paused", "held"))
    for copy in (paused, held):
        copy.run("import", "../export", *DIRECTORIES)
    with held.serving(*DIRECTORIES):
        held.wait_ready()
        wait_until("retention is paused", lambda: b"needs-review" in held.ask("GET", "/v1/erasures?action=hold"))


def scrubbed(home: Home) -> None:
    """A scrub that has checked the first segment, a copy of the archive with its note, and an export with a gap."""
    archive, copy, damaged = (home.path / name for name in ("archive", "copy", "damaged"))
    archive.mkdir()
    copy.mkdir()
    serve = [*DIRECTORIES, "--archive", f"file://{archive}"]
    with home.serving(*serve):
        home.wait_ready()
        for key in (b"first", b"lost", b"last"):
            home.put(key, b"the %s value" % key, "?wait=archived")
        shutil.copytree(archive, damaged)
        # Each erasure seals a segment.
        for name in ("one", "two", "three"):
            home.put(name.encode(), b"forgotten")
            home.run("erase", name, "--yes", "--wait", "5m")
        home.put(b"end", b"1", "?wait=archived")
    with home.serving(*serve, "--archive-scrub", "90d"):
        home.wait_ready()
        wait_until("the scrub has saved its position", (home.path / "data/archive-scrub").exists)
    home.run("archive", "copy", f"file://{archive}", f"file://{copy}")
    sorted(damaged.glob("log/*/??????????"))[-2].unlink()
    home.run("export", "--past-gaps", "--archive", f"file://{damaged}", "--out", "gaps.export")
    shutil.rmtree(damaged)


def rekeyed(home: Home) -> None:
    """Rows of PostgreSQL that have moved to other keys: one by an update, and a whole table by a new primary key."""
    binary = Binary(home.binary)
    with home.serving(*DIRECTORIES), open_shop(home.url) as shop:
        home.wait_ready()
        shop.begin(binary)
        with shop.followed_by(binary):
            shop.sql("ALTER TABLE stock DROP CONSTRAINT stock_pkey, ADD PRIMARY KEY (shelf, slot, pieces)")
            shop.sql("INSERT INTO stock VALUES ('d', 1, 1)")
            wait_until("the rows have moved", lambda: home.ask("GET", "/v1/keys/shop%2Fpublic.stock%2Fc%2F1%2F1"))
            shop.ask(binary, "compare")
        home.keep_outputs(*(f"postgres history shop/public.{row} --output json" for row in ("stock/c/1/1", "payments/1006")))
        home.keep_entries()


LEDGERS = (signed_in, sourced, forwarded, forgotten, scrubbed, rekeyed)
