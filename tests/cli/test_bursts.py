"""How `watch --debounce` gathers changes."""

import itertools
from collections.abc import Iterator
from operator import itemgetter

import pytest

from gossipnode.cli import bursts
from gossipnode.cli.bursts import Bursts
from gossipnode.client import Refused


def test_a_burst_has_the_last_change_of_each_key_and_an_error_follows_it() -> None:
    def changes() -> Iterator[str]:
        yield from ("a1", "b1", "a2")
        raise Refused("no more")

    found = iter(Bursts(changes(), itemgetter(0), 60))
    assert next(found) == ["b1", "a2"]
    with pytest.raises(Refused):
        next(found)


def test_changes_that_never_pause_are_reported_too() -> None:
    seen: list[list[str]] = []
    changes = itertools.takewhile(lambda _: not seen, itertools.repeat("a"))
    seen.append(next(iter(Bursts(changes, str, 0.05))))
    assert seen == [["a"]]


def test_a_burst_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bursts, "MOST", 2)
    assert list(Bursts("abc", str, 60)) == [["a", "b"], ["c"]]
