"""A template filter that reads keys: `{% load gossip %}{% if "flags/sale"|gossip_value %}`."""

from typing import Any

from django.template import Library

from gossip.core.errors import GossipError
from gossip.utils.log import ThrottledWarnings

register = Library()

_warnings = ThrottledWarnings()


@register.filter
def gossip_value(key: str, default: Any = None) -> Any:
    """Return the value of a key, or `default` if it has none. See `services.get_value()`."""
    # Imported here, because the system checks of every command load all template libraries.
    from gossip import services

    try:
        return services.get_value(key, default)
    except GossipError as error:
        # Log the error before raising it. Operators in `{% if %}`, such as `not` and `==`, turn
        # every exception into False, so the failure would otherwise go unnoticed.
        _warnings.warn("template_read_failed", key=key, detail=str(error))
        raise
