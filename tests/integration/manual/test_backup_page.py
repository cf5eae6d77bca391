"""Runs the commands of docs/operating/backup.md, and of export.md, which continues them."""

import shlex

import pytest

from tests.support.clients.cli_process import COMMAND
from tests.support.docs.manual import Command, commands
from tests.support.docs.manual_shell import ELSEWHERE, CheckoutShell

pytestmark = pytest.mark.full


def test_backup_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    manual_shell.install("gossipnode", COMMAND)
    for variables in "", "PORT=3003 ":
        manual_shell.run_example(Command(f"{variables}make run"))
    data_dir = shlex.quote(str(manual_shell.nodes[0].data_dir))
    manual_shell.replacements["/var/lib/gossipnode"] = data_dir
    for command in commands("docs/operating/backup.md", "docs/operating/export.md"):
        if ELSEWHERE.search(command.text):
            continue
        # The second node is the other cluster, which export.md copies keys to.
        port = 3003 if "--overwrite" in command.text else 3001
        manual_shell.execute(f"export GOSSIP_URL=http://localhost:{port}")
        # The page shows the summaries of backup, import and export, which go to standard error.
        manual_shell.run_example(
            command._replace(text=f"{command.text} 2>&1") if command.shown else command
        )
