"""The refusal of arguments of the wrong type, and of values that can't be stored as JSON."""

from uuid import UUID

import pytest
from django.utils.functional import lazystr

from gossip import services
from gossip.core.errors import EntryFault
from gossip.services import LIMITS

NODE_ID = "12345678-1234-5678-1234-567812345678"


@pytest.mark.parametrize("node_id", [None, 7, UUID(NODE_ID), lazystr(NODE_ID)])
async def test_forget_refuses_node_id_of_other_type(fake, node_id):
    fake.know(str(node_id), "lost")
    with pytest.raises(EntryFault, match="`node_id` must be a string"):
        await services.aforget(node_id)


@pytest.mark.parametrize("kinds", [["data_set", "data_sett"], "data_set", [7]])
async def test_watch_refuses_unknown_kind(fake, kinds):
    with pytest.raises(EntryFault, match="`kinds` must be a collection"):
        async with services.watch(kinds=kinds):
            pass


def circular_dict():
    value = {}
    value["self"] = value
    return value


def circular_list():
    value = []
    value.append(value)
    return value


@pytest.mark.parametrize("make", [circular_dict, circular_list])
async def test_value_that_contains_itself_is_refused_as_too_deep(fake, make):
    with pytest.raises(EntryFault, match="contain itself") as raised:
        await services.aset("k", make())
    assert raised.value.reason == "depth"


async def test_nested_dictionaries_are_accepted_up_to_depth_limit(fake):
    value = 1
    for _ in range(LIMITS.depth):
        value = {"a": value}
    await services.aset("k", value)
    with pytest.raises(EntryFault, match="Flatten it"):
        await services.aset("k", {"a": value})


async def test_subclass_of_number_type_is_refused(fake):
    class Price(float):
        pass

    with pytest.raises(EntryFault, match="subclass of a number type"):
        await services.aset("k", Price(1.5))
