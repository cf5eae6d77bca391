"""Checks that the public API (the "surface") of the last release still exists. It may grow."""

import pytest

import gossip
from tests.compatibility import surface

pytestmark = pytest.mark.quick


def test_public_api_is_backward_compatible_with_last_release() -> None:
    _, released = surface.released()
    found = list(surface.breaks(released, surface.present()))
    assert found == [], "undo the break, or add its upgrade step to the changelog and regenerate"


def test_current_version_has_api_snapshot_and_changelog_entry() -> None:
    version, _ = surface.released()
    assert version == gossip.__version__, "run `python -m tests.compatibility.surface`"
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
def test_signature_change_is_reported_only_if_existing_calls_break(
    function: object, found: list[str]
) -> None:
    old = {"set": surface.parameters(lambda key, ttl=1: 0)}
    assert list(surface.breaks(old, {"set": surface.parameters(function)})) == found
