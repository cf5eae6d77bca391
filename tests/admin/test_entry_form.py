"""A user who saves an entry is told the outcome, and loses no input."""

import time
from urllib.parse import urlencode

import pytest
from django.http import QueryDict

from gossip import services
from gossip.admin.entry_form import EntryForm
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from tests.support.fake_port import FakePort

OTHERS = Entry("k", 7, b'"theirs"', origin="0xother")


def form(seen: str | None = None, **fields: str) -> EntryForm:
    """The form of `k` as a browser sends it."""
    given = {"key": "k", "value": '"mine"'} | fields
    given |= {} if seen is None else {"seen": seen}
    return EntryForm(QueryDict(urlencode(given)))


def held(key: str = "k") -> bytes | None:
    entry = services.get(key)
    return entry and entry.value


def test_a_saved_entry_is_written(port: FakePort) -> None:
    assert form("0").is_valid()
    assert held() == b'"mine"'


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [("value", "{", "Not a value"), ("value", "[NaN]", "Not a value"), ("key", "k" * 513, "bytes")],
)
def test_the_form_explains_why_an_entry_is_invalid(
    port: FakePort, field: str, value: str, expected: str
) -> None:
    assert expected in str(form("0", **{field: value}).errors)


def test_blanks_around_a_key_are_kept(port: FakePort) -> None:
    assert form(key=" k ").is_valid()
    assert held(" k ") == b'"mine"'


@pytest.mark.parametrize("seen", ["0", "5"])
def test_a_concurrent_write_is_shown_and_replaced_by_a_second_save(
    port: FakePort, seen: str
) -> None:
    port.hold(OTHERS)
    first = form(seen)
    assert not first.is_valid()
    [error] = first.non_field_errors()
    assert 'it is now "theirs", by 0xother' in error
    assert (held(), first["value"].value()) == (b'"theirs"', '"mine"')
    assert form(first["seen"].value()).is_valid()
    assert held() == b'"mine"'


def test_a_concurrent_delete_is_reported(port: FakePort) -> None:
    port.hold(Entry("k", 7, None))
    first = form("5")
    assert "it was deleted" in first.non_field_errors()[0]
    assert form(first["seen"].value()).is_valid()


def test_a_changed_entry_expires_when_it_would_have(port: FakePort) -> None:
    ends = int(time.time() * 1_000) + 31_536_000_000
    row = EntryRow(key="k", value="1", version=5, expires_at=ends)
    assert EntryForm({"key": "k", "value": "2"}, instance=row).is_valid()
    [written] = services.entries()
    assert written.expires_at is not None


def test_an_expired_entry_that_is_saved_again_stays(port: FakePort) -> None:
    row = EntryRow(key="k", value="1", version=5, expires_at=1_000)
    seen = EntryForm(instance=row)["seen"].value()
    assert EntryForm({"key": "k", "value": "2", "seen": seen}, instance=row).is_valid()
    [written] = services.entries()
    assert written.expires_at is None


def test_a_form_that_is_sent_twice_reports_no_conflict(port: FakePort) -> None:
    assert [form("0").is_valid() for _ in range(2)] == [True, True]


def test_plain_text_is_stored_as_it_was_typed(port: FakePort) -> None:
    assert form(value='a "b"\r\nc\r\n', as_text="on").is_valid()
    assert services.get_value("k") == 'a "b"\nc\n'


@pytest.mark.parametrize(
    ("value", "shown"), [(r'"a\nb"', "a\nb"), ('"on"', '"on"'), (r'"a\r\nb"', r'"a\r\nb"')]
)
def test_only_lines_that_a_browser_keeps_open_as_plain_text(value: str, shown: str) -> None:
    opened = EntryForm(instance=EntryRow(key="k", value=value, version=1))
    assert (opened["value"].value(), opened["as_text"].value()) == (shown, shown != value)


def test_a_form_without_a_version_writes_unconditionally(port: FakePort) -> None:
    port.hold(OTHERS)
    assert form().is_valid()


def test_typed_input_is_kept_if_no_node_runs() -> None:
    tried = form("0")
    assert "Nothing was changed: no node responds" in tried.non_field_errors()[0]
    assert tried["value"].value() == '"mine"'


def test_a_form_remembers_the_version_that_it_shows() -> None:
    row = EntryRow(key="k", value="1", version=9)
    assert EntryForm(instance=row)["seen"].value() == 9
    assert EntryForm()["seen"].value() == 0


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("True", "true"),
        ("False\r\n", "false"),
        ("None", "null"),
        ("'on'", '"on"'),
        ('10 % off "Größe"', r'"10 % off \"Größe\""'),
    ],
)
def test_the_error_shows_the_json_to_type(port: FakePort, typed: str, advice: str) -> None:
    [error] = form(value=typed).errors["value"]
    assert error.endswith(f" type {advice}")
    assert form(value=advice).is_valid()


@pytest.mark.parametrize("typed", ["{'a': 1}", "1e999"])
def test_broken_json_is_not_taken_for_a_text(port: FakePort, typed: str) -> None:
    assert "double quotes" not in form(value=typed).errors["value"][0]
