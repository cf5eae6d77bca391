"""The options of `import` and `export`."""

from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Self

from gossip.formats.detection import Format

STDIO: Final = "-"
"""The name that stands for standard input or output instead of a file."""

EXPORT: Final = "Write the state to a file of JSON lines, with its versions, deletes and expiries."
IMPORT: Final = (
    "Load keys from a file or a backup, after checking all of it. An export is merged, so each key"
    " keeps its greater version. Other formats and restores write only keys that have no value."
)


@dataclass(frozen=True, kw_only=True)
class Options:
    """How to import; `add_import_options` explains each."""

    prefix: str = ""
    format: Format | None = None
    restore: bool = False
    overwrite: bool = False
    dry_run: bool = False

    @classmethod
    def parsed(cls, given: Mapping[str, Any]) -> Self:
        """Return the options among the results of a parser."""
        known = {field.name: given[field.name] for field in fields(cls)}
        known["prefix"] = given["prefix"] or ""
        return cls(**known | {"format": given["format"] and Format(given["format"])})


def add_export_options(parser: ArgumentParser) -> None:
    """Add the arguments of `export`."""
    parser.add_argument(
        "file",
        help="The file to write, or - for standard output. An existing file is replaced"
        " only when the new one is complete.",
    )
    parser.add_argument(
        "--prefix", type=text, default="", help="Export only keys with this prefix."
    )


def add_import_options(parser: ArgumentParser) -> None:
    """Add the arguments of `import`."""
    parser.add_argument(
        "file",
        help="The source, or - for standard input. It may be an export, the directory of a backup,"
        " a plain JSON object, or the output of `list --json`, /gossip/data, /gossip/state or"
        " `consul kv export`.",
    )
    parser.add_argument("--prefix", type=prefix, help="Import only keys with this prefix.")
    parser.add_argument(
        "--restore",
        action="store_true",
        help="Write the values of an export anew instead of merging it, so that deleted keys come"
        " back. A backup is always restored.",
    )
    parser.add_argument(
        "--overwrite", action="store_true", help="Restore, and also replace keys that have a value."
    )
    parser.add_argument(
        "--dry-run",
        action="store_true",
        help="Print the keys that would change, and write nothing.",
    )
    parser.add_argument(
        "--format",
        choices=[each.value for each in Format],
        help="Name the format of a file that fits several.",
    )


def prefix(given: str) -> str:
    """Return the prefix of an import. An unset variable in a script must not select every key."""
    if not given:
        raise ArgumentTypeError("it is empty: leave the option out to import every key")
    return text(given)


def text(given: str) -> str:
    """Return an argument, unless it has bytes that are not UTF-8. Raises `ValueError`."""
    return given.encode().decode()
