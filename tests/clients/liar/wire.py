"""Requests to a real node, and its replies."""

from __future__ import annotations

import contextlib
import json
import re
from dataclasses import dataclass, field
from http.client import HTTPConnection
from typing import Any
from urllib.parse import quote, urlencode


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""

    def route(self) -> str:
        # The first page of a query is a GET and the later ones are POSTs, and a lie may exchange them.
        method = "GET" if self.path == "/v1/query" else self.method
        return method + " " + re.sub(r"^(/v1/keys/|/tile/)[^/]+(/\d.*)?", r"\1*", self.path)

    def question(self) -> str:
        """The same for two requests that ask the same."""
        return repr((self.path, self.query, re.sub(rb'"idempotency_key": ?"[^"]*"', b"", self.body)))


@dataclass(frozen=True)
class Reply:
    status: int
    headers: dict[str, str]
    body: bytes


def ask(port: int, request: Request, until: bytes | None = None) -> Reply:
    """Asks the real node. A stream is read up to the event that begins with `until`."""
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=60)) as node:
        target = request.path + ("?" + urlencode(request.query, quote_via=quote) if request.query else "")
        node.request(request.method, target, request.body or None, request.headers)
        found, body = node.getresponse(), b""
        if until is None or found.status != 200:
            body = found.read()
        else:
            while not (until in body and body.endswith(b"\n\n")) and (piece := found.read1()):
                body += piece
        return Reply(found.status, {name.lower(): value for name, value in found.getheaders()}, body)


def problem(status: int, code: str) -> Reply:
    body = {"type": f"urn:scribe-ledger:problem:{code}", "title": code, "status": status, "code": code, "detail": code}
    return Reply(status, {"content-type": "application/problem+json"}, json.dumps(body).encode())


def upload(port: int, writes: list[dict[str, Any]]) -> None:
    """Writes past the client."""
    lines = "".join(json.dumps(write) + "\n" for write in writes)
    reply = ask(
        port, Request("POST", "/v1/entries", {"wait": "published"}, {"content-type": "application/x-ndjson"}, lines.encode())
    )
    if b'"failed":0' not in reply.body:
        raise RuntimeError(f"the node refuses an upload: {reply.body[-300:]!r}")
