"""Validates the URLs and IP addresses that a node dials or passes on, whatever their source."""

import ipaddress
import re
import unicodedata
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import SplitResult, urlsplit

from gossip.core.limits import Limits

_DEFAULT_PORTS = {"http": 80, "ws": 80, "https": 443, "wss": 443}

# Cloud metadata services that are not link-local: AWS and others over IPv6, Alibaba, Oracle.
_METADATA = frozenset(
    ipaddress.ip_address(address) for address in ("fd00:ec2::254", "100.100.100.200", "192.0.0.192")
)


# White space, characters that a URL may not have, and those that parsers read in different ways.
# `@` ends credentials.
_unsafe = re.compile(r'[\x00-\x20"\\<>^`{|}@\x7f]').search
_final_dot = re.compile(r"\.(?=(:\d*)?$)")


def gossip_url(text: object, limits: Limits) -> str | None:
    """Return a valid gossip endpoint unchanged, or None.

    It needs `ws` or `wss`, a host, and a path that ends in `/ws`. It may have no credentials, query
    or fragment, nor anything that URL parsers read in different ways.
    """
    parts = _split(text, limits)
    if parts is None or parts.scheme not in ("ws", "wss") or not parts.path.endswith("/ws"):
        return None
    return str(text)


def api_url(text: object, limits: Limits) -> str | None:
    """Return an HTTP origin (with an optional path prefix) unchanged, or None."""
    parts = _split(text, limits)
    return None if parts is None or parts.scheme not in ("http", "https") else str(text)


def http_url(url: str) -> str:
    """The HTTP URL beside a gossip endpoint: nodes serve both at the same place."""
    parts = urlsplit(url)
    scheme = "https" if parts.scheme == "wss" else "http"
    return f"{scheme}://{parts.netloc}{parts.path.removesuffix('/ws')}"


class Place(NamedTuple):
    """A normalised URL: equal for all spellings of it."""

    scheme: str
    host: str
    """In lower case, without the final dot that only name servers need."""
    port: int
    path: str


def place(url: str) -> Place:
    """Split a URL that `gossip_url` or `api_url` accepted."""
    parts = urlsplit(url)
    host = (parts.hostname or "").removesuffix(".")
    return Place(parts.scheme, host, parts.port or _DEFAULT_PORTS[parts.scheme], parts.path)


def node_place(url: str) -> Place:
    """Like `place`, but the usual names of this machine are equal."""
    found = place(url)
    return found._replace(host="localhost") if found.host in ("127.0.0.1", "::1") else found


def without_final_dot(url: str) -> str:
    """The URL without its host's final dot, which no certificate has and few servers expect."""
    netloc = urlsplit(url).netloc
    return url.replace(netloc, _final_dot.sub("", netloc), 1)


def forbidden(address: str, *, loopback_allowed: bool) -> str | None:
    """Why this IP address must not be dialed; None if it may be.

    IPv4 addresses wrapped in IPv6 are judged as IPv4 addresses.
    """
    ip = ipaddress.ip_address(address.partition("%")[0])
    wrapped = ip.ipv4_mapped or ip.sixtofour if isinstance(ip, ipaddress.IPv6Address) else None
    ip = wrapped or ip
    if ip in _METADATA:
        return "metadata"
    if ip.is_link_local:
        return "link-local"
    if ip.is_multicast or ip.is_unspecified or ip == ipaddress.ip_address("255.255.255.255"):
        return "not-unicast"
    if ip.is_loopback and not loopback_allowed:
        return "loopback"
    return None


@lru_cache(maxsize=4_096)
def host_and_port(url: str) -> str:
    """Return a URL's `host:port`. The cache of `urlsplit` is too small for a large cluster."""
    return urlsplit(url).netloc


