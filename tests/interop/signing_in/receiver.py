"""receiver.py PORT FILE: appends each body that it accepts to FILE. The query names a body's limit, or a word to refuse."""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl, urlsplit


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body, rules = self.rfile.read(int(self.headers["Content-Length"])), dict(parse_qsl(urlsplit(self.path).query))
        if len(body) != int(self.headers["Content-Length"]):
            return
        if "status" in rules:
            status = int(rules["status"])
        elif "token" in rules and self.headers["Authorization"] != f"Splunk {rules['token']}":
            status = 401
        elif len(body) > int(rules.get("limit", len(body))):
            status = 413
        elif "refuse" in rules and rules["refuse"].encode() in body:
            status = 400
        else:
            # A kill may cut the last line of a body that was not acknowledged.
            with open(sys.argv[2], "ab", buffering=0) as file:
                file.write(b"\n" + body)
            # As a gateway that gives up while the receiver stores a long batch.
            status = 504 if len(body) > int(rules.get("slow_above", len(body))) else 200
        self.send_response(status)
        self.send_header("Location", "/")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


server = HTTPServer(("127.0.0.1", int(sys.argv[1])), Receiver)
print("the receiver listens", flush=True)
server.serve_forever()
