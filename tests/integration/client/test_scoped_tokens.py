"""Tests that the client never treats the keys that a scoped token can read as all keys."""

import httpx2
import pytest

from gossipnode.client import Client, Refused, Write
from gossipnode.client.endpoints import PAGE
from tests.support.clients.api_tokens import table
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

ADMIN = "f" * 32
WRITE = 'write = ["shop/a/", "shop/b/"]'
TOKENS = table("narrow", WRITE) + table("reader", f'read = [""]\n{WRITE}')


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    (path := tmp_path_factory.mktemp("tokens") / "tokens.toml").write_text(TOKENS)
    return path


@pytest.fixture(scope="module")
def address(file):
    settings = {"GOSSIP_TOKENS_FILE": str(file), "GOSSIP_API_TOKENS": ADMIN}
    with NodeProcess(free_port(), file.parent / "node", settings=settings) as node:
        yield url(node)


@pytest.fixture
def admin(address):
    with Client(address, ADMIN) as client:
        yield client


@pytest.fixture
def grant(file, address):
    def change(prefix):
        (new := file.with_name("new")).write_text(TOKENS + table("w", f'read = ["{prefix}"]'))
        new.rename(file)

        def readable():
            # Ask for an empty page, because a change of the scope breaks off a listing of keys.
            page = f"{address}/gossip/state?after=z"
            response = httpx2.get(page, headers={"Authorization": "Bearer w"})
            return response.json().get("state", {}).get("readable")

        eventually(lambda: readable() == [prefix])

    return change


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("token", ["narrow", "reader"])
def test_delete_prefix_needs_token_that_covers_prefix(connect, address, admin, token, dry_run):
    admin.batch([Write("shop/a/1", 1), Write("shop/c/1", 1)])
    client = connect(address, token)
    with pytest.raises(Refused, match="may write only some of these keys") as refusal:
        client.delete_prefix("shop/", dry_run)
    assert (refusal.value.prefixes, refusal.value.effect) == (("shop/a/", "shop/b/"), "none")
    assert client.delete_prefix("shop/a/", dry_run) == 1


@pytest.mark.full
def test_watch_reports_keys_of_wider_scope_and_ends_at_narrower_scope(
    connect, address, admin, grant
):
    # Use more than one page, because a watch repeats a shorter listing anyway.
    admin.batch([Write(f"app/one/{number}", 1) for number in range(PAGE)])
    admin.set(f"app/one/{PAGE}", 1)
    admin.set("app/two/old", 1)
    grant("app/one/")
    changes = connect(address, "w").watch("app/", current=True)
    for _ in range(PAGE + 1):
        next(changes)
    admin.set("app/one/0", 2)
    assert next(changes).value == 2
    grant("app/")
    admin.set("app/two/recent", 1)
    assert next(changes).key == "app/two/old"
    assert next(changes).key == "app/two/recent"
    grant("app/one/")
    with pytest.raises(Refused, match="no longer read all keys that start with 'app/'"):
        next(changes)
