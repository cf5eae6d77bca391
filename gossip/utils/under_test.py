"""Detects whether a test runner runs this Django project, which then has no real node."""

from typing import Any

from django.conf import settings
from django.core import mail
from django.core.signals import setting_changed
from django.dispatch import receiver

_overridden: set[str] = set()
"""The settings that a test has overridden."""


def is_tested() -> bool:
    """Whether Django's test runner or pytest-django runs this project.

    Both runners collect mail and allow the host `testserver`; a site may well do one of these
    itself. A test may override the hosts.
    """
    allowed = "testserver" in settings.ALLOWED_HOSTS or "ALLOWED_HOSTS" in _overridden
    return allowed and hasattr(mail, "outbox")


@receiver(setting_changed)
def _note_override(*, setting: str, **_: Any) -> None:
    _overridden.add(setting)
