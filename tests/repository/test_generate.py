"""Tests for `make generate`. `make check` verifies that the real files are up to date."""

import re

import pytest

from devtools import generate


@pytest.fixture
def page():
    return generate.settings_page((generate.ROOT / "docs/reference/settings.md").read_text())


def row_of(name, page):
    return re.search(rf"^\| `{name}` \|.*\n", page, re.MULTILINE)[0]


def test_missing_row_is_added_after_previously_declared_variable(page):
    assert generate.settings_page(page.replace(row_of("HOST", page), "")) == page


@pytest.mark.parametrize(
    "rows", ["| `HOST` | none | Outdated. |\n", "{0}{0}", "{0}| `GOSSIP_GONE` | none | Old. |\n"]
)
def test_outdated_repeated_and_unknown_rows_are_corrected(page, rows):
    row = row_of("HOST", page)
    assert generate.settings_page(page.replace(row, rows.format(row))) == page


def test_row_stays_in_table_that_it_was_moved_to(page):
    row, neighbor = row_of("HOST", page), row_of("GOSSIP_COPIES", page)
    moved = page.replace(row, "").replace(neighbor, neighbor + row)
    assert generate.settings_page(moved) == moved


def test_check_names_outdated_file_and_passes_after_generating(tmp_path, monkeypatch):
    monkeypatch.setattr(generate, "ROOT", tmp_path)
    monkeypatch.setattr(generate, "GENERATORS", {".env.example": generate.env_example})
    file = tmp_path / ".env.example"
    file.write_text(outdated := "# Introduction.\n\n#GOSSIP_GONE=1\n")
    with pytest.raises(SystemExit, match=r"out of date: \.env\.example\. Run `make generate`"):
        generate.main(["--check"])
    assert file.read_text() == outdated
    generate.main([])
    generate.main(["--check"])
    assert file.read_text().startswith("# Introduction.\n\n#PORT=3001\n#HOST=127.0.0.1\n")
    assert "GOSSIP_GONE" not in file.read_text()