@lru_cache(maxsize=4_096)
def names_loopback(url: str) -> bool:
    """Whether the host of this URL is a loopback name or address."""
    host = (urlsplit(url).hostname or "").removesuffix(".")
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _split(text: object, limits: Limits) -> SplitResult | None:
    if not isinstance(text, str) or not text.isascii() or len(text) > limits.text:
        return None
    if _unsafe(text):
        return None
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return None
    if not parts.hostname or port == 0 or "?" in text or "#" in text:
        return None
    return parts


# What Node.js accepts. It follows the URL standard of browsers, which is stricter than `urlsplit`.

_authority = re.compile(r"(?:\[([0-9a-f:.]+)\]|([^\[\]%:]+))(?::[0-9]*)?").fullmatch
_numeric = re.compile(r"[0-9]+|0x[0-9a-f]*").fullmatch
_number = re.compile(r"0x(?P<x>[0-9a-f]*)|0(?P<o>[0-7]*)|(?P<d>[1-9][0-9]*)").fullmatch
_BASES = {"x": 16, "o": 8, "d": 10}
# Letters and marks that the standard drops or forbids, though they are in their normal form.
_invisible = re.compile("[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180d\ufe00-\ufe0f]").search
# RFC 5893, over the bidirectional classes of a label's characters.
_one_direction = re.compile(
    r"L( (L|EN|ES|NSM))*(?<!ES)|(R|AL)(( (R|AL|EN|ES|NSM))*|( (R|AL|AN|ES|NSM))*)(?<!ES)"
).fullmatch


@lru_cache(maxsize=4_096)
def node_js_takes(url: str) -> bool:
    """Whether `new URL()` surely accepts a URL that `gossip_url` or `api_url` accepted.

    Any other URL crashes a legacy node. Those two functions do not check this themselves, since
    earlier releases sign records with such addresses, and must stay members. The result is also
    False for a few hosts that Node.js accepts: those with `%`, and international ones with symbols
    or recent letters.
    """
    found = _authority(urlsplit(url).netloc.lower())
    if found is None:
        return False
    try:
        if found[1]:
            ipaddress.IPv6Address(found[1])
            return True
        labels = found[2].removesuffix(".").split(".")
        return _is_ipv4(labels) if _numeric(labels[-1]) else _is_name(labels)
    except ValueError:
        return False


def _is_ipv4(labels: list[str]) -> bool:
    """Whether these are up to four numbers, of which the last fills the remaining bytes."""
    numbers = []
    for found in map(_number, labels):
        if found is None or found.lastgroup is None:
            return False
        numbers.append(int(found[found.lastgroup] or "0", _BASES[found.lastgroup]))
    *first, last = numbers
    return len(first) < 4 and max(first, default=0) < 256 and last < 1 << 8 * (4 - len(first))


def _is_name(labels: list[str]) -> bool:
    """Whether the international labels among these are valid. Raises `ValueError` for some."""
    texts = [_international(label) if label.startswith("xn--") else label for label in labels]
    classes = [" ".join(map(unicodedata.bidirectional, text)) for text in texts]
    right_to_left = any({"R", "AL", "AN"}.intersection(each.split()) for each in classes)
    return not right_to_left or all(
        _one_direction(each) and "ES NSM" not in each for each in classes
    )


def _international(label: str) -> str:
    """Decode a label that begins with `xn--`. Raises `ValueError` unless it is a plain word."""
    text = label[4:].encode().decode("punycode")
    # Unicode 3.2, since a legacy node may know fewer characters than this Python.
    kinds = [unicodedata.ucd_3_2_0.category(each) for each in text.replace("-", "0")]
    folded = text.replace("ß", "s").replace("ς", "s")
    if (
        text.isascii()
        or text.startswith("xn--")
        or text.encode("punycode").decode() != label[4:]
        or not all(kind[0] in "LM" or kind == "Nd" for kind in kinds)
        or unicodedata.category(text[0])[0] == "M"
        or folded != unicodedata.normalize("NFKC", folded.casefold())
        or folded != folded.lower()
        or _invisible(text)
    ):
        raise ValueError(label)
    return text
