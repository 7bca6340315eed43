"""A node's address: `https://TOKEN@host:port/#ca=FINGERPRINT`, as `scribe access add --url` prints it."""

from __future__ import annotations

import ipaddress
import re
import socket
import ssl
from dataclasses import dataclass, field
from hashlib import sha256
from urllib.parse import urlsplit

from .errors import InvalidArgument, visible

CONNECT_TIMEOUT = 3.0


@dataclass(frozen=True)
class Address:
    url: str
    """Without a slash at the end, without secrets."""
    token: str | None = field(repr=False)
    ca: str | None
    """SHA-256 of the CA certificate (DER) that vouches for the node."""

    @staticmethod
    def parse(text: str) -> Address:
        """The error does not repeat a token."""

        def refuse(why: str) -> InvalidArgument:
            shown = visible(re.sub(r"(scribe_)[0-9A-Za-z]+|(eyJ)[\w.-]+", r"\1\2…", str(text)))
            return InvalidArgument(f"a node's address is http://host:port or https://host:port, found {shown!r}: {why}")

        try:
            parts = urlsplit(text.strip())  # a line from a file has an end
            host, port = parts.hostname, parts.port
        except (ValueError, TypeError, AttributeError):
            raise refuse("it is no URL") from None
        if parts.scheme not in ("http", "https") or not host:
            raise refuse("it has no http:// or https:// and a host")
        if parts.query or parts.password:
            raise refuse("it has a query or a password; clients of a ledger have tokens")
        if parts.username and not re.fullmatch("scribe_[0-9A-Za-z]{38}", parts.username):
            raise refuse("a token is scribe_ and 38 letters and digits")
        ca = re.fullmatch("(?:ca=([0-9a-f]{64}))?", parts.fragment)
        if not ca:
            raise refuse("behind the # stands ca= and 64 digits")
        name = f"[{host}]" if ":" in host else host
        place = name if port is None else f"{name}:{port}"
        return Address(f"{parts.scheme}://{place}{parts.path.rstrip('/')}", parts.username, ca[1])

    def is_loopback(self) -> bool:
        host = urlsplit(self.url).hostname or ""
        try:
            return ipaddress.ip_address(host).is_loopback
        except ValueError:
            return host == "localhost"

    def keeps_secrets(self) -> bool:
        """Whether a token may go there: encrypted, or to this machine."""
        return self.is_loopback() or self.url.startswith("https:")

    def ssl_context(self) -> ssl.SSLContext | bool:
        """What httpx takes as `verify`. With a fingerprint it asks the node for its CA certificate, and blocks.

        That first connection proves nothing and carries no request. The certificate with this fingerprint is then the
        only one that the connections for requests trust.
        """
        if self.ca is None:
            return self.url.startswith("https:")
        parts = urlsplit(self.url)
        unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
        place = (parts.hostname or "", parts.port or 443)
        with (
            socket.create_connection(place, CONNECT_TIMEOUT) as plain,
            unchecked.wrap_socket(plain, server_hostname=parts.hostname) as connection,
        ):
            chain = _chain(connection)
        for certificate in chain:
            if sha256(certificate).hexdigest() == self.ca:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.load_verify_locations(cadata=certificate)
                return context
        raise ssl.SSLCertVerificationError("no certificate of the node has the fingerprint in its address")


def _chain(connection: ssl.SSLSocket) -> list[bytes]:
    """The certificates that the node sent (DER). The method is public since Python 3.13."""
    if hasattr(connection, "get_unverified_chain"):
        return list(connection.get_unverified_chain())
    found = connection._sslobj.get_unverified_chain()  # type: ignore[attr-defined]
    return [ssl.PEM_cert_to_DER_cert(certificate.public_bytes()) for certificate in found]
