"""As much of S3 as a node needs, in memory and on loopback. It counts requests and bytes, and can be slow.

It parses HTTP itself: `http.server` would take as much processor time as the program that is measured.
"""

import asyncio
import socket
import threading
import uuid
from collections import Counter
from dataclasses import dataclass
from urllib.parse import parse_qsl, unquote

Reply = tuple[int, dict[str, str], bytes]


@dataclass
class Request:
    method: str
    target: str
    # With names in lower case.
    headers: dict[str, str]
    body: bytes = b""

    @classmethod
    def from_head(cls, head: str) -> "Request":
        first, *lines = head.split("\r\n")
        method, target, _ = first.split(" ")
        fields = (line.partition(":") for line in lines)
        return cls(method, target, {name.lower(): value.strip() for name, _, value in fields})


class Bucket:
    def __init__(self) -> None:
        # ETag and bytes by name.
        self.objects: dict[str, tuple[str, bytes]] = {}
        self.counts, self.delay_s, self.lock = Counter[str](), 0.0, threading.Lock()
        listener = socket.create_server(("127.0.0.1", 0))
        self.server_port: int = listener.getsockname()[1]
        loop = asyncio.new_event_loop()
        loop.run_until_complete(loop.create_server(lambda: Connection(self), sock=listener, backlog=128))
        threading.Thread(target=loop.run_forever, daemon=True).start()

    def stored(self) -> int:
        with self.lock:
            return sum(len(content) for _, content in self.objects.values())

    def listing(self, prefix: str, after: str) -> bytes:
        row = "<Contents><Key>{}</Key><ETag>{}</ETag><Size>{}</Size>"
        row += "<LastModified>2026-02-01T00:00:00Z</LastModified></Contents>"
        names = sorted(name for name in self.objects if name.startswith(prefix) and name > after)
        rows = (row.format(name, self.objects[name][0], len(self.objects[name][1])) for name in names)
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()

    def decide(self, request: Request) -> Reply:
        path, _, query_text = request.target.partition("?")
        name, query = unquote(path).removeprefix("/ledger/"), dict(parse_qsl(query_text)) if query_text else {}
        if "list-type" in query:
            return 200, {}, self.listing(query.get("prefix", ""), query.get("start-after", ""))
        tag, content = self.objects.get(name, ("", b""))
        if not tag and request.method != "PUT":
            return 404, {}, b""
        if request.headers.get("if-match", tag) != tag or (tag and "if-none-match" in request.headers):
            return 412, {}, b""
        if request.method == "PUT":
            self.objects[name] = f'"{uuid.uuid4()}"', request.body
            return 200, {"ETag": self.objects[name][0]}, b""
        headers = {"ETag": tag, "Last-Modified": "Sun, 01 Feb 2026 00:00:00 GMT"}
        if "range" not in request.headers:
            return 200, headers, content
        first, last = request.headers["range"].removeprefix("bytes=").split("-")
        part = content[int(first) : int(last or len(content)) + 1]
        headers["Content-Range"] = f"bytes {first}-{int(first) + len(part) - 1}/{len(content)}"
        return 206 if part else 416, headers, part

    def respond(self, request: Request) -> bytes:
        with self.lock:
            known = request.method in ("GET", "HEAD", "PUT")
            status, headers, content = self.decide(request) if known else (501, {}, b"")
            sent = b"" if request.method == "HEAD" else content
            self.counts["requests"] += 1
            self.counts["read"] += len(sent)
            self.counts["written"] += len(request.body)
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        return f"HTTP/1.1 {status} \r\n{fields}Content-Length: {len(content)}\r\n\r\n".encode() + sent


class Connection(asyncio.Protocol):
    """A node sends its next request only after the response, and declares the length of each body."""

    def __init__(self, bucket: Bucket) -> None:
        self.bucket, self.received = bucket, bytearray()
        # The request whose body is still arriving.
        self.request: Request | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.transport, self.loop = transport, asyncio.get_running_loop()

    def data_received(self, data: bytes) -> None:
        self.received += data
        if self.request is None:
            if (end := self.received.find(b"\r\n\r\n")) < 0:
                return
            self.request = Request.from_head(self.received[:end].decode())
            del self.received[: end + 4]
        if len(self.received) >= int(self.request.headers.get("content-length", 0)):
            self.request.body, self.received = bytes(self.received), bytearray()
            self.loop.call_later(self.bucket.delay_s, self.respond, self.request)
            self.request = None

    def respond(self, request: Request) -> None:
        response = self.bucket.respond(request)
        # A node that stops does not wait for its responses.
        if not self.transport.is_closing():
            self.transport.write(response)
