"""Runs the three nodes of docs/operating/start.md with the settings that `make install` writes."""

from pathlib import Path

from gossipnode.installer.places import CONFIGURATION, KEYS, TOKENS
from tests.gossipnode.installer.fake_machine import FIRST, FakeMachine
from tests.support.child_process import run_python
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Startable

ADDRESSES = "10.0.0.1", "10.0.0.2", "10.0.0.3"


class InstalledCluster(Startable):
    """Three nodes on loopback, each of which consists of Daphne, a worker and Redis.

    They share one directory in place of `/etc/gossipnode`, so a token file needs no copying.
    """

    def __init__(self, directory: Path) -> None:
        self.configuration = directory / "etc"
        self.configuration.mkdir(parents=True)
        keys = self.configuration / KEYS.name
        keys.touch(0o640)
        keys.write_text(run_python("-m", "gossipnode", "key").stdout)
        (self.configuration / TOKENS.name).touch()
        self.nodes = [ScaledNode(directory / each, web=1, workers=1) for each in ADDRESSES]
        installed = FakeMachine().settings(**FIRST | {"PEERS": ",".join(ADDRESSES)})
        self.root_token = installed["GOSSIP_API_TOKENS"]
        self.settings = {name: self.local(value) for name, value in installed.items()}
        for address, node in zip(ADDRESSES, self.nodes, strict=True):
            own = {
                "GOSSIP_NODE_NAME": address,
                "GOSSIP_PUBLIC_URL": self.local(f"ws://{address}:3001/ws"),
                "GOSSIP_REDIS_URL": node.redis.url,
            }
            for process in *node.workers, *node.web:
                del process.settings["PUBLIC_URL"]
                process.settings |= self.settings | own | LONG_TIMEOUTS

    def local(self, text: str) -> str:
        """Replace the manual's addresses and paths with those of this cluster."""
        for address, node in zip(ADDRESSES, self.nodes, strict=True):
            text = text.replace(f"{address}:3001", f"127.0.0.1:{node.web[0].port}")
        text = text.replace(str(CONFIGURATION), str(self.configuration))
        return text.replace("0.0.0.0", "127.0.0.1")

    @property
    def variables_of_root(self) -> dict[str, str]:
        """The variables with which `gossipnode` acts as it does for root on the first machine."""
        return {
            "GOSSIP_URL": self.local("http://10.0.0.1:3001"),
            "GOSSIP_TOKEN": self.root_token,
            "GOSSIP_TOKENS_FILE": self.settings["GOSSIP_TOKENS_FILE"],
        }

    def bring_up(self) -> None:
        # No node is ready until all of them are running.
        for node in self.nodes:
            node.redis.start()
            for process in *node.workers, *node.web:
                process.start()
        for node in self.nodes:
            node.wait_ready()

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()
