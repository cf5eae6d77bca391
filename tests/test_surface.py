"""Whatever the last release offered is still there. Additions are fine."""

import pytest

import gossip
from tests import surface


def test_the_source_keeps_the_surface_of_the_last_release() -> None:
    _, released = surface.released()
    found = list(surface.breaks(released, surface.present()))
    assert found == [], "keep it working: `gossip/deprecated.py` is for former names"


def test_each_version_has_its_surface_and_its_notes() -> None:
    version, _ = surface.released()
    assert version == gossip.__version__, "run `python -m tests.surface`"
    assert f"\n## {version} " in (surface.ROOT / "CHANGELOG.md").read_text()


@pytest.mark.parametrize(
    ("function", "found"),
    [
        (lambda key, ttl=1, more=0, **rest: 0, []),
        (lambda key="", ttl=1: 0, []),
        (lambda key: 0, ["set: 1:ttl is gone"]),
        (lambda key, *, ttl=1: 0, ["set: 1:ttl is gone"]),
        (lambda key, ttl=2: 0, ["set: 1:ttl was 1, and is 2"]),
        (lambda key, ttl: 0, ["set: 1:ttl was 1, and is required"]),
        (lambda key, ttl=1, *, more: 0, ["set: more is new and required"]),
    ],
)
def test_a_change_is_a_break_if_an_old_call_notices_it(function: object, found: list[str]) -> None:
    old = {"set": surface.parameters(lambda key, ttl=1: 0)}
    assert list(surface.breaks(old, {"set": surface.parameters(function)})) == found
