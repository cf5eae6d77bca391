"""Message IDs, which both nodes compare to choose between duplicate connections."""

from random import Random

from gossip.core.wire.encoding import Encoder
from gossip.core.wire.messages import Greeting
from tests.support.core.core_harness import ME, config, strict_json
from tests.support.core.frames import WALL, record


def test_message_ids_sort_in_order_of_creation():
    encoder, me = Encoder(ME, config().limits.frame_sent, Random(1), lambda: (WALL, 0)), record(ME)
    ids = [strict_json(encoder.greeting(me, Greeting("")))["messageId"] for _ in range(40)]
    assert ids == sorted(set(ids))
