"""The limits of `Upload.receive`, through which Django's own handler reads a request body."""

import asyncio

from gossip.api.uploads import SMALL_BODY_BYTES, Upload, UploadBudget
from tests.support.fakes.asgi import scope

DISCONNECT = {"type": "http.disconnect"}


def arriving(*sizes):
    """Return a queue of ASGI messages, with one unfinished chunk of each size."""
    queue = asyncio.Queue()
    for size in sizes:
        queue.put_nowait({"type": "http.request", "body": b"x" * size, "more_body": True})
    return queue


async def test_declared_length_above_limit_is_refused_before_body_is_read():
    chunks = arriving(1)
    request = scope("POST", b"/", headers={"content-length": "11"})
    with Upload(request, chunks.get, 10, UploadBudget(0)) as upload:
        assert await upload.receive() == DISCONNECT
    assert upload.refused.status_code == 413
    assert chunks.qsize() == 1


async def test_chunked_body_is_refused_one_byte_above_limit():
    with Upload(scope("POST", b"/"), arriving(10, 1).get, 10, UploadBudget(0)) as upload:
        assert (await upload.receive())["body"] == b"x" * 10
        assert await upload.receive() == DISCONNECT
    assert upload.refused.status_code == 413


async def test_body_above_shared_budget_is_refused_and_frees_its_share():
    budget = UploadBudget(10)
    with Upload(
        scope("POST", b"/"), arriving(SMALL_BODY_BYTES + 10, 1).get, 2 * SMALL_BODY_BYTES, budget
    ) as upload:
        await upload.receive()
        assert budget.left == 0
        assert await upload.receive() == DISCONNECT
        assert upload.refused.status_code == 503
        assert budget.left == 10
    assert budget.left == 10
