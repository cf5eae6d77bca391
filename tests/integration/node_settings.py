"""The settings that most real nodes of the integration tests use."""

# Run anti-entropy often, so that a lost push is repaired while a test waits for it. Timeouts keep
# their defaults, so a test that detects a crash within seconds shows that the nodes noticed the
# broken connections.
SETTINGS = {"GOSSIP_INTERVAL": "500"}
