"""Reads environment variables into `NodeSettings`, validates them and warns about mistakes."""

import codecs
import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from gossip.conf.fields import Variable, text_of, variable_error
from gossip.conf.parsers import AUTO, EVERY_ADDRESS
from gossip.conf.settings import DEFAULT_PORT, NodeSettings
from gossip.conf.variables import FIELDS, NAMES, OLD_BOOTSTRAP_PEERS, advice_for_unknown
from gossip.core.config import SHORTEST_IDLE_TIMEOUT
from gossip.core.errors import ConfigurationError
from gossip.core.members.admission_rules import Admission
from gossip.core.wire.addresses import names_loopback, place
from gossip.utils.loopback import is_loopback

BORROWED_DIR: Final = "_GOSSIP_DATA_DIR_OF_{port}"
"""The name of an internal environment variable that replaces the default `data/<PORT>` directory.

`data_dir.share_in` sets the variable before the settings are loaded, so that a server can share the
directory of the other `manage.py` commands.
"""
_SHORT_TOKEN: Final = 16
_PLACEHOLDERS: Final = frozenset({"change-me-to-something-long", "replace-this-by-a-long-token"})
"""Example tokens from the documentation of earlier releases, which anyone could guess."""
_HEARTBEATS: Final = 3
"""The suspicion timeout divided by the heartbeat interval, when one is derived from the other."""
_SHORTEST_TIMEOUT: Final = SHORTEST_IDLE_TIMEOUT * 1000
"""The shortest suspicion timeout that causes no warning, in milliseconds."""
_PLAUSIBLE_TIMES: Final = {
    **dict.fromkeys(("interval", "heartbeat_interval", "probe_interval", "drain_time"), 100),
    "cleanup_timeout": 1_000,
}
"""The number of milliseconds below which each setting was probably meant as seconds.

The suspicion timeout has its own warning, and the other time settings reject such small numbers.
"""
_OUR_PREFIXES: Final = ("GOSSIP_", "P2P_")
_CLIENT_VARIABLES: Final = frozenset({"GOSSIP_TOKEN", "GOSSIP_URL"})
"""Variables of `gossipnode.client`, which may be set in the shell that starts a node."""
_SERVICE_LINK: Final = re.compile(
    r"(\w+?)_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)"
)
"""Matches the variables that Kubernetes sets for each Service, such as one named `gossip`."""
_ASSIGNMENT: Final = re.compile(
    r"^[ \t]*(?:export[ \t]+)?(GOSSIP_\w{1,60}|PORT)[ \t]*=[ \t]*([^\s#]+)", re.MULTILINE
)
"""Matches a line of `.env` that gives `PORT` or a `GOSSIP_` variable a value."""
_DOTENV_BYTES: Final = 1_048_576


def load(environ: Mapping[str, str], cwd: Path) -> NodeSettings:
    """Read and validate every variable, without accessing the disk or the network.

    Raises `ConfigurationError` with a one-line message that includes the variable's name, its value
    (unless that is secret) and what is wrong with it.
    """
    environ = _without_service_links(environ)
    port = FIELDS["port"].read(environ)
    implied = {
        name: text for name, text in _implied(environ, port).items() if not text_of(environ, name)
    }
    texts = {**environ, **implied}
    values = {field: _absolute(each.read(texts, port), cwd) for field, each in FIELDS.items()}
    if not text_of(environ, "GOSSIP_BOOTSTRAP_PEERS"):
        values["bootstrap_peers"] = OLD_BOOTSTRAP_PEERS.read(environ)
    given = {field for field, each in FIELDS.items() if each.is_set(environ)}
    node = NodeSettings(
        **values,
        host_given="host" in given,
        data_dir_given="data_dir" in given,
        max_ttl_given="max_ttl" in given,
        heartbeat_interval_given="heartbeat_interval" in given,
        suspicion_timeout_given="suspicion_timeout" in given,
        environ_at_load={name: text_of(os.environ, name) for name in NAMES if name in os.environ},
    )
    _check_timeouts(node, given)
    node = _with_room_for_heartbeats(node)
    _check_dependencies(node)
    others = _other_peers(node)
    return replace(
        node,
        bootstrap_peers=others,
        lists_only_itself=bool(node.bootstrap_peers) and not others,
        warnings=tuple(likely_mistakes(environ, node)),
    )


