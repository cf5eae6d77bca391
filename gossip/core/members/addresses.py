"""Validates the URLs and IP addresses that a node dials or passes on, whatever their source."""

import ipaddress
import re
import unicodedata
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import SplitResult, urlsplit

from gossip.core.limits import Limits

_DEFAULT_PORTS = {"http": 80, "ws": 80, "https": 443, "wss": 443}

# The addresses of cloud metadata services that aren't in the link-local range. In order, they
# belong to AWS (and other providers that use its IPv6 address), Alibaba and Oracle.
_METADATA = frozenset(
    ipaddress.ip_address(address) for address in ("fd00:ec2::254", "100.100.100.200", "192.0.0.192")
)
# The well-known NAT64 prefix of RFC 6052. The last 32 bits of an address are an IPv4 address.
_NAT64 = ipaddress.IPv6Network("64:ff9b::/96")


# Matches whitespace, characters that aren't allowed in URLs, and characters that URL parsers
# disagree about. It also matches `@`, which could mean that the URL contains credentials.
_unsafe = re.compile(r'[\x00-\x20"\\<>^`{|}@\x7f]').search
_final_dot = re.compile(r"\.(?=(:\d*)?$)")


def gossip_url(text: object, limits: Limits) -> str | None:
    """Return the URL unchanged if it is a valid gossip endpoint, or None otherwise.

    The URL must have the scheme `ws` or `wss`, a host, and a path that ends in `/ws`. It must not
    contain credentials, a query, a fragment, or characters that URL parsers disagree about.
    """
    parts = _split(text, limits)
    if parts is None or parts.scheme not in ("ws", "wss") or not parts.path.endswith("/ws"):
        return None
    return str(text)


def api_url(text: object, limits: Limits) -> str | None:
    """Return the URL unchanged if it is a valid HTTP(S) base URL, or None otherwise."""
    parts = _split(text, limits)
    return None if parts is None or parts.scheme not in ("http", "https") else str(text)


def http_url(url: str) -> str:
    """Convert a node's WebSocket URL to its HTTP base URL, which has the same host and port."""
    parts = urlsplit(url)
    scheme = "https" if parts.scheme == "wss" else "http"
    return f"{scheme}://{parts.netloc}{parts.path.removesuffix('/ws')}"


class Place(NamedTuple):
    """A URL that is normalized for comparison, with a lowercase host and an explicit port."""

    scheme: str
    host: str
    """The host in lowercase, without a trailing dot."""
    port: int
    path: str


def place(url: str) -> Place:
    """Normalize a URL that `gossip_url` or `api_url` has accepted."""
    parts = urlsplit(url)
    host = (parts.hostname or "").removesuffix(".")
    return Place(parts.scheme, host, parts.port or _DEFAULT_PORTS[parts.scheme], parts.path)


def normalize_node_url(url: str, host: str = "") -> Place:
    """Normalize a URL like `place`, and also treat `127.0.0.1` and `::1` as `localhost`.

    If `host` is given, it replaces the URL's own host.
    """
    found = place(url)
    host = host or found.host
    return found._replace(host="localhost" if host in ("127.0.0.1", "::1") else host)


def without_final_dot(url: str) -> str:
    """Remove the trailing dot from the URL's host name.

    Certificates never include that dot, and few servers expect it.
    """
    netloc = urlsplit(url).netloc
    return url.replace(netloc, _final_dot.sub("", netloc), 1)


def embedded_ipv4(
    address: ipaddress.IPv4Address | ipaddress.IPv6Address,
) -> ipaddress.IPv4Address | None:
    """Return the IPv4 address inside an IPv4-mapped, 6to4 or NAT64 address, or None otherwise.

    A network can choose its own NAT64 prefix, but only the well-known one is recognized.
    """
    if isinstance(address, ipaddress.IPv4Address):
        return None
    if address in _NAT64:
        return ipaddress.IPv4Address(address.packed[-4:])
    return address.ipv4_mapped or address.sixtofour


def forbidden(address: str, *, loopback_allowed: bool) -> str | None:
    """Return why the built-in rules forbid connecting to this IP address, or None if they don't.

    An IPv4-mapped, 6to4 or NAT64 address is checked as the IPv4 address that it contains.
    """
    ip = ipaddress.ip_address(address.partition("%")[0])
    ip = embedded_ipv4(ip) or ip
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
    """Return a URL's `host:port`, or only its host if the URL has no port.

    This has its own cache, because the cache in `urlsplit` is too small for a large cluster.
    """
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


# The rest of this module checks whether Node.js would accept a URL. Node.js follows the WHATWG URL
# standard, which is stricter than `urlsplit`.

_authority = re.compile(r"(?:\[([0-9a-f:.]+)\]|([^\[\]%:]+))(?::[0-9]*)?").fullmatch
_numeric = re.compile(r"[0-9]+|0x[0-9a-f]*").fullmatch
_number = re.compile(r"0x(?P<x>[0-9a-f]*)|0(?P<o>[0-7]*)|(?P<d>[1-9][0-9]*)").fullmatch
_BASES = {"x": 16, "o": 8, "d": 10}
# Invisible characters that the URL standard removes or forbids, although Unicode normalization
# leaves them unchanged.
_invisible = re.compile("[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180d\ufe00-\ufe0f]").search
# The rule for right-to-left labels from RFC 5893. It is matched against the bidirectional classes
# of a label's characters, joined by spaces.
_one_direction = re.compile(
    r"L( (L|EN|ES|NSM))*(?<!ES)|(R|AL)(( (R|AL|EN|ES|NSM))*|( (R|AL|AN|ES|NSM))*)(?<!ES)"
).fullmatch


@lru_cache(maxsize=4_096)
def node_js_takes(url: str) -> bool:
    """Return True if `new URL()` in Node.js is certain to accept this URL.

    A URL that Node.js rejects crashes a legacy node. Call this only with a URL that has passed
    `gossip_url` or `api_url`. Those functions don't include this check, because a native
    member must be accepted even if Node.js would reject the URL in its signed record.

    The check is conservative. It also returns False for a few hosts that Node.js accepts, such as
    hosts that contain `%`, and international names with symbols or recently added letters.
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
    """Whether these labels form an IPv4 address, including short forms such as `127.1`."""
    numbers = []
    for found in map(_number, labels):
        if found is None or found.lastgroup is None:
            return False
        numbers.append(int(found[found.lastgroup] or "0", _BASES[found.lastgroup]))
    *first, last = numbers
    return len(first) < 4 and max(first, default=0) < 256 and last < 1 << 8 * (4 - len(first))


def _is_name(labels: list[str]) -> bool:
    """Whether a host name's labels follow the rules for right-to-left text, if it has any.

    Raises `ValueError` for an invalid `xn--` label.
    """
    texts = [_decode_punycode(label) if label.startswith("xn--") else label for label in labels]
    classes = [" ".join(map(unicodedata.bidirectional, text)) for text in texts]
    right_to_left = any({"R", "AL", "AN"}.intersection(each.split()) for each in classes)
    return not right_to_left or all(
        _one_direction(each) and "ES NSM" not in each for each in classes
    )


def _decode_punycode(label: str) -> str:
    """Decode a Punycode (`xn--`) label.

    Raises `ValueError` unless the result consists of normalized letters, marks, digits and hyphens.
    """
    text = label[4:].encode().decode("punycode")
    # Use Unicode 3.2, because a legacy node may know fewer characters than this Python version.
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
