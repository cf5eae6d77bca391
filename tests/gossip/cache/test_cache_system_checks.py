"""The system checks that stop a site from storing sessions or pages in `GossipCache`."""

import pytest
from django.core.checks import run_checks
from django.http import HttpResponse
from django.middleware.cache import CacheMiddleware
from django.template import Context, Engine
from django.test import RequestFactory
from django.views.decorators.cache import cache_page
from pytest_django import Settings

from gossip.cache import GossipCache

LOCAL = {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}
REPLICATED = {"BACKEND": "gossip.cache.GossipCache"}


class OwnCache(GossipCache):
    pass


class OwnMiddleware(CacheMiddleware):
    pass


def function_middleware(get_response: object) -> object:
    return get_response


def found() -> list[str | None]:
    return [message.id for message in run_checks(tags=["gossip"])]


@pytest.fixture(autouse=True)
def aliases(settings: Settings) -> None:
    own = {"BACKEND": f"{__name__}.OwnCache"}
    settings.CACHES = {"default": LOCAL, "gossip": REPLICATED, "own": own}


@pytest.mark.parametrize("alias", ["gossip", "own"])
@pytest.mark.parametrize("engine", ["cache", "cached_db"])
def test_sessions_in_gossip_cache_fail_system_check(
    settings: Settings, engine: str, alias: str
) -> None:
    settings.SESSION_CACHE_ALIAS = alias
    assert found() == []
    settings.SESSION_ENGINE = f"django.contrib.sessions.backends.{engine}"
    assert found() == ["gossip.E003"]
    settings.SESSION_CACHE_ALIAS = "default"
    assert found() == []


@pytest.mark.parametrize(
    "middleware",
    [
        "django.middleware.cache.UpdateCacheMiddleware",
        "django.middleware.cache.FetchFromCacheMiddleware",
        f"{__name__}.OwnMiddleware",
    ],
)
def test_cache_middleware_using_gossip_cache_fails_system_check(
    settings: Settings, middleware: str
) -> None:
    settings.CACHE_MIDDLEWARE_ALIAS = "gossip"
    settings.MIDDLEWARE = [*settings.MIDDLEWARE, f"{__name__}.function_middleware", "no.such"]
    assert found() == []
    settings.MIDDLEWARE = [*settings.MIDDLEWARE, middleware]
    assert found() == ["gossip.E004"]
    settings.CACHE_MIDDLEWARE_ALIAS = "default"
    assert found() == []


def test_template_fragments_in_gossip_cache_fail_system_check(settings: Settings) -> None:
    settings.CACHES = {"default": LOCAL, "template_fragments": REPLICATED}
    assert found() == ["gossip.E004"]


def test_cache_page_decorator_and_cache_tag_raise_type_error(
    node: None, rf: RequestFactory
) -> None:
    with pytest.raises(TypeError, match="not HttpResponse"):
        cache_page(60, cache="gossip")(lambda _: HttpResponse())(rf.get("/"))
    engine = Engine(libraries={"cache": "django.templatetags.cache"})
    template = engine.from_string('{% load cache %}{% cache 60 a using="gossip" %}a{% endcache %}')
    with pytest.raises(TypeError, match="not SafeString"):
        template.render(Context())


def test_gossip_cache_as_default_cache_causes_warning(settings: Settings) -> None:
    settings.CACHES = {"default": REPLICATED}
    assert found() == ["gossip.W006"]
