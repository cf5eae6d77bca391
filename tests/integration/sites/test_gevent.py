"""Under gevent, a process reads directly from the node's database without breaking Django's ORM."""

from collections.abc import Iterator

import pytest

from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.python_process import Shell, shell

BESIDE_THE_ORM = """
import gevent
from gossip.models import EntryRow
def view():
    before = value("k")
    gevent.sleep(0)
    return before, EntryRow.objects.filter(key="k").count(), value("k")
views = gevent.joinall([gevent.spawn(view) for _ in range(20)], raise_error=True)
list({each.value for each in views})
"""
MANY = """
from gossipnode.client import Client, Write
with Client("http://127.0.0.1:{}") as client:
    for start in 0, 300:
        client.batch([Write(f"many/{{number:04}}", number) for number in range(start, start + 300)])
None
"""
"""Code that writes more keys than fit in one chunk of a listing.

It uses `gossipnode.client`, which is what the error message for writes under gevent recommends.
"""


@pytest.fixture
def reader(node: NodeProcess) -> Iterator[Shell]:
    node.bring_up()
    node.client.set("k", 1)
    with shell(node, green=True) as made:
        yield made


def test_gevent_reads_see_acknowledged_writes_and_do_not_break_orm(
    node: NodeProcess, reader: Shell
) -> None:
    assert reader(BESIDE_THE_ORM) == [[1, 1, 1]]
    for number in range(20):
        node.client.set("k", number)
        assert reader("value('k')") == number
    assert reader(MANY.format(node.port)) is None
    assert reader("[each.data for each in services.entries(prefix='many/')]") == list(range(600))
    assert reader("len(list(services.entries(after='many/0100', limit=3)))") == 3
    node.client.delete("k")
    assert reader("value('k'), list(services.get_many(['k', 'many/0001']))") == [
        None,
        ["many/0001"],
    ]
    # The reader checks whether the node is running. That check must not log a warning in the
    # reader, or a failed handshake in the node.
    assert reader("logged") == []
    assert "handshake" not in node.tail()


def test_calls_unsupported_under_gevent_raise_and_suggest_http_client(reader: Shell) -> None:
    reader("import asyncio\nfrom gossip.scaled import attached\nNone")
    for call, kind in {
        "services.set('k', 2)": "NoEngine",
        "services.members()": "NoEngine",
        "attached(settings.GOSSIP).__enter__()": "Unavailable",
        "asyncio.run(services.aget('k'))": "Unavailable",
    }.items():
        error = reader(call)
        assert error.startswith(f"{kind}: under gevent")
        assert "gossipnode.client" in error
    assert reader(BESIDE_THE_ORM) == [[1, 1, 1]]


def test_gevent_is_detected_even_if_threading_is_not_patched(node: NodeProcess) -> None:
    """With `thread=False`, a real thread would still hang in the selector that gevent patches."""
    node.bring_up()
    node.client.set("k", 1)
    with shell(node, green="thread=False") as reader:
        assert reader("value('k')") == 1
        assert reader("services.set('k', 2)").startswith("NoEngine: under gevent")
