"""Runs the commands of docs/operating/processes.md and docs/operating/admin.md."""

import re
import socket
import sys
from contextlib import closing

import pytest

from tests.support.clients.admin_browser import Browser
from tests.support.docs.manual import Command, code_blocks, text_of
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.system import program

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"


def test_documented_admin_user_sees_write_to_daphne_and_worker_without_redis(
    manual_shell: CheckoutShell,
) -> None:
    program("curl")
    manual_shell.run_example(Command("make run"))
    peers = "GOSSIP_BOOTSTRAP_PEERS=ws://localhost:3001/ws"
    for command in (
        Command(f"PORT=3004 {peers} .venv/bin/python manage.py rungossip --no-web"),
        Command(f"{peers} .venv/bin/daphne -p 3004 gossipnode.asgi:application"),
        Command("curl -s http://localhost:3004/gossip/health", '…"status":"healthy"…'),
    ):
        manual_shell.run_example(command)
    manual_shell.install("gossipnode-manage", [sys.executable, "manage.py"])
    manual_shell.replacements["sudo "] = ""
    manual_shell.run_pages("docs/operating/admin.md")
    gossipnode = ".venv/bin/python -m gossipnode"
    manual_shell.run_example(Command(f"{gossipnode} set flags/dark on --url http://localhost:3004"))
    manual_shell.run_example(Command(f"{gossipnode} wait flags/dark --timeout 10", "on"))

    with closing(Browser(manual_shell.nodes[0])) as browser:
        browser.log_in()
        assert "flags/dark" in browser.get("/admin/gossip/entryrow/")


def test_worker_info_example_shows_active_worker_of_node_with_redis(
    manual_shell: CheckoutShell,
) -> None:
    program("curl")
    page = text_of("docs/operating/processes.md")
    [example] = (block for block in code_blocks(page, "shell") if "gossip_worker_info" in block)
    [shown] = code_blocks(page, "text", "gossip_worker_info")
    settings = {"GOSSIP_API_TOKENS": TOKEN}
    with ScaledNode(
        manual_shell.directory / "scaled", web=1, workers=2, settings=settings
    ) as scaled:
        manual_shell.execute(f"export GOSSIP_TOKEN={TOKEN}")
        command = example.strip().replace("3001", str(scaled.web[0].port))
        process = f"{socket.gethostname()}:{scaled.active.pid}"
        manual_shell.run_example(Command(command, re.sub(r"…:\d+", process, shown.strip())))
