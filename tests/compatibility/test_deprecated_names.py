"""Names from release 0.1 still work, and their deprecation warnings say what to use instead."""

from importlib import import_module

import pytest
from django.urls import get_resolver

from gossip import services
from gossip.core.members.record import NATIVE, PeerRecord
from gossip.deprecated import MOVED
from gossip.runtime.instruments import Histogram
from tests.support.child_process import clean_environment, run_python

RECORD = PeerRecord(node_id="a", gossip_endpoint="ws://a/ws", incarnation=7, started=5)


def test_deprecated_histogram_total_still_works_and_warning_points_to_caller() -> None:
    histogram = Histogram()
    for seconds in (0.0, 0.3, 60.0):
        histogram.observe(seconds)
    with pytest.deprecated_call(match=r"Distribution.total is deprecated: use counts\[-1\]") as got:
        assert histogram.read().total == 3
    assert [warning.filename for warning in got] == [__file__]


def test_moving_entry_to_new_version_shifts_timestamp_and_expiry_by_same_amount() -> None:
    moved = services.Entry("key", 1_000, b"1", expires_at=1_500).moved_to(3_000)
    assert (moved.version, moved.timestamp, moved.expires_at) == (3_000, 3_000, 3_500)


def test_variables_are_importable_from_old_module_path() -> None:
    former, present = map(import_module, ("gossip.variables", "gossip.conf.variables"))
    assert former.VARIABLES is present.VARIABLES


def test_removed_limit_attributes_return_former_values_with_deprecation_warning() -> None:
    with pytest.deprecated_call(match="has no effect"):
        assert (services.LIMITS.frames_per_second, services.LIMITS.news) == (50_000, 8)


@pytest.mark.parametrize(("capability", "extended"), [(NATIVE, True), ("gx1", True), ("b", False)])
def test_deprecated_extended_property_recognizes_current_and_old_capability_names(
    capability: str, extended: bool
) -> None:
    with pytest.deprecated_call():
        assert PeerRecord(node_id="a", capabilities=(capability,)).extended is extended


def test_deprecated_life_and_hash_properties_of_peer_record_still_work() -> None:
    with pytest.deprecated_call():
        assert (RECORD.life, RECORD.hash) == (5, 0xC1FAC87BF1865FB5)


@pytest.mark.parametrize(
    ("endpoint", "started", "another"),
    [("ws://b/ws", 5, True), ("ws://b/ws", 6, False), ("ws://a/ws", 5, False), (None, 5, False)],
)
def test_deprecated_peer_record_method_still_detects_second_node_with_same_id(
    endpoint: str | None, started: int, another: bool
) -> None:
    other = PeerRecord(node_id="a", gossip_endpoint=endpoint, started=started)
    with pytest.deprecated_call():
        assert RECORD.is_another(other) is another


def test_old_project_urlconf_has_same_routes_and_error_handlers() -> None:
    former, present = get_resolver("gossipnode.urls"), get_resolver("gossip.urls")
    assert former.resolve("/gossip/data").func is present.resolve("/gossip/data").func
    for status in (400, 403, 404, 500):
        assert former.resolve_error_handler(status) is present.resolve_error_handler(status)


def test_watchers_limit_is_importable_from_feed_module() -> None:
    assert import_module("gossip.runtime.feed").WATCHERS == 1_024


def test_deprecated_module_raises_attribute_error_for_unknown_name() -> None:
    with pytest.raises(AttributeError, match=r"'gossipnode\.static_files' has no attribute 'path'"):
        _ = import_module("gossipnode.static_files").path


def test_star_import_from_deprecated_modules_works_and_warns_for_each_name() -> None:
    """This runs in a subprocess, because importing Daphne installs a Twisted reactor."""
    lines = ["import django", "django.setup()", *(f"from {former} import *" for former in MOVED)]
    env = clean_environment(DJANGO_SETTINGS_MODULE="gossipnode.settings")
    done = run_python("-c", "\n".join([*lines, "print(STALLED, MAX_AGE)"]), env=env)
    assert done.stdout == "60 60\n", done.stderr
    for former, (present, names) in MOVED.items():
        for name in names:
            assert f"{former}.{name} is deprecated: use {present}.{name}" in done.stderr
