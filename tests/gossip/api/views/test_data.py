"""`GET` and `POST /gossip/data`."""

import asyncio
import threading
from unittest.mock import ANY

import httpx2
import pytest

from gossip.api.handler import ApiHandler
from gossip.api.parsers import MAX_BODY
from gossip.core.errors import WriteRefused, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from gossip.services import dispatch
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import NOW, FakeNode
from tests.support.waiting import DEADLINE

JSON = {"Content-Type": "application/json"}


def entry(key: str, value: bytes | None = b"1") -> Entry:
    return Entry(key, NOW, value)


async def post(client: httpx2.AsyncClient, text: str | bytes) -> httpx2.Response:
    return await client.post("/gossip/data", content=text, headers=JSON)


def nested(depth: int) -> str:
    return "[" * depth + "]" * depth


# Reading


async def test_all_data_is_listed_in_the_order_of_keys(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(entry("b", b"null"), entry('a"', b'{"x":[1]}'), entry("gone", None))
    answer = await client.get("/gossip/data")
    assert answer.status_code == 200
    assert answer.headers["Content-Type"] == "application/json"
    assert answer.text == '{"success":true,"data":{"a\\"":{"x":[1]},"b":null}}'


async def test_listing_of_empty_node_is_empty_object(client: httpx2.AsyncClient) -> None:
    assert (await client.get("/gossip/data/")).text == '{"success":true,"data":{}}'


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        ("prefix=b", ["b1", "b2", "b3"]),
        ("prefix=b&limit=2", ["b1", "b2"]),
        ("prefix=b&after=b1&limit=1", ["b2"]),
        ("after=b3", ["c"]),
        ("after=z", []),
        ("limit=1", ["a"]),
        ("prefix=%C3%A9", []),
    ],
)
async def test_prefix_after_and_limit_select_a_page_of_the_data(
    client: httpx2.AsyncClient, fake: FakeNode, query: str, keys: list[str]
) -> None:
    fake.hold(*map(entry, ["a", "b1", "b2", "b3", "c"]), entry("b0", None))
    answer = await client.get(f"/gossip/data?{query}")
    assert list(answer.json()["data"]) == keys


async def test_consecutive_pages_contain_every_key_once(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    keys = [f"k{number:05}" for number in range(2 * STEP + 3)]
    fake.hold(*map(entry, keys))
    seen: list[str] = []
    for _ in range(5):
        after = seen[-1] if seen else ""
        page = await client.get(f"/gossip/data?limit=300&after={after}")
        seen += list(page.json()["data"])
    assert seen == keys


@pytest.mark.parametrize("limit", ["0", "-1", "x", "1.5", "", "9" * 19])
async def test_a_limit_that_is_no_positive_integer_is_refused(
    client: httpx2.AsyncClient, limit: str
) -> None:
    answer = await client.get(f"/gossip/data?limit={limit}")
    assert answer.status_code == 400
    assert answer.json() == error_body("`limit` must be a positive integer", "invalid")


async def test_a_long_listing_lets_other_tasks_run(fake: FakeNode) -> None:
    fake.hold(*(Entry(f"k{number}", 1, b"1", expires_at=1) for number in range(20 * STEP)))
    turns = 0

    async def other() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    task = asyncio.create_task(other())
    answer = await ask(ApiHandler(), scope("GET", b"/gossip/data"))
    task.cancel()
    await asyncio.wait((task,))
    assert answer.json()["data"] == {}
    assert turns >= 20


async def test_a_listing_is_sent_in_parts_of_bounded_size(fake: FakeNode) -> None:
    fake.hold(*(entry(f"k{number}", b'"%b"' % (b"v" * 1_000)) for number in range(300)))
    answer = await ask(ApiHandler(), scope("GET", b"/gossip/data"))
    assert len(answer.json()["data"]) == 300
    assert max(map(len, answer.parts)) <= 65_536


async def test_head_request_for_listing_has_no_body(fake: FakeNode) -> None:
    fake.hold(entry("k"))
    answer = await ask(ApiHandler(), scope("HEAD", b"/gossip/data"))
    assert (answer.status, answer.body) == (200, b"")
    assert answer.headers["content-type"] == "application/json"


# Writing


async def test_write_response_includes_version(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    answer = await post(client, '{"key": "k", "value": {"status": "active", "n": 1.0}}')
    assert answer.status_code == 201
    expected = f'{{"success":true,"message":"Data set for key \'k\'","version":{NOW}}}'
    assert answer.text == expected
    stored = await fake.get("k")
    assert stored is not None
    assert stored.raw == b'{"status":"active","n":1}'


@pytest.mark.parametrize("value", ["null", "0", "false", '""', "[]", '"\\ud83d\\ude00"'])
async def test_every_json_value_can_be_written(
    client: httpx2.AsyncClient, fake: FakeNode, value: str
) -> None:
    assert (await post(client, f'{{"key":"k","value":{value}}}')).status_code == 201
    assert await fake.get("k") is not None


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        "null",
        '"k"',
        "{}",
        '{"key":"k"}',
        '{"value":1}',
        '{"key":"","value":1}',
        '{"key":1,"value":1}',
        '{"key":null,"value":1}',
        '{"key":["k"],"value":1}',
        '{"key":"k","value":1,"other":2}',
        '{"key":"k","value":1} {}',
        '{"key":"k","value":NaN}',
        '{"key":"k","value":-Infinity}',
        '{"key":"k","value":1e999}',
        '{"key":"k","value":"\\ud800"}',
        '{"key":"k","value":["\\udfff"]}',
        '{"key":"\\ud800","value":1}',
        '{"key":"k","value":1,}',
        b'{"key":"k","value":"\xff"}',
        b'{"key":"\xff","value":1}',
        b'{"\xff":1}',
        b"\xff\xfe",
        b"\xef\xbb\xbf{}",
        '{"key":"k","value":1,"ttl":null}',
        '{"key":"k","value":1,"ttl":"60"}',
        '{"key":"k","value":1,"ttl":0}',
        '{"key":"k","value":1,"ttl":-1}',
        '{"key":"k","value":1,"ttl":1e99}',
        "[" * 100_000,
        '{"key":"k","value":' + nested(33) + "}",
    ],
)
async def test_an_invalid_body_is_refused_and_writes_nothing(
    client: httpx2.AsyncClient, fake: FakeNode, text: str | bytes
) -> None:
    answer = await post(client, text)
    assert answer.status_code == 400
    assert answer.json() == error_body(answer.json()["message"], "invalid") | {"hint": ANY}
    assert await fake.held() == []


