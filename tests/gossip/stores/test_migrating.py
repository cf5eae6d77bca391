import stat
from pathlib import Path

import pytest

from gossip.core.errors import ConfigurationError
from gossip.stores.files import prepare_directory
from gossip.stores.loading import begin_epoch, load_entries
from gossip.stores.migrating import prepare_database
from tests.gossip.stores.databases import locked


@pytest.mark.slow
def test_a_first_start_creates_the_tables(empty: str) -> None:
    prepare_database(alias=empty)
    assert list(load_entries(alias=empty)) == []


def test_only_its_owner_can_open_the_data_directory(tmp_path: Path) -> None:
    data_dir = tmp_path / "data" / "3001"
    prepare_directory(data_dir)
    assert stat.S_IMODE(data_dir.stat().st_mode) == 0o700
    assert list(data_dir.iterdir()) == [data_dir / ".gitignore"]


@pytest.mark.slow
def test_preparing_the_database_again_keeps_its_data(empty: str) -> None:
    prepare_database(alias=empty)
    first = begin_epoch("me", 1_000, alias=empty)
    prepare_database(alias=empty)
    assert begin_epoch("me", 1_000, alias=empty).incarnation == first.incarnation + 1


def test_a_data_directory_that_cannot_be_created_is_refused(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for data_dir in (tmp_path / "file", tmp_path / "file" / "data", Path("/proc/none/data")):
        with pytest.raises(ConfigurationError) as refusal:
            prepare_directory(data_dir)
        assert str(refusal.value).startswith(f"GOSSIP_DATA_DIR={data_dir} cannot be written")
        assert "\n" not in str(refusal.value)


@pytest.mark.parametrize("data_dir", ["data", "data/8000"])
def test_file_in_place_of_data_directory_is_named(tmp_path: Path, data_dir: str) -> None:
    (tmp_path / "data").write_text("")
    with pytest.raises(ConfigurationError) as refusal:
        prepare_directory(tmp_path / data_dir)
    assert f"{tmp_path / 'data'} is a file, not a directory. Rename" in str(refusal.value)


def test_unwritable_data_directory_is_rejected() -> None:
    with pytest.raises(ConfigurationError, match=r"^GOSSIP_DATA_DIR=/proc cannot be written"):
        prepare_directory(Path("/proc"))


def test_file_that_is_not_sqlite_database_is_rejected(empty: str, file: Path) -> None:
    file.write_text("Dear diary, " * 100)
    with pytest.raises(
        ConfigurationError, match=r"gossip\.sqlite3 cannot be used: .*not a database"
    ):
        prepare_database(alias=empty)


@pytest.mark.slow
def test_a_database_locked_by_another_program_is_refused(empty: str, file: Path) -> None:
    with (
        locked(file),
        pytest.raises(ConfigurationError, match=r"gossip\.sqlite3 is locked by another process"),
    ):
        prepare_database(alias=empty)


@pytest.mark.slow
def test_app_that_is_a_single_module_does_not_prevent_start(empty, tmp_path, monkeypatch, settings):
    (tmp_path / "single_module_app.py").write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    settings.INSTALLED_APPS = [*settings.INSTALLED_APPS, "single_module_app"]
    prepare_database(alias=empty)
    assert list(load_entries(alias=empty)) == []
