"""Runs nodes with the code of earlier releases, extracted from this repository's history."""

from pathlib import Path

from tests.support import system
from tests.support.child_process import ROOT, run_command
from tests.support.nodes.node_process import NodeProcess

EARLIER_RELEASES = {
    # No signed members, history or sync status.
    "0.1.0": "f57af44",
    # Signed members, but no sync status. This commit isn't a release.
    "0.1.0-format-2": "50b48b6",
    # A sync status, which can record that old keys are withheld from peers.
    "0.3.0": "5e61b347",
    # Hashes of discarded tombstones. An owner's tables are still in the node's database.
    "0.7.0": "3c807c46",
    # An owner's tables can have a separate database. Entries have no checksum.
    "0.11.0": "98d366e0",
    # Entries have a checksum. There is no table for the admin's sessions.
    "0.13.0": "9cfdfe9e",
    "0.14.0": "2b139489",
    # The same format as 0.14.0.
    "0.15.0": "f908a8d4",
}
"""A commit for each format of stored data and for the last release, from the oldest on."""
NEWEST_RELEASE = list(EARLIER_RELEASES)[-1]
"""The only earlier release that must be able to share a cluster with the current code."""


def checkout(directory: Path, version: str) -> Path:
    """Extract the code of a version in `EARLIER_RELEASES` into a new directory."""
    revision = EARLIER_RELEASES[version]
    git = [system.program("git"), "-C", str(ROOT)]
    known = run_command([*git, "cat-file", "-e", revision], status=None)
    system.needs(f"the commit {revision} of the git history", known.returncode == 0)
    directory.mkdir()
    archive = run_command(
        [*git, "archive", revision, "gossip", "gossipnode", "manage.py"], text=False
    )
    run_command(["tar", "-x", "-C", directory], input=archive.stdout, text=False)
    return directory


def create_database_file(node: NodeProcess) -> None:
    """Create an empty database file for a node, unless it has one.

    The system checks of Django 6.1 open the database before releases up to 0.2.0 have created it.
    """
    node.data_dir.mkdir(mode=0o700, exist_ok=True)
    (node.data_dir / "gossip.sqlite3").touch()


def run_from(node: NodeProcess, code: Path | None) -> None:
    """Make the node run the code in `code` from its next start. None selects the current code."""
    node.prefix = () if code is None else ("env", "-C", str(code))
    node.migrates = True
