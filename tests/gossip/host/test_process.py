"""Tests for raising the file descriptor limit. Each uses a subprocess, since limits persist."""

import sys

import pytest

from gossip.host.process import OTHERS
from tests.support.child_process import clean_environment, run_command

pytestmark = pytest.mark.slow

ASK = """
import resource
from gossip.logs import configuration
from gossip.host.process import accepted_sockets
configuration.configure("info")
print(accepted_sockets({wanted}), resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""


def ask(limits: str, wanted: int) -> tuple[list[int], str]:
    """Run `accepted_sockets` in a subprocess. Return its result and the new limit, and the log."""
    shell = f'{limits}; exec "$0" -c "$1"'
    env = clean_environment(DJANGO_SETTINGS_MODULE="gossipnode.settings")
    asked = run_command(
        ["/bin/sh", "-c", shell, sys.executable, ASK.format(wanted=wanted)], env=env
    )
    return [int(number) for number in asked.stdout.split()], asked.stderr


@pytest.mark.parametrize(
    ("before", "after"),
    [(100 + OTHERS + 1, 100 + OTHERS + 1), (100 + OTHERS - 1, 100 + OTHERS)],
)
def test_low_descriptor_limit_is_raised_only_as_far_as_needed(before: int, after: int) -> None:
    answer, log = ask(f"ulimit -S -n {before}", 100)
    assert answer == [100, after]
    assert log == ""


@pytest.mark.parametrize(("hard", "room"), [(OTHERS * 3 - 3, OTHERS * 2 - 2), (120, 80)])
def test_low_hard_limit_allows_fewer_sockets_and_logs_warning(hard: int, room: int) -> None:
    answer, log = ask(f"ulimit -S -n 64; ulimit -H -n {hard}", OTHERS * 10)
    assert answer == [room, hard]
    assert f"event=few_descriptors limit={hard} wanted={OTHERS * 11}" in log
