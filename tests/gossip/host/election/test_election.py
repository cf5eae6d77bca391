"""Tests for the election between processes that share a data directory, without Redis."""

import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.election.election import by_lock
from gossip.host.launch import Role
from gossip.stores.lock import DirectoryTaken


def candidate(directory, role, **variables):
    return by_lock(load({"GOSSIP_DATA_DIR": str(directory), **variables}, directory), role)


@pytest.mark.parametrize(("role", "warns"), [(Role.SERVER, True), (Role.WORKER, False)])
async def test_port_mismatch_with_public_url_logs_warning_in_web_server_but_not_in_worker(
    tmp_path, role, warns
):
    with capture_logs() as logs:
        async with candidate(tmp_path, role, GOSSIP_PUBLIC_URL="ws://localhost:8000/ws") as only:
            assert await only.campaign()
    assert any(line["event"] == "port_differs" for line in logs) == warns


async def test_web_server_refuses_data_directory_of_rungossip_on_custom_port(tmp_path):
    async with (
        candidate(tmp_path, Role.SERVER, PORT="3002") as rungossip,
        candidate(tmp_path, Role.WEB, PORT="8000") as web,
    ):
        assert await rungossip.campaign()
        with pytest.raises(DirectoryTaken):
            await web.campaign()
