"""Checks that the manual's links, and all references to files in `docs/`, have valid targets."""

import re
from pathlib import Path

import pytest

from tests.support.docs.manual import MAKEFILES, PAGES, ROOT, name_of
from tests.support.docs.manual_links import is_current, links

INDEX = ROOT / "docs" / "README.md"
CONTRIBUTORS_INDEX = ROOT / "docs" / "internals" / "README.md"
SOURCES = ("gossip", "gossipnode", "devtools", "docs", "tests")
SUFFIXES = {".py", ".html", ".js", ".json", ".yml", ".yaml", ".conf", ".env", ".service", ".sh", ""}


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_manual_links_point_to_existing_pages_and_headings(page: Path) -> None:
    assert [link for link in links(page) if not is_current(*link)] == []


def test_docs_paths_mentioned_in_project_files_exist() -> None:
    files = [
        *PAGES,
        *(ROOT / name for name in (*MAKEFILES, ".env.example", "pyproject.toml")),
        *(path for name in SOURCES for path in (ROOT / name).rglob("*") if path.suffix in SUFFIXES),
    ]
    # Ignore `.keys` files, which aren't in the repository because the reader creates them.
    # A path after a colon is in another revision, as in `git show REVISION:PATH`.
    pattern = re.compile(r"(?<![\w/:])(docs/[\w/@-]+\.(?!keys)\w+)(?:#([\w-]+))?")
    broken = [
        (name_of(file), path, anchor)
        for file in files
        if file.is_file()
        for path, anchor in pattern.findall(file.read_text(errors="replace"))
        if not is_current(ROOT / path, anchor)
    ]
    assert broken == []


def test_every_page_is_linked_from_users_or_contributors_index() -> None:
    pages = {page for page in PAGES if page.is_relative_to(INDEX.parent)}
    listed = {target for index in (INDEX, CONTRIBUTORS_INDEX) for target, _ in links(index)}
    assert pages - listed == set()
