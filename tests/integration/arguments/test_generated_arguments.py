"""Every public function follows the rules for arguments.

- A bad argument fails only its own call, and is never reported as a failure of the node.
- A subclass of `str` has the same effect as its text.
- A common mistake works, or raises our own exception, which names the argument.
"""

from contextlib import ExitStack

import pytest

from tests.support.child_process import run_python
from tests.support.network.ports import free_ports
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE


@pytest.mark.full
@pytest.mark.parametrize(
    ("layout", "fewest_calls"), [("inside", 5000), ("beside", 3000), ("memory", 200)]
)
def test_generated_arguments_affect_only_their_own_call(tmp_path, layout, fewest_calls):
    check_calls(tmp_path, layout, fewest_calls)


def test_sample_of_generated_arguments_affects_only_their_own_call(tmp_path):
    check_calls(tmp_path, "inside", fewest_calls=200, sample_size=3)


def check_calls(tmp_path, layout, fewest_calls, sample_size=0):
    port, peer_port = free_ports(2)
    peer_settings = LONG_TIMEOUTS | {"NODE_ID": "peer", "GOSSIP_TAGS": "role=peer"}
    peer = NodeProcess(peer_port, tmp_path / "peer", settings=peer_settings)
    node = NodeProcess(
        port, tmp_path / "node", settings=LONG_TIMEOUTS | {"GOSSIP_BOOTSTRAP_PEERS": peer.url}
    )
    with ExitStack() as running:
        for each in {"inside": [peer], "beside": [peer, node], "memory": []}[layout]:
            running.enter_context(each)
        env = node.environment() | {"DJANGO_SETTINGS_MODULE": "gossipnode.settings"}
        url = f"http://127.0.0.1:{peer_port}"
        command = "-m", "tests.integration.arguments.caller", layout, url, str(sample_size)
        # Checking every parameter takes a minute even on an idle machine.
        ended = run_python(*command, env=env, timeout=6 * DEADLINE, warm=True)
    *problems, total = ended.stdout.splitlines()
    assert not problems, "\n".join(problems)
    assert int(total.split()[0]) >= fewest_calls
    logs = ended.stderr + "".join(log.read_text() for log in tmp_path.glob("*.log"))
    assert "level=error" not in logs
    assert "Traceback" not in logs
