"""Lists a node's variables, formats them for `--help` and compares them between processes."""

import difflib
import re
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from gossip.conf.fields import Variable, variables_of
from gossip.conf.parsers import AUTO
from gossip.conf.settings import NodeSettings
from gossip.core.members.addresses import place

type Digests = dict[str, set[bytes]]
"""Maps each variable's name to hashes of its value, for comparing settings between processes.

A value has several hashes if it has equivalent forms, such as a peer list with and without the
node's own URL. Two processes agree on a variable if they have at least one hash in common.
"""

FIELDS: Final = variables_of(NodeSettings)
"""Maps each field of `NodeSettings` that is read from the environment to its `Variable`."""
VARIABLES: Final = tuple(FIELDS.values())
NAMES: Final = frozenset(variable.name for variable in VARIABLES)
OUR_PREFIXES: Final = ("GOSSIP_", "P2P_")
"""An unknown variable with one of these prefixes causes a warning. Legacy nodes use `P2P_`."""
CLIENT_VARIABLES: Final = frozenset({"GOSSIP_TOKEN", "GOSSIP_URL"})
"""Variables of `gossipnode.client`, which may be set in the shell that starts a node."""
STANDALONE_ONLY: Final = frozenset(each.name for each in VARIABLES if each.standalone_only)
_STEMS: Final = {variable.name.removeprefix("GOSSIP_"): variable.name for variable in VARIABLES}
"""Maps each name without `GOSSIP_` to the full name. That prefix makes all names look similar."""
_GUESSES: Final = {
    r"(CLUSTER_|SHARED_)?(KEYS?|SECRET|PASSWORD)(_FILE)?|CLUSTER_TOKEN": (
        "To let only your own nodes join, create a cluster key with `gossipnode key`, save it in a"
        " file, and set GOSSIP_CLUSTER_KEYS_FILE to that file's path on every node."
    ),
    r"SECRET_KEY": (
        "For a cluster key from `gossipnode key`, set GOSSIP_CLUSTER_KEYS_FILE to the path of a"
        " file that contains it. For Django's secret key, set DJANGO_SECRET_KEY."
    ),
    r"(CLUSTER_|SEED_|BOOTSTRAP_)?(PEERS?|NODES|SEEDS?|JOIN)(_URLS?)?|(CLUSTER|BOOTSTRAP)_URLS?": (
        "Did you mean GOSSIP_BOOTSTRAP_PEERS?"
    ),
    r"(HTTP|WS|WEB|SERVER|LISTEN|BIND)_PORT": "Did you mean PORT?",
    r"(HTTP|SERVER|LISTEN|BIND)_(HOST|ADDRESS)|BIND|LISTEN": "Did you mean HOST?",
    r"(API|AUTH|ADMIN|WRITE)_(KEYS?|TOKENS?)|TOKENS": "Did you mean GOSSIP_API_TOKENS?",
    r"REDIS(_(HOST|PORT|PASSWORD|DB))?": "Did you mean GOSSIP_REDIS_URL?",
    r"DATA(_PATH)?|DIR": "Did you mean GOSSIP_DATA_DIR?",
    r"(TLS|SSL)_CA(_FILE)?": "Did you mean GOSSIP_CA_FILE?",
    r"TLS_KEY": "Did you mean GOSSIP_TLS_KEY_FILE?",
    r"MEMBERS": "Did you mean GOSSIP_MEMBERS_FILE?",
    r"PUBLIC_(HOST|IP|ADDRESS|PORT)|WS_URL": "Did you mean GOSSIP_PUBLIC_URL?",
    r"ALLOWED_ORIGINS": "Did you mean GOSSIP_CORS_ORIGINS?",
    r"(CLUSTER_)?NAME": (
        "To name the cluster, set GOSSIP_CLUSTER. To name this node, set GOSSIP_NODE_NAME."
    ),
}
"""Advice for names that users are likely to guess, where spelling doesn't lead to the right one.

Each regular expression must match the whole name, without `GOSSIP_`.
"""


def describe_variables() -> str:
    """Return all variables as text for a terminal."""
    return "\n".join(_describe(variable) for variable in VARIABLES)


def advice_for_unknown(name: str) -> str:
    """Suggest the variable that the user probably meant, or say where to find the names."""
    stem = name.removeprefix("GOSSIP_")
    for pattern, advice in _GUESSES.items():
        if re.fullmatch(pattern, stem):
            return advice
    if nearest := difflib.get_close_matches(stem, _STEMS, n=1, cutoff=0.75):
        # Both `PUBLIC_URL` and `GOSSIP_PUBLIC_URL` exist, so follow the user's choice of prefix.
        is_bare = stem == name and nearest[0] in NAMES
        return f"Did you mean {nearest[0] if is_bare else _STEMS[nearest[0]]}?"
    return "Check its spelling in docs/reference/settings.md, or remove it."


def engine_digests(node: NodeSettings) -> Digests:
    """Return hashes of the settings that all processes of a node should agree on.

    These are the variables declared with `engine=True` or `core=True`. This function does blocking
    I/O, because it also hashes the files that the settings point to.
    """
    digests = {}
    for field, variable in FIELDS.items():
        if variable.engine or variable.core:
            digests[variable.name] = set(map(_digest, _forms(node, field)))
            # If the setting is a path, hash the file's content too. Skip the client certificate,
            # because it may differ between machines. Also skip missing files, because a web process
            # doesn't need them.
            if isinstance(file := getattr(node, field), Path) and field != "client_cert_file":
                with suppress(OSError):
                    if file.is_file():
                        digests[f"{variable.name} content"] = {_digest(file.read_bytes().split())}
    return digests


def differing(ours: Digests, theirs: Digests) -> list[str]:
    """Return the names of the variables whose values differ between two processes.

    Variables that only one process knows are ignored, because a web process may lack a file.
    """
    names = (name for name in ours.keys() & theirs if ours[name].isdisjoint(theirs[name]))
    return sorted({name.removesuffix(" content") for name in names})


def _digest(form: object) -> bytes:
    return sha256(ascii(form).encode()).digest()


def _forms(node: NodeSettings, field: str) -> Iterator[object]:
    match value := getattr(node, field):
        case tuple() if field == "bootstrap_peers":
            # Yield the peer list both without and with this process's own URL. Each process removes
            # its own URL when it loads the settings, so processes on different ports can end up
            # with different lists even though they were given the same one.
            for urls in value, (*value, node.gossip_public_url):
                yield sorted({str(place(url)) for url in urls if url})
        case Path():
            # Paths may differ between machines, so record only that the variable is set.
            # `engine_digests` hashes the file's content separately.
            yield True
        case tuple():
            yield sorted(map(str, value))
        case Mapping():
            yield sorted(value.items())
        case _:
            # A number that was set differs from the same number that `auto` stands for.
            yield str(value), field in node.given if FIELDS[field].default == AUTO else None


def _describe(variable: Variable[Any]) -> str:
    text = f"{variable.description} Must be {variable.parser.allowed}."
    body = textwrap.fill(text.replace("`", ""), 88, initial_indent="    ", subsequent_indent="    ")
    return f"{variable.name}  (default: {variable.shown_default.replace('`', '')})\n{body}"
