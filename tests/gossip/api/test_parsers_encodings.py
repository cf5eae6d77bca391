"""Request bodies in the encodings that clients send."""

import gzip

import httpx2
import pytest

from tests.support.fakes.fake_node import FakeNode

TEXT = '{"key": "k", "value": "é€\\u0000"}'
VALUE = '"é€\\u0000"'.encode()


@pytest.mark.parametrize(
    ("encoding", "declared"),
    [
        ("utf-8", ""),
        ("utf-8", "; charset=UTF-8"),
        ("utf-8", '; charset="utf8"'),
        ("utf-8", "; charset="),
        ("utf-8", "; charset=us-ascii"),
        ("utf-8", "; charset=ISO-8859-1"),
        ("utf-8-sig", ""),
    ],
)
@pytest.mark.parametrize("method", ["POST", "PUT"])
async def test_utf8_body_is_stored_without_byte_order_mark(
    client: httpx2.AsyncClient, fake: FakeNode, encoding: str, declared: str, method: str
) -> None:
    path, text = ("/gossip/data", TEXT) if method == "POST" else ("/gossip/data/k", VALUE.decode())
    headers = {"Content-Type": f"application/json{declared}"}
    answer = await client.request(method, path, content=text.encode(encoding), headers=headers)
    assert answer.status_code == 201, answer.text
    stored = await fake.get("k")
    assert stored is not None
    assert stored.raw == VALUE


@pytest.mark.parametrize(
    ("value", "encoding", "declared"),
    [
        ("é", "cp1252", ""),
        ("é", "cp1252", "; charset=windows-1252"),
        ("é", "utf-16", ""),
        ("é", "utf-32", ""),
        # These bodies are also valid UTF-8.
        ("e", "utf-16-le", ""),
        ("e", "utf-16-be", "; charset=UTF-16BE"),
    ],
)
async def test_body_in_another_encoding_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, value: str, encoding: str, declared: str
) -> None:
    content = f'{{"key": "k", "value": "{value}"}}'.encode(encoding)
    headers = {"Content-Type": f"application/json{declared}"}
    answer = await client.post("/gossip/data", content=content, headers=headers)
    assert answer.status_code == 400
    assert "encoding" in answer.json()["message"]
    assert "UTF-8" in answer.json()["hint"]
    assert await fake.held() == []


@pytest.mark.parametrize("coding", ["gzip", "br", "deflate, gzip"])
async def test_a_compressed_body_is_refused_with_415(
    client: httpx2.AsyncClient, fake: FakeNode, coding: str
) -> None:
    headers = {"Content-Type": "application/json", "Content-Encoding": coding}
    for method, path in (("POST", "/gossip/data"), ("PUT", "/gossip/data/k")):
        answer = await client.request(method, path, content=gzip.compress(b"1"), headers=headers)
        assert answer.status_code == 415
        expected = f"The body must be uncompressed, not {coding}"
        assert answer.json()["message"] == expected
    assert await fake.held() == []


async def test_get_and_delete_ignore_content_encoding_header(
    client: httpx2.AsyncClient,
) -> None:
    headers = {"Content-Encoding": "gzip"}
    assert (await client.get("/gossip/data", headers=headers)).status_code == 200
    assert (await client.delete("/gossip/data/k", headers=headers)).status_code == 404


async def test_a_body_with_the_identity_encoding_is_accepted(client: httpx2.AsyncClient) -> None:
    headers = {"Content-Encoding": "identity", "Content-Type": "application/json"}
    assert (await client.put("/gossip/data/k", content="1", headers=headers)).status_code == 201


@pytest.mark.parametrize("text", [r'"\ud83d"', r'["\\\ud83d\ude00", "\uD83D."]', r'"\ude00\ud83d"'])
async def test_unpaired_surrogate_is_rejected_with_specific_error(
    client: httpx2.AsyncClient, text: str
) -> None:
    headers = {"Content-Type": "application/json"}
    body = f'{{"key": "k", "value": {text}}}'
    for answer in (
        await client.put("/gossip/data/k", content=text, headers=headers),
        await client.post("/gossip/data", content=body, headers=headers),
    ):
        assert answer.status_code == 400
        assert "is half of a surrogate pair" in answer.json()["message"]


async def test_text_resembling_unpaired_surrogate_is_accepted(
    client: httpx2.AsyncClient,
) -> None:
    headers = {"Content-Type": "application/json"}
    text = r'"\\ud83d \ud83d\ude00 \ud7ff \\\\ude00"'
    assert (await client.put("/gossip/data/k", content=text, headers=headers)).status_code == 201
