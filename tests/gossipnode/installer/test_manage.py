"""The user, the directory and the variables with which `gossipnode-manage` runs a command."""

import os

import pytest

from gossipnode.installer import Refusal, manage, node_env
from gossipnode.installer.places import CHECKOUT, DATA, PYTHON, TOKENS


@pytest.fixture
def run(monkeypatch):
    def run(*arguments, **settings):
        found = {"directory": None}
        monkeypatch.setattr(node_env, "read", lambda: settings)
        monkeypatch.setattr(os, "umask", lambda _: None)
        monkeypatch.setattr(os, "chdir", lambda path: found.update(directory=path))
        monkeypatch.setattr(os, "execvpe", lambda _, words, env: found.update(words=words, env=env))
        manage.manage(list(arguments))
        return found["words"], found["directory"], found["env"]

    return run


def test_command_has_settings_of_node_instead_of_callers(run, monkeypatch):
    for name in "DATABASE_URL", "GOSSIP_DATA_DIR", "GOSSIP_CLUSTER", "DJANGO_SUPERUSER_PASSWORD":
        monkeypatch.setenv(name, "mine")
    words, directory, env = run("migrate", PORT="3005")
    assert (words[:3], directory) == (["setpriv", "--reuid", "gossipnode"], CHECKOUT)
    assert "+dac_override" not in words
    assert [name for name in env if env[name] == "mine"] == ["DJANGO_SUPERUSER_PASSWORD"]
    assert (env["GOSSIP_DATA_DIR"], env["PORT"]) == (str(DATA), "3005")


def test_backup_keeps_directory_and_access_of_caller(run):
    words, directory, _ = run("gossip", "backup", "copy")
    assert "+dac_override" in words
    assert directory is None


@pytest.mark.parametrize("settings", [{}, {"GOSSIP_TOKENS_FILE": str(TOKENS)}])
def test_grant_runs_as_root_and_says_if_node_ignores_file(run, capsys, settings):
    words, _, env = run("gossip", "grant", "shop", **settings)
    assert (words[0], env["GOSSIP_TOKENS_FILE"]) == (str(PYTHON), str(TOKENS))
    assert ("doesn't use" in capsys.readouterr().err) == (not settings)


def test_user_who_cannot_read_settings_is_sent_to_sudo(monkeypatch):
    def read():
        raise PermissionError

    monkeypatch.setattr(node_env, "read", read)
    with pytest.raises(Refusal, match="as root"):
        manage.manage(["migrate"])
