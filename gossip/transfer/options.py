"""The options of `import` and `export`."""

from argparse import ArgumentParser, ArgumentTypeError, RawDescriptionHelpFormatter
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Self

from gossip.formats.detection import Format

STDIO: Final = "-"
"""The name that stands for standard input or output instead of a file."""

# `--help` prints these texts as they are, so they are wrapped to fit 80 columns.
_EXPORT: Final = """\
Export the keys and values of a node to a file, as one line of JSON per key.
The export includes versions, expiry times and tombstones (records of deleted
keys).

`gossipnode export` connects to a running node, unless GOSSIP_DATA_DIR is set.
In that case, it reads the node's database on this machine, as `manage.py
gossip export` always does. The node can keep running.
"""
_EXPORT_NOTES: Final = """\
Incomplete data: The export fails if the node hasn't caught up with its
cluster (Gossip-Stale is `provisional` or `behind`), or if it has corrupt
keys. The exit code is then 5 over HTTP, and 1 otherwise. An existing file is
left unchanged, but a new file receives the keys that the node has. Export
from another node instead.

Network partitions: A node that can reach only a minority of its cluster
exports normally, because it may have the last copy of the data.

Corrupt rows: An export from the database stops at a corrupt row that the node
hasn't detected yet. Make a backup instead, or restart the node and export to
a new file.
"""
_IMPORT: Final = """\
Import keys from a file or a backup. The whole source is validated before
anything is written.

An export file is merged: for each key, the higher version wins. An old export
can bring back a deleted key if the cluster no longer remembers the delete.
Every other source is imported as new writes, and only for keys that don't
exist on the node. That includes keys that you have deleted.

`gossipnode import` connects to a running node, unless GOSSIP_DATA_DIR is set.
In that case, it writes to the node's database on this machine, as `manage.py
gossip import` always does. The node must then be stopped. If it belongs to a
cluster, new writes need --overwrite, and merging deletes needs --delete.
"""
_IMPORT_NOTES: Final = """\
Input: A file must be JSON, encoded as UTF-8 or UTF-16. The temporary
directory (TMPDIR) needs free space of twice the file's size. Don't import a
response of /gossip/data/KEY, because each field of an object value would
become a separate key. Convert YAML, TOML, CSV, .env files and etcd listings to
a JSON object first. Expiry times are kept if the source has them.

Merges: If a merge would delete keys, the command lists them on standard
error, and fails unless you pass --delete. To import an edited export, use
--overwrite, which also replaces newer values and restores deleted keys.

Consul: Values are imported as strings, except that a key that holds other
JSON, such as false, keeps doing so if the text allows it. Folders and flags
are skipped, and a binary value is an error.

Keys owned by a node (@NODE_ID/...): With GOSSIP_ADMISSION=require, a merge
fails if such a key isn't signed by its owner. Other imports skip the keys
that only another node may write, as well as deleted and expired entries, and
report how many they skipped.

Corrupt keys: A restore skips corrupt keys, lists them, and exits with 1. If a
key is corrupt on the node and no other node has a copy, use --overwrite to
replace it.

Storage quota: The quota is enforced only over HTTP, and --dry-run doesn't
check it.

Counts: The reported number of keys can include keys that stay deleted because
of a newer delete.
"""


@dataclass(frozen=True, kw_only=True)
class Options:
    """The options of an import. The help texts in `add_import_options` explain each one."""

    prefix: str = ""
    format: Format | None = None
    restore: bool = False
    overwrite: bool = False
    delete: bool = False
    dry_run: bool = False

    @classmethod
    def parsed(cls, given: Mapping[str, Any]) -> Self:
        """Build the options from argparse's parsed arguments, ignoring unrelated ones."""
        known = {field.name: given[field.name] for field in fields(cls)}
        known["prefix"] = given["prefix"] or ""
        known["format"] = given["format"] and Format(given["format"])
        return cls(**known)


def add_export_options(parser: ArgumentParser) -> None:
    """Add the description and the arguments of `export`."""
    _describe(parser, _EXPORT, _EXPORT_NOTES)
    parser.add_argument(
        "file",
        help="The file to write, or - for standard output. An existing file is replaced"
        " only when the new one is complete.",
    )
    parser.add_argument(
        "--prefix",
        type=text,
        default="",
        help="Export only keys with this prefix. Fail if there are none.",
    )


def add_import_options(parser: ArgumentParser) -> None:
    """Add the description and the arguments of `import`."""
    _describe(parser, _IMPORT, _IMPORT_NOTES)
    parser.add_argument(
        "file",
        help="The file or backup directory to import, or - for standard input. A file can"
        " contain an export, a plain JSON object, a response of /gossip/data or"
        " /gossip/state, or the output of `gossipnode list --json` or `consul kv export`.",
    )
    parser.add_argument("--prefix", type=prefix, help="Import only keys with this prefix.")
    parser.add_argument(
        "--restore",
        action="store_true",
        help="Import the values of an export as new writes instead of merging them. This"
        " brings back deleted keys. A backup is always imported this way.",
    )
    parser.add_argument(
        "--overwrite",
        action="store_true",
        help="Also replace the values of existing keys. Implies --restore.",
    )
    parser.add_argument(
        "--delete",
        action="store_true",
        help="Allow the merge of an export to delete keys that the file records as deleted or"
        " expired.",
    )
    parser.add_argument(
        "--dry-run",
        action="store_true",
        help="List the keys that would change, without writing anything. A dry run fails if"
        " the import would be rejected, except for a full storage quota.",
    )
    parser.add_argument(
        "--format",
        choices=[each.value for each in Format],
        help="The format of the file. It is detected automatically, so you need this option"
        " only if the file matches several formats.",
    )


def _describe(parser: ArgumentParser, description: str, notes: str) -> None:
    """Set the paragraphs that `--help` prints before and after the options."""
    # The default formatter would join the paragraphs into one.
    parser.formatter_class = RawDescriptionHelpFormatter
    parser.description = description
    parser.epilog = notes


def prefix(given: str) -> str:
    """Validate `--prefix`. Reject "", so that an unset shell variable doesn't select every key."""
    if not given:
        raise ArgumentTypeError("The prefix is empty. To import every key, leave the option out.")
    return text(given)


def text(given: str) -> str:
    """Return the argument unchanged, or raise `ValueError` if it isn't valid UTF-8."""
    return given.encode().decode()
