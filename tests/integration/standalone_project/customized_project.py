"""Runs a copy of the standalone project to which its owner has added an app and settings."""

from contextlib import contextmanager

import httpx2

from tests.support.clients.admin_browser import NAME, PASSWORD
from tests.support.nodes.node_process import Launch
from tests.support.sites.temporary_projects import Checkout

SETTINGS, URLS, ROUTING = (f"gossipnode/{name}.py" for name in ("settings", "urls", "routing"))

APP = {
    SETTINGS: """
INSTALLED_APPS += ["shop"]
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
""",
    URLS: """
from django.core.files.storage import default_storage
from shop import views
urlpatterns = [
    path("gossip/data/mine", views.later),
    *urlpatterns,
    path("page/", views.page, name="page"),
    path("later", views.later),
    path("size", views.size),
    path("fault", lambda request: 1 / 0),
    path("document", lambda request: default_storage.open("../secret")),
]
""",
    ROUTING: """
from django.urls import path
from shop.views import Length
websocket_urlpatterns += [path("length", Length.as_asgi())]
""",
    "shop/__init__.py": "",
    "shop/static/shop.css": "a {}",
    "shop/templates/page.html": (
        '{% url "page" %} {% url "admin:index" %} {{ users }} {{ user }} {% now "T" %}'
        "{% csrf_token %}"
    ),
    "shop/views.py": """
from channels.generic.websocket import WebsocketConsumer
from django.contrib.auth.models import User
from django.http import HttpResponse
from django.shortcuts import render
from django.views.decorators.csrf import csrf_exempt
from gossip import services

def page(request):
    return render(request, "page.html", {"users": User.objects.count()})

async def later(request):
    return HttpResponse(f"later {await services.aget_value('colour')}")

@csrf_exempt
def size(request):
    return HttpResponse(str(len(request.body)))

class Length(WebsocketConsumer):
    def receive(self, text_data):
        self.send(str(len(text_data)))

def gate(get_response):
    def middleware(request):
        if "X-Gate" not in request.headers and request.path_info != "/readyz":
            return HttpResponse(status=418)
        size = len(request.body)
        response = get_response(request)
        response["X-Size"] = size
        return response
    return middleware
""",
}
CLOSED = (
    "REST_FRAMEWORK['DEFAULT_PERMISSION_CLASSES'] = ['rest_framework.permissions.IsAuthenticated']"
)
USER = {"DJANGO_SUPERUSER_USERNAME": NAME, "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
TOKEN = "a-token-for-these-tests"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
DATA = ("/gossip/data", "/gossip/data/colour", "/gossip/health", "/v1/kv/?recurse", "/metrics", "/")


@contextmanager
def serving(directory, settings="", launch=Launch.RUNGOSSIP, prefix="", **variables):
    """Run the project with the app `shop`, and yield an HTTP client with a `node` attribute."""
    node = Checkout(directory, APP, launch=launch, **variables)
    node.add({SETTINGS: settings})
    node.settings["PUBLIC_URL"] = url = f"http://localhost:{node.port}{prefix}"
    with node, httpx2.Client(base_url=url, timeout=60, trust_env=False) as web:
        web.node = node
        yield web


def statuses(web, paths, **options):
    return {web.get(path, **options).status_code for path in paths}
