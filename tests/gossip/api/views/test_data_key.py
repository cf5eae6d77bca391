"""`GET`, `PUT` and `DELETE /gossip/data/:key`."""

import httpx2
import pytest

from gossip.api.handler import ApiHandler
from gossip.core.replica.entries import Entry
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import NOW, FakeNode

JSON = {"content-type": "application/json"}


@pytest.mark.parametrize("value", ["0", "false", '""', "null", "[]", '{"status":"active"}'])
async def test_a_get_returns_the_value_of_the_key(
    client: httpx2.AsyncClient, fake: FakeNode, value: str
) -> None:
    fake.hold(Entry("k", NOW, value.encode()))
    answer = await client.get("/gossip/data/k")
    assert answer.status_code == 200
    assert answer.text == f'{{"success":true,"data":{value}}}'


async def test_an_unknown_key_gets_404(client: httpx2.AsyncClient) -> None:
    answer = await client.get("/gossip/data/k")
    assert answer.status_code == 404
    assert answer.json() == error_body("Key 'k' not found", "missing-key")


async def test_a_deleted_key_gets_404(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    fake.hold(Entry("k", NOW, None))
    assert (await client.get("/gossip/data/k")).status_code == 404


async def test_compatibility_setting_makes_missing_key_return_200_instead_of_404(
    configure: Configure, fake: FakeNode
) -> None:
    answer = await configure(compat_missing_200=True).get("/gossip/data/k")
    assert answer.status_code == 200
    assert answer.json() == error_body("Key 'k' not found", "missing-key")


@pytest.mark.parametrize(
    ("raw", "key"),
    [
        (b"/gossip/data/k", "k"),
        (b"/gossip/data/k/%2F", "k//"),
        (b"/gossip/data/k%2F", "k/"),
        (b"/gossip/data/%2F", "/"),
        (b"/gossip/data/%2f", "/"),
        (b"/gossip/data/a%2Fb/c", "a/b/c"),
        (b"/gossip/data/100%25", "100%"),
        (b"/gossip/data/a%2520b", "a%20b"),
        (b"/gossip/data/a+b", "a+b"),
        (b"/gossip/data/%C3%A9t%C3%A9", "été"),
        (b"/gossip/data/%F0%9F%98%80", "😀"),
        (b"/gossip/data/a%0Ab%0A", "a\nb\n"),
        (b"/gossip/data/%00", "\0"),
        (b"/gossip/data/..", ".."),
        (b"/gossip/data/data/k", "data/k"),
        (b"/gossip/d%61ta/k", "k"),
    ],
)
async def test_the_key_is_decoded_from_the_raw_path(fake: FakeNode, raw: bytes, key: str) -> None:
    handler = ApiHandler()
    written = await ask(handler, scope("PUT", raw, headers=JSON), b"1")
    assert written.status == 201
    assert [entry.key for entry in await fake.held()] == [key]
    assert (await ask(handler, scope("GET", raw))).json() == {"success": True, "data": 1}


@pytest.mark.parametrize(
    "raw",
    [
        b"/gossip/data/%FF",
        b"/gossip/data/a%C3",
        b"/gossip/data/%ED%A0%80",
        b"/gossip/data//",
        b"/gossip/data/k//",
        b"/gossip/data/%2F/",
        b"/gossip/data/" + b"a" * 513,
        b"/gossip/data/" + b"%C3%A9" * 257,
    ],
)
@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
async def test_an_invalid_key_is_refused(fake: FakeNode, method: str, raw: bytes) -> None:
    answer = await ask(ApiHandler(), scope(method, raw, headers=JSON), b"1")
    assert answer.status == 400
    assert answer.json()["success"] is False
    assert await fake.held() == []


@pytest.mark.parametrize(
    "line",
    [
        *("GET data", "PUT data", "DELETE data"),
        *("PUT tags", "DELETE tags", "DELETE peers"),
    ],
)
async def test_final_slash_gets_400_naming_both_spellings(
    client: httpx2.AsyncClient, fake: FakeNode, line: str
) -> None:
    fake.hold(*(entries := [Entry("app", 5, b"1"), Entry("app/", 5, b"2")]))
    method, collection = line.split()
    answer = await client.request(method, f"/gossip/{collection}/app/", json="new")
    assert answer.status_code == 400
    assert "as app for 'app', or as app%2F for 'app/'" in answer.json()["message"]
    assert await fake.held() == entries


async def test_a_key_in_the_path_may_have_512_bytes(fake: FakeNode) -> None:
    raw = b"/gossip/data/" + b"%C3%A9" * 256
    assert (await ask(ApiHandler(), scope("PUT", raw, headers=JSON), b"1")).status == 201


async def test_key_is_found_when_app_has_root_path(fake: FakeNode) -> None:
    fake.hold(Entry("a/b", NOW, b"1"))
    request = scope("GET", b"/node%20one/gossip/data/a%2Fb", root_path="/node one")
    assert (await ask(ApiHandler(), request)).status == 200


async def test_a_key_is_decoded_if_the_server_gives_no_raw_path(fake: FakeNode) -> None:
    request = scope("PUT", b"/gossip/data/%C3%A9%25", headers=JSON)
    del request["raw_path"]
    await ask(ApiHandler(), request, b"1")
    assert [entry.key for entry in await fake.held()] == ["é%"]


# ETags and conditional reads


async def test_the_etag_has_version_and_hash(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    entry = Entry("k", 5, b'{"a":1}')
    fake.hold(entry)
    etag = f'"5-{entry.value_hash.hex()[:8]}"'
    assert (await client.get("/gossip/data/k")).headers["ETag"] == etag


@pytest.mark.parametrize(
    "form",
    [
        *("{}", 'W/{}, "other"', '"other", {}', "*"),
        # A proxy modifies the ETag like this when it compresses a response.
        *('"{bare}-gzip"', '"{bare}-br"'),
    ],
)
async def test_matching_if_none_match_gets_304(
    client: httpx2.AsyncClient, fake: FakeNode, form: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    etag = (await client.get("/gossip/data/k")).headers["ETag"]
    known = form.format(etag, bare=etag.strip('"'))
    answer = await client.get("/gossip/data/k", headers={"If-None-Match": known})
    assert (answer.status_code, answer.content) == (304, b"")
    assert answer.headers["ETag"] == etag


@pytest.mark.parametrize("form", ['"4-00000000"', "nonsense", ""])
async def test_non_matching_if_none_match_gets_200(
    client: httpx2.AsyncClient, fake: FakeNode, form: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    answer = await client.get("/gossip/data/k", headers={"If-None-Match": form})
    assert answer.status_code == 200


async def test_head_has_the_headers_of_get(fake: FakeNode) -> None:
    fake.hold(Entry("k", 5, b"1"))
    got = await ask(ApiHandler(), scope("GET", b"/gossip/data/k"))
    head = await ask(ApiHandler(), scope("HEAD", b"/gossip/data/k"))
    assert head.headers == got.headers
    assert head.body == b""


# Writing


async def test_put_stores_request_body_as_value(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    answer = await client.put("/gossip/data/k", content=' { "a" : 1e2 } ', headers=JSON)
    assert answer.status_code == 201
    assert answer.json() == {
        "success": True,
        "message": "Data set for key 'k'",
        "version": NOW,
    }
    stored = await fake.get("k")
    assert stored is not None
    assert stored.raw == b'{"a":100}'


@pytest.mark.parametrize("text", ["", "{", "NaN", "1 2", '"\\ud800"', "[" * 33 + "]" * 33])
async def test_a_put_of_an_invalid_value_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, text: str
) -> None:
    answer = await client.put("/gossip/data/k", content=text, headers=JSON)
    assert answer.status_code == 400
    assert await fake.get("k") is None


async def test_a_put_takes_the_largest_value_and_refuses_a_larger_one(
    client: httpx2.AsyncClient,
) -> None:
    largest = '"' + "a" * 131_070 + '"'
    answer = await client.put("/gossip/data/k", content=largest, headers=JSON)
    assert answer.status_code == 201
    answer = await client.put("/gossip/data/k", content=f"[{largest}]", headers=JSON)
    assert answer.status_code == 413


async def test_a_put_without_a_json_content_type_is_refused(client: httpx2.AsyncClient) -> None:
    assert (await client.put("/gossip/data/k", content="1")).status_code == 415


async def test_delete_leaves_a_tombstone(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    fake.hold(Entry("k", NOW, b"1"))
    answer = await client.delete("/gossip/data/k")
    assert answer.status_code == 200
    assert answer.json() == {
        "success": True,
        "message": "Data deleted for key 'k'",
        "version": NOW + 2,
    }
    stored = await fake.get("k")
    assert stored is not None
    assert stored.deleted


async def test_a_delete_of_a_missing_key_gets_404(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("gone", NOW, None))
    for key in ("never", "gone"):
        answer = await client.delete(f"/gossip/data/{key}")
        assert answer.status_code == 404
        assert answer.json()["message"] == f"Key '{key}' not found"


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_put_and_delete_obey_if_match(
    client: httpx2.AsyncClient, fake: FakeNode, method: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    headers = {"If-Match": '"5-00000000"', **JSON}
    answer = await client.request(method, "/gossip/data/k", content="2", headers=headers)
    assert answer.status_code == 412
    assert "If-Match" not in answer.headers
    stored = await fake.get("k")
    assert stored is not None
    assert stored.raw == b"1"
    headers["If-Match"] = (await client.get("/gossip/data/k")).headers["ETag"]
    answer = await client.request(method, "/gossip/data/k", content="2", headers=headers)
    assert answer.is_success
    stored = await fake.get("k")
    assert stored is not None
    assert stored.raw == (b"2" if method == "PUT" else None)
