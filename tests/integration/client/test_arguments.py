"""An argument of an unusual type either means what it appears to mean, or raises `BadRequest`."""

import math
import socket
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePosixPath
from uuid import UUID

import pytest
from django.utils.functional import SimpleLazyObject, lazystr

from gossipnode.client import BadRequest, Client, Write
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]

ID = str(UUID(int=7))
MINUTE = timedelta(minutes=1)


def string_enum(text):
    return Enum("Kind", {"A": text}, type=str).A


@pytest.fixture
def unreachable():
    """The URL of a port that refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


def test_string_enum_as_prefix_is_used_as_text(client):
    prefix, entry = string_enum(ID), client.set(f"{ID}/a", 1)
    assert list(client.entries(prefix)) == [entry]
    assert next(client.watch(prefix, current=True)).entry == entry
    assert f"{ID}/a".encode() in b"".join(client.export(prefix))
    assert client.delete_prefix(prefix) == 1


def test_string_enums_as_member_filters_are_used_as_text(client):
    client.tag("role", "web")
    [member] = client.members(string_enum("active"), tag=string_enum("role=web"))
    assert member.tags["role"] == "web"


@pytest.mark.parametrize(
    "prefix",
    [b"a", ["a"], None, Enum("Kind", {"A": "a"}).A, UUID(ID), PurePosixPath("a/"), lazystr("a")],
    ids=repr,
)
def test_prefix_that_is_not_text_is_rejected(client, prefix):
    with pytest.raises(BadRequest, match="prefix must be a string"):
        client.delete_prefix(prefix)


MISTAKES = [
    ("ttl", lambda client: client.set("k", 1, ttl="600")),
    ("ttl", lambda client: client.set("k", 1, ttl=MINUTE)),
    ("ttl", lambda client: client.batch([Write("k", 1, ttl=MINUTE)])),
    ("if_version", lambda client: client.set("k", 1, if_version=Decimal(1))),
    ("key", lambda client: client.set(UUID(ID), 1)),
    ("key", lambda client: client.get(7)),
    ("name", lambda client: client.untag(7)),
    ("node_id", lambda client: client.forget(UUID(ID))),
    ("tag", lambda client: client.members(tag=7)),
    ("topic", lambda client: client.send(UUID(ID), 1)),
    ("to", lambda client: client.send("t", 1, to=UUID(ID))),
    ("pairs", lambda client: client.send_many([{"topic": "t", "value": 1}])),
    ("wait", lambda client: client.ask("t", 1, wait=None)),
    ("wait", lambda client: client.ask("t", 1, wait=MINUTE)),
    ("within", lambda client: client.wait("k", within="1")),
    ("within", lambda client: client.wait("k", within=MINUTE)),
    ("newer_than", lambda client: client.wait("k", newer_than="1", within=0)),
]


@pytest.mark.parametrize(("name", "call"), MISTAKES, ids=[name for name, _ in MISTAKES])
def test_error_names_argument_of_wrong_type(client, name, call):
    with pytest.raises(BadRequest, match=rf"\b{name} must be"):
        call(client)


@pytest.mark.parametrize("timeout", [0, -1, math.nan, "5", MINUTE, (1, 5)], ids=repr)
def test_invalid_timeout_is_rejected(unreachable, timeout):
    with pytest.raises(BadRequest, match=r"^timeout "):
        Client(unreachable, timeout=timeout)


def test_invalid_startup_timeout_is_rejected(connect, node):
    with pytest.raises(BadRequest, match=r"startup_timeout must be .* total_seconds"):
        connect(url(node), startup_timeout=MINUTE).listen()


@pytest.mark.parametrize(
    "options",
    [
        {"timeout": None},
        {"timeout": math.inf},
        {"startup_timeout": SimpleLazyObject(lambda: 1)},
    ],
    ids=",".join,
)
def test_client_works_with_options_of_other_types(connect, node, options):
    client = connect(url(node), **options)
    assert client.set("lenient", 1) == client.get("lenient") == client.wait("lenient", within=30)


def test_numbers_in_query_string_may_be_text(client):
    client.tag("temporary", "yes", ttl="600")
    assert client.tags()["temporary"] == "yes"
    client.delete("versioned", if_version=str(client.set("versioned", 1).version))
    assert client.get("versioned") is None


@pytest.mark.parametrize("retries", [-1, None, "2", 0.5])
def test_invalid_retries_are_rejected(unreachable, retries):
    with pytest.raises(BadRequest, match="retries must be an integer of at least 0"):
        Client(unreachable, retries=retries)
