"""Decides what `make install` does on a machine, or why it refuses. Nothing here has an effect."""

import re
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from gossip.utils.loopback import is_loopback
from gossipnode.installer import Refusal, node_env
from gossipnode.installer.arguments import Arguments
from gossipnode.installer.machine import Machine
from gossipnode.installer.places import CHECKOUT, DATA, KEYS, REDIS, SERVICE, SETTINGS, TOKENS
from gossipnode.installer.systemd import has_port

OWN_REDIS: Final = "unix:///run/gossipnode/redis.sock"
SPLIT: Final = ("gossipnode-worker@1.service", "gossipnode-daphne@3001.service")
_TOKEN_VARIABLES: Final = ("GOSSIP_API_TOKENS", "GOSSIP_READ_TOKENS", "GOSSIP_TOKENS_FILE")
_ACCESS: Final = "GOSSIP_HTTP_ACCESS"
_PACKAGE: Final = "To install only the Python package, run `pip install .` instead."


class Plan(NamedTuple):
    """Everything that an installation changes."""

    is_upgrade: bool
    """Whether the machine already has a node, which must be stopped first."""
    units: tuple[str, ...]
    """The units of the node's processes, including its own Redis."""
    text: str
    """The new content of `node.env`."""
    variables: Mapping[str, str]
    """The variables that the node's first process will have."""
    copies: Mapping[Path, Path]
    """For each file of keys or tokens that is still missing or empty, the file to copy there."""
    tokens: Path
    is_open: bool
    """Whether every user of the machine can still write."""


def make_plan(machine: Machine, given: Arguments) -> Plan:
    """Return the plan, or raise `Refusal`."""
    check_place(machine)
    _check_machine(machine)
    existing = machine.processes()
    units = _processes(existing, given)
    text = machine.read(SETTINGS) or ""
    # An unedited copy of the example has no settings that are worth keeping.
    is_written = not text or machine.is_shipped(SETTINGS)
    text = node_env.extended("", _first_settings(machine, given)) if is_written else text
    settings = node_env.parse(text)
    if not is_written:
        _check_settings(machine, given, settings, is_first=not existing)
    for unit in filter(has_port, units):
        _check_port(machine, machine.variables(unit, settings), is_first=not existing)

    own = machine.variables(units[0], settings)
    has_identity = machine.read(Path(own["GOSSIP_DATA_DIR"], "identity.pem")) is not None
    added = _access(own, is_new=is_written or not has_identity)
    if not own.get("GOSSIP_REDIS_URL") and SERVICE not in units and (is_written or not existing):
        added = {"GOSSIP_REDIS_URL": OWN_REDIS} | added
    own |= added
    tokens = Path(own.get("GOSSIP_TOKENS_FILE") or TOKENS)
    copies = _key_copy(machine, given.keys) if given.keys else {}
    copies |= _token_copy(machine, given.tokens, tokens) if given.tokens else {}
    units += (REDIS,) if own.get("GOSSIP_REDIS_URL") == OWN_REDIS else ()
    text = node_env.extended(text, added)
    return Plan(bool(existing), units, text, own, copies, tokens, _is_open(own))


def check_place(machine: Machine) -> None:
    """Raise `Refusal` unless root runs this in the right directory, on a machine with systemd."""
    if not machine.is_root:
        raise Refusal(f"This changes a system service, so run it as root. {_PACKAGE}")
    if not machine.has_systemd:
        raise Refusal(f"This machine has no systemd. See docs/operating/containers.md. {_PACKAGE}")
    if machine.directory != CHECKOUT:
        raise Refusal(f"The units need the checkout in {CHECKOUT}. Clone it there. {_PACKAGE}")


def _check_machine(machine: Machine) -> None:
    if not machine.root_owns_checkout:
        raise Refusal("Root will run this code, so root must own it. Clone it again as root.")
    if not machine.units_can_run_python():
        raise Refusal(
            f"The node's user can't run {machine.python}. Install Python 3.15 outside any home"
            " directory, and delete .venv if it exists."
        )
    if not machine.others_can_read_checkout():
        raise Refusal(f"The node's user can't read the checkout. Run `chmod -R go+rX {CHECKOUT}`.")
    if machine.is_link(DATA):
        raise Refusal(f"systemd can't use a link at {DATA}. Replace it with a bind mount.")


def _processes(existing: list[str], given: Arguments) -> tuple[str, ...]:
    """Return the units of the node's processes. An existing node keeps its own."""
    names = " ".join(existing)
    if SERVICE in existing and any(has_port(it) and "@3001." in it for it in existing):
        raise Refusal(f"{names} compete for port 3001. Stop one with `systemctl disable --now`.")
    if given.is_single and existing not in ([], [SERVICE]):
        raise Refusal(f"This machine has {names}. Disable them first, or leave out LAYOUT.")
    return tuple(existing) or ((SERVICE,) if given.is_single else SPLIT)


def _url(host: str) -> str:
    return f"ws://{node_env.netloc(host, 3001)}/ws"


def _addresses(given: Arguments) -> dict[str, str]:
    return {
        "GOSSIP_PUBLIC_URL": given.address and _url(given.address),
        "GOSSIP_BOOTSTRAP_PEERS": ",".join(map(_url, given.peers)),
    }


