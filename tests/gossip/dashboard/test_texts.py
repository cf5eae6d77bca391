"""The status page has a label for every reason for which the core rejects input."""

import re

from gossip.dashboard.texts import REFUSED
from tests.support.child_process import ROOT

CORE = ROOT / "gossip" / "core"
COUNTED = re.compile(
    r"""(?: \.refuse\( | \.reject\(link,\s | \bwhy\s=\s | [A-Z][a-z]+Fault\( ) "([a-z-]+)\"""",
    re.VERBOSE,
)
COMPUTED = {"entry", "data", "floor", "json", "owner", "quota"}
"""Reasons that the regular expression can't find, because they aren't literals at the call site."""


def test_every_input_rejection_reason_has_display_label() -> None:
    sources = "\n".join(path.read_text() for path in sorted(CORE.rglob("*.py")))
    counted = set(COUNTED.findall(sources)) | COMPUTED
    # Only a client's value is refused as inexact, and the page counts input from peers.
    assert counted - REFUSED.keys() == {"value-inexact"}
    assert REFUSED.keys() - counted - {"value-json", "value-size", "depth"} == set()
