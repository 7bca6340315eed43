"""A real nginx in front of nodes."""

import socket
from collections.abc import Sequence
from pathlib import Path

from rig import Process, free_port

# How each proxy treats a request. NODE stands for the node's URL.
DECODING = "proxy_pass NODE/;"
# Apache does this by default.
REJECTING = 'if ($request_uri ~* "^[^?]*%2F") { return 404; } proxy_pass NODE;'
POST_ONLY = "if ($request_method !~ ^(GET|POST)$) { return 405; } proxy_pass NODE;"


class Nginx(Process):
    """One server in `urls` for each pair of a rule and a node's URL."""

    def __init__(self, work: Path, servers: Sequence[tuple[str, str]]) -> None:
        self.directory = work / "nginx"
        self.directory.mkdir()
        ports = [free_port() for _ in servers]
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        lines = [
            "daemon off; master_process off; pid pid; events {} http {",
            *(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
            "access_log off;",
            "proxy_http_version 1.1; proxy_buffering off;",
        ]
        for port, (rule, node) in zip(ports, servers, strict=True):
            location = rule.replace("NODE", node)
            lines.append(f"server {{ listen 127.0.0.1:{port}; location / {{ {location} }} }}")
        (self.directory / "nginx.conf").write_text("\n".join([*lines, "}"]))
        super().__init__(["nginx", "-p", self.directory, "-e", "stderr", "-c", "nginx.conf"], self.directory)
        self.wait_for("nginx listens", lambda: all(map(accepts, ports)))


def accepts(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port)):
        return True
