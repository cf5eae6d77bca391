"""The Django project of a standalone node, the `gossipnode` command and the Python client.

Start with `settings` for the project, `cli` for the command, or `client` for the client.

PYTEST_DONT_REWRITE: without this marker, pytest warns if the package is imported before pytest
loads our plugin.
"""

import gossip.utils.integrity  # noqa: F401
