import pytest

from gossip.conf import load
from gossip.core.errors import ConfigurationError
from gossip.host.launch import of_daphne


def settle_address(environ, words):
    of_daphne(words).settle(environ)


APPLICATION = "gossipnode.asgi:application"


@pytest.mark.parametrize(
    ("options", "port", "host"),
    [
        ([], "8000", "127.0.0.1"),
        (["-p", "3001"], "3001", "127.0.0.1"),
        (["-b", "0.0.0.0"], "8000", "0.0.0.0"),
        (["-b", "[::1]", "-p", "3001"], "3001", "::1"),
        (["-b", "localhost"], "8000", "127.0.0.1"),
    ],
)
def test_port_and_host_follow_the_options_of_daphne(
    options: list[str], port: str, host: str
) -> None:
    environ: dict[str, str] = {}
    settle_address(environ, [*options, APPLICATION])
    assert (environ["PORT"], environ["HOST"]) == (port, host)


@pytest.mark.parametrize(
    ("options", "variables", "directory"),
    [
        ([], {}, "data/3001"),
        (["-b", "0.0.0.0"], {}, "data/3001"),
        ([], {"GOSSIP_BOOTSTRAP_PEERS": "ws://localhost:30011/ws"}, "data/3001"),
        ([], {"GOSSIP_BOOTSTRAP_PEERS": "ws://b.example:3001/ws"}, "data/3001"),
        (["-p", "8000"], {}, "data/8000"),
        ([], {"PORT": "8000"}, "data/8000"),
        ([], {"GOSSIP_DATA_DIR": "mine"}, "mine"),
        ([], {"GOSSIP_BOOTSTRAP_PEERS": "ws://localhost:3001/ws"}, "data/8000"),
        ([], {"P2P_BOOTSTRAP_PEERS": "ws://[::1]:3001/ws"}, "data/8000"),
        (
            [],
            {
                "GOSSIP_BOOTSTRAP_PEERS": "ws://a.example:3001/ws",
                "GOSSIP_PUBLIC_URL": "ws://a.example:8000/ws",
            },
            "data/8000",
        ),
    ],
)
def test_only_a_plain_daphne_has_the_directory_of_the_commands(
    options, variables, directory, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    settle_address(environ := dict(variables), [*options, APPLICATION])
    assert load(environ, tmp_path).data_dir == tmp_path / directory


def test_a_plain_daphne_keeps_the_directory_that_it_has(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("3001", "8000"):
        (tmp_path / "data" / name).mkdir(parents=True)
    settle_address(environ := {}, [APPLICATION])
    assert load(environ, tmp_path).data_dir == tmp_path / "data/8000"


def test_a_plain_daphne_with_redis_warns_of_the_port_that_workers_announce(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settle_address(environ := {"GOSSIP_REDIS_URL": "redis://localhost"}, [APPLICATION])
    [warning] = load(environ, tmp_path).warnings
    assert "GOSSIP_PUBLIC_URL" in warning
    assert not load(environ | {"GOSSIP_PUBLIC_URL": "ws://localhost:8000/ws"}, tmp_path).warnings


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_settings_that_agree_with_the_options_do_not_change(host: str) -> None:
    environ = {"PORT": "3001", "HOST": host}
    settle_address(environ, ["-p", "3001", APPLICATION])
    assert environ == {"PORT": "3001", "HOST": host}


@pytest.mark.parametrize(
    ("environ", "options", "names"),
    [
        ({"PORT": "3001"}, [], ["PORT=3001", "8000"]),
        ({"PORT": "3001"}, ["-p", "3002"], ["PORT=3001", "3002"]),
        ({"HOST": "127.0.0.1"}, ["-b", "0.0.0.0"], ["HOST=127.0.0.1", "0.0.0.0"]),
    ],
)
def test_settings_that_contradict_the_options_prevent_the_start(
    environ: dict[str, str], options: list[str], names: list[str]
) -> None:
    with pytest.raises(ConfigurationError) as refused:
        settle_address(environ, [*options, APPLICATION])
    assert all(name in str(refused.value) for name in names)
    assert "\n" not in str(refused.value)


@pytest.mark.parametrize("options", [["-u", "x"], ["--fd", "3"], ["-e", "tcp:port=3001"]])
def test_an_endpoint_without_a_readable_host_requires_the_variable_host(options: list[str]) -> None:
    with pytest.raises(ConfigurationError, match=r"^HOST must be set"):
        settle_address({"PORT": "3001"}, [*options, APPLICATION])
    environ = {"PORT": "3001", "HOST": "127.0.0.1"}
    settle_address(environ, [*options, APPLICATION])
    assert environ == {"PORT": "3001", "HOST": "127.0.0.1"}


@pytest.mark.parametrize(
    ("loaded", "directory"), [({"GOSSIP_DATA_DIR": "mine"}, "mine"), ({}, "data/3001")]
)
def test_the_settings_may_load_more_variables(loaded, directory, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settle_address(environ := {"GOSSIP_READ_ACCESS": "token"}, [APPLICATION])
    environ = {"GOSSIP_API_TOKENS": "a-token-of-this-test"} | loaded | environ
    assert load(environ, tmp_path).data_dir == tmp_path / directory
