"""The creation of the first superuser."""

import pytest
from django.contrib.auth.models import User
from structlog.testing import capture_logs

from gossip.admin.auth import make_first_user


@pytest.mark.django_db
def test_rejected_user_logs_warning_instead_of_raising():
    with capture_logs() as logs:
        make_first_user("", "password", "")
    assert [log["event"] for log in logs] == ["administrator_not_made"]
    assert not User.objects.exists()
