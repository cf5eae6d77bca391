"""Tests for loading entries from the database."""

import pytest

from tests.support.core.core_harness import Subject
from tests.support.core.frames import WALL, entry
from tests.support.core.member_table import DAY


@pytest.mark.parametrize(("version", "warnings"), [(WALL, 0), (WALL + 365 * DAY, 1)])
def test_health_warns_about_stored_entry_with_version_in_future(version, warnings):
    subject = Subject()
    subject.hold(entry(version=version))
    assert sum("far ahead" in reason for reason in subject.reasons()) == warnings
