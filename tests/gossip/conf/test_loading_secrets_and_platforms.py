"""Tests for secrets in the wrong variable, and for variables that a platform sets or garbles."""

import base64
import os
import random
import uuid
from pathlib import Path

import pytest

from gossip.conf import load, load_given
from gossip.conf.admission_files import AdmissionFiles
from gossip.conf.cluster_key import new_key, write_key
from gossip.conf.tokens import tokens_file
from gossip.conf.variables import VARIABLES
from gossip.core.errors import ConfigurationError
from gossip.stores.identity import resolve
from gossip.transport.tls import PeerTls, server_tls
from gossipnode.client import BadRequest, Client
from tests.support.child_process import ROOT, run_python
from tests.support.servers.certificate import certified

RNG = random.Random(1)
BODY = base64.b64encode(RNG.randbytes(120)).decode()
PEM = f"-----BEGIN PRIVATE KEY-----\n{BODY[:64]}\n{BODY[64:]}\n-----END PRIVATE KEY-----"
KEYS = {
    "PEM": PEM,
    "PEM with spaces": PEM.replace("\n", " "),
    "PEM with escapes": PEM.replace("\n", "\\n"),
    "cluster key": write_key(new_key()),
}
TOKENS = {
    "PEM in Base64": base64.b64encode(PEM.encode()).decode(),
    "hexadecimal": RNG.randbytes(24).hex(),
    "Base64 with slashes": "q/Zx+mK/pLw8/RtY+bn/Vc3dQe/fGh1=",
    "words": "correct-horse-battery-staple",
    "Django's": "django-insecure-k2$v(x!9@b_w#z&c%8+q^m)r*t-1y3u5i7o0p4a6s",
    "UUID": str(uuid.UUID(bytes=RNG.randbytes(16))),
}


def complaints(directory: Path, environ: dict[str, str]) -> str:
    """Load the settings and their files as at startup, and return the error or the warnings."""
    try:
        node = load(environ, directory)
        AdmissionFiles(node)
        PeerTls(node.ca_file, node.client_cert_file)
        if node.tokens_file:
            tokens_file(node)
        if node.tls_cert_file:
            server_tls(node.tls_cert_file, node.tls_key_file)
        resolve(node.node_id, node.node_state_file, directory)
    except ConfigurationError as error:
        return str(error)
    return " ".join(node.warnings)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KEYS | TOKENS)
def test_errors_never_reveal_secret_put_in_wrong_variable(kind: str, tmp_path: Path) -> None:
    secret = (KEYS | TOKENS)[kind]
    pieces = [
        secret[at : at + 10] for at in range(10, len(secret) - 10) if " " not in secret[at:][:10]
    ]
    beside = {"GOSSIP_TLS_CERT_FILE": str(certified("localhost", tmp_path))}
    for variable in VARIABLES:
        for others in {}, beside:
            said = complaints(tmp_path, others | {variable.name: secret})
            assert not [piece for piece in pieces if piece in said], said
            if variable.name.endswith("_FILE") or (kind in KEYS and not variable.secret):
                assert variable.name in said


def test_errors_hide_secret_given_as_bootstrap_peer_or_client_url(tmp_path: Path) -> None:
    for secret in KEYS["cluster key"], TOKENS["hexadecimal"]:
        said = complaints(tmp_path, {"GOSSIP_BOOTSTRAP_PEERS": f"ws://a.example/ws,{secret}"})
        with pytest.raises(BadRequest) as refused:
            Client(secret)
        assert said.startswith("GOSSIP_BOOTSTRAP_PEERS")
        assert secret[-20:] not in said + str(refused.value)


def test_error_hides_password_of_url_given_as_file_path(tmp_path: Path) -> None:
    said = complaints(tmp_path, {"GOSSIP_TOKENS_FILE": "postgres://me:hunter@db:5432/node"})
    assert said.startswith("GOSSIP_TOKENS_FILE=")
    assert "hunter" not in said


@pytest.mark.parametrize(
    "peer", ["ws://gossipnode01.internal:3001", "a1b2c3d4e5f6:3001/ws", "application2.example.com"]
)
def test_error_shows_invalid_peer_address_that_is_not_secret(peer: str, tmp_path: Path) -> None:
    assert peer in complaints(tmp_path, {"GOSSIP_BOOTSTRAP_PEERS": peer})


@pytest.mark.parametrize(
    ("text", "named"), [("[a]\nb = 1 2\n", "or end of document after"), ("[a]\nb = [", "at line 2")]
)
def test_invalid_toml_in_tokens_file_gives_accurate_error(
    tmp_path: Path, text: str, named: str
) -> None:
    (tmp_path / "tokens").write_text(text)
    assert named in complaints(tmp_path, {"GOSSIP_TOKENS_FILE": "tokens"})