def load_given(given: Mapping[str, object], environ: Mapping[str, str], cwd: Path) -> NodeSettings:
    """Like `load`, but variables in `given` are Python values and override `environ`."""
    for name in given:
        if name not in NAMES:
            raise ConfigurationError(
                f"{name!r} isn't a gossipnode setting. {advice_for_unknown(name)}"
            )
    texts = {name: _as_text(value) for name, value in given.items()}
    node = load({**environ, **texts}, cwd)
    overridden = _overridden(texts, _without_service_links(environ), node.port)
    return replace(node, warnings=(*node.warnings, *overridden))


def _overridden(given: Mapping[str, str], environ: Mapping[str, str], port: int) -> Iterator[str]:
    """Yield a warning for each gossip variable in `environ` that `given` sets to another value."""
    for variable in FIELDS.values():
        name = variable.name
        # Warn only about `GOSSIP_` and `P2P_` variables. The project may use other names, such as
        # `PORT`, for its own purposes.
        if name.startswith(_OUR_PREFIXES) and name in given and text_of(environ, name):
            with suppress(ConfigurationError):
                if _meaning(variable, environ, port) == _meaning(variable, given, port):
                    continue
            yield (
                f"The environment variable {name} is ignored, because the GOSSIP dictionary also"
                " sets it. Remove it from one of the two places."
            )


def _meaning(variable: Variable[Any], texts: Mapping[str, str], port: int) -> object:
    """Return the variable's parsed value, or `AUTO` if it is left at its default of `auto`.

    This keeps `auto` from comparing equal to an explicitly configured number.
    """
    if variable.default == AUTO and not variable.is_set(texts):
        return AUTO
    return variable.read(texts, port)


def unread(given: Mapping[str, object], node: NodeSettings) -> Iterator[str]:
    """Yield the name of each variable in `given` that was set but had no effect on the node.

    This finds variables that were set after `load` ran, or in a place that `load` doesn't read.
    """
    texts = {name: _as_text(given[name]) for name in NAMES if name in given}
    for field, variable in (*FIELDS.items(), ("bootstrap_peers", OLD_BOOTSTRAP_PEERS)):
        if text_of(texts, variable.name) in {"", node.environ_at_load.get(variable.name)}:
            continue
        # Don't report the variable if the node's setting already has this value. The project may
        # have applied it with `load_given` or `dataclasses.replace`.
        with suppress(ConfigurationError):
            value = _absolute(variable.read(texts, node.port), Path.cwd())
            wanted = replace(node, **{field: value})
            if node in (wanted, replace(wanted, bootstrap_peers=_other_peers(wanted))):
                continue
        yield variable.name


