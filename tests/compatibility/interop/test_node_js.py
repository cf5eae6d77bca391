"""Compares the URL validation of gossipnode and of the fake legacy node with that of Node.js."""

import json
from collections.abc import Iterable
from itertools import product
from random import Random

import pytest

from gossip.core.limits import Limits
from gossip.core.members.addresses import gossip_url, node_js_takes
from tests.compatibility.interop.double.urls import dialable
from tests.support.child_process import run_command
from tests.support.system import program

pytestmark = pytest.mark.full

PARSE = """
const takes = (url) => { try { new URL(url); return true; } catch { return false; } };
console.log(JSON.stringify(JSON.parse(require("fs").readFileSync(0, "utf8")).map(takes)));
"""
LABELS = (
    *("", "a", "1a", "-", "a_b", "0", "1", "08", "017", "255", "256", "65535", "65536"),
    *("16777216", "4294967295", "4294967296", "0x", "0XfF", "0x100", "0xg"),
)
LIMITS = Limits()


def judged(hosts: Iterable[str]) -> dict[str, bool]:
    """Map each URL that `gossip_url` accepts for these hosts to whether Node.js can parse it."""
    urls = [url for host in hosts if (url := gossip_url(f"ws://{host}/ws", LIMITS))]
    command = [program("node"), "-e", PARSE]
    done = run_command(command, input=json.dumps(urls))
    return dict(zip(urls, json.loads(done.stdout), strict=True))


def fatal(hosts: Iterable[str]) -> list[str]:
    """Return the URLs that we would forward to legacy nodes although Node.js can't parse them."""
    verdicts = judged(hosts)
    assert set(verdicts.values()) == {True, False}
    return [url for url, taken in verdicts.items() if not taken and node_js_takes(url)]


def test_validation_of_host_names_and_ip_addresses_matches_node_js() -> None:
    short = (each for count in (1, 2, 3) for each in product(LABELS, repeat=count))
    long = (each for count in (4, 5) for each in product(("", "a", "1", "256"), repeat=count))
    verdicts = judged(".".join(labels) + ":3001" for labels in (*short, *long))
    assert [url for url, taken in verdicts.items() if node_js_takes(url) != taken] == []
    assert [url for url, taken in verdicts.items() if bool(dialable(url)) != taken] == []


def test_malformed_hosts_that_node_js_rejects_are_also_rejected() -> None:
    rng = Random(1)
    parts = (*"[]:.%-_~!$&'()*+,;=a01", "::", "[::1]", "[v1.a]", "%25", "1.2.3.4", ":80", "xn--")
    hosts = ["".join(rng.choices(parts, k=rng.randint(1, 5))) for _ in range(20_000)]
    groups = ("", "", "1", "ffff", "12345", "1.2.3.4", "1.2.3.04", "1%eth0")
    hosts += [f"[{':'.join(rng.choices(groups, k=rng.randint(2, 9)))}]" for _ in range(10_000)]
    assert fatal(hosts) == []
