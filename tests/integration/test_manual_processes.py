"""Runs the commands of docs/operating/processes.md and docs/operating/admin.md."""

from contextlib import closing

import pytest

from tests.support.admin_browser import Browser
from tests.support.manual import Command
from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full


def test_daphne_serves_a_worker_and_the_first_user_opens_the_admin(stage: Stage) -> None:
    program("curl")
    stage.perform(Command("make run", ""))
    stage.perform_pages("docs/operating/processes.md", "docs/operating/admin.md")
    gossipnode = ".venv/bin/python -m gossipnode"
    stage.perform(Command(f"{gossipnode} set flags/dark on --url http://localhost:3004", ""))
    stage.perform(Command(f"{gossipnode} wait flags/dark --timeout 10", "on"))

    with closing(Browser(stage.nodes[0])) as browser:
        browser.log_in()
        assert "flags/dark" in browser.get("/admin/gossip/entryrow/")
