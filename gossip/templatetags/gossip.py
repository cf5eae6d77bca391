"""The template filter of a site: `{% load gossip %}{% if "flags/sale"|gossip_value %}`."""

from typing import Any

from django.template import Library

from gossip.core.errors import GossipError
from gossip.utils.log import ThrottledWarnings

register = Library()

_warnings = ThrottledWarnings()


@register.filter
def gossip_value(key: str, default: Any = None) -> Any:
    """`services.get_value` for templates."""
    # Imported here, because the system checks of every command load all template libraries.
    from gossip import services

    try:
        return services.get_value(key, default)
    except GossipError as error:
        # The operators of `{% if %}`, such as `not` and `==`, turn every exception into False.
        _warnings.warn("template_read_failed", key=key, detail=str(error))
        raise
