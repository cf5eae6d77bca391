"""How a client finds and validates the URL and the token of a node."""

from pathlib import Path

import pytest

from gossipnode.client import AsyncClient, BadRequest, Client
from gossipnode.client.address import DEFAULT, options
from tests.support.servers.certificate import certified


@pytest.fixture(autouse=True)
def nothing_set(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("GOSSIP_URL", raising=False)
    monkeypatch.delenv("GOSSIP_TOKEN", raising=False)


def test_url_and_token_default_to_environment_variables(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert str(options(None, None, 1.0, None)[0]["base_url"]) == DEFAULT
    monkeypatch.setenv("GOSSIP_URL", "https://node.example/node1/")
    monkeypatch.setenv("GOSSIP_TOKEN", "secret\n")
    found = options(None, None, 1.0, None)[0]
    assert str(found["base_url"]) == "https://node.example/node1/"
    assert found["headers"]["Authorization"] == "Bearer secret"
    given = options("http://other.example", "given", 1.0, None)[0]
    assert str(given["base_url"]) == "http://other.example"
    assert given["headers"]["Authorization"] == "Bearer given"


def test_loopback_address_bypasses_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://proxy.example")
    monkeypatch.setenv("no_proxy", "")
    assert options("http://127.0.0.1:3001", None, 1.0, None)[0]["proxy"] is None
    assert options("http://node.example", None, 1.0, None)[0]["proxy"] == "http://proxy.example"


@pytest.mark.parametrize("proxy", ["socks5://127.0.0.1:1080", "ftp://127.0.0.1", "http://[::1"])
def test_unusable_proxy_url_raises_bad_request(monkeypatch: pytest.MonkeyPatch, proxy: str) -> None:
    monkeypatch.setenv("ALL_PROXY", proxy)
    for client in (Client, AsyncClient):
        with pytest.raises(BadRequest, match="The proxy in the environment cannot be used"):
            client("http://node.example")


def test_client_trusts_ca_certificates_in_ssl_cert_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(certified("node.example", tmp_path)))
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    trust = options("https://node.example", None, 1.0, None)[0]["verify"]
    assert trust.cert_store_stats()["x509"] == 1


@pytest.mark.parametrize(
    "url",
    [
        *("localhost:3001", "node.example", "ws://node.example/ws", "http://", "http://[::1"),
        *("http://node.example:x", "http://node.example/?a=1", "http://me:secret@node.example"),
        *(",", "http://a,b:3001", "http://me:secret,1@a"),
        pytest.param(",".join(f"http://n{number}" for number in range(65)), id="too many"),
    ],
)
def test_invalid_url_raises_error_that_hides_password(url: str) -> None:
    with pytest.raises(BadRequest, match="URL") as raised:
        options(url, None, 1.0, None)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("client", [Client, AsyncClient])
@pytest.mark.parametrize("port", [-1, 0, 65_536, 65_536 + 3001])
def test_port_out_of_range_raises_bad_request(client, port) -> None:
    with pytest.raises(BadRequest, match="port must be between 1 and 65535"):
        client(f"http://127.0.0.1:{port}")


@pytest.mark.parametrize("port", [1, 65_535])
def test_lowest_and_highest_ports_are_accepted(port) -> None:
    assert options(f"http://127.0.0.1:{port}", None, 1.0, None)[0]["base_url"].port == port


def test_token_must_be_printable_ascii_without_spaces() -> None:
    for token in ("two words", "ü", "a\x00b"):
        with pytest.raises(BadRequest, match="token") as raised:
            options(None, token, 1.0, None)
        assert token not in str(raised.value)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("http://a:1, https://b/x/,http://a:1,", ["http://a:1", "https://b/x/"]),
        (["http://a", "http://b"], ["http://a", "http://b"]),
        ("http://a/x,y,http://b", ["http://a/x,y", "http://b"]),
    ],
)
def test_multiple_urls_are_parsed_in_order(given: str | list[str], expected: list[str]) -> None:
    assert [str(node["base_url"]) for node in options(given, None, 1.0, None)] == expected
