import json
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from gossip.core.errors import ConfigurationError
from gossip.stores.identity import Identity, resolve
from gossip.stores.location import KEY_FILE

GIVEN = {"nodeId": "0xabc", "publicKey": "0xdef", "privateKey": "of no interest"}


def state_file(directory: Path, content: object) -> Path:
    path = directory / "state.json"
    path.write_text(json.dumps(content))
    return path


def said(identity: Identity) -> tuple[str, ...]:
    """Return the identity's public fields and its source, for comparison."""
    return identity.node_id, identity.public_key, identity.key.public, identity.source


def test_generated_identity_is_reused_at_next_start(tmp_path: Path) -> None:
    made = resolve(None, None, tmp_path)
    assert made.source == "own key"
    assert said(resolve(None, None, tmp_path)) == said(made)


def test_the_node_id_is_a_hash_of_the_public_key(tmp_path: Path) -> None:
    made = resolve(None, None, tmp_path)
    key = bytes.fromhex(made.public_key.removeprefix("0x"))
    assert len(key) == 32
    assert made.node_id == f"0x{sha256(key).hexdigest()}"


def test_two_nodes_get_different_ids_and_keys(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    one, other = resolve(None, None, tmp_path), resolve(None, None, tmp_path / "other")
    assert not set(said(one)[:3]) & set(said(other)[:3])


def test_the_key_file_is_readable_by_its_owner_only(tmp_path: Path) -> None:
    resolve(None, None, tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == [KEY_FILE]
    assert stat.S_IMODE((tmp_path / KEY_FILE).stat().st_mode) == 0o600


def test_a_half_written_key_does_not_prevent_the_next_start(tmp_path: Path) -> None:
    (tmp_path / KEY_FILE).with_suffix(".new").write_text("half a k")
    made = resolve(None, None, tmp_path)
    assert said(resolve(None, None, tmp_path)) == said(made)


def test_concurrent_first_starts_share_one_identity(tmp_path: Path) -> None:
    together = threading.Barrier(8)

    def start(directory: Path) -> Identity:
        together.wait(10)
        return resolve(None, None, directory)

    with ThreadPoolExecutor(8) as pool:
        for number in range(10):
            directory = tmp_path / str(number)
            directory.mkdir()
            made = set(map(said, pool.map(start, [directory] * 8)))
            assert made == {said(resolve(None, None, directory))}
            assert [path.name for path in directory.iterdir()] == [KEY_FILE]


def test_configured_node_id_is_used_with_generated_key(tmp_path: Path) -> None:
    made = resolve(None, None, tmp_path)
    given = resolve("node-7", None, tmp_path)
    assert said(given) == ("node-7", made.public_key, made.key.public, "NODE_ID")


@pytest.mark.parametrize("node_id", [None, "0xabc"])
def test_state_file_sets_id_and_public_key_but_not_signing_key(
    tmp_path: Path, node_id: str | None
) -> None:
    path = state_file(tmp_path, GIVEN)
    given = resolve(node_id, path, tmp_path)
    made = resolve(None, None, tmp_path)
    assert said(given) == ("0xabc", "0xdef", made.key.public, "NODE_STATE_FILE")


def test_a_node_id_that_differs_from_the_state_file_is_refused(tmp_path: Path) -> None:
    path = state_file(tmp_path, GIVEN)
    with pytest.raises(ConfigurationError, match=r"NODE_ID=other differs .* NODE_STATE_FILE"):
        resolve("other", path, tmp_path)


@pytest.mark.parametrize("size", [1, 256])
def test_an_id_of_1_to_256_bytes_is_accepted(tmp_path: Path, size: int) -> None:
    path = state_file(tmp_path, GIVEN | {"nodeId": "n" * size, "publicKey": "k" * 2 * size})
    assert resolve(None, path, tmp_path).node_id == "n" * size


@pytest.mark.parametrize(
    ("content", "complaint"),
    [
        ([], "missing or invalid field"),
        ({}, "missing or invalid field"),
        ({"nodeId": "a"}, "missing or invalid field .*publicKey"),
        (GIVEN | {"nodeId": 5}, "missing or invalid field"),
        (GIVEN | {"publicKey": None}, "missing or invalid field"),
        (GIVEN | {"nodeId": ""}, "nodeId must have 1 to 256 bytes"),
        (GIVEN | {"nodeId": "n" * 257}, "nodeId must have 1 to 256 bytes, not 257"),
        (GIVEN | {"nodeId": "ä" * 129}, "nodeId must have 1 to 256 bytes, not 258"),
        (GIVEN | {"publicKey": ""}, "publicKey must have 1 to 512 bytes"),
        (GIVEN | {"publicKey": "k" * 513}, "publicKey must have 1 to 512 bytes"),
    ],
)
def test_a_state_file_with_missing_or_invalid_fields_is_refused(
    tmp_path: Path, content: object, complaint: str
) -> None:
    path = state_file(tmp_path, content)
    with pytest.raises(ConfigurationError, match=complaint) as refusal:
        resolve(None, path, tmp_path)
    assert str(refusal.value).startswith(f"NODE_STATE_FILE={path}")
    assert "\n" not in str(refusal.value)


@pytest.mark.parametrize("content", [b"", b"{", b"nodeId: a"])
def test_a_state_file_that_is_not_json_is_refused(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "state.json"
    path.write_bytes(content)
    with pytest.raises(ConfigurationError, match=r"^NODE_STATE_FILE=.* is not JSON"):
        resolve(None, path, tmp_path)


def test_state_and_key_files_saved_on_windows_are_accepted(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    path.write_bytes(json.dumps(GIVEN, indent=2).replace("\n", "\r\n").encode("utf-8-sig"))
    assert resolve(None, path, tmp_path).node_id == GIVEN["nodeId"]

    made = resolve(None, None, tmp_path)
    pem = (tmp_path / KEY_FILE).read_text()
    (tmp_path / KEY_FILE).write_bytes(pem.replace("\n", "\r\n").encode("utf-8-sig"))
    assert said(resolve(None, None, tmp_path)) == said(made)


@pytest.mark.parametrize("name", ["state.json", KEY_FILE])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "cp1252"])
def test_state_or_key_file_in_other_encoding_is_refused(tmp_path, name, encoding) -> None:
    state, file = tmp_path / "state.json", tmp_path / name
    state.write_text(json.dumps(GIVEN))
    resolve(None, state, tmp_path)
    file.write_text(file.read_text() + "é", encoding)
    with pytest.raises(ConfigurationError, match=f"{name} isn't encoded as UTF-8"):
        resolve(None, state, tmp_path)


def test_a_missing_state_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"^NODE_STATE_FILE=.*No such file"):
        resolve(None, tmp_path / "none.json", tmp_path)


def test_a_directory_as_state_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"^NODE_STATE_FILE=.*Is a directory"):
        resolve(None, tmp_path, tmp_path)


def test_a_damaged_key_stops_the_start_instead_of_changing_the_identity(tmp_path: Path) -> None:
    (tmp_path / KEY_FILE).write_text("-----BEGIN PRIVATE KEY-----\n")
    with pytest.raises(ConfigurationError, match=r"identity\.pem is not an Ed25519 key") as refusal:
        resolve(None, None, tmp_path)
    assert "\n" not in str(refusal.value)


def test_a_key_other_than_ed25519_is_refused(tmp_path: Path) -> None:
    other = generate_private_key(SECP256R1())
    pem = other.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / KEY_FILE).write_bytes(pem)
    with pytest.raises(ConfigurationError, match=r"is not an Ed25519 key"):
        resolve(None, None, tmp_path)


def test_an_unreadable_key_stops_the_start(tmp_path: Path) -> None:
    (tmp_path / KEY_FILE).mkdir()
    with pytest.raises(
        ConfigurationError, match=r"identity\.pem can't be read or created \(Is a directory\)"
    ):
        resolve(None, None, tmp_path)


def test_a_key_that_cannot_be_created_stops_the_start(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"can't be read or created \(No such file"):
        resolve(None, None, tmp_path / "none")
