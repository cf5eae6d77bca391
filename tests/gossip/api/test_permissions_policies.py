"""The routes to which a project's REST framework permission classes apply."""


async def test_project_permission_class_guards_data_but_not_probes(client, settings):
    settings.REST_FRAMEWORK = {
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "DEFAULT_PERMISSION_CLASSES": ["rest_framework.permissions.IsAuthenticated"],
    }
    assert (await client.get("/gossip/data")).status_code == 403
    assert (await client.get("/healthz")).status_code == 200
