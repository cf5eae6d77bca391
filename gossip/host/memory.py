"""Keeps long-lived objects out of Python's cyclic garbage collection."""

import gc


def freeze() -> None:
    """Exclude all present objects from garbage collection; they live as long as the process.

    Call it once the node is prepared. Imports and state make at least 150,000 objects. Under load,
    each full collection of them would block the event loop, and delay every request.
    """
    # Otherwise the garbage of the start would stay for ever.
    gc.collect()
    gc.freeze()
