"""Compares the limits, error reasons and default settings in the manual with the code."""

import re

import pytest

from gossip.api.events import HEARTBEAT
from gossip.api.parsers import MAX_BODY
from gossip.api.schema import document
from gossip.conf.variables import VARIABLES
from gossip.runtime.streams.feed import BUFFER_BYTES
from gossip.runtime.streams.watch import MAX_QUEUED_BYTES
from gossip.runtime.streams.watchers import WATCHERS
from gossip.services import LIMITS
from gossip.texts.http_errors import REASONS
from tests.support.docs.manual import listed_names, numbers, section, text_of


@pytest.mark.quick
@pytest.mark.parametrize(
    ("page", "heading", "number"),
    [
        ("limits", "Maximum key and value sizes", f"{LIMITS.value // 2**10} KiB"),
        ("limits", "Maximum key and value sizes", f"{MAX_BODY // 2**10} KiB"),
        ("limits", "Watchers, listeners and messages", f"{MAX_QUEUED_BYTES // 2**20} MiB"),
        ("limits", "Watchers, listeners and messages", f"{WATCHERS:,}"),
        ("http", "Watch for changes", f"{HEARTBEAT:.0f}"),
    ],
)
def test_limits_in_manual_match_constants_in_code(page: str, heading: str, number: str) -> None:
    assert number in numbers(section(f"docs/reference/{page}.md", heading))


@pytest.mark.quick
def test_documented_size_of_resume_buffer_matches_constant_in_code() -> None:
    description = document()["paths"]["/gossip/events"]["get"]["description"]
    assert f"{BUFFER_BYTES // 2**20} MiB" in numbers(description)


@pytest.mark.quick
def test_manual_lists_every_reason() -> None:
    assert listed_names(section("docs/reference/http.md", "Reasons")) == set(REASONS)


def test_readme_lists_actual_default_settings():
    shown = re.findall(r"^\| `(GOSSIP_\w+)` \| `?(.*?)`? \|", text_of("README.md"), re.MULTILINE)
    assert len(shown) == 9
    assert set(shown) <= {(each.name, each.default or "none") for each in VARIABLES}
