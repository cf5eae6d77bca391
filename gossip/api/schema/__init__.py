"""The OpenAPI document of the HTTP interface.

drf-spectacular writes `openapi.json` from the views, their serializers and `devtools/openapi/`.
Run `make generate` after you change any of them.

A node only reads that file. drf-spectacular has one set of settings and extensions for the whole
process, so generating our document at runtime would interfere with a project's own document.
"""

from importlib.resources import files
from typing import Any

import msgspec

from gossip import __version__


def document() -> dict[str, Any]:
    """Load the OpenAPI document, and return a copy that the caller may modify."""
    found: dict[str, Any] = msgspec.json.decode((files(__name__) / "openapi.json").read_bytes())
    found["info"]["version"] = __version__
    # Remove the operation IDs, which drf-spectacular always adds. They would change the method
    # names in clients that are generated from this document.
    for operations in found["paths"].values():
        for operation in operations.values():
            del operation["operationId"]
    return found
