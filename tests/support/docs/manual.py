"""Extracts the commands and code examples from the documentation, so that tests can run them.

Nothing here depends on the wording of a sentence, and no test may either.
"""

import re
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

from tests.support.child_process import ROOT

PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])
MAKEFILES = ("Makefile", "devtools/maintenance.mk")


class Command(NamedTuple):
    """A command in a manual and its output, in which `…` stands for any text."""

    text: str
    shown: str = ""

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


def section(page: str, heading: str) -> str:
    """Return the text under this heading, including its subsections."""
    _, level, text = re.split(rf"(?m)^(##+) {re.escape(heading)}$", text_of(page))
    return re.split(rf"(?m)^#{{2,{len(level)}}} ", text)[0]


def numbers(text: str) -> set[str]:
    """Return the numbers in the text, such as `1,024`. A size includes its unit: `4 MiB`."""
    return set(re.findall(r"\b\d+(?:[,.]\d+)*(?:\s[KMG]iB)?", text))


def listed_names(text: str) -> set[str]:
    """Return the lowercase names in backticks, from the paragraph that has the most of them."""
    return max((set(re.findall(r"`([a-z-]+)`", each)) for each in text.split("\n\n")), key=len)


def fenced_blocks(text: str) -> list[tuple[str, str]]:
    """Return the language and the content of each code block that isn't indented."""
    return re.findall(r"^```(\w*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def code_blocks(text: str, language: str, start: str = "") -> list[str]:
    """Return the code blocks in this language that begin with `start`."""
    return [
        code for kind, code in fenced_blocks(text) if kind == language and code.startswith(start)
    ]


def python_files(page: str, name: str) -> list[str]:
    """Return the page's Python code blocks that start with the comment `# <name>`."""
    return code_blocks(text_of(page), "python", f"# {name}\n")


def named_python_files(text: str) -> list[tuple[str, str]]:
    """Return the file name and the code of each block that starts with a comment like `# a.py`."""
    found = (re.fullmatch(r"(?s)# (\S+\.py)\n(.*)", code) for code in code_blocks(text, "python"))
    return [(match[1], match[2]) for match in found if match]


def docstring_examples(documented: object) -> list[str]:
    """Return the indented blocks that follow `::` in this object's docstring."""
    blocks = re.findall(r"::\n\n(( +).*\n(?:\2.*\n|\n)*)", documented.__doc__)
    return [dedent(block).rstrip() + "\n" for block, _ in blocks]


def printed_lines(program: str) -> list[str]:
    """Return the comments that follow the program's `print()` calls."""
    lines = re.findall(r"print\(.*\)  # (.*)$", program, re.MULTILINE)
    assert lines
    return lines


def commands(*pages: str) -> list[Command]:
    """All commands in the console blocks of these pages, in their order."""
    return commands_in(text_of(*pages))


def commands_in(markdown: str) -> list[Command]:
    """All commands in the console blocks of this text, in their order."""
    return _typed("".join(code_blocks(markdown, "console")))


def console_blocks(page: str, heading: str) -> list[list[Command]]:
    """Return the commands of each console block under this heading."""
    return [_typed(block) for block in code_blocks(section(page, heading), "console")]


def _typed(transcript: str) -> list[Command]:
    typed = re.split(r"^\$ ", transcript.replace("\\\n", ""), flags=re.MULTILINE)[1:]
    return [Command(*each.strip().partition("\n")[::2]) for each in typed]
