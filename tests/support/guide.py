"""Extracts example files from the guides, so that tests can run them."""

import re

from tests.support.manual import ROOT


def python_files(guide: str, name: str) -> list[str]:
    """Return the guide's Python code blocks that start with the comment `# <name>`."""
    pattern = rf"^```python\n(# {re.escape(name)}\n.*?)^```$"
    return re.findall(pattern, (ROOT / guide).read_text(), re.MULTILINE | re.DOTALL)
