"""Tests where a standalone node keeps its data if `GOSSIP_DATA_DIR` isn't set."""

import os

import pytest

from gossip.conf import load
from gossip.conf.data_dir import outside_project, share_in
from gossip.core.errors import ConfigurationError


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("existing", "variables", "expected"),
    [
        ("data", {}, "state/gossipnode/3001"),
        ("data/3001", {"PORT": "3002"}, "state/gossipnode/3002"),
        ("data/3001", {}, "data/3001"),
        ("manage.py", {}, "data/3001"),
        ("data", {"GOSSIP_DATA_DIR": "data/3001"}, "data/3001"),
    ],
)
def test_only_new_default_directory_outside_project_is_moved(
    tmp_path, existing, variables, expected
):
    (tmp_path / existing).mkdir(parents=True)
    assert outside_project(load(variables, tmp_path)).data_dir == tmp_path / expected


def test_linked_data_directory_is_used_unless_node_has_its_data_elsewhere(tmp_path):
    (tmp_path / "volume").mkdir()
    (tmp_path / "data").symlink_to("volume")
    assert outside_project(load({}, tmp_path)).data_dir.resolve() == tmp_path / "volume/3001"
    (used := tmp_path / "state/gossipnode/3001").mkdir(parents=True)
    assert outside_project(load({}, tmp_path)).data_dir == used


@pytest.mark.parametrize("state", ["", "relative"])
def test_invalid_xdg_state_home_is_ignored(tmp_path, monkeypatch, state):
    monkeypatch.setenv("XDG_STATE_HOME", state)
    expected = tmp_path / "home/.local/state/gossipnode/3001"
    assert outside_project(load({}, tmp_path)).data_dir == expected


def test_user_without_home_directory_must_set_data_directory(tmp_path, monkeypatch):
    monkeypatch.delenv("XDG_STATE_HOME")
    monkeypatch.setattr(os.path, "expanduser", str)
    with pytest.raises(ConfigurationError, match="Set GOSSIP_DATA_DIR"):
        outside_project(load({}, tmp_path))


@pytest.mark.parametrize(
    "existing", ["state/gossipnode/8000", "state/gossipnode/3001", "data/3001"]
)
def test_server_outside_project_finds_existing_directory(tmp_path, existing):
    (tmp_path / existing).mkdir(parents=True)
    share_in(environ := {"PORT": "8000"})
    assert outside_project(load(environ, tmp_path)).data_dir == tmp_path / existing
