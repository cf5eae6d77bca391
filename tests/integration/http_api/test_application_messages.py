"""Python programs exchange messages through two nodes, one with Redis and one without."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

SETUP = """
import asyncio, django
django.setup()
from gossip import services
"""
COUNTER = """
with services.listen("count/") as messages:
    services.tag("round", ROUND)
    numbers = []
    for message in messages:
        if message.reply:
            services.reply(message, numbers == list(range(message.data)))
            break
        numbers.append(message.data)
"""
ASKER = """
async def main():
    while not (counters := await services.amembers(tag=f"round={ROUND}")):
        await asyncio.sleep(0.02)
    for start in range(0, 10_000, 1_000):
        await asyncio.gather(*(services.asend("count/n", n) for n in range(start, start + 1_000)))
    async for reply in services.aask("count/all", 10_000, wait=20):
        print(reply.sender == counters[0].record.node_id, reply.data)
        break
asyncio.run(main())
"""


def test_scripts_on_different_nodes_exchange_message_bursts_and_queries(
    tmp_path: Path,
) -> None:
    with ScaledNode(tmp_path / "scaled", web=1, workers=1) as scaled, ThreadPoolExecutor() as pool:
        [web] = scaled.web
        settings = {"GOSSIP_BOOTSTRAP_PEERS": scaled.url}
        with NodeProcess(free_port(), tmp_path / "single", settings=settings) as single:
            eventually(lambda: single.client.stats()["activePeers"] == 1)
            for counter, asker in ((web, single), (single, web)):
                setup = f"{SETUP}ROUND = '{counter.port}'"
                counting = pool.submit(counter.run, setup + COUNTER)
                assert asker.run(setup + ASKER)[-1] == "True True"
                counting.result()
