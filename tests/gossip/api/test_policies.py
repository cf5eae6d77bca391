"""Tests that the project's REST framework permission classes apply to the node's views."""

import json

from rest_framework.permissions import BasePermission
from rest_framework.versioning import AcceptHeaderVersioning
from rest_framework.views import APIView


class OnlyDrafts(BasePermission):
    message = "Only drafts may be written"

    def has_permission(self, request, view):
        # Read `request.stream`. Unlike `request.data`, it consumes the body in every DRF version.
        return json.load(request.stream)["key"].startswith("drafts/")


async def test_permission_can_read_body_stream_and_denial_is_json(client, settings):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": [f"{__name__}.OnlyDrafts"],
    }
    allowed = await client.post("/gossip/data", json={"key": "drafts/a", "value": 1})
    assert allowed.status_code == 201
    refused = await client.post("/gossip/data", json={"key": "a", "value": 1})
    assert (refused.status_code, refused.json()["message"]) == (403, OnlyDrafts.message)
    assert refused.headers["Content-Type"] == allowed.headers["Content-Type"]


class ReadsNegotiatedAttributes(BasePermission):
    def has_permission(self, request, view):
        self.message = f"{request.version} {request.versioning_scheme}"
        self.message += f" {request.accepted_renderer.format} {request.accepted_media_type}"
        return "X-Refuse" not in request.headers


async def test_permission_can_read_version_and_renderer(client, settings, monkeypatch):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": [f"{__name__}.ReadsNegotiatedAttributes"],
    }
    # `APIView` reads `DEFAULT_VERSIONING_CLASS` when it is imported.
    monkeypatch.setattr(APIView, "versioning_class", AcceptHeaderVersioning)
    # The project's own views would respond to this header with 406.
    client.headers["Accept"] = "text/event-stream; version=2"
    allowed = await client.get("/gossip/data")
    assert allowed.status_code == 200
    refused = await client.get("/gossip/data", headers={"X-Refuse": "1"})
    assert refused.status_code == 403
    assert refused.json()["message"] == f"None None json {allowed.headers['Content-Type']}"


class OnlyDraftsByData(BasePermission):
    def has_permission(self, request, view):
        return request.data["key"].startswith("drafts/")


async def test_permission_can_read_parsed_data(client, settings):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": [f"{__name__}.OnlyDraftsByData"],
    }
    allowed = await client.post("/gossip/data", json={"key": "drafts/a", "value": 1})
    refused = await client.post("/gossip/data", json={"key": "a", "value": 1})
    assert (allowed.status_code, refused.status_code) == (201, 403)


async def test_project_permission_class_guards_data_but_not_probes(client, settings):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": ["rest_framework.permissions.IsAuthenticated"],
    }
    assert (await client.get("/gossip/data")).status_code == 403
    assert (await client.get("/healthz")).status_code == 200
