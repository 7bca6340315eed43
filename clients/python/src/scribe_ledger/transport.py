"""What both clients need of httpx."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Any, TypeVar

import httpx2

from .address import CONNECT_TIMEOUT
from .core import Core
from .errors import InvalidArgument, visible
from .steps import PROBLEM_MAX, Lost, Send

C = TypeVar("C")

WATCH_TIMEOUT = 40.0  # a node breaks the silence every 15 s

FAILURES = (httpx2.HTTPError, httpx2.StreamError, OSError)

CLOSED = Lost("closed", "the client was closed during the call")
CLOSED_UNSENT = CLOSED._replace(kind="closed_unsent")


def new_client(kind: Callable[..., C], core: Core, server: int, verify: ssl.SSLContext | bool) -> C:
    """An httpx client for this server."""
    address = core.addresses[server]
    headers = {"accept-encoding": "identity", "user-agent": "scribe-ledger-python"}
    if core.token:
        headers["authorization"] = f"Bearer {core.token}"
    if core.principal:
        headers["scribe-principal"] = core.principal
    if core.wants_witnesses:
        headers["scribe-witnessed"] = "1"
    # No proxy reaches this machine, or has a certificate of the CA with the fingerprint.
    direct = address.ca is not None or address.is_loopback()
    limits = httpx2.Limits(max_connections=None, max_keepalive_connections=20)
    try:
        return kind(verify=httpx2.create_ssl_context(verify), headers=headers, trust_env=not direct, limits=limits)
    except (ImportError, ValueError, httpx2.InvalidURL) as error:
        # The text of another error may show the proxy's password.
        why = visible(error) if isinstance(error, ImportError) else "its URL is not understood"
        hint = "correct ALL_PROXY, HTTPS_PROXY or HTTP_PROXY, or set NO_PROXY=*"
        raise InvalidArgument(f"the proxy in the environment cannot be used: {why}; hint: {hint}") from None


def request(core: Core, send: Send) -> dict[str, Any]:
    """Arguments of `build_request`."""
    call = send.call
    return {
        "method": call.method,
        "url": core.addresses[send.server].url + call.target,
        "headers": {name: value.encode() for name, value in call.headers.items()},
        "content": call.body,
        "timeout": httpx2.Timeout(send.timeout, connect=CONNECT_TIMEOUT),
    }


def fields(response: httpx2.Response) -> dict[str, str]:
    return {name.decode("latin-1").lower(): value.decode("utf-8", "replace") for name, value in response.headers.raw}


def limit(send: Send, response: httpx2.Response) -> int:
    return send.call.limit if response.is_success else PROBLEM_MAX


def be_patient(response: httpx2.Response) -> None:
    """An open stream may be silent for longer than an answer may take to begin."""
    response.request.extensions["timeout"]["read"] = WATCH_TIMEOUT


def lost(url: str, error: Exception) -> Lost:
    """Why no answer came from this node."""
    cause: BaseException | None = error
    while cause:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return Lost("certificate", f"the certificate of {url} is not trusted: {cause}")
        cause = cause.__cause__ or cause.__context__
    text = str(error) or type(error).__name__
    if isinstance(error, (httpx2.ConnectError, httpx2.ConnectTimeout, httpx2.PoolTimeout, httpx2.ProxyError, OSError)):
        return Lost("connect", f"cannot reach {url}: {text}")
    if isinstance(error, httpx2.TimeoutException):
        return Lost("timeout", f"{url} was reached, but did not answer in time: {text}")
    return Lost("broken", f"the connection to {url} broke: {text}")
