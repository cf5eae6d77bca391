"""`{% static %}` for the node's own pages."""

from typing import Final

from django.conf import settings
from django.template import Library
from django.templatetags import static as django_static

OWN_STATIC_URL: Final = "/static/"
"""Where the `rungossip` of a site serves our files."""

register = Library()


@register.simple_tag
def static(path: str) -> str:
    """Return the URL of one of our files.

    Under a site's `rungossip` it bypasses the site's static storage, which may name another host,
    or hashed copies that only the site's web server has.
    """
    return OWN_STATIC_URL + path if settings.GOSSIP.beside_site else django_static.static(path)
