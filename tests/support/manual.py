"""Extracts the console commands from the documentation, so that tests can run them."""

import re
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parent.parent.parent
PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])


class Command(NamedTuple):
    """A command in a manual and its output, in which `…` stands for any text."""

    text: str
    shown: str

    @property
    def starts_a_node(self) -> bool:
        return self.text.endswith("make run")

    @property
    def variables(self) -> dict[str, str]:
        """The variables that are set before the command."""
        return dict(re.findall(r"(?:^|\s)([A-Z][A-Z0-9_]*)=(\S+)", self.text))

    def shows(self, output: str) -> bool:
        """Whether this output matches the manual."""
        expected = ".*".join(map(re.escape, self.shown.split("…")))
        return re.fullmatch(expected, output.strip(), re.DOTALL) is not None


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


def text_of(*pages: str) -> str:
    """The text of these pages, each given by its path in the checkout."""
    return "\n".join((ROOT / page).read_text() for page in pages)


def commands(*pages: str) -> list[Command]:
    """All commands in the console blocks of these pages, in their order."""
    text = text_of(*pages)
    blocks = re.findall(r"^```console\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    joined = "".join(blocks).replace("\\\n", "")
    typed = re.split(r"^\$ ", joined, flags=re.MULTILINE)[1:]
    return [Command(*each.strip().partition("\n")[::2]) for each in typed]
