import pytest

from gossip.host.launch import launch


def address(words):
    return launch(words).address


def is_running(words):
    return launch(words).command == "runserver"


@pytest.mark.parametrize(
    ("arguments", "port", "host"),
    [
        ([], "8000", "127.0.0.1"),
        (["8001"], "8001", "127.0.0.1"),
        (["--noreload", "0.0.0.0:8001"], "8001", "0.0.0.0"),
        (["[::1]:8001", "--settings", "shop.settings"], "8001", "::1"),
        (["-v", "2", "8001"], "8001", "127.0.0.1"),
        (["-v2", "8001"], "8001", "127.0.0.1"),
        (["--http_timeout=5", "0:8001"], "8001", "0.0.0.0"),
    ],
)
def test_port_and_host_follow_the_arguments_of_runserver(
    arguments: list[str], port: str, host: str
) -> None:
    assert address(["manage.py", "runserver", *arguments]) == {"PORT": port, "HOST": host}


def test_only_the_command_runserver_counts_as_runserver() -> None:
    assert is_running(["manage.py", "runserver"])
    assert not is_running(["manage.py", "migrate", "runserver"])
    assert not is_running(["manage.py"])
