"""Tests the API that `gossip.services`, `Client` and `AsyncClient` have in common.

docs/reference/python.md promises that these calls are written the same way in all three.
"""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import pytest

from gossip import services
from gossip.testing import memory_node
from gossipnode import client
from gossipnode.client import batches
from gossipnode.client.endpoints import FIRST
from tests.support.clients.both_clients import Waited
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@pytest.fixture(params=[None, client.Client, Waited], ids=["services", "Client", "AsyncClient"])
def api(request: pytest.FixtureRequest, node: NodeProcess) -> Iterator[SimpleNamespace]:
    """Provide `gossip.services` or a client, so that the same test can run against each.

    `node` has the functions to call. `own` is the module with the matching classes, such as
    `Write`, and `other` is the module of the other API. `invalid` and `failed` are the exceptions
    for an invalid argument and for a failed condition.
    """
    if request.param is None:
        errors = {"invalid": services.EntryFault, "failed": services.WriteRefused}
        with memory_node():
            yield SimpleNamespace(node=services, own=services, other=client, **errors)
    else:
        errors = {"invalid": client.BadRequest, "failed": client.ConditionFailed}
        with closing(request.param(url(node))) as made:
            yield SimpleNamespace(node=made, own=client, other=services, **errors)


@pytest.fixture
def key() -> str:
    return uuid4().hex


def test_data_attribute_contains_written_value(api: Any, key: str) -> None:
    assert api.node.set(key, [1]).data == api.node.get(key).data == [1]
    assert [done.data for done in api.node.batch([api.own.Write(key, [2])])] == [[2]]
    assert [entry.data for entry in api.node.entries(prefix=key)] == [[2]]
    api.node.batch([api.own.Write(key, None, delete=True)])
    assert api.node.get(key) is None


def test_value_attribute_is_decoded(api: Any, key: str) -> None:
    assert api.node.set(key, False).value is api.node.get(key).value is False


def test_if_absent_option_and_equivalent_conditions_reject_write_to_existing_key(
    api: Any, key: str
) -> None:
    for absent in ({"if_absent": True}, {"if_version": 0}, {"only_if": api.own.Absent()}):
        api.node.set(key, 1, **absent)
        with pytest.raises(api.failed):
            api.node.set(key, 2, **absent)
        api.node.delete(key)


@pytest.mark.parametrize("option", ["if_version", "only_if"])
def test_every_form_of_version_condition_rejects_wrong_version(
    api: Any, key: str, option: str
) -> None:
    spelled = api.own.AtVersion if option == "only_if" else int
    for write in (
        lambda **given: api.node.set(key, 2, **given),
        lambda **given: api.node.delete(key, **given),
        lambda **given: api.node.batch([api.own.Write(key, 2, **given)]),
        lambda **given: api.node.batch([api.own.Write(key, delete=True, **given)]),
    ):
        entry = api.node.set(key, 1)
        with pytest.raises(api.failed):
            write(**{option: spelled(entry.version - 1)})
        assert api.node.get(key) == entry
        write(**{option: spelled(entry.version)})
        assert api.node.get(key) != entry


def test_invalid_or_conflicting_conditions_raise(api: Any, key: str) -> None:
    absent = api.own.Absent()
    wrong = [{"only_if": absent, "if_version": 0}, {"if_version": -1}, {"if_version": "1"}]
    wrong += [{"only_if": each} for each in (False, api.other.Absent(), api.own.AtVersion("1"))]
    for given in wrong:
        with pytest.raises(api.invalid):
            api.node.set(key, 1, **given)
        with pytest.raises(api.invalid):
            api.node.batch([api.own.Write(key, 1, **given)])
    for given in ({"only_if": absent}, {"if_version": 1}):
        with pytest.raises(api.invalid):
            api.node.set(key, 1, if_absent=True, **given)
    with pytest.raises(api.invalid):
        api.node.delete(key, only_if=absent, if_version=1)
    with pytest.raises((api.invalid, api.failed)):
        api.node.set(key, 1, only_if=api.own.AtVersion(0))
    with pytest.raises(api.invalid):
        api.node.batch([api.other.Write(key, 1, only_if=api.other.AtVersion(1))])
    with pytest.raises(api.failed):
        api.node.batch([api.other.Write(key, 1, if_version=1)])
    assert api.node.get(key) is None


def test_aset_and_adelete_check_conditions() -> None:
    with memory_node(), asyncio.Runner() as runner:
        version = runner.run(services.aset("k", 1, if_absent=True)).version
        for write in (
            services.aset("k", 2, if_absent=True),
            services.aset("k", 2, if_version=version - 1),
            services.adelete("k", if_version=version - 1),
        ):
            with pytest.raises(services.WriteRefused):
                runner.run(write)
        assert runner.run(services.adelete("k", if_version=version)).deleted


def test_batch_with_only_if_is_sent_only_to_first_url() -> None:
    assert batches.batch([client.Write("k", 1, only_if=client.Absent())]).only == FIRST


def test_members_and_health_behave_alike_in_services_and_clients(api: Any) -> None:
    assert len(api.node.members(None, tag=None)) == len(api.node.members())
    with pytest.raises(api.invalid, match="mapping"):
        api.node.members(tag={"role": "signer"})
    health = api.node.health()
    assert (health.total, health.active, health.suspected, health.reasons) == (0, 0, 0, ())
    assert (health.peers.total, health.peers.active, health.peers.suspected) == (0, 0, 0)


def test_send_many_delivers_to_member_found_by_tag(api: Any, key: str) -> None:
    api.node.tag("role", key)
    [me] = eventually(lambda: api.node.members(tag=f"role={key}"))
    to = me.node_id
    with closing(api.node.listen(key)) as messages:
        api.node.send_many([(key, [1]), (key, [2])], to=to)
        assert [(each.data, each.to) for each in islice(messages, 2)] == [([1], to), ([2], to)]


@pytest.mark.parametrize("message", [services.Outgoing("t", 1, "b"), "tv", ("t", 1, "b"), (1, 1)])
def test_services_send_many_rejects_ambiguous_message(message: Any) -> None:
    with memory_node(), pytest.raises(services.EntryFault):
        services.send_many([message], to="a")
