"""A version of Django's `{% static %}` tag for gossipnode's own templates."""

from typing import Final

from django.conf import settings
from django.template import Library
from django.templatetags import static as django_static

OWN_STATIC_URL: Final = "/static/"
"""The URL prefix of our static files when `rungossip` runs in a user's own Django project."""

register = Library()


@register.simple_tag
def static(path: str) -> str:
    """Return the URL of one of the node's static files.

    When `rungossip` runs in a user's own Django project, it serves these files itself, so bypass
    the project's static files storage. That storage may return URLs on another host, or hashed file
    names that only the project's web server can serve.
    """
    return OWN_STATIC_URL + path if settings.GOSSIP.beside_site else django_static.static(path)
