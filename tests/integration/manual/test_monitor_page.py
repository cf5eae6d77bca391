"""Runs the commands of docs/operating/monitor.md."""

import pytest

from tests.support.manual import Command
from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full


def test_probe_and_metrics_examples_match_two_node_cluster(stage: Stage) -> None:
    program("curl")
    stage.perform(Command("make run", ""))
    stage.perform(Command("PORT=3002 GOSSIP_BOOTSTRAP_PEERS=ws://localhost:3001/ws make run", ""))
    stage.perform_pages("docs/operating/monitor.md")
