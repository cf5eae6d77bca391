"""Parses the variables of `make install`, which make passes on in the environment."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from gossipnode.installer import Refusal
from gossipnode.installer.places import SETTINGS


class Arguments(NamedTuple):
    """What the operator has asked for."""

    address: str = ""
    peers: tuple[str, ...] = ()
    keys: Path | None = None
    tokens: Path | None = None
    is_single: bool = False


def parse(environ: Mapping[str, str], settings: Sequence[str] = ()) -> Arguments:
    """Return the arguments. `settings` names the node's settings that were passed to make."""
    # The shell may have other settings for other purposes, but a PORT is probably meant for us.
    for name in *settings, *({"PORT"} & environ.keys()):
        raise Refusal(f"`make install` doesn't take {name}. Unset it, or set it in {SETTINGS}.")
    address, peers, layout = (environ.get(name, "") for name in ("ADDRESS", "PEERS", "LAYOUT"))
    if layout not in {"", "single"}:
        raise Refusal("LAYOUT must be `single`, or be left out.")
    # After a comma and a space, make takes the other peers for targets, and fails only afterwards.
    if peers.endswith(","):
        raise Refusal("PEERS ends with a comma. Give the addresses without spaces between them.")
    hosts = tuple(map(_host, peers.replace(",", " ").split()))
    keys, tokens = _path(environ, "KEYS"), _path(environ, "TOKENS")
    return Arguments(address and _host(address), hosts, keys, tokens, layout == "single")


def _host(text: str) -> str:
    with suppress(ValueError):
        if not getattr(ip_address(text), "scope_id", None):
            return text
    # A name that ends with a number is a mistyped address.
    if re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*", text) and not re.search(r"(^|\.)\d+\.?$", text):
        return text
    raise Refusal(f"`{text}` must be an IP address or a host name, without a port or brackets.")


def _path(environ: Mapping[str, str], name: str) -> Path | None:
    # Only some shells expand the tilde in KEYS=~/cluster.keys, and sudo changes HOME.
    text = re.sub("^~/", f"~{environ.get('SUDO_USER', 'root')}/", environ.get(name, ""))
    return Path(text).expanduser().absolute() if text else None
