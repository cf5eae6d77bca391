"""Which URLs use the proxy from the environment.

Loopback addresses never use a proxy. The tests that send requests therefore address their own
server as 0.0.0.0, which also reaches this machine but isn't a loopback address.
"""

import os

import pytest

from gossipnode.client.address import options
from tests.support.child_process import clean_environment, run_python
from tests.support.waiting import DEADLINE

PROXY = "http://proxy.example:3128"


@pytest.fixture(autouse=True)
def no_proxy_variables(monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


def proxy_of(url):
    return options(url, None, 1.0, None)[0]["proxy"]


def address(server):
    return f"http://0.0.0.0:{server.server_port}"


@pytest.mark.parametrize(
    ("entry", "exempt", "proxied"),
    [
        ("10.0.0.0/8", "10.255.0.5:3001", "11.0.0.5"),
        ("10.1.2.3/16", "10.1.0.5", "10.2.0.5"),
        ("10.0.0.0/8", "[::ffff:10.0.0.5]", "10.example"),
        ("10.0.0.5", "10.0.0.5:3001", "110.0.0.5"),
        ("10.0.0.5:3001", "10.0.0.5:3001", "10.0.0.5:3002"),
        ("fd00::/8", "[fd12::5]:3001", "[fe00::5]"),
        ("[fd00::]/8", "[fd12::5]", "10.0.0.5"),
        ("FD00:0::5", "[fd00::5]:3001", "[fd00::6]"),
        ("[fd00::5]", "[fd00::5]", "[fd00::6]"),
        ("[fd00::5]:3001", "[fd00::5]:3001", "[fd00::5]"),
        ("Node.Example", "node.example", "othernode.example"),
        ("node.example", "a.node.example", "node.example.test"),
        (".node.example", "a.node.example", "node.example"),
        ("*.node.example", "a.node.example", "node.example"),
        ("node.example:80", "node.example", "node.example:3001"),
        ("http://node.example", "node.example:3001", "a.node.example"),
        ("all://*node.example,https://b.example", "a.node.example", "b.example"),
        ("http://node.example:3001/app/", "node.example:3001/app", "node.example:3002/app"),
        ("http://10.0.0.5/app", "10.0.0.5/app", "10.0.0.6/app"),
        ("http://node.example/2024/app", "node.example/2024/app", "b.example"),
        ("node.example/app", "node.example", "b.example"),
        ("node.example:", "node.example:3001", "b.example"),
        ("http://xn--bcher-kva.example", "xn--bcher-kva.example", "bucher.example"),
        ("xn--bcher-kva.example", "bücher.example", "bucher.example"),
        ("bücher.example", "a.bücher.example", "a.bucher.example"),
        ("a.example, ,fd00::/8 10.0.0.0/8,", "10.0.0.5", "b.example"),
    ],
)
def test_no_proxy_matches_hosts_ports_urls_and_ip_ranges(
    monkeypatch, caplog, entry, exempt, proxied
):
    monkeypatch.setenv("HTTP_PROXY", PROXY)
    monkeypatch.setenv("NO_PROXY", entry)
    assert (proxy_of(f"http://{exempt}"), proxy_of(f"http://{proxied}")) == (None, PROXY)
    assert caplog.messages == []


def test_proxy_is_chosen_by_url_scheme_and_disabled_by_wildcard_in_no_proxy_variable(monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "all.example:1")
    monkeypatch.setenv("HTTPS_PROXY", PROXY)
    assert proxy_of("http://node.example") == "http://all.example:1"
    assert proxy_of("https://node.example") == PROXY
    monkeypatch.setenv("NO_PROXY", "a.example,*")
    assert proxy_of("https://node.example") is None


@pytest.mark.parametrize("entry", ["10.0.0.0/33", "10.0.0.0/8x", "10.*", "fd00:::/8", "[fd00"])
def test_invalid_no_proxy_entry_logs_warning_only_if_request_uses_proxy(monkeypatch, caplog, entry):
    monkeypatch.setenv("HTTP_PROXY", PROXY)
    monkeypatch.setenv("NO_PROXY", f"{entry},node.example")
    assert (proxy_of("http://node.example"), caplog.messages) == (None, [])
    assert proxy_of("http://10.0.0.5") == PROXY
    assert f"Ignoring {entry!r} in NO_PROXY" in caplog.text


def test_ipv6_range_in_no_proxy_variable_does_not_break_direct_requests(
    monkeypatch, connect, server
):
    monkeypatch.setenv("NO_PROXY", "fd00::/8,[::1]")
    assert connect(address(server)).get("k").value == 1


def test_ipv6_range_in_no_proxy_variable_does_not_break_proxied_requests(
    monkeypatch, connect, server, other_server
):
    monkeypatch.setenv("HTTP_PROXY", other_server.url)
    monkeypatch.setenv("NO_PROXY", "fd00::/8")
    assert connect(address(server)).get("k").value == 1
    assert (len(server.requests), len(other_server.requests)) == (0, 1)


def test_only_urls_outside_no_proxy_ip_range_use_proxy(monkeypatch, connect, server, other_server):
    monkeypatch.setenv("HTTP_PROXY", other_server.url)
    monkeypatch.setenv("NO_PROXY", "0.0.0.0/8,fd00::/8")
    server.throttle(1, "50")
    proxied = "http://node.invalid"
    assert connect([address(server), proxied], "secret").get("k").value == 1
    assert [each.authorization for each in server.requests] == ["Bearer secret"]
    assert [each.path.partition("/gossip")[0] for each in other_server.requests] == [proxied]


@pytest.mark.slow
def test_command_does_not_send_token_to_bypassed_proxy(server, other_server):
    # 0.0.0.1/8 is a range that contains the server's address without naming it.
    variables = {"http_proxy": other_server.url, "no_proxy": "0.0.0.1/8", "GOSSIP_TOKEN": "secret"}
    env = clean_environment(**variables)
    done = run_python(
        "-m", "gossipnode", "get", "k", "--url", address(server), env=env, timeout=DEADLINE
    )
    assert (done.stdout, other_server.requests) == ("1\n", [])
    assert [each.authorization for each in server.requests] == ["Bearer secret"]
