"""Runs the commands of docs/operating/start.md and docs/operating/backup.md."""

import pytest

from tests.support.manual import Command, commands
from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full


def test_start_and_backup_commands_print_documented_output(stage: Stage) -> None:
    program("curl")
    stage.perform_pages("docs/operating/start.md", "docs/operating/backup.md")


def test_the_commands_of_import_and_export_bring_a_deleted_key_back(stage: Stage) -> None:
    for text in (
        "alias gossipnode='.venv/bin/python -m gossipnode'",
        "GOSSIP_DATA_DIR=/var/lib/gossipnode/one make run",
        "PORT=3002 make run",
        "gossipnode set config/limit 10",
        "GOSSIP_DATA_DIR=/var/lib/gossipnode/one gossipnode backup /var/backups/one",
    ):
        stage.perform(Command(text, ""))
    for command in commands("docs/operating/backup.md"):
        restores = "--prefix config/" in command.text
        if restores:
            stage.perform(Command("gossipnode delete config/limit", ""))
        stage.perform(command)
        if restores:
            stage.perform(Command("gossipnode get config/limit", "10"))
    assert stage.nodes[1].client.read("config/limit").json["data"] == "10"
