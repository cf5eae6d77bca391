"""The project's REST framework policies in front of the node's views."""

import json

from rest_framework.permissions import BasePermission


class OnlyDrafts(BasePermission):
    message = "Only drafts may be written"

    def has_permission(self, request, view):
        # Unlike `data`, this uses up the stream in every version of REST framework.
        return json.load(request.stream)["key"].startswith("drafts/")


async def test_a_permission_may_decide_by_the_body_and_refuses_in_json(client, settings):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": [f"{__name__}.OnlyDrafts"],
    }
    allowed = await client.post("/gossip/data", json={"key": "drafts/a", "value": 1})
    assert allowed.status_code == 201
    refused = await client.post("/gossip/data", json={"key": "a", "value": 1})
    assert (refused.status_code, refused.json()["message"]) == (403, OnlyDrafts.message)
    assert refused.headers["Content-Type"] == allowed.headers["Content-Type"]
