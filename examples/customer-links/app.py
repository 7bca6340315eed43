"""An application that shows each of its customers their own audit log. docs/customers.md says how to run it."""

import argparse
import json
import os
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from jwt.algorithms import OKPAlgorithm

# As in [issuers.app] of access.toml.
ISSUER = "https://app.example.com"
AUDIENCE = "example.com/audit"
LIFE_SECONDS = 15 * 60
PRIVATE_KEY = Path("app-private.pem")
PUBLIC_KEYS = Path("app-public.json")
# Each user, and the customer that the user works for.
USERS = {17: 1042, 23: 1007}


def make_keys() -> None:
    if PRIVATE_KEY.exists():
        raise SystemExit(f"error: {PRIVATE_KEY} exists, and is never replaced\nhint: make the next pair in another directory")
    key = Ed25519PrivateKey.generate()
    with os.fdopen(os.open(PRIVATE_KEY, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    PUBLIC_KEYS.write_text(json.dumps({"keys": [OKPAlgorithm.to_jwk(key.public_key(), as_dict=True)]}))


def link(console: str, user_id: int, customer_id: int) -> str:
    """A browser sends the part after # to no server, so no log has the token."""
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + LIFE_SECONDS}
    claims |= {"sub": str(user_id), "org_id": str(customer_id)}  # both must be strings
    claims |= {"scribe_title": "Shop audit log", "scribe_return": "https://app.example.com/settings"}
    key = load_pem_private_key(PRIVATE_KEY.read_bytes(), password=None)
    assert isinstance(key, Ed25519PrivateKey)
    return f"{console}/ui/#token={jwt.encode(claims, key, algorithm='EdDSA')}&filter=action:*"


def serve(console: str, port: int) -> None:
    class Pages(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            # A real application takes the user from its own session, and never from the request.
            asked = parse_qs(urlsplit(self.path).query).get("user", [""])[0]
            user = int(asked) if asked.isdecimal() else 0
            self.send_response(303 if user in USERS else 200)
            self.send_header("Cache-Control", "no-store")
            if user in USERS:
                # Signed at the click, so that no page holds a token.
                self.send_header("Location", link(console, user, USERS[user]))
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.end_headers()
            rows = (f'<li><a href="/audit-log?user={user_id}">Audit log of customer {USERS[user_id]}</a>' for user_id in USERS)
            self.wfile.write(f"<!doctype html><title>Shop</title><h1>Settings</h1><ul>{''.join(rows)}</ul>".encode())

    server = HTTPServer(("127.0.0.1", port), Pages)
    print(f"open http://127.0.0.1:{server.server_port}/", flush=True)
    server.serve_forever()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=["keys", "link", "run"], help="make the keys, print one link, or serve the page")
    parser.add_argument("--console", default="http://127.0.0.1:8001", help="where browsers reach the ledger")
    parser.add_argument("--port", type=int, default=8080)
    arguments = parser.parse_args()
    if arguments.what == "keys":
        make_keys()
    elif arguments.what == "link":
        print(link(arguments.console, 17, USERS[17]))
    else:
        serve(arguments.console, arguments.port)


if __name__ == "__main__":
    main()
