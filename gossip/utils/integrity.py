"""Fails to import if another package called `gossip` was installed over this one.

PyPI has such a package, and `pip` silently writes both into the same directory.
"""

import gossip

if not hasattr(gossip, "embed"):
    raise ImportError(
        "An unrelated package called gossip has overwritten some of gossipnode's files. Run"
        " `pip uninstall gossip`, and then reinstall gossipnode from its original source with"
        " `pip install --force-reinstall --no-deps`."
    )
