"""Explains to an operator why this node couldn't join the node at a URL, and what to do about it.

A *cause* is a short phrase such as `connection refused`. It comes from this module, or from the
operating system, OpenSSL or the WebSocket library by way of `DialFailed.detail`. Each explanation
includes its cause unchanged, because the manual lists the causes for users to search for. A cause
that isn't recognized here gets general advice.

The message of `/readyz` can include the causes, so their wording must not change.
"""

import re
from typing import Final
from urllib.parse import urlsplit

from gossip.core.machine.context import CloseCode
from gossip.core.members import addresses
from gossip.core.trust.rejections import NEW_ID

OURSELVES: Final = "this node itself answers there"
"""The cause for a URL that leads back to this node."""
UNPROVEN: Final = "this node rejected it"
"""The cause for a URL at which this node rejected the peer."""
OTHER_USER: Final = "it runs as"
"""The start of the cause for a local peer that runs as neither this node's user nor root."""
REDIRECTED: Final = "it redirects to its GOSSIP_PUBLIC_URL"
"""The start of the cause for a URL that redirected us to an address that doesn't work."""
URL_TAKEN: Final = "another node answers at our GOSSIP_PUBLIC_URL"
"""The start of the cause for our own URL, if we can't join the other node that answers there."""
CLOSE_REASONS: Final = {
    None: "the connection broke before a join",
    CloseCode.SILENT: "it accepts connections, but does not join",
    CloseCode.OWN_ID: "it has this node's id",
    CloseCode.TOO_MANY: "it has too many connections, or this node authenticated too late",
    CloseCode.NOT_ADMITTED: "it rejected this node, and its log says why",
    CloseCode.ELSEWHERE: "the node there has a different public URL",
    1013: "it is not ready",
    4013: "it is not ready",
}
"""The causes for an outgoing connection that closes before a `join`, by close code."""

SAME_KEY: Final = (
    "Give both nodes the same key (GOSSIP_CLUSTER_KEYS_FILE) and cluster name (GOSSIP_CLUSTER)."
)

ABSENT: Final = re.compile(
    "^(connection refused$|no answer|it is not ready)|before a join|connection reset|no route"
    "|unreachable|timed out|name or service|name resolution|HTTP 50[234]"
)
"""Matches the causes that are expected while a peer is stopping or has stopped."""

_PATH: Final = "/ws"
_STATUS: Final = re.compile(
    # A name such as `localhost` can have a second address, at which nothing listens.
    r"(?:connection refused; )?"
    r"(?:server rejected WebSocket connection: HTTP"
    r"|did not receive a valid HTTP response \(.*: HTTP/1\.0) ([245]\d\d)"
)
"""Matches the cause for an HTTP/1.1 or HTTP/1.0 response, and captures the status code."""
_PROXY_STATUSES: Final = ("HTTP 502", "HTTP 503", "HTTP 504")
_ADVICE: Final = {
    f"^{REDIRECTED}": "Correct GOSSIP_PUBLIC_URL on that peer, so that it works from this machine.",
    f"^{URL_TAKEN}": "Set GOSSIP_PUBLIC_URL on each node to that node's own address.",
    f"^{OURSELVES}": "Correct the URL, unless its host name also leads to other nodes.",
    f"^{UNPROVEN}": SAME_KEY,
    f"^{OTHER_USER}": (
        f"Without a cluster key, this node joins only its own user and root. {SAME_KEY}"
    ),
    f"^{CLOSE_REASONS[CloseCode.NOT_ADMITTED]}": SAME_KEY,
    f"^{CLOSE_REASONS[CloseCode.OWN_ID]}": NEW_ID,
    f"^{CLOSE_REASONS[CloseCode.SILENT]}": "Check that the server there is a gossipnode node.",
    f"^{CLOSE_REASONS[CloseCode.TOO_MANY]}": "If this continues, check the load on both nodes.",
    f"^{CLOSE_REASONS[CloseCode.ELSEWHERE]}": "This node tries the peer's public URL instead.",
    f"^{CLOSE_REASONS[1013]}": "If this continues, check that the peer's worker is running.",
    "HTTP 3.. to |while reading HTTP status line": "If the peer uses TLS, use wss:// in its URL.",
    "^TLS: (wrong version number|record layer failure)": (
        "The peer doesn't use TLS. Use ws:// in its URL."
    ),
    "GOSSIP_CA_FILE": "Set GOSSIP_CA_FILE to the certificate of the peer's certificate authority.",
    "mismatch, certificate is not valid for": (
        "Use a host name that the peer's certificate lists, or give the peer a new certificate."
    ),
    "certificate (has expired|is not yet valid)": (
        "Renew the peer's certificate, or correct this machine's clock if it is wrong."
    ),
    "^TLS: .*alert.*(certificate|unknown ca)": (
        "The peer requires a valid client certificate. Set GOSSIP_CLIENT_CERT_FILE on this node."
    ),
    "^TLS: |certificate|CA cert": "Check the peer's certificate and its TLS settings.",
    "GOSSIP_DIAL_(ALLOW|DENY)": "Change that setting if this node should connect to the address.",
    r"forbidden \(": "Nodes never connect to this kind of address. Use the peer's own address.",
    "connection refused": "Start the peer, which is listed in GOSSIP_BOOTSTRAP_PEERS.",
    "^no answer|no route to host|unreachable|timed out": (
        "Check that the peer's machine is up, and that no firewall blocks the port."
    ),
    "name or service|name resolution|host ?name|nodename|name server": (
        "The host name can't be resolved. Check its spelling and this machine's DNS settings."
    ),
}
"""The advice for each kind of cause. The first regular expression that matches applies."""


def explain_failure(url: str, cause: str) -> str:
    """Return full sentences that say why this node can't join at `url`, and what to do."""
    if status := _STATUS.match(cause):
        return _explain_status(url, f"HTTP {status[1]}")
    found = (advice for pattern, advice in _ADVICE.items() if re.search(pattern, cause))
    advice = next(found, "Check the URL and the peer's log.")
    if cause == "connection refused" and not addresses.names_loopback(url):
        advice = "Start the peer. If it is running, set its HOST, whose default is 127.0.0.1."
    return f"Can't join {url} ({cause.removesuffix('.')}). {advice}"


def summarize(explanations: list[str]) -> str:
    """Return the first of several URLs' explanations, and say how many URLs fail."""
    first, *others = explanations
    return f"{first} In all, {len(explanations)} peers can't be joined." if others else first


def _explain_status(url: str, status: str) -> str:
    """Explain an HTTP response that is neither a WebSocket upgrade nor a redirect."""
    rejected = f"The server at {url} rejected the WebSocket connection with {status}."
    parts = urlsplit(url)
    if status in _PROXY_STATUSES:
        return f"{rejected} If it is a reverse proxy, check that the node behind it is running."
    if parts.path != _PATH:
        usual = parts._replace(path=_PATH).geturl()
        return f"{rejected} Nodes normally accept peers at the path {_PATH}, so try {usual}."
    if status in ("HTTP 400", "HTTP 401", "HTTP 403"):
        return (
            f"{rejected} Check the port. If the peer's reverse proxy requires a client certificate,"
            " set GOSSIP_CLIENT_CERT_FILE on this node."
        )
    return (
        f"The server at {url} isn't a gossipnode node ({status}). Check the port. If the server is"
        f" the peer's reverse proxy, make it forward {_PATH} with the WebSocket upgrade headers."
    )
