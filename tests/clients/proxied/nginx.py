"""A real nginx in front of nodes."""

import re
import socket
from collections.abc import Collection, Sequence
from pathlib import Path

from rig import Process, free_port

# How each proxy treats a request. NODE stands for the node's URL.
TRANSPARENT = "proxy_pass NODE;"
DECODING = "proxy_pass NODE/;"
# Apache does this by default.
REJECTING = 'if ($request_uri ~* "^[^?]*%2F") { return 404; } proxy_pass NODE;'
POST_ONLY = "if ($request_method !~ ^(GET|POST)$) { return 405; } proxy_pass NODE;"


class Nginx(Process):
    """One server in `urls` for each pair of a rule and a node's URL.

    An `exempt` request, given as its method and path, reaches the node unchanged.
    """

    def __init__(self, work: Path, servers: Sequence[tuple[str, str]], exempt: Collection[str] = ()) -> None:
        self.directory = work / "nginx"
        self.directory.mkdir()
        ports = [free_port() for _ in servers]
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        lines = [
            "daemon off; master_process off; pid pid; events {} http {",
            *(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
            "log_format request '$request_method $request_uri'; access_log requests request;",
            "proxy_http_version 1.1; proxy_buffering off;",
            'map "$request_method $request_uri" $is_exempt {',
            *(f'"~^{re.escape(request)}([?]|$)" 1;' for request in exempt),
            "}",
        ]
        for port, (rule, node) in zip(ports, servers, strict=True):
            location = f"if ($is_exempt) {{ {TRANSPARENT} break; }} {rule}".replace("NODE", node)
            lines.append(f"server {{ listen 127.0.0.1:{port}; location / {{ {location} }} }}")
        (self.directory / "nginx.conf").write_text("\n".join([*lines, "}"]))
        super().__init__(["nginx", "-p", self.directory, "-e", "stderr", "-c", "nginx.conf"], self.directory)
        self.wait_for("nginx listens", lambda: all(map(accepts, ports)))

    def requests(self) -> set[str]:
        """The method and path of each request so far."""
        return {line.partition("?")[0] for line in (self.directory / "requests").read_text().splitlines()}


def accepts(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port)):
        return True