@pytest.mark.parametrize(("ttl", "milliseconds"), [("60", 60_000), ("0.25", 250), ("1e-9", 1)])
async def test_write_with_ttl_returns_expiry_time(
    client: httpx2.AsyncClient, fake: FakeNode, ttl: str, milliseconds: int
) -> None:
    answer = await post(client, f'{{"key":"k","value":1,"ttl":{ttl}}}')
    assert answer.status_code == 201
    assert answer.json()["expiresAt"] == NOW + milliseconds
    [written] = await fake.held()
    assert written.expires_at == NOW + milliseconds


async def test_an_expired_key_is_neither_listed_nor_found(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("past", 1, b"1", 1), Entry("future", 1, b"2", 2**53 - 1))
    assert (await client.get("/gossip/data")).json()["data"] == {"future": 2}
    assert (await client.get("/gossip/data/past")).status_code == 404
    assert (await client.get("/gossip/data/future")).json()["data"] == 2
    assert (await client.delete("/gossip/data/past")).status_code == 404


@pytest.mark.parametrize(
    ("stored", "version", "status"),
    [
        (entry("k"), NOW, 201),
        (entry("k"), NOW - 1, 409),
        (entry("k"), 0, 409),
        (entry("k", None), 0, 201),
        (None, 0, 201),
        (None, 1, 409),
    ],
)
async def test_a_write_with_if_version_needs_the_current_version(
    client: httpx2.AsyncClient, fake: FakeNode, stored: Entry | None, version: int, status: int
) -> None:
    if stored is not None:
        fake.hold(stored)
    answer = await post(client, f'{{"key":"k","value":2,"ifVersion":{version}}}')
    assert answer.status_code == status
    assert answer.json()["success"] is (status == 201)
    assert (await fake.get("k") is stored) is (status == 409)


@pytest.mark.parametrize("text", ["-1", "1.5", '"1"', "true", "null", "9007199254740992"])
async def test_an_invalid_if_version_is_refused(client: httpx2.AsyncClient, text: str) -> None:
    answer = await post(client, f'{{"key":"k","value":2,"ifVersion":{text}}}')
    assert answer.status_code == 400
    assert "ifVersion" in answer.json()["message"]


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"If-Match": "*"}, 201),
        ({"If-Match": "TAG"}, 201),
        ({"If-Match": '"1-00000000", TAG'}, 201),
        # nginx, Apache and Caddy modify the ETag like this when they compress a response.
        ({"If-Match": "W/TAG"}, 201),
        ({"If-Match": '"BARE-gzip"'}, 201),
        ({"If-Match": 'W/"1-00000000"'}, 412),
        ({"If-Match": '"1-00000000-gzip"'}, 412),
        ({"If-Match": '"1-00000000"'}, 412),
        ({"If-None-Match": "*"}, 412),
        ({"If-None-Match": "TAG"}, 400),
        ({"If-Match": "nonsense"}, 412),
        ({"If-Match": ""}, 412),
        ({"If-Match": "*", "If-None-Match": "*"}, 412),
        ({"If-Unmodified-Since": "Thu, 26 Nov 2026 12:00:00 GMT"}, 400),
    ],
)
async def test_a_write_obeys_if_match_and_if_none_match(
    client: httpx2.AsyncClient, fake: FakeNode, headers: dict[str, str], status: int
) -> None:
    stored = entry("k")
    fake.hold(stored)
    given = {
        name: value.replace("TAG", f'"{stored.tag}"').replace("BARE", stored.tag)
        for name, value in headers.items()
    }
    body = {"key": "k", "value": 2}
    answer = await client.post("/gossip/data", json=body, headers=given)
    assert answer.status_code == status, answer.text
    assert (await fake.get("k") is stored) is (status != 201)


