"""Parses a Redis URL, which points to one server (TCP, TLS or Unix socket) or to Sentinels.

    redis://[user][:password]@host[:port][/db]          rediss:// for TLS
    unix:///path/to/socket[?db=…]
    redis+sentinel://[user][:password]@host[:port][,host[:port]…]/service[/db]
                                                        rediss+sentinel:// for TLS

With `rediss+sentinel://`, the connections to the Sentinels and to the server all use TLS.

As in redis-py, special characters are percent-encoded, and options are in the query.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import parse_qsl, unquote

REDIS_PORT: Final = 6379
SENTINEL_PORT: Final = 26_379
PERCENT_ENCODE: Final = "Percent-encode special characters in the password (# is %23, / is %2F)."

_SCHEMES = frozenset({"redis", "rediss", "unix", "redis+sentinel", "rediss+sentinel"})
_HOST_AND_PORT = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+))(?::(\d{1,5}))?", re.ASCII)
_SERVICE = re.compile(r"[\w.-]+", re.ASCII)
_DB = re.compile(r"\d{1,9}", re.ASCII)
_OWN_OPTIONS = frozenset({"db", "username", "password"})
_SENTINEL_OPTIONS = frozenset({"sentinel_username", "sentinel_password"})
_TLS_TEXTS = frozenset(
    {
        *("ssl_ca_certs", "ssl_ca_path", "ssl_ca_data", "ssl_certfile", "ssl_keyfile"),
        *("ssl_password", "ssl_ciphers", "ssl_cert_reqs"),
    }
)
_TLS_OPTIONS = _TLS_TEXTS | {"ssl_check_hostname"}
_REQUIREMENTS = frozenset({"none", "optional", "required"})
_FLAGS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


class UrlFault(ValueError):
    """The Redis URL is invalid. The message names the broken rule, but never quotes the URL."""


@dataclass(frozen=True, kw_only=True, slots=True)
class RedisUrl:
    """The address and credentials of a Redis server."""

    hosts: tuple[tuple[str, int], ...]
    """The host and port of the server, or of each Sentinel. Empty for a Unix socket."""
    path: str | None
    """The path of the Unix socket, or None for TCP."""
    service: str | None
    """The Sentinel service name, or None if the URL doesn't use Sentinel."""
    db: int
    username: str | None
    password: str | None = field(repr=False)
    sentinel_username: str | None
    sentinel_password: str | None = field(repr=False)
    tls: Mapping[str, str | bool] | None = field(repr=False)
    """The `ssl_…` options for redis-py, or None if TLS isn't used."""


def parse_redis_url(text: str) -> RedisUrl:
    """Parse the URL. Raises `UrlFault`.

    Does not open the files that the URL names.
    """
    scheme, separator, rest = text.partition("://")
    if not separator or scheme not in _SCHEMES:
        raise UrlFault("It must start with redis://, rediss://, unix:// or redis+sentinel://.")
    if "#" in rest or not text.isprintable():
        raise UrlFault(PERCENT_ENCODE if "#" in rest else "The URL has unprintable characters.")
    before, _, query = rest.partition("?")
    options = _options(query)
    _refuse_unknown(options, scheme)
    authority, slash, path = before.partition("/")
    userinfo, _, addresses = authority.rpartition("@")
    username, _, password = userinfo.partition(":")
    unix = scheme == "unix"
    service, db = (None, "") if unix else _path(scheme, path)
    if unix and (addresses or not path):
        raise UrlFault("The socket's path must be absolute, as in unix:///run/redis/redis.sock.")
    return RedisUrl(
        hosts=() if unix else _hosts(scheme, addresses),
        path=slash + unquote(path) if unix else None,
        service=service,
        db=_db(options.get("db") or db or "0"),
        username=options.get("username") or unquote(username) or None,
        password=options.get("password") or unquote(password) or None,
        sentinel_username=options.get("sentinel_username"),
        sentinel_password=options.get("sentinel_password"),
        tls=_tls(options) if scheme.startswith("rediss") else None,
    )


def _options(query: str) -> dict[str, str]:
    pairs = parse_qsl(query, keep_blank_values=True)
    options = dict(pairs)
    if query and (len(options) <= query.count("&") or "" in options.values()):
        raise UrlFault("Each option after the ? must appear once and have a value, as in ?db=0.")
    return options


def _refuse_unknown(options: Mapping[str, str], scheme: str) -> None:
    known = _OWN_OPTIONS
    if scheme.endswith("+sentinel"):
        known |= _SENTINEL_OPTIONS
    if scheme.startswith("rediss"):
        known |= _TLS_OPTIONS
    if not known.issuperset(options):
        raise UrlFault(f"Unknown option ({scheme}:// URLs accept {', '.join(sorted(known))}).")


def _path(scheme: str, path: str) -> tuple[str | None, str]:
    """Split the URL's path into the Sentinel service name (or None) and the database number."""
    if not scheme.endswith("+sentinel"):
        return None, path
    service, _, db = path.partition("/")
    if not _SERVICE.fullmatch(service):
        raise UrlFault("The URL needs a valid service name, as in redis+sentinel://host/mymaster.")
    return service, db


def _hosts(scheme: str, addresses: str) -> tuple[tuple[str, int], ...]:
    if not scheme.endswith("+sentinel"):
        return (_host(addresses, REDIS_PORT),)
    return tuple(_host(address, SENTINEL_PORT) for address in addresses.split(","))


def _host(address: str, default_port: int) -> tuple[str, int]:
    match = _HOST_AND_PORT.fullmatch(address)
    port = int(match[3] or default_port) if match else 0
    if not match or not 1 <= port <= 65_535:
        raise UrlFault("Use a valid host and a port from 1 to 65535, as in localhost:6379.")
    return match[1] or match[2], port


def _db(text: str) -> int:
    if not _DB.fullmatch(text):
        raise UrlFault("The database must be a number, as in redis://localhost:6379/0.")
    return int(text)


def _tls(options: Mapping[str, str]) -> dict[str, str | bool]:
    tls: dict[str, str | bool] = {name: options[name] for name in _TLS_TEXTS & options.keys()}
    if tls.get("ssl_cert_reqs", "required") not in _REQUIREMENTS:
        raise UrlFault("The option ssl_cert_reqs must be required, optional or none.")
    if (flag := options.get("ssl_check_hostname")) is not None:
        if flag.lower() not in _FLAGS:
            raise UrlFault("The option ssl_check_hostname must be true or false.")
        tls["ssl_check_hostname"] = _FLAGS[flag.lower()]
    return tls
