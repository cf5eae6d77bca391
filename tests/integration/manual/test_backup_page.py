"""Runs the commands of docs/operating/backup.md, and of export.md, which continues them."""

import pytest

from tests.support.clients.cli_process import COMMAND
from tests.support.docs.manual import Command, commands
from tests.support.docs.manual_shell import ELSEWHERE, CheckoutShell

pytestmark = pytest.mark.full


def test_backup_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    manual_shell.install("gossipnode", COMMAND)
    manual_shell.run_example(Command("GOSSIP_DATA_DIR=~/gossip/one make run"))
    # This node is the other cluster that export.md copies keys to.
    manual_shell.run_example(Command("PORT=3003 make run"))
    for command in commands("docs/operating/backup.md", "docs/operating/export.md"):
        if ELSEWHERE.search(command.text):
            continue
        # The page shows the summaries of backup, import and export, which go to standard error.
        manual_shell.run_example(
            command._replace(text=f"{command.text} 2>&1") if command.shown else command
        )
