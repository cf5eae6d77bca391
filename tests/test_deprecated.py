"""Programs that were written for version 0.1 still run, and are told what to change."""

import subprocess
import sys
from importlib import import_module

import pytest
from django.urls import get_resolver

from gossip import services
from gossip.core.members.record import NATIVE, PeerRecord
from gossip.deprecated import MOVED
from gossip.runtime.instruments import Histogram
from tests.support.process import ROOT, clean_environment

RECORD = PeerRecord(node_id="a", gossip_endpoint="ws://a/ws", incarnation=7, started=5)


def test_a_distribution_has_its_total() -> None:
    histogram = Histogram()
    for seconds in (0.0, 0.3, 60.0):
        histogram.observe(seconds)
    with pytest.deprecated_call(match=r"Distribution.total is deprecated: use counts\[-1\]") as got:
        assert histogram.read().total == 3
    assert [warning.filename for warning in got] == [__file__]


def test_an_entry_moves_with_its_lifetime() -> None:
    moved = services.Entry("key", 1_000, b"1", expires_at=1_500).moved_to(3_000)
    assert (moved.version, moved.timestamp, moved.expires_at) == (3_000, 3_000, 3_500)


def test_the_variables_are_at_their_former_place() -> None:
    former, present = map(import_module, ("gossip.variables", "gossip.conf.variables"))
    assert former.VARIABLES is present.VARIABLES


def test_a_former_limit_has_its_last_value() -> None:
    with pytest.deprecated_call(match="limits nothing"):
        assert (services.LIMITS.frames_per_second, services.LIMITS.news) == (50_000, 8)


@pytest.mark.parametrize(("capability", "extended"), [(NATIVE, True), ("gx1", True), ("b", False)])
def test_a_member_of_any_release_is_extended(capability: str, extended: bool) -> None:
    with pytest.deprecated_call():
        assert PeerRecord(node_id="a", capabilities=(capability,)).extended is extended


def test_a_record_has_its_life_and_the_hash_of_that_version() -> None:
    with pytest.deprecated_call():
        assert (RECORD.life, RECORD.hash) == (5, 0xC1FAC87BF1865FB5)


@pytest.mark.parametrize(
    ("endpoint", "started", "another"),
    [("ws://b/ws", 5, True), ("ws://b/ws", 6, False), ("ws://a/ws", 5, False), (None, 5, False)],
)
def test_another_address_in_the_same_life_is_another_node(
    endpoint: str | None, started: int, another: bool
) -> None:
    other = PeerRecord(node_id="a", gossip_endpoint=endpoint, started=started)
    with pytest.deprecated_call():
        assert RECORD.is_another(other) is another


def test_the_urlconf_of_the_project_keeps_the_routes_and_the_handlers() -> None:
    former, present = get_resolver("gossipnode.urls"), get_resolver("gossip.urls")
    assert former.resolve("/gossip/data").func is present.resolve("/gossip/data").func
    for status in (400, 403, 404, 500):
        assert former.resolve_error_handler(status) is present.resolve_error_handler(status)


def test_the_feed_still_has_the_limit_of_watchers() -> None:
    assert import_module("gossip.runtime.feed").WATCHERS == 1_024


def test_a_former_module_refuses_other_names() -> None:
    with pytest.raises(AttributeError, match=r"'gossipnode\.static_files' has no attribute 'path'"):
        _ = import_module("gossipnode.static_files").path


def test_a_new_program_imports_all_names_of_the_former_modules() -> None:
    """In a process of its own, because Daphne installs a reactor when it is imported."""
    lines = ["import django", "django.setup()", *(f"from {former} import *" for former in MOVED)]
    done = subprocess.run(
        [sys.executable, "-c", "\n".join([*lines, "print(STALLED, MAX_AGE)"])],
        cwd=ROOT,
        env=clean_environment() | {"DJANGO_SETTINGS_MODULE": "gossipnode.settings"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout == "60 60\n", done.stderr
    for former, (present, names) in MOVED.items():
        for name in names:
            assert f"{former}.{name} is deprecated: use {present}.{name}" in done.stderr
