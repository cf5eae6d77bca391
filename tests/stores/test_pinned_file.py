"""Detecting that the node's SQLite file was deleted or replaced."""

import pytest

from gossip.stores.pinned_file import is_lost, pinned
from tests.support.process import migrated


@pytest.mark.parametrize("remember_loss", [False, True])
def test_next_attempt_accepts_new_file_unless_loss_is_remembered(alias, file, remember_loss):
    with pinned(alias, remember_loss=remember_loss):
        assert not is_lost(file)
        file.with_name("new").write_bytes(migrated())
        file.with_name("new").replace(file)
    with pinned(alias, remember_loss=remember_loss):
        assert is_lost(file) == remember_loss
