"""Finds the relative links in a page of the documentation, and checks their targets."""

import re
from pathlib import Path


def prose(page: Path) -> str:
    """Return a page's text without code blocks, whose `#` comments would look like headings."""
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for a page's headings."""
    lines = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", line.lower()).replace(" ", "-") for line in lines}


def links(page: Path) -> list[tuple[Path, str]]:
    """Return the target file and the anchor of each relative link in a page."""
    found = re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", prose(page))
    return [((page.parent / path).resolve() if path else page, anchor) for path, anchor in found]


def is_current(target: Path, anchor: str) -> bool:
    return target.exists() and (not anchor or anchor in anchors(target))
