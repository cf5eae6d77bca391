import ipaddress
import socket

import pytest

from gossip.conf.parsers import HostRule
from gossip.transport.resolver import Candidates, Resolver, cause

LOOPBACK = ipaddress.ip_network("127.0.0.0/8")
ELSEWHERE = ipaddress.ip_network("192.0.2.0/24")


async def resolve(
    host: str, *, loopback_allowed: bool = True, **lists: list[HostRule]
) -> Candidates:
    return await Resolver(**lists)(host, loopback_allowed=loopback_allowed)


async def test_host_name_resolves_to_addresses() -> None:
    admitted, _ = await resolve("localhost")
    assert admitted
    assert all(address.is_loopback for address in admitted)


async def test_ip_address_skips_dns_lookup() -> None:
    async def look_up(host: str) -> list[str]:
        raise AssertionError(host)

    for host in ("192.0.2.1", "2001:db8::1"):
        found = await Resolver(look_up=look_up)(host, loopback_allowed=False)
        assert found == ([ipaddress.ip_address(host)], [])


async def test_deny_rule_matches_host_name_with_trailing_dot() -> None:
    async def look_up(host: str) -> list[str]:
        assert host == "peer.example."
        return ["192.0.2.1"]

    resolver = Resolver(deny=["peer.example"], look_up=look_up)
    assert (await resolver("peer.example.", loopback_allowed=False)).admitted == []


@pytest.mark.parametrize("host", ["node.invalid", "a" * 64 + ".example", "a..example"])
async def test_unresolvable_name_is_rejected(host: str) -> None:
    admitted, [refusal] = await resolve(host)
    assert admitted == []
    assert refusal


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "::1", "::ffff:127.0.0.1"])
async def test_loopback_addresses_are_refused_unless_allowed(host: str) -> None:
    assert (await resolve(host)).refusals == []
    admitted, refusals = await resolve(host, loopback_allowed=False)
    assert admitted == []
    assert all("forbidden (loopback)" in refusal for refusal in refusals)
    assert refusals


@pytest.mark.parametrize("host", ["169.254.169.254", "fe80::1", "0.0.0.0", "224.0.0.1"])
async def test_link_local_multicast_and_unspecified_addresses_are_always_refused(host: str) -> None:
    admitted, [refusal] = await resolve(host, allow=[ipaddress.ip_network(host)])
    assert admitted == []
    assert refusal.startswith(f"{host}: forbidden (")


@pytest.mark.parametrize("denied", [LOOPBACK, "127.0.0.1"])
async def test_address_in_gossip_dial_deny_is_rejected(denied: HostRule) -> None:
    admitted, refusals = await resolve("127.0.0.1", allow=["127.0.0.1", LOOPBACK], deny=[denied])
    assert (admitted, refusals) == ([], ["127.0.0.1: in GOSSIP_DIAL_DENY"])


async def test_denied_ipv4_network_covers_ipv4_mapped_ipv6_addresses() -> None:
    admitted, [refusal] = await resolve("::ffff:127.0.0.1", deny=[LOOPBACK])
    assert admitted == []
    assert "GOSSIP_DIAL_DENY" in refusal


@pytest.mark.parametrize("host", ["2002:c000:201::1", "64:ff9b::192.0.2.1"])
async def test_6to4_and_nat64_addresses_are_denied_by_ipv4_or_ipv6_rule(host: str) -> None:
    assert (await resolve(host, deny=[LOOPBACK])).refusals == []
    for rule in ELSEWHERE, ipaddress.ip_network(host):
        admitted, refusals = await resolve(host, deny=[rule])
        assert admitted == []
        assert refusals == [f"{ipaddress.ip_address(host)}: in GOSSIP_DIAL_DENY"]


@pytest.mark.parametrize("host", ["2002:c000:201::1", "64:ff9b::192.0.2.1"])
async def test_6to4_and_nat64_addresses_are_allowed_only_by_ipv6_rule(host: str) -> None:
    assert (await resolve(host, allow=[ELSEWHERE])).admitted == []
    assert (await resolve(host, allow=[ipaddress.ip_network(host)])).refusals == []


@pytest.mark.parametrize("allowed", [ELSEWHERE, "other.example"])
async def test_address_outside_gossip_dial_allow_is_rejected(allowed: HostRule) -> None:
    admitted, refusals = await resolve("127.0.0.1", allow=[allowed])
    assert (admitted, refusals) == ([], ["127.0.0.1: not in GOSSIP_DIAL_ALLOW"])


@pytest.mark.parametrize("allowed", [LOOPBACK, "127.0.0.1"])
async def test_address_in_gossip_dial_allow_is_accepted(allowed: HostRule) -> None:
    assert (await resolve("127.0.0.1", allow=[ELSEWHERE, allowed])).refusals == []


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (ConnectionRefusedError(111, "Connect call failed ('192.0.2.1', 1)"), "connection refused"),
        (OSError(101, "Connect call failed ('2001:db8::1', 1, 0, 0)"), "network is unreachable"),
        (
            # A name has an IPv6 address, but this machine has no IPv6.
            OSError(
                "Multiple exceptions: [Errno 101] Connect call failed ('2001:db8::1', 1, 0, 0),"
                " [Errno 111] Connect call failed ('192.0.2.1', 1)"
            ),
            "connection refused",
        ),
        (
            OSError("Multiple exceptions: [Errno 113] a, [Errno 111] b"),
            "connection refused; no route to host",
        ),
        (
            socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution"),
            "temporary failure in name resolution",
        ),
        (ConnectionError("HTTP 302 to [Errno 99999999999]"), "HTTP 302 to [Errno 99999999999]"),
        (ConnectionResetError(), "the other end broke off the connection"),
        (ConnectionError("said \x1b[31m" + "x" * 1_000), "said ?[31m" + "x" * 190),
    ],
)
def test_connection_error_text_is_short_without_addresses_or_control_characters(
    error: Exception, said: str
) -> None:
    assert cause(error) == said


async def test_lookup_timeout_is_reported_as_unresponsive_name_server():
    async def look_up(_host):
        raise TimeoutError

    found = await Resolver(look_up=look_up)("node.example", loopback_allowed=False)
    assert found == Candidates([], ["no name server answers"])
