"""What `ask_for_links()` and `history()` pass to the node, and what they refuse."""

import math
import sys
from decimal import Decimal
from unittest.mock import AsyncMock

import pytest

from gossip import services
from gossip.core.errors import EntryFault, Unavailable


async def test_ask_for_links_raises_if_node_does_not_respond(fake):
    fake.unavailable = Unavailable("there is no worker")
    with pytest.raises(Unavailable, match="there is no worker"):
        await services.ask_for_links()


@pytest.mark.parametrize("before", ["7", [7], 6.5, math.nan, Decimal(7)], ids=repr)
async def test_history_refuses_before_that_is_not_integer(fake, before):
    with pytest.raises(EntryFault, match="`before` must be the `number` of a record") as raised:
        await services.ahistory(before=before)
    assert raised.value.reason == "before"


class Index:
    def __index__(self):
        return 7


@pytest.mark.parametrize(
    ("before", "sent"),
    [
        (None, None),
        (7, 7),
        (Index(), 7),
        (-1, 0),
        (2**70, sys.maxsize),
    ],
)
async def test_history_converts_before_to_integer_that_worker_can_receive(fake, before, sent):
    fake.history = AsyncMock(return_value=[])
    await services.ahistory(before=before)
    fake.history.assert_awaited_once_with("", sent, None)
