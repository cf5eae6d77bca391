"""The standalone node as a Django project, its command line (`cli`), and the Python `client`."""

import gossip.utils.integrity  # noqa: F401
