"""What `make uninstall` refuses to delete."""

import pytest

from gossipnode.installer import Refusal
from gossipnode.installer.uninstall import remove, uninstall


def test_removal_neither_follows_link_nor_enters_mount(tmp_path):
    data, elsewhere = tmp_path / "data", tmp_path / "elsewhere"
    for directory in data / "a/disk", data / "b/c", elsewhere:
        directory.mkdir(parents=True)
        (directory / "file").touch()
    for link in "link", "a/link", "b/link":
        (data / link).symlink_to(elsewhere)
    remove(data, {(data / "a/disk").resolve()})
    left = sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("file"))
    assert left == ["data/a/disk/file", "elsewhere/file"]
    assert [path.name for path in data.rglob("*")] == ["a", "disk", "file"]


def test_purge_needs_exact_word(monkeypatch):
    monkeypatch.delattr("gossipnode.installer.systemd.run")
    with pytest.raises(Refusal, match="PURGE must be `yes`"):
        uninstall("no")
