"""The standalone node as a Django project, its command line (`cli`), and the Python `client`.

PYTEST_DONT_REWRITE, as in `gossip`.
"""

import gossip.utils.integrity  # noqa: F401
