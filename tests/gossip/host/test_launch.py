"""Tests for reading a server's address from its command line and its variables."""

import sys

import pytest
from structlog.testing import capture_logs

from gossip.conf import data_dir, load
from gossip.core.errors import ConfigurationError
from gossip.host.launch import Launch, launch

APPLICATION = "gossipnode.asgi:application"


@pytest.fixture(autouse=True)
def empty_project(tmp_path, monkeypatch):
    (tmp_path / "manage.py").touch()
    monkeypatch.chdir(tmp_path)
    data_dir._warn_once.cache_clear()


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
def test_port_and_host_are_set_from_daphne_options(
    options: list[str], port: str, host: str
) -> None:
    environ: dict[str, str] = {}
    Launch("daphne", [*options, APPLICATION]).settle(environ)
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
        ([], {"GOSSIP_BOOTSTRAP_PEERS": "ws://[::1]:3001/ws"}, "data/8000"),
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
def test_daphne_shares_data_directory_with_management_commands_by_default(
    options, variables, directory, tmp_path
):
    Launch("daphne", [*options, APPLICATION]).settle(environ := dict(variables))
    assert load(environ, tmp_path).data_dir == tmp_path / directory


def test_daphne_without_options_keeps_existing_data_directory(tmp_path):
    for name in ("3001", "8000"):
        (tmp_path / "data" / name).mkdir(parents=True)
    Launch("daphne", [APPLICATION]).settle(environ := {})
    assert load(environ, tmp_path).data_dir == tmp_path / "data/8000"


def test_daphne_with_redis_and_default_port_warns_to_set_public_url(tmp_path):
    Launch("daphne", [APPLICATION]).settle(environ := {"GOSSIP_REDIS_URL": "redis://localhost"})
    [warning] = load(environ, tmp_path).warnings
    assert "GOSSIP_PUBLIC_URL" in warning
    assert not load(environ | {"GOSSIP_PUBLIC_URL": "ws://localhost:8000/ws"}, tmp_path).warnings


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_host_and_port_variables_are_kept_if_they_match_daphne_options(host: str) -> None:
    environ = {"PORT": "3001", "HOST": host}
    Launch("daphne", ["-p", "3001", APPLICATION]).settle(environ)
    assert environ == {"PORT": "3001", "HOST": host}


@pytest.mark.parametrize(
    ("environ", "options", "names"),
    [
        ({"PORT": "3001"}, [], ["PORT=3001", "8000"]),
        ({"PORT": "3001"}, ["-p", "3002"], ["PORT=3001", "3002"]),
        ({"HOST": "127.0.0.1"}, ["-b", "0.0.0.0"], ["HOST=127.0.0.1", "0.0.0.0"]),
    ],
)
def test_variables_that_contradict_daphne_options_prevent_startup(
    environ: dict[str, str], options: list[str], names: list[str]
) -> None:
    with pytest.raises(ConfigurationError) as refused:
        Launch("daphne", [*options, APPLICATION]).settle(environ)
    assert all(name in str(refused.value) for name in names)
    assert "\n" not in str(refused.value)


@pytest.mark.parametrize("options", [["-u", "x"], ["--fd", "3"], ["-e", "tcp:port=3001"]])
def test_daphne_with_unix_socket_fd_or_endpoint_requires_host_variable(options: list[str]) -> None:
    with pytest.raises(ConfigurationError, match=r"^HOST must be set"):
        Launch("daphne", [*options, APPLICATION]).settle({"PORT": "3001"})
    environ = {"PORT": "3001", "HOST": "127.0.0.1"}
    Launch("daphne", [*options, APPLICATION]).settle(environ)
    assert environ == {"PORT": "3001", "HOST": "127.0.0.1"}


@pytest.mark.parametrize(
    ("loaded", "directory"), [({"GOSSIP_DATA_DIR": "mine"}, "mine"), ({}, "data/3001")]
)
def test_environment_variables_loaded_by_settings_file_apply_under_daphne(
    loaded, directory, tmp_path
):
    Launch("daphne", [APPLICATION]).settle(environ := {"GOSSIP_READ_ACCESS": "token"})
    environ = {"GOSSIP_API_TOKENS": "a-token-of-this-test"} | loaded | environ
    assert load(environ, tmp_path).data_dir == tmp_path / directory


@pytest.mark.parametrize(
    ("arguments", "port", "host"),
    [
        ([], "8000", "127.0.0.1"),
        (["8001"], "8001", "127.0.0.1"),
        (["--noreload", "0.0.0.0:8001"], "8001", "0.0.0.0"),
        (["[::1]:8001", "--settings", "shop.settings"], "8001", "::1"),
        (["-v", "2", "8001"], "8001", "127.0.0.1"),
        (["-v2", "8001"], "8001", "127.0.0.1"),
        (["--verb", "2", "8001"], "8001", "127.0.0.1"),
        (["--http", "5", "--nor", "8001"], "8001", "127.0.0.1"),
        (["--", "8001"], "8001", "127.0.0.1"),
        (["--http_timeout=5", "0:8001"], "8001", "0.0.0.0"),
    ],
)
def test_runserver_address_is_read_from_arguments(arguments, port, host):
    assert launch(["manage.py", "runserver", *arguments]).address == {"PORT": port, "HOST": host}


