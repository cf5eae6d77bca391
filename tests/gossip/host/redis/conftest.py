from tests.gossip.host.redis_fixtures import alias, pause_tolerant_timeouts  # noqa: F401
