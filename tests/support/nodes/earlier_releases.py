"""Runs nodes with the code of earlier releases, extracted from this repository's history."""

from pathlib import Path

from tests.support import system
from tests.support.child_process import ROOT, run_command
from tests.support.nodes.node_process import NodeProcess

REVISION = "f57af44"
"""The commit of version 0.1."""
FORMAT_2 = "50b48b6"
"""The last commit whose stores do not record whether their state is complete."""
RELEASE_0_2 = "d9bb923b"
"""Version 0.2.0, which supports cluster keys but doesn't encrypt connections."""
RELEASE_0_3 = "5e61b347"
"""Version 0.3.0, in which a node that was offline for long doesn't replicate its old keys."""
RELEASE_0_4 = "1c074e5d"
"""Version 0.4.0, which does not store the name of its cluster."""
RELEASE_0_5 = "e87d26e2"
"""Version 0.5.0, which can't choose eager links, the connections used to forward entries."""
RELEASE_0_6 = "ac0d5f89"
"""Version 0.6.0, whose bootstrap peers never refer a joining node to other members."""
RELEASE_0_7 = "3c807c46"
"""Version 0.7.0, which stores the tables of the user's own apps in the node's database."""
RELEASE_0_8 = "9ef602de"
"""Version 0.8.0, which ignores the delete of a missing key, and by default sends neither
`heartbeat` nor `leave` to other native nodes."""
RELEASE_0_9 = "01b7541b"
"""Version 0.9.0, whose worker sends every tombstone in a listing to the web process."""
RELEASE_0_11 = "98d366e0"
"""Version 0.11.0, which neither saves nor updates the checksum of a row."""
EARLIER_RELEASES = {
    "0.1.0": REVISION,
    "0.1.0-format-2": FORMAT_2,
    "0.2.0": RELEASE_0_2,
    "0.3.0": RELEASE_0_3,
    "0.4.0": RELEASE_0_4,
    "0.5.0": RELEASE_0_5,
    "0.6.0": RELEASE_0_6,
    "0.7.0": RELEASE_0_7,
    "0.8.0": RELEASE_0_8,
}
"""The commit of every earlier release, by version."""


def checkout(directory: Path, revision: str = REVISION) -> Path:
    """Extract the released code into a new directory."""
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
