"""Asks the installed node whether it is ready, and reports the result of an installation."""

import re
import ssl
import time
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Final
from urllib.parse import urlsplit

from gossipnode.installer import Refusal, node_env, systemd
from gossipnode.installer.machine import is_node
from gossipnode.installer.places import CHECKOUT, KEYS, SETTINGS, TOKENS
from gossipnode.installer.plan import Plan

READY: Final = '"ready":true'
WAITS: Final = "provisional"
"""The reason that `/readyz` gives while the node waits for the data of its peers."""
ATTEMPTS: Final = 60

_HOW_TO_CLOSE: Final = f"""\
Every user of this machine, and every visitor of a proxy on it, can read and write all keys.
Once every machine runs 0.16.0, close the cluster without locking out your programs:
  1. On one machine, run this for every program of the cluster, including Prometheus:
       gossipnode grant NAME --read PREFIX --write PREFIX
  2. Give each program its token in GOSSIP_TOKEN, and restart it. Copy {TOKENS}
     to the other machines.
  3. On each machine, change GOSSIP_HTTP_ACCESS to 'api' in {SETTINGS}, and run:
       make -C {CHECKOUT} install
     A proxy on the machine can then reach the admin's login page."""


def probe(url: str) -> str:
    """Return a node's response, whatever its status is, or an empty string if no node responds."""
    # The request has no secret, and a certificate rarely names the loopback address.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    with suppress(OSError, HTTPException, ValueError):
        parts = urlsplit(url)
        connect = partial(HTTPSConnection, context=tls) if "https:" in url else HTTPConnection
        with closing(connect(parts.netloc, timeout=5)) as connection:
            connection.request("GET", parts.path)
            text = connection.getresponse().read(65_536).decode(errors="replace")
        return text if '"success"' in text else ""
    return ""


def ask(units: Iterable[str], settings: Mapping[str, str]) -> str:
    """Return the first response to `/readyz` from the web processes among these units."""
    web = list(filter(systemd.has_port, units))
    for variables in (systemd.variables(unit, settings) for unit in web):
        host, port = variables.get("HOST", ""), variables["PORT"]
        url = f"://{node_env.netloc(node_env.loopback(host), port)}/readyz"
        # Another node may have taken the port.
        if is_node(host, port) and (answer := probe(f"http{url}") or probe(f"https{url}")):
            return answer
    # A machine with only workers has no port to ask.
    return "" if web else READY


def report(plan: Plan, since: str) -> None:
    """Say whether the started node is ready or waits for its peers, or else raise `Refusal`."""
    settings = node_env.parse(plan.text)
    for _ in range(ATTEMPTS):
        answer = ask(plan.units, settings)
        result = _result(answer, settings.get("GOSSIP_BOOTSTRAP_PEERS", ""))
        # Give the node time to try its peers. One peer with the same key makes it ready, so only
        # the log shows that another one's key differs.
        time.sleep(1)
        log = systemd.log("gossipnode*", since)
        if others := set(re.findall(r"Can't join (\S+) .*Give both nodes the same key", log)):
            raise Refusal(
                f"This node and {' '.join(sorted(others))} have different cluster keys or names."
                " Check GOSSIP_CLUSTER on both. If it is the same, then on the machine with the"
                f" wrong key, delete {KEYS}, and run: make install KEYS=file"
            )
        if not any(map(systemd.has_port, plan.units)):
            result = "The workers are running, but this machine has no web process."
        if result:
            print(f"{_HOW_TO_CLOSE}\n{result}" if plan.is_open else result)
            return
    log = systemd.log("gossipnode*", since, last=20)
    raise Refusal(f"The node isn't ready. See `journalctl -u 'gossipnode*'`. {answer}\n{log}")


def _result(answer: str, peers: str) -> str:
    if READY in answer:
        return "The node is ready."
    if WAITS not in answer:
        return ""
    # A new cluster's first nodes have to wait for the others, but `/readyz` doesn't name them.
    urls = [f"http{url[2:].removesuffix('/ws')}" for url in peers.replace(",", " ").split()]
    silent = " ".join(url for url in urls if not probe(f"{url}/healthz"))
    return silent and f"The node is running, and waits for: {silent}"
