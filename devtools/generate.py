"""Rewrites the files, and the parts of files, that only copy the code.

`make generate` runs this module. `make check` runs it with `--check`, which changes nothing and
fails if a file is out of date.
"""

import argparse
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gossip.conf.settings import DEFAULT_PORT
from gossip.conf.variables import VARIABLES

ROOT: Final = Path(__file__).resolve().parents[1]

_ROW: Final = re.compile(r"\| `([A-Z][A-Z0-9_]*)` \|")
_TABLE: Final = re.compile(
    r"(?<=^\| Variable \| Default \| Description \|\n)(?:\|.*\n)+", re.MULTILINE
)


def openapi_document(_: str) -> str:
    """Return the OpenAPI document that drf-spectacular builds from the views."""
    options = "--settings devtools.openapi.settings --fail-on-warn --format openapi-json"
    command = [sys.executable, "manage.py", "spectacular", *options.split()]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8", check=False)  # noqa: S603
    if done.returncode:
        sys.exit("The OpenAPI document can't be generated. Correct the errors above.")
    return done.stdout.removesuffix("\n")


def settings_page(page: str) -> str:
    """Return the settings page with a current row for each variable.

    A row stays where it is, so you can move it to another table. A new variable's row goes after
    the row of the variable that is declared before it.
    """
    tables = [_ROW.findall(table) for table in _TABLE.findall(page)]
    rows: dict[str, str] = {}
    table, position = tables[0], 0
    for variable in VARIABLES:
        name = variable.name
        rows[name] = f"| `{name}` | {variable.shown_default} | {variable.description} |\n"
        table = next((each for each in tables if name in each), table)
        if name not in table:
            table.insert(position, name)
        position = table.index(name) + 1
    # Remove each row as it is used, so that a variable that was listed twice appears only once.
    bodies = ("".join(rows.pop(name, "") for name in names) for names in tables)
    return _TABLE.sub(lambda _: f"|---|---|---|\n{next(bodies)}", page)


def env_example(text: str) -> str:
    """Return `.env.example` with its introduction, followed by each variable and its default."""
    introduction = text.partition("\n\n")[0]
    lines = "".join(f"#{variable.name}={variable.default}\n" for variable in VARIABLES)
    return f"{introduction}\n\n{lines.replace('<PORT>', str(DEFAULT_PORT))}"


GENERATORS: Final[dict[str, Callable[[str], str]]] = {
    "gossip/api/schema/openapi.json": openapi_document,
    "docs/reference/settings.md": settings_page,
    ".env.example": env_example,
}
"""Maps each file to a function that receives its current text, and returns the updated text."""


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="fail instead of rewriting files")
    check = parser.parse_args(arguments).check
    outdated = []
    for name, generate in GENERATORS.items():
        current = (ROOT / name).read_text(encoding="utf-8")
        if (updated := generate(current)) != current:
            outdated.append(name)
            if not check:
                (ROOT / name).write_text(updated, encoding="utf-8")
                sys.stdout.write(f"Updated {name}.\n")
    if check and outdated:
        sys.exit(f"These files are out of date: {', '.join(outdated)}. Run `make generate`.")


if __name__ == "__main__":
    main(sys.argv[1:])
