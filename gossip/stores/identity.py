"""Determines the node's ID, from the settings or from a key generated at its first start."""

from pathlib import Path
from typing import Literal

import msgspec
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from gossip.core.errors import ConfigurationError
from gossip.core.limits import Limits
from gossip.core.members.record import NodeKey, bound_id
from gossip.stores.files import NOT_UTF8, create_once, decoded, write_advice
from gossip.stores.location import KEY_FILE
from gossip.texts.redaction import named_file


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """The id and public key under which the cluster knows this node."""

    node_id: str
    public_key: str
    key: NodeKey
    """The private key with which this node signs its member descriptor."""
    source: Literal["NODE_ID", "NODE_STATE_FILE", "own key"]
    """Where the id comes from."""


class _StateFile(msgspec.Struct, frozen=True, rename="camel"):
    node_id: str
    public_key: str


def resolve(node_id: str | None, state_file: Path | None, data_dir: Path) -> Identity:
    """Return the identity from `NODE_ID` or `NODE_STATE_FILE`, else from the node's own key.

    This generates a private key in `data_dir` if there is none, because the node needs it to sign
    its member descriptor. `Identity.public_key` is read from `NODE_STATE_FILE` if that is set, and
    is otherwise derived from the private key.

    Raises `ConfigurationError` if the key file or the state file can't be used.
    """
    key = NodeKey(_own_key(data_dir / KEY_FILE).private_bytes_raw())
    if state_file is not None:
        return _from_state_file(state_file, node_id, key)
    own_key = f"0x{key.public}"
    if node_id is not None:
        return Identity(node_id=node_id, public_key=own_key, key=key, source="NODE_ID")
    own_id = bound_id(bytes.fromhex(key.public))
    return Identity(node_id=own_id, public_key=own_key, key=key, source="own key")


def _from_state_file(path: Path, node_id: str | None, key: NodeKey) -> Identity:
    state = _read_state_file(path)
    limits = Limits()
    _check_text(path, "nodeId", state.node_id, limits.node_id)
    _check_text(path, "publicKey", state.public_key, limits.text)
    if node_id is not None and node_id != state.node_id:
        raise ConfigurationError(
            f"NODE_ID={node_id} differs from nodeId in NODE_STATE_FILE={path}. Unset one of the"
            " two variables, or give both the same ID."
        )
    return Identity(
        node_id=state.node_id, public_key=state.public_key, key=key, source="NODE_STATE_FILE"
    )


def _read_state_file(path: Path) -> _StateFile:
    try:
        return msgspec.json.decode(decoded(path.read_bytes()), type=_StateFile)
    except UnicodeError:
        raise ConfigurationError(f"{named_file('NODE_STATE_FILE', path)} {NOT_UTF8}") from None
    except OSError as error:
        problem = f"cannot be read ({error.strerror})"
    except msgspec.ValidationError as error:
        problem = f"has a missing or invalid field ({error})"
    except msgspec.DecodeError as error:
        problem = f"is not JSON ({error})"
    raise ConfigurationError(
        f"{named_file('NODE_STATE_FILE', path)} {problem}. Set NODE_STATE_FILE to a JSON file"
        " that has the string fields nodeId and publicKey."
    )


def _check_text(path: Path, field: str, text: str, limit: int) -> None:
    size = len(text.encode())
    if not 1 <= size <= limit:
        raise ConfigurationError(
            f"NODE_STATE_FILE={path} is invalid: {field} must have 1 to {limit} bytes, not {size}."
            " Correct that field."
        )


def _own_key(path: Path) -> Ed25519PrivateKey:
    try:
        if not path.exists():
            key = Ed25519PrivateKey.generate()
            # Flush the private key to disk. By default, the node's ID is derived from it, so losing
            # the key would change the ID.
            create_once(path, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        # Read the file even after generating a key, because another process may have created the
        # file first.
        pem = decoded(path.read_bytes())
    except UnicodeError:
        raise ConfigurationError(f"The node's private key {path} {NOT_UTF8}") from None
    except OSError as error:
        advice = write_advice(error, "Run the node as the user who owns the data directory.")
        raise ConfigurationError(
            f"The node's private key {path} can't be read or created ({error.strerror}). {advice}"
        ) from error
    return _parse_key(path, pem)


def _parse_key(path: Path, pem: str) -> Ed25519PrivateKey:
    try:
        key = load_pem_private_key(pem.encode(), password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, Ed25519PrivateKey):
        raise ConfigurationError(
            f"The node's private key {path} is not an Ed25519 key in PEM format. Restore the file"
            " from a backup, or delete it to generate a new key. Unless NODE_ID is set, a new key"
            " gives the node a new ID."
        )
    return key
