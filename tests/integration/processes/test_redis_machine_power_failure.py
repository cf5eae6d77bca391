"""Simulates a power failure on the machine with Redis and the worker: no connection is closed."""

import time
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.network.network_namespace import (
    add_address,
    in_own_network,
    remove_address,
    skip_without_own_network,
)
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

HOST = "10.99.0.1"
GIVEN_UP = 7.0
"""Seconds until the kernel has timed out every connection to the unreachable `HOST`."""
WATCHED = 2.0
"""Seconds for which the test measures CPU time after the connections have timed out."""


def test_web_process_serves_reads_without_busy_loop_after_losing_redis_and_worker() -> None:
    skip_without_own_network()
    in_own_network(lose_both)


def lose_both() -> None:
    add_address(HOST)
    # Don't use `tmp_path`, which can be too long: a Unix socket path is limited to 107 bytes.
    with TemporaryDirectory(prefix="vanished-") as directory:
        scaled = ScaledNode(Path(directory) / "node", web=1, workers=1)
        scaled.redis.options = ("--bind", "127.0.0.1", HOST, "--protected-mode", "no")
        processes = [*scaled.web, *scaled.workers]
        for process in processes:
            process.settings["GOSSIP_REDIS_URL"] = f"redis://{HOST}:{scaled.redis.port}"
            # Don't fork from the suite's preloaded process, which is outside this network
            # namespace.
            process.warm = False
        with scaled:
            (client,) = scaled.clients
            client.set("before", 1)
            remove_address(HOST)
            vanished = time.monotonic()
            assert client.post("refused", 2).status == 503
            time.sleep(max(0.0, vanished + GIVEN_UP - time.monotonic()))
            used = [process.cpu_seconds() for process in processes]
            time.sleep(WATCHED)
            for process, before in zip(processes, used, strict=True):
                assert process.cpu_seconds() - before < WATCHED / 4
            assert client.data() == {"before": 1}
            add_address(HOST)
            eventually(lambda: client.post("after", 3).status == 201)
