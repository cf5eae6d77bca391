"""Tests for what a terminal shows while Redis is down or the worker is missing."""

import re
import signal

import pytest

from tests.support.clients.terminal import OnTerminal
from tests.support.network.ports import free_port
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.redis_server import valkey
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

START_WORKER = "If it isn't running, start `python manage.py rungossip --no-web`"


@pytest.fixture
def redis():
    with valkey() as server:
        yield server


@pytest.fixture
def node(redis, tmp_path):
    return NodeProcess(free_port(), tmp_path / "node", settings={"GOSSIP_REDIS_URL": redis.tcp_url})


def typed(node, launch):
    node.launch = launch
    return OnTerminal(node.command(), env=node.environment())


def test_worker_reports_redis_outage_once(node, redis):
    with typed(node, Launch.RUNGOSSIP) as worker:
        worker.wait_for("Ready.")
        redis.kill()
        node.client.set("published", 1)
        eventually(lambda: "redis" in str(node.client.health().get("reasons")))
        redis.start()
        worker.wait_for("Redis is responding again.")
        # A call that is under way when Redis dies fails with another cause than the later ones.
        causes = re.findall(rf"Can't use Redis at 127.0.0.1:{redis.port} \((.*?)\)", worker.text)
        assert len(causes) == len(set(causes)) > 0
        for warning in (each for each in worker.warnings if "consumers miss changes" not in each):
            assert "writes still work" in warning
            assert "Start Redis" in warning
        assert "Error 111" not in worker.text
        assert worker.text.count("Redis is responding again.") == 1


def test_daphne_reports_missing_worker_only_once_redis_works(node, redis):
    redis.kill()
    with typed(node, Launch.DAPHNE) as daphne:
        daphne.wait_for("Status page")
        [warning] = daphne.warnings
        assert "(connection refused)" in warning
        message = node.client.post("key", 1).json["message"]
        assert message == "The node can't use Redis (connection refused)"
        redis.start()
        daphne.wait_for(START_WORKER)
        assert "Redis is responding again." in daphne.text
        assert len(daphne.warnings) == 2


def test_daphne_reports_arrival_and_stop_of_worker(node):
    node.settings |= LONG_TIMEOUTS
    with typed(node, Launch.DAPHNE) as daphne:
        daphne.wait_for("Status page")
        with typed(node, Launch.RUNGOSSIP) as worker:
            worker.wait_for("Ready.")
            assert worker.text.count("worker") == 1
            daphne.wait_for("worker is running")
            worker.stop(signal.SIGINT, timeout=60)
        daphne.wait_for("[worker_failing]")
        assert [START_WORKER in it for it in daphne.warnings] == [True] * 2
        message = node.client.post("key", 1).json["message"]
        assert message.startswith("No worker of this node answers")
        assert START_WORKER in message
        assert "127.0.0.1" not in message
