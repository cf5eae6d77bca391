"""What the pages of members show when the node refuses a request or doesn't respond."""

import pytest

from gossip.core.errors import Unavailable
from tests.support.clients.forms import messages

pytestmark = pytest.mark.django_db

MEMBERS = "/admin/gossip/peerrow/"


@pytest.mark.parametrize("refused", ["0xconnected", "0xunknown"])
def test_forget_reports_refused_member_and_continues_with_next(client, fake, refused):
    fake.know("0xconnected", name="connected")
    fake.know("0xlost", "lost")
    data = {"node_id": [refused, "0xlost"]}
    response = client.post(f"{MEMBERS}forget/", data, follow=True)
    assert refused.removeprefix("0x") in messages(response)[0]
    assert [view.node_id for view in fake.views] == ["0xconnected"]


def test_member_page_opens_while_history_is_unavailable(client, fake, monkeypatch):
    async def history(*_):
        raise Unavailable("there is no worker")

    fake.know("0xa")
    monkeypatch.setattr(fake, "history", history)
    response = client.get(f"{MEMBERS}0xa/change/")
    assert response.status_code == 200
    assert "unknown, because the node" in response.text
