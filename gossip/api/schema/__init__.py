"""The OpenAPI document of the HTTP interface.

drf-spectacular writes `openapi.json` from the views, their serializers and `devtools/openapi/`.
Run `make generate` after you change any of them.

A node only reads that file. drf-spectacular has one set of settings and extensions for the whole
process, so generating our document at runtime would interfere with a project's own document.
"""

import re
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


def omit_deprecated(described: dict[str, Any]) -> None:
    """Remove deprecated operations and fields, and the tags and schemas that only they use."""
    schemas, used = described["components"]["schemas"], _references(described)
    described["paths"] = {
        path: current
        for path, operations in described["paths"].items()
        if (current := _not_deprecated(operations))
    }
    tags = {
        tag for path in described["paths"].values() for it in path.values() for tag in it["tags"]
    }
    described["tags"] = [tag for tag in described["tags"] if tag["name"] in tags]
    for schema in schemas.values():
        if "properties" in schema:
            schema["properties"] = _not_deprecated(schema["properties"])
        if "required" in schema:
            schema["required"] = [
                name for name in schema["required"] if name in schema["properties"]
            ]
    # Remove the schemas that only the deprecated parts referred to. Don't remove every unreferenced
    # schema, because nothing refers to the schemas of events, and they must stay.
    while orphans := (used - _references(described)) & schemas.keys():
        for name in orphans:
            del schemas[name]


def _not_deprecated(items: dict[str, Any]) -> dict[str, Any]:
    return {name: item for name, item in items.items() if not item.get("deprecated")}


def _references(described: dict[str, Any]) -> set[str]:
    return set(re.findall(r"#/components/schemas/(\w+)", msgspec.json.encode(described).decode()))
