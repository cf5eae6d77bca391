"""Every link of the manual, and every path into `docs/` that the project names, leads somewhere."""

import re
from pathlib import Path

import pytest

from tests.support.manual import PAGES, ROOT, name_of

INDEX = ROOT / "docs" / "README.md"
FORMER = {ROOT / "docs" / f"{name}.md" for name in ("admission", "configuration", "deployment")}
"""Pages that earlier releases name in logs, errors, help and alerts. They only point onwards."""
SOURCES = ("gossip", "gossipnode", "devtools", "docs", "tests")
SUFFIXES = {".py", ".html", ".js", ".json", ".yml", ".yaml", ".conf", ".env", ".service", ".sh", ""}


def prose(page: Path) -> str:
    """The text of a page without its code blocks, whose comments look like headings."""
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the headings of a page."""
    lines = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", line.lower()).replace(" ", "-") for line in lines}


def links(page: Path) -> list[tuple[Path, str]]:
    """The file and the anchor of each relative link."""
    found = re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", prose(page))
    return [((page.parent / path).resolve() if path else page, anchor) for path, anchor in found]


def is_current(target: Path, anchor: str) -> bool:
    return target.exists() and target not in FORMER and (not anchor or anchor in anchors(target))


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_every_link_of_a_page_leads_to_an_existing_heading(page: Path) -> None:
    assert [link for link in links(page) if not is_current(*link)] == []


def test_every_path_into_the_manual_exists() -> None:
    files = [
        *PAGES,
        *(ROOT / name for name in ("Makefile", ".env.example", "pyproject.toml")),
        *(path for name in SOURCES for path in (ROOT / name).rglob("*") if path.suffix in SUFFIXES),
    ]
    # The reader creates the file of keys.
    pattern = re.compile(r"(?<![\w/])(docs/[\w/@-]+\.(?!keys)\w+)(?:#([\w-]+))?")
    broken = [
        (name_of(file), path, anchor)
        for file in files
        if file.is_file()
        for path, anchor in pattern.findall(file.read_text(errors="replace"))
        if not is_current(ROOT / path, anchor)
    ]
    assert broken == []


def test_the_index_lists_every_page() -> None:
    pages = {page for page in PAGES if page.is_relative_to(INDEX.parent)}
    assert pages - {target for target, _ in links(INDEX)} == FORMER | {INDEX}
