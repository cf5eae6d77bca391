"""The URLs and the token of the nodes, as arguments or from the environment."""

import os
import re
import ssl
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import httpx

from gossip import __version__
from gossip.utils.secrecy import without_secrets
from gossipnode.client.errors import BadRequest
from gossipnode.client.proxies import proxy_for

URL: Final = "GOSSIP_URL"
TOKEN: Final = "GOSSIP_TOKEN"  # noqa: S105  # the name of a variable
DEFAULT: Final = "http://localhost:3001"
"""Where `make run` starts a node."""
MAX_URLS: Final = 64
"""URLs of one client. A call may try each, so a longer list would only delay its error."""

C = TypeVar("C", httpx.Client, httpx.AsyncClient)


def clients(
    kind: type[C], nodes: Sequence[dict[str, Any]], on_request: Callable[[httpx.Request], object]
) -> list[C]:
    """Return an httpx client for each of the `options`. Raises `BadRequest`.

    Each client calls `on_request` before it sends a request.
    """
    try:
        return [kind(**given, event_hooks={"request": [on_request]}) for given in nodes]
    except (ImportError, ValueError, httpx.InvalidURL) as error:
        # Only the proxy settings are unchecked so far. A SOCKS proxy needs another package.
        raise BadRequest(f"the proxy in the environment cannot be used: {error}") from None


def options(
    url: str | Sequence[str] | None, token: str | None, timeout: float, tls: ssl.SSLContext | None
) -> list[dict[str, Any]]:
    """Return the arguments of an `httpx` client for each node. Raises `BadRequest`."""
    bases = _urls(url or os.environ.get(URL) or DEFAULT)
    headers = {"User-Agent": f"gossipnode/{__version__}"}
    if secret := _token(token or os.environ.get(TOKEN) or ""):
        headers["Authorization"] = f"Bearer {secret}"
    shared = {"headers": headers, "timeout": timeout, "verify": tls or _default_tls(bases)}
    # Each open stream keeps a connection. With a cap, open queries would block their own replies.
    shared["limits"] = httpx.Limits(max_connections=None, max_keepalive_connections=20)
    # httpx must not read the proxy variables, because it can't parse address ranges in NO_PROXY.
    shared["trust_env"] = False
    return [shared | {"base_url": base, "proxy": proxy_for(base)} for base in bases]


def _urls(given: str | Sequence[str]) -> list[httpx.URL]:
    text = given if isinstance(given, str) else ",".join(given)
    if re.search(r"://[^/]*@", text):
        # A login in the URL would replace the token, and appear in messages.
        raise BadRequest("the URL of a node has no login: give the token apart")
    parts: list[str] = []
    for part in filter(str.strip, text.split(",")):
        # The path of a URL may have a comma too.
        if parts and "://" not in part and re.search(r"://[^/]*/.", parts[-1]):
            parts[-1] += f",{part}"
        else:
            parts.append(part)
    if not 0 < len(parts) <= MAX_URLS:
        raise BadRequest(f"a client takes 1 to {MAX_URLS} URLs, not {len(parts)}")
    return list(dict.fromkeys(_url(part.strip()) for part in parts))


def _url(text: str) -> httpx.URL:
    # The user may have passed a token as the URL by mistake.
    shown = without_secrets(text)
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL as error:
        raise BadRequest(f"{shown!r} is no URL of a node: {error}") from None
    if url.scheme not in {"http", "https"} or not url.host or url.query or url.fragment:
        raise BadRequest(f"{shown!r} is no URL of a node, such as {DEFAULT}")
    return url


def _token(text: str) -> str:
    token = text.strip()
    if not (token.isascii() and token.isprintable()) or " " in token:
        raise BadRequest("the token has characters that no token has")
    return token


def _default_tls(urls: Sequence[httpx.URL]) -> ssl.SSLContext:
    """Return a context that trusts the system and SSL_CERT_FILE, not the authorities of httpx."""
    if any(url.scheme == "https" for url in urls):
        return ssl.create_default_context()
    # Plain HTTP needs no authorities, and loading them is slow: this one trusts nobody.
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
