r"""The OpenAPI document of the HTTP interface.

drf-spectacular writes `openapi.json` from the views, their serializers and `devtools/openapi/`.
Run this after a change of any of them; a test fails until you do:

    python manage.py spectacular --settings devtools.openapi.settings --fail-on-warn \
        --format openapi-json --file gossip/api/schema/openapi.json

A node only reads that file. drf-spectacular has one set of settings and extensions for the whole
process, so in a host project our document and the project's own would change each other.
"""

from importlib.resources import files
from typing import Any

import msgspec

from gossip import __version__


def document() -> dict[str, Any]:
    """Return a new copy of the document."""
    found: dict[str, Any] = msgspec.json.decode((files(__name__) / "openapi.json").read_bytes())
    found["info"]["version"] = __version__
    # drf-spectacular insists on these ids. They would rename the methods of generated clients.
    for operations in found["paths"].values():
        for operation in operations.values():
            del operation["operationId"]
    return found
