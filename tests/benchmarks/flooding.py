"""The longest response to an HTTP request while one link floods a node, and while eight do."""

import asyncio
import statistics
import time

from tests.benchmarks.load import masked, updates
from tests.benchmarks.nodes import settle, single
from tests.benchmarks.throughput import longest_answer

FRAMES = 20_000
"""Frames of all links together, so that both floods last equally long."""
ROUNDS = 5


def flooding() -> dict[str, float]:
    """Seconds of the longest response during a flood: the median of some floods of each kind."""
    longest: dict[int, list[float]] = {1: [], 8: []}
    with single() as node:
        for _ in range(ROUNDS):
            for links, seen in longest.items():
                version, each = time.time_ns() // 1_000_000, FRAMES // links
                streams = [masked(updates(f"{n}-of-{links}", each, version)) for n in range(links)]
                seen.append(asyncio.run(longest_answer(node, streams)))
                settle(node, 0.2)
    return {
        "longest_answer_one_link_floods": statistics.median(longest[1]),
        "longest_answer_eight_links_flood": statistics.median(longest[8]),
    }


CASES = {"flooding": flooding}
