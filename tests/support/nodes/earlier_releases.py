"""Runs nodes with the code of earlier releases, extracted from this repository's history."""

from pathlib import Path

from tests.support import system
from tests.support.child_process import ROOT, run_command
from tests.support.nodes.node_process import NodeProcess

EARLIER_RELEASES = {
    "0.1.0": "f57af44",
    # This isn't a release. It is the last commit whose stores don't record whether their state is
    # complete.
    "0.1.0-format-2": "50b48b6",
    "0.2.0": "d9bb923b",
    "0.3.0": "5e61b347",
    "0.4.0": "1c074e5d",
    "0.5.0": "e87d26e2",
    "0.6.0": "ac0d5f89",
    "0.7.0": "3c807c46",
    "0.8.0": "9ef602de",
    "0.9.0": "01b7541b",
    "0.10.0": "1ec30163",
    "0.11.0": "98d366e0",
    "0.12.0": "b4b5520f",
    "0.13.0": "d00ff81d",
}
"""The commit of every earlier release by version, from the oldest to the newest."""
NEWEST_RELEASE = list(EARLIER_RELEASES)[-1]


def releases_since(version: str) -> list[str]:
    """Return this version and all later ones."""
    versions = list(EARLIER_RELEASES)
    return versions[versions.index(version) :]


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
