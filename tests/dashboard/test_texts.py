"""The page has words for everything that the code reports."""

import re
from pathlib import Path

from gossip.dashboard.texts import REFUSED

PROJECT = Path(__file__).parents[2]
CORE = PROJECT / "gossip" / "core"
COUNTED = re.compile(
    r"""(?: \.refuse\( | \.reject\(link,\s | \bwhy\s=\s | [A-Z][a-z]+Fault\( ) "([a-z-]+)\"""",
    re.VERBOSE,
)
COMPUTED = {"entry", "data", "floor", "json", "owner", "quota"}
"""Reasons that are not written where they are counted."""


def test_every_reason_for_refusing_input_has_words() -> None:
    sources = "\n".join(path.read_text() for path in sorted(CORE.rglob("*.py")))
    counted = set(COUNTED.findall(sources)) | COMPUTED
    assert counted - REFUSED.keys() == set()
    assert REFUSED.keys() - counted - {"value-json", "value-size", "depth"} == set()
