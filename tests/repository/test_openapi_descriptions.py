"""The hook that adds descriptions of fields to the OpenAPI document."""

import copy

import pytest

from devtools.openapi.descriptions import describe_fields
from gossip.api.schema import document


def test_description_from_serializer_is_not_replaced():
    openapi = copy.deepcopy(document())
    openapi["components"]["schemas"]["Peer"]["properties"]["region"]["description"] = "Declared"
    with pytest.raises(ValueError, match=r"Peer\.region is described both by its serializer"):
        describe_fields(openapi)
