"""As much of S3 as a node needs, in memory and on loopback. It counts requests and bytes, and can be slow."""

import contextlib
import http.server
import threading
import time
import uuid
from collections import Counter
from urllib.parse import parse_qsl, unquote, urlsplit

Reply = tuple[int, dict[str, str], bytes]


class Bucket(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        # ETag and bytes by name.
        self.objects: dict[str, tuple[str, bytes]] = {}
        self.counts, self.delay_s, self.lock = Counter[str](), 0.0, threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stored(self) -> int:
        with self.lock:
            return sum(len(content) for _, content in self.objects.values())

    def listing(self, prefix: str, after: str) -> bytes:
        row = "<Contents><Key>{}</Key><ETag>{}</ETag><Size>{}</Size>"
        row += "<LastModified>2026-02-01T00:00:00Z</LastModified></Contents>"
        names = sorted(name for name in self.objects if name.startswith(prefix) and name > after)
        rows = (row.format(name, self.objects[name][0], len(self.objects[name][1])) for name in names)
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Bucket

    def handle(self) -> None:
        # A node that stops does not wait for its responses.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def decide(self, body: bytes) -> Reply:
        url = urlsplit(self.path)
        name, query = unquote(url.path).removeprefix("/ledger/"), dict(parse_qsl(url.query))
        if "list-type" in query:
            return 200, {}, self.server.listing(query.get("prefix", ""), query.get("start-after", ""))
        tag, content = self.server.objects.get(name, ("", b""))
        if not tag and self.command != "PUT":
            return 404, {}, b""
        if self.headers["If-Match"] not in (None, tag) or (tag and "If-None-Match" in self.headers):
            return 412, {}, b""
        if self.command == "PUT":
            self.server.objects[name] = f'"{uuid.uuid4()}"', body
            return 200, {"ETag": self.server.objects[name][0]}, b""
        headers = {"ETag": tag, "Last-Modified": "Sun, 01 Feb 2026 00:00:00 GMT"}
        if "Range" not in self.headers:
            return 200, headers, content
        first, last = self.headers["Range"].removeprefix("bytes=").split("-")
        part = content[int(first) : int(last or len(content)) + 1]
        headers["Content-Range"] = f"bytes {first}-{int(first) + len(part) - 1}/{len(content)}"
        return 206 if part else 416, headers, part

    def respond(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            return
        time.sleep(self.server.delay_s)
        with self.server.lock:
            status, headers, content = self.decide(body)
            sent = b"" if self.command == "HEAD" else content
            self.server.counts.update(requests=1, read=len(sent), written=length)
        self.send_response_only(status)
        for name, value in (headers | {"Content-Length": str(len(content))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(sent)

    do_GET = do_HEAD = do_PUT = respond
