"""The files that the guides show, for tests that run them."""

import re

from tests.support.manual import ROOT


def python_files(guide: str, name: str) -> list[str]:
    """The blocks of Python in a guide whose first line is a comment with this name."""
    pattern = rf"^```python\n(# {re.escape(name)}\n.*?)^```$"
    return re.findall(pattern, (ROOT / guide).read_text(), re.MULTILINE | re.DOTALL)
