"""Detects whether a test runner runs this Django project, which then has no real node."""

import os
import sys
from typing import Any, Final

from django.conf import settings
from django.core import mail
from django.core.signals import setting_changed
from django.dispatch import receiver

_DJANGO_PROGRAMS: Final = ("manage.py", "django-admin", "django/__main__.py")


def _is_runner() -> bool:
    """Whether this process is a test runner. Both import the project before they set it up."""
    if "pytest_django" in sys.modules:
        # pytest sets the variable while it runs. Child processes inherit it, but not the plugin.
        return "PYTEST_VERSION" in os.environ
    return sys.argv[1:2] == ["test"] and sys.argv[0].endswith(_DJANGO_PROGRAMS)


_IS_RUNNER: Final = _is_runner()
"""Decided once, because each read asks."""
_overridden: set[str] = set()
"""The settings that a test has overridden."""


def is_tested() -> bool:
    """Whether Django's test runner or pytest-django runs this project.

    Both runners collect mail and allow the host `testserver`; a site may well do one of these
    itself. A test may override the hosts.
    """
    allowed = "testserver" in settings.ALLOWED_HOSTS or "ALLOWED_HOSTS" in _overridden
    return (allowed and hasattr(mail, "outbox")) or _IS_RUNNER


@receiver(setting_changed)
def _note_override(*, setting: str, **_: Any) -> None:
    _overridden.add(setting)