def _first_settings(machine: Machine, given: Arguments) -> dict[str, str]:
    if not (given.address and given.peers and (given.keys or machine.read(KEYS))):
        raise Refusal("Run: make install ADDRESS=this-machine PEERS=first,second,third KEYS=file")
    is_local = is_loopback(given.address) or given.address in {"0.0.0.0", "::"}  # noqa: S104
    if is_local or not (address := machine.own_address(given.address)):
        raise Refusal(
            f"Other machines can't reach this one at {given.address}. Use one of:"
            f" {machine.addresses()}. Behind NAT or a proxy, write {SETTINGS} yourself, and leave"
            " out ADDRESS."
        )
    return {
        "GOSSIP_NODE_NAME": machine.name,
        **_addresses(given),
        "GOSSIP_CLUSTER_KEYS_FILE": str(KEYS),
        "HOST": "::" if ":" in address else "0.0.0.0",  # noqa: S104
    }


def _check_settings(
    machine: Machine, given: Arguments, settings: Mapping[str, str], *, is_first: bool
) -> None:
    """Raise `Refusal` if an existing `node.env` doesn't fit the arguments or the machine."""
    for name, value in _addresses(given).items():
        if value and value != "".join(settings.get(name, "").split()):
            advice = "Edit that file, and run `make install` without ADDRESS and PEERS."
            raise Refusal(f"{name} in {SETTINGS} doesn't match your arguments. {advice}")
    has_keys = given.keys or machine.read(KEYS)
    if settings.get("GOSSIP_CLUSTER_KEYS_FILE") == str(KEYS) and not has_keys:
        raise Refusal(f"{KEYS} is missing. Run: make install KEYS=file")
    if settings.get("GOSSIP_TLS_CERT_FILE") and is_first and not given.is_single:
        raise Refusal("Daphne ignores GOSSIP_TLS_CERT_FILE. Add LAYOUT=single, or use a proxy.")
    uses_debians = settings.get("GOSSIP_REDIS_URL") == "redis://localhost:6379/0"
    if uses_debians and machine.has_program("redis-server"):
        raise Refusal(
            "Every user of this machine can open the node's Redis at localhost:6379. Release 0.15.0"
            " gives the node its own Redis, so upgrade through that release:\n"
            f"    cd {CHECKOUT} && git checkout f908a8d4 && make install\n"
            "    git checkout - && make install"
        )


def _check_port(machine: Machine, variables: Mapping[str, str], *, is_first: bool) -> None:
    port, hosts = variables["PORT"], [variables.get("HOST") or "127.0.0.1"]
    # Clients try `::1` first for localhost. A proxy may already have that address after an upgrade.
    if any(machine.is_taken(host, port) for host in hosts + ["::1"] * is_first):
        raise Refusal(
            f"Port {port} is in use. Stop the program that `ss -ltnp` shows, or set another PORT in"
            f" {SETTINGS}."
        )


def _value(variables: Mapping[str, str], *names: str) -> str:
    """Return the first of these variables that isn't empty, in lower case."""
    return next(filter(None, (variables.get(name, "").strip().lower() for name in names)), "")


def _is_open(variables: Mapping[str, str]) -> bool:
    return _value(variables, _ACCESS) == "local" and not _value(variables, *_TOKEN_VARIABLES)


def _access(variables: Mapping[str, str], *, is_new: bool) -> dict[str, str]:
    """Return the settings that close the node, unless they would lock out its programs."""
    is_closed = _value(variables, *_TOKEN_VARIABLES) or _value(variables, _ACCESS) == "api"
    if _is_open(variables) or not (is_new or is_closed):
        return {}
    wanted = {"GOSSIP_API_TOKENS": secrets.token_hex(24), "GOSSIP_TOKENS_FILE": str(TOKENS)}
    wanted |= {_ACCESS: "api"} if is_new else {}
    return {name: value for name, value in wanted.items() if not _value(variables, name)}


def _given_text(machine: Machine, name: str, source: Path) -> str:
    if (text := machine.read(source)) is None:
        raise Refusal(f"{source} doesn't exist. Set {name} to the full path of the cluster's file.")
    return text


def _key_copy(machine: Machine, source: Path) -> dict[Path, Path]:
    find_keys, installed = re.compile(r"gossipkey_[\w-]*").findall, machine.read(KEYS)
    if not (keys := find_keys(_given_text(machine, "KEYS", source))):
        raise Refusal(f"{source} has no cluster key. Copy the cluster's file, or run `make key`.")
    if installed and find_keys(installed) != keys:
        raise Refusal(f"{KEYS} differs from {source}. If you have rotated the key, leave out KEYS.")
    return {} if installed else {KEYS: source}


def _token_copy(machine: Machine, source: Path, target: Path) -> dict[Path, Path]:
    installed = (machine.read(target) or "").strip()
    if installed not in {"", _given_text(machine, "TOKENS", source).strip()}:
        raise Refusal(f"{target} differs from {source}. Replace it yourself, or leave out TOKENS.")
    return {} if installed else {target: source}