@pytest.mark.parametrize(
    ("arguments", "command"),
    [
        (["runserver"], "runserver"),
        (["rungossip", "--no-web"], "rungossip"),
        (["migrate", "runserver"], "other"),
        (["daphne"], "other"),
        ([], "other"),
    ],
)
def test_command_is_recognized_by_first_argument(arguments, command, monkeypatch):
    monkeypatch.delitem(sys.modules, "daphne.cli", raising=False)
    assert launch(["manage.py", *arguments]).command == command


def test_runserver_port_is_detected_even_if_daphne_cli_is_imported(monkeypatch):
    import daphne.cli  # noqa: F401

    monkeypatch.setattr("sys.argv", ["manage.py", "runserver", "8001"])
    assert launch().address["PORT"] == "8001"


def test_daphne_is_detected_when_started_from_custom_script(monkeypatch):
    import daphne.cli  # noqa: F401

    monkeypatch.setattr("sys.argv", ["serve.py", "--production"])
    assert launch().command == "daphne"


@pytest.mark.parametrize(
    ("typed", "variables"),
    [
        ("127.0.0.1", {"PORT": "'3001'"}),
        ("127.0.0.1", {"PORT": '"3001"', "HOST": '"127.0.0.1"'}),
        ("127.0.0.1", {"HOST": "localhost"}),
        ("localhost", {"HOST": "127.0.0.1"}),
        ("node.example", {"HOST": "Node.Example"}),
        ("[::1]", {"HOST": "::1"}),
        ("127.0.0.1", {"PORT": "''"}),
    ],
)
@pytest.mark.parametrize("command", ["daphne", "runserver"])
def test_daphne_and_runserver_accept_host_variable_that_spells_same_address_differently(
    command, typed, variables, tmp_path
):
    arguments = {"daphne": ["-b", typed, "-p", "3001", APPLICATION], "runserver": [f"{typed}:3001"]}
    Launch(command, arguments[command]).settle(environ := dict(variables))
    assert load(environ, tmp_path).port == 3001


def test_host_and_port_variables_override_runserver_default_address():
    Launch("runserver").settle(environ := {"PORT": "3002", "HOST": "0.0.0.0"})
    assert environ == {"PORT": "3002", "HOST": "0.0.0.0"}


def test_runserver_refuses_host_that_contradicts_its_address():
    with pytest.raises(ConfigurationError, match=r"^HOST=localhost is set, but .* 0\.0\.0\.0"):
        Launch("runserver", ["0:8000"]).settle({"HOST": "localhost"})


@pytest.mark.parametrize("line", ["PORT=3005", "export PORT = '3005'  # The second node."])
@pytest.mark.parametrize(
    ("server", "directory"),
    [
        (Launch("runserver"), "data/3001"),
        (Launch("runserver", ["3005"]), "data/3001"),
        (Launch("daphne", [APPLICATION]), "data/3001"),
        (Launch("daphne", ["-p", "3002", APPLICATION]), "data/3002"),
    ],
)
def test_port_in_dotenv_causes_warning_that_commands_use_different_data_directory(
    server, directory, line, tmp_path
):
    (tmp_path / ".env").write_text(f"{line}\n")
    with capture_logs() as logs:
        server.settle({})
    [warning] = logs
    assert (warning["event"], warning["data_dir"]) == ("other_data_dir", directory)
    assert "PORT=3005" in warning["detail"]
    assert "data/3005" in warning["detail"]


@pytest.mark.parametrize(
    ("server", "variables", "text"),
    [
        (Launch("runserver"), {}, "PORT=3001"),
        (Launch("runserver"), {}, "#PORT=3005\nDATABASE_PORT=5432"),
        (Launch("runserver"), {}, "PORT=${OTHER}"),
        (Launch("runserver"), {}, "PORT=3005\nGOSSIP_DATA_DIR=mine"),
        (Launch("runserver"), {"GOSSIP_DATA_DIR": "mine"}, "PORT=3005"),
        (Launch("runserver"), {"PORT": "3002"}, "PORT=3005"),
        (Launch("daphne", ["-p", "3005", APPLICATION]), {}, "PORT=3005"),
    ],
)
def test_dotenv_causes_no_warning_if_server_and_commands_use_same_data_directory(
    server, variables, text, tmp_path
):
    (tmp_path / ".env").write_text(f"{text}\n")
    with capture_logs() as logs:
        server.settle(dict(variables))
    assert logs == []