async def test_write_must_satisfy_both_if_version_and_precondition_headers(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    body = {"key": "k", "value": 2, "ifVersion": 0}
    answer = await client.post("/gossip/data", json=body, headers={"If-Match": "*"})
    assert answer.status_code == 412
    answer = await client.post("/gossip/data", json=body, headers={"If-None-Match": "*"})
    assert answer.status_code == 201
    assert await fake.get("k") is not None


async def test_a_key_has_at_most_512_bytes(client: httpx2.AsyncClient) -> None:
    longest = "é" * 256
    assert (await post(client, f'{{"key":"{longest}","value":1}}')).status_code == 201
    assert (await post(client, f'{{"key":"{longest}a","value":1}}')).status_code == 400


async def test_a_value_of_more_than_128_kib_gets_413(client: httpx2.AsyncClient) -> None:
    too_large = '"' + "a" * 131_071 + '"'
    assert (await post(client, f'{{"key":"k","value":{too_large}}}')).status_code == 413


async def test_largest_value_with_longest_escaped_key_fits_body_limit(
    client: httpx2.AsyncClient,
) -> None:
    key = "\\u0061" * 512
    largest = '"' + "a" * 131_070 + '"'
    assert (await post(client, f'{{"key":"{key}","value":{largest}}}')).status_code == 201


async def test_body_over_size_limit_gets_413(client: httpx2.AsyncClient) -> None:
    text = '{"key":"k","value":1}'
    assert (await post(client, text.ljust(MAX_BODY))).status_code == 201
    answer = await post(client, text.ljust(MAX_BODY + 1))
    assert answer.status_code == 413
    assert answer.json()["success"] is False


@pytest.mark.parametrize(
    "content_type",
    ["", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"],
)
async def test_a_body_without_a_json_content_type_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, content_type: str
) -> None:
    answer = await client.post(
        "/gossip/data", content='{"key":"k","value":1}', headers={"Content-Type": content_type}
    )
    assert answer.status_code == 415
    assert "application/json" in answer.json()["message"]
    assert await fake.get("k") is None


async def test_parameters_of_the_content_type_do_not_matter(client: httpx2.AsyncClient) -> None:
    answer = await client.post(
        "/gossip/data",
        content='{"key":"k","value":1}',
        headers={"Content-Type": "Application/JSON; charset=utf-8"},
    )
    assert answer.status_code == 201


async def test_a_body_without_a_content_length_is_accepted(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    async def chunks() -> object:
        yield b'{"key":"k",'
        yield b'"value":1}'

    answer = await client.post("/gossip/data", content=chunks(), headers=JSON)  # type: ignore[arg-type]
    assert answer.status_code == 201
    assert await fake.get("k") is not None


async def test_write_with_unknown_outcome_gets_503_saying_it_may_still_happen(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.refusal = WriteUnanswered("the node is stopping")
    answer = await post(client, '{"key":"k","value":1}')
    assert answer.status_code == 503
    assert answer.headers["Retry-After"]
    message = answer.json()["message"]
    assert message == "The node is stopping: the write may still happen"


@pytest.mark.parametrize("reason", ["clock", "journal", "overloaded", "stopping"])
async def test_a_refused_write_gets_503_with_the_reason(
    client: httpx2.AsyncClient, fake: FakeNode, reason: str
) -> None:
    fake.refusal = WriteRefused(reason, "what happened")
    answer = await post(client, '{"key":"k","value":1}')
    assert answer.status_code == 503
    assert answer.headers["Retry-After"] == "1"
    assert answer.json() == error_body(f"The write was refused ({reason}): what happened", reason)


async def test_write_to_key_owned_by_another_node_gets_403(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.refusal = WriteRefused("owner", "it belongs to another node")
    answer = await post(client, '{"key":"@0x1/status","value":1}')
    assert answer.status_code == 403
    assert answer.json() == error_body("It belongs to another node", "owner")


async def test_thousand_pending_writes_need_no_extra_threads(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Raise the timeout, because the first writes must wait until the last ones have arrived.
    monkeypatch.setattr(dispatch, "TIMEOUT", 2 * DEADLINE)
    fake.gate.clear()
    threads = threading.active_count()
    writes = [
        asyncio.create_task(post(client, f'{{"key":"k{number}","value":{number}}}'))
        for number in range(1_000)
    ]
    async with asyncio.timeout(DEADLINE):
        await fake.until_waiting(1_000)
    assert threading.active_count() <= threads
    fake.gate.set()
    answers = await asyncio.gather(*writes)
    assert {answer.status_code for answer in answers} == {201}
    assert len(await fake.held()) == 1_000
