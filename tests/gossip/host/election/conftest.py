from tests.gossip.host.redis_node.conftest import alias, pause_tolerant_timeouts  # noqa: F401