def _without_service_links(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without the variables that Kubernetes adds for each Service.

    Their names can clash with ours. For example, a Service called `gossip-worker` results in
    `GOSSIP_WORKER_PORT=tcp://…`.
    """

    def is_link(name: str, text: str) -> bool:
        found = _SERVICE_LINK.match(f"{name}={text}")
        return found is not None and f"{found[1]}_SERVICE_HOST" in environ

    return {name: text for name, text in environ.items() if not is_link(name, text)}


def _implied(environ: Mapping[str, str], port: int) -> dict[str, str]:
    """Return defaults implied by a shared data directory, a TLS certificate or admission files."""
    implied = {"GOSSIP_DATA_DIR": text_of(environ, BORROWED_DIR.format(port=port))}
    if text_of(environ, "GOSSIP_TLS_CERT_FILE"):
        implied["PUBLIC_URL"] = f"https://localhost:{port}"
        implied["GOSSIP_PUBLIC_URL"] = f"wss://localhost:{port}/ws"
    if text_of(environ, "GOSSIP_CLUSTER_KEYS_FILE") or text_of(environ, "GOSSIP_MEMBERS_FILE"):
        implied["GOSSIP_ADMISSION"] = Admission.REQUIRE
    return implied


def _absolute(value: Any, cwd: Path) -> Any:
    return cwd / value if isinstance(value, Path) else value


def _as_text(value: object) -> str:
    """Return a Python value as one would write it in the environment."""
    match value:
        case None:
            return ""
        case bool():
            return str(value).lower()
        case list() | tuple() | set() | frozenset():
            return ",".join(map(str, value))
        case Mapping():
            return json.dumps({str(name): each for name, each in value.items()}, default=str)
        case _:
            return str(value)


def _other_peers(node: NodeSettings) -> tuple[str, ...]:
    """Return the bootstrap peers without this node, so that all nodes can share one list."""
    own = node.gossip_public_url
    return tuple(url for url in node.bootstrap_peers if own is None or place(url) != place(own))


def _check_timeouts(node: NodeSettings, given: set[str]) -> None:
    """Raise `ConfigurationError` if two timing variables are both set and contradict each other.

    The heartbeat interval must be less than the suspicion timeout, and the cleanup timeout must be
    at least as long as the suspicion timeout.
    """
    if "suspicion_timeout" not in given:
        return
    suspicion = f"GOSSIP_SUSPICION_TIMEOUT ({node.suspicion_timeout})"
    if "heartbeat_interval" in given and node.heartbeat_interval >= node.suspicion_timeout:
        why = (
            f"must be less than {suspicion}, or connections would time out between heartbeats."
            " Lower the interval."
        )
        raise variable_error("GOSSIP_HEARTBEAT_INTERVAL", str(node.heartbeat_interval), why)
    if "cleanup_timeout" in given and node.cleanup_timeout < node.suspicion_timeout:
        why = f"must be at least as long as {suspicion}. Raise the cleanup timeout."
        raise variable_error("GOSSIP_CLEANUP_TIMEOUT", str(node.cleanup_timeout), why)


def _with_room_for_heartbeats(node: NodeSettings) -> NodeSettings:
    """Keep the suspicion timeout above the heartbeat interval by adjusting whichever is unset.

    Otherwise, connections would be closed between two heartbeats. The cleanup timeout is never
    adjusted, because it must be the same on all nodes.

    If only `GOSSIP_HEARTBEAT_INTERVAL` is set, to 30000 or more, the node closes a silent
    connection after three heartbeat intervals, instead of after 30 seconds. If only
    `GOSSIP_SUSPICION_TIMEOUT` is set, to 10000 or less, the node shortens the heartbeat interval to
    a third of that timeout.
    """
    if node.heartbeat_interval < node.suspicion_timeout:
        return node
    if node.heartbeat_interval_given:
        return replace(node, suspicion_timeout=_HEARTBEATS * node.heartbeat_interval)
    return replace(node, heartbeat_interval=node.suspicion_timeout // _HEARTBEATS)


def _check_dependencies(node: NodeSettings) -> None:
    """Raise `ConfigurationError` if a variable conflicts with another, or needs an unset one."""
    if node.admission is Admission.REQUIRE and not (node.cluster_keys_file or node.members_file):
        why = (
            "would reject every peer, because the node has no way to authenticate them. Set"
            " GOSSIP_CLUSTER_KEYS_FILE or GOSSIP_MEMBERS_FILE too. See"
            " docs/operating/cluster-keys.md."
        )
        raise variable_error("GOSSIP_ADMISSION", "require", why)
    if node.reads_need_token and not node.has_tokens:
        why = (
            "would reject every HTTP read, because the node has no tokens. Set GOSSIP_API_TOKENS,"
            " GOSSIP_READ_TOKENS or GOSSIP_TOKENS_FILE too."
        )
        raise variable_error("GOSSIP_READ_ACCESS", "token", why)
    if node.read_tokens & node.api_tokens:
        why = (
            "shares a token with GOSSIP_API_TOKENS, so that token wouldn't be read-only. Remove"
            " the token from one of the two variables."
        )
        raise variable_error("GOSSIP_READ_TOKENS", None, why)
    if node.tls_key_file and not node.tls_cert_file:
        why = (
            "is set, but GOSSIP_TLS_CERT_FILE isn't. Set GOSSIP_TLS_CERT_FILE to the path of the"
            " certificate that belongs to this key."
        )
        raise variable_error("GOSSIP_TLS_KEY_FILE", None, why)
    if node.superuser_username and not node.superuser_password:
        why = (
            "is set, but DJANGO_SUPERUSER_PASSWORD isn't. Set both to create an admin user, or"
            " unset the username."
        )
        raise variable_error("DJANGO_SUPERUSER_USERNAME", node.superuser_username, why)


def likely_mistakes(environ: Mapping[str, str], node: NodeSettings) -> Iterator[str]:
    """Yield a one-line warning for each setting that is accepted, but looks like a mistake."""
    yield from _deprecated_names(environ)
    yield from _unknown_names(environ)
    yield from _wildcard_url_warnings(node)
    yield from _url_warnings(environ, node)
    yield from _exposure_warnings(node)
    yield from _token_warnings(node)
    yield from _time_warnings(environ, node)


def _time_warnings(environ: Mapping[str, str], node: NodeSettings) -> Iterator[str]:
    for field, shortest in _PLAUSIBLE_TIMES.items():
        if FIELDS[field].is_set(environ) and 0 < (time := getattr(node, field)) < shortest:
            yield (
                f"{FIELDS[field].name}={time} is in milliseconds, so it means {time / 1000:g}"
                f" seconds. If you meant {time} seconds, set it to {time * 1000}."
            )
    if (timeout := node.suspicion_timeout) < _SHORTEST_TIMEOUT:
        yield (
            f"GOSSIP_SUSPICION_TIMEOUT={timeout} is in milliseconds, and the node always waits at"
            f" least {SHORTEST_IDLE_TIMEOUT:g} seconds before it closes a silent connection."
            f" If you meant {timeout} seconds, set it to {timeout * 1000}."
        )


def host_warning(node: NodeSettings, address: str) -> str | None:
    """Return a warning if peers or clients can't use `address`, the IP address of `HOST`."""
    peers = {place(url).host for url in node.bootstrap_peers if not names_loopback(url)}
    if is_loopback(address) and not is_loopback(node.host) and peers - {node.host.lower()}:
        return (
            f"HOST={node.host} resolves to the loopback address {address}, so peers on other"
            " machines can't connect to it. Set HOST=0.0.0.0, or correct the name in /etc/hosts."
        )
    if node.local_http and not is_loopback(address) and address not in EVERY_ADDRESS:
        return (
            "With GOSSIP_HTTP_ACCESS=local, clients must connect to localhost, but the node listens"
            f" only on HOST={node.host}. Set HOST=0.0.0.0 (or :: for IPv6)."
        )
    return None


def fixed_limits(node: NodeSettings) -> Iterator[str]:
    """Yield startup notes if `GOSSIP_SUSPICION_TIMEOUT` or `GOSSIP_MAX_TTL` is set to a number.

    Each note compares the configured number with the default, `auto`. A timeout that is too short
    gets no note, because `likely_mistakes` already warns about it.
    """
    if node.suspicion_timeout_given and node.suspicion_timeout >= _SHORTEST_TIMEOUT:
        yield (
            f"GOSSIP_SUSPICION_TIMEOUT is {node.suspicion_timeout}, so detecting a failed member"
            f" takes at least {node.suspicion_timeout / 1000:g} seconds. Unset it to detect"
            f" failures in about {2 * node.probe_interval / 1000:g} seconds."
        )
    if node.max_ttl_given:
        yield (
            f"GOSSIP_MAX_TTL is {node.max_ttl}, so writes and messages travel at most that many"
            " hops. Unset it to let the limit grow with the cluster."
        )


def dotenv_assignments(cwd: Path) -> dict[str, str]:
    """Return `PORT` and the `GOSSIP_` variables in `.env`, with the first word of each value.

    This is only accurate enough for warnings. The node never takes its settings from that file.
    """
    text = ""
    # Read only a regular file. `.env` may also be a virtual environment's directory, or a named
    # pipe, which would block.
    with suppress(OSError):
        if (file := cwd / ".env").is_file():
            with file.open("rb") as opened:
                data = opened.read(_DOTENV_BYTES)
            is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
            # A UTF-16 file may have no byte-order mark. Removing the zero bytes makes its ASCII
            # variable names readable anyway.
            text = data.decode("utf-16" if is_wide else "utf-8-sig", "replace").replace("\0", "")
    return dict(_ASSIGNMENT.findall(text))


def unread_dotenv(environ: Mapping[str, str], cwd: Path) -> str | None:
    """Return a warning if `.env` sets `GOSSIP_` variables for the node that `environ` lacks."""
    # Don't warn about `PORT`, which may be meant for another program.
    names = sorted(dotenv_assignments(cwd).keys() - environ.keys() - _CLIENT_VARIABLES - {"PORT"})
    if not names:
        return None
    listed = ", ".join(names[:4]) + (f" and {len(names) - 4} more" if names[4:] else "")
    return (
        f"The node doesn't read .env, so it ignores {listed} in that file. Run `set -a; . ./.env;"
        " set +a` to load the file into your shell, and then start the node again."
    )


def _deprecated_names(environ: Mapping[str, str]) -> Iterator[str]:
    if text_of(environ, "P2P_BOOTSTRAP_PEERS"):
        if text_of(environ, "GOSSIP_BOOTSTRAP_PEERS"):
            yield (
                "P2P_BOOTSTRAP_PEERS is ignored, because GOSSIP_BOOTSTRAP_PEERS is set. Remove"
                " P2P_BOOTSTRAP_PEERS."
            )
        else:
            yield "P2P_BOOTSTRAP_PEERS is deprecated. Rename it to GOSSIP_BOOTSTRAP_PEERS."
    if text_of(environ, "P2P_PORT"):
        yield (
            "P2P_PORT has no effect, because the node uses PORT for both HTTP clients and peers."
            " Remove P2P_PORT."
        )


def _unknown_names(environ: Mapping[str, str]) -> Iterator[str]:
    known = NAMES | _CLIENT_VARIABLES
    for name, value in sorted(environ.items()):
        if value.strip() and name.startswith(_OUR_PREFIXES) and name not in known:
            yield (
                f"{name} is not a variable of this node, so the node ignores it."
                f" {advice_for_unknown(name)}"
            )


def _wildcard_url_warnings(node: NodeSettings) -> Iterator[str]:
    for name, url, who in (
        ("GOSSIP_PUBLIC_URL", node.gossip_public_url, "Peers"),
        ("PUBLIC_URL", node.public_url, "Clients on other machines"),
    ):
        if url and (host := place(url).host) in EVERY_ADDRESS:
            example = url.replace(urlsplit(url).netloc, f"node1.example:{node.port}", 1)
            yield (
                f"{who} can't connect to {name}={url}, because {host} is only an address to listen"
                f" on. Set {name} to an address that they can reach, such as {example}."
            )


def _url_warnings(environ: Mapping[str, str], node: NodeSettings) -> Iterator[str]:
    borrows_directory = node.data_dir.name == str(DEFAULT_PORT) and node.port != DEFAULT_PORT
    if node.redis_url and borrows_directory and not text_of(environ, "GOSSIP_PUBLIC_URL"):
        # This server shares its data directory with a worker that uses the default port, so the two
        # may give peers different URLs for the same node. Warn only if Redis is used. Otherwise,
        # `gossip.host.same_node` compares the actual URLs of the two processes.
        yield (
            f"This process listens on port {node.port}, but by default a worker tells peers to"
            f" connect to port {DEFAULT_PORT}. Set PUBLIC_URL and GOSSIP_PUBLIC_URL to the same"
            " values in all of the node's processes."
        )
    if node.tls_cert_file and (node.gossip_public_url or "").startswith("ws://"):
        yield (
            f"Peers can't connect to GOSSIP_PUBLIC_URL={node.gossip_public_url}, because"
            " GOSSIP_TLS_CERT_FILE is set and the port accepts only TLS. Change the URL to start"
            " with wss://."
        )
    if is_loopback(node.host):
        return
    urls = {"GOSSIP_PUBLIC_URL": node.gossip_public_url}
    if not node.local_http:
        urls["PUBLIC_URL"] = node.public_url
    for name, url in urls.items():
        if url and names_loopback(url):
            says = "points to" if text_of(environ, name) else "isn't set and defaults to"
            example = url.replace(urlsplit(url).netloc, f"node1.example:{node.port}", 1)
            yield (
                f"{name} {says} localhost, although HOST accepts connections from other machines."
                f" Set {name} to an address that those machines can reach, such as {example}."
            )


def _exposure_warnings(node: NodeSettings) -> Iterator[str]:
    if node.local_http and not (node.has_tokens or names_loopback(node.public_url)):
        yield (
            "GOSSIP_HTTP_ACCESS=local is set without tokens, so anyone could read and write"
            " through a proxy on this machine that serves PUBLIC_URL. Make sure that the proxy"
            " adds the X-Forwarded-For header, which lets the node reject those requests."
        )
    if node.bound_to_loopback or node.local_http:
        return
    if not node.has_tokens:
        yield (
            "HTTP writes are rejected, because the node may be reachable from other machines and"
            " has no tokens. Generate a token with `openssl rand -hex 24`, and set"
            " GOSSIP_API_TOKENS to it."
        )
    if node.cluster_keys_file and not node.reads_need_token:
        yield (
            "Cluster keys protect only the connections between nodes, so other machines can still"
            " read all data over HTTP. To prevent that, set GOSSIP_HTTP_ACCESS=local or"
            " GOSSIP_READ_ACCESS=token."
        )


def _token_warnings(node: NodeSettings) -> Iterator[str]:
    lists = {"GOSSIP_API_TOKENS": node.api_tokens, "GOSSIP_READ_TOKENS": node.read_tokens}
    for name, tokens in lists.items():
        if any(len(token) < _SHORT_TOKEN for token in tokens):
            yield (
                f"{name} has a token shorter than {_SHORT_TOKEN} characters, which is easy to"
                " guess. Replace it with the output of `openssl rand -hex 24`."
            )
        if tokens & _PLACEHOLDERS:
            yield (
                f"{name} contains a publicly known example token. Replace it with the output of"
                " `openssl rand -hex 24`."
            )
    if node.read_tokens and not node.reads_need_token:
        yield (
            "GOSSIP_READ_TOKENS doesn't restrict reads by itself, so clients can still read"
            " without a token. To require a token for reads, set GOSSIP_READ_ACCESS=token."
        )
    if node.read_tokens and not (node.api_tokens or node.tokens_file):
        yield (
            "HTTP writes are rejected, because the node has only read-only tokens"
            " (GOSSIP_READ_TOKENS). To allow writes, set GOSSIP_API_TOKENS too."
        )
    if node.tokens_file and not node.reads_need_token:
        yield (
            "GOSSIP_TOKENS_FILE doesn't restrict reads by itself, so clients can still read"
            " without a token. To require a token for reads, set GOSSIP_READ_ACCESS=token."
        )