def test_error_hides_invalid_read_access_value(tmp_path: Path) -> None:
    said = complaints(tmp_path, {"GOSSIP_READ_ACCESS": "hunter"})
    assert said == "GOSSIP_READ_ACCESS is invalid. It must be 'open' or 'token'."


def test_missing_file_error_shows_path_even_if_directory_looks_like_token(tmp_path: Path) -> None:
    (directory := tmp_path / TOKENS["hexadecimal"]).mkdir()
    file = directory / "secrets" / "cluster-2026.keys"
    assert f"={file} can't be used" in complaints(tmp_path, {"GOSSIP_CLUSTER_KEYS_FILE": str(file)})


def links(service: str) -> dict[str, str]:
    """Return the environment variables that Kubernetes sets for a Service with one named port."""
    address, port = "tcp://10.96.0.7:3001", f"{service}_PORT_3001_TCP"
    return {
        f"{service}_SERVICE_HOST": "10.96.0.7",
        f"{service}_SERVICE_PORT": "3001",
        f"{service}_SERVICE_PORT_HTTP": "3001",
        f"{service}_PORT": address,
        port: address,
        f"{port}_PROTO": "tcp",
        f"{port}_PORT": "3001",
        f"{port}_ADDR": "10.96.0.7",
    }


@pytest.mark.parametrize("service", ["GOSSIP", "GOSSIP_WORKER", "P2P"])
def test_kubernetes_service_variables_are_ignored(service: str) -> None:
    assert load(links(service), ROOT) == load({}, ROOT)


def test_variables_resembling_kubernetes_service_variables_are_still_read(tmp_path: Path) -> None:
    assert load(links("GOSSIP_WORKER") | {"GOSSIP_WORKER_PORT": "7"}, ROOT).worker_port == 7
    assert "must be an integer" in complaints(tmp_path, {"GOSSIP_WORKER_PORT": "tcp://a:7"})
    assert "GOSSIP_PORT is not" in complaints(tmp_path, links("GOSSIP") | {"GOSSIP_PORT": "7"})


@pytest.mark.slow
def test_non_ascii_values_are_decoded_under_c_locale(tmp_path: Path) -> None:
    """These options make Python behave as it does within uWSGI under the C locale."""
    program = """
import os, pathlib
from gossip.conf import load, load_given
node = load(os.environ, pathlib.Path.cwd())
node.data_dir.mkdir()
print(ascii([node.node_name, node.tags["city"]]))
"""
    environ = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}
    environ |= {"GOSSIP_NODE_NAME": "Köln", "GOSSIP_TAGS": "city=Köln", "GOSSIP_DATA_DIR": "Köln"}
    env = {name: text.encode() for name, text in environ.items()} | {"PYTHONPATH": str(ROOT)}
    done = run_python("-c", program, env=env, cwd=tmp_path)
    assert done.stdout.strip() == ascii(["Köln", "Köln"]), done.stderr
    assert os.listdir(bytes(tmp_path)) == ["Köln".encode()]  # noqa: PTH208


@pytest.mark.parametrize(
    ("name", "given", "text"),
    [
        ("GOSSIP_CLUSTER", "production", "staging"),
        ("GOSSIP_CLUSTER", None, "staging"),
        ("GOSSIP_FANOUT", 3, "many"),
        ("GOSSIP_API_TOKENS", ["a" * 20], "b" * 20),
        ("GOSSIP_SUSPICION_TIMEOUT", 30_000, "auto"),
        ("GOSSIP_MAX_TTL", "auto", "5"),
    ],
)
def test_environment_variable_overridden_by_gossip_dict_causes_warning(
    name: str, given: object, text: str
) -> None:
    assert load_given({name: given}, {name: text}, ROOT).warnings == (
        (
            f"The environment variable {name} is ignored, because the GOSSIP dictionary also sets"
            " it. Remove it from one of the two places."
        ),
    )


@pytest.mark.parametrize(
    ("given", "environ"),
    [
        ({"GOSSIP_TAGS": {"zone": "a"}}, {"GOSSIP_TAGS": "zone=a"}),
        ({"GOSSIP_CLUSTER": "production"}, {"GOSSIP_CLUSTER": "", "GOSSIP_FANOUT": "5"}),
        ({"PORT": 3001}, {"PORT": "8000"}),
        (
            {"GOSSIP_WORKER_PORT": 3002},
            {"GOSSIP_WORKER_PORT": "tcp://10.0.0.1:80", "GOSSIP_WORKER_SERVICE_HOST": "10.0.0.1"},
        ),
    ],
    ids=["the same value", "in one place each", "the project's own", "a Service of Kubernetes"],
)
def test_gossip_dict_and_environment_without_conflict_cause_no_warning(
    given: dict, environ: dict
) -> None:
    assert load_given(given, environ, ROOT).warnings == ()
