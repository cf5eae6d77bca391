"""The explanation and the advice that an operator gets when this node can't join a peer."""

import pytest

from gossip.core.peering.dial_failures import CLOSE_REASONS, explain_failure

URL = "ws://peer.example:3001/ws"
REJECTED = "server rejected WebSocket connection: HTTP"


@pytest.mark.parametrize(
    ("cause", "advice"),
    [
        ("connection refused", "Start the peer"),
        ("no answer within 5 s", "firewall"),
        ("name or service not known", "Check its spelling"),
        ("TLS: wrong version number", "The peer doesn't use TLS. Use ws:// in its URL."),
        (f"{REJECTED} 301 to https://peer.example/ws", "use wss://"),
        ("self-signed certificate; GOSSIP_CA_FILE can name its authority", "Set GOSSIP_CA_FILE"),
        ("Hostname mismatch, certificate is not valid for 'peer.example'", "Use a host name"),
        ("certificate has expired", "Renew"),
        ("10.0.0.1: not in GOSSIP_DIAL_ALLOW", "Change that setting"),
        (
            "it redirects to its GOSSIP_PUBLIC_URL ws://x/ws, which failed: connection refused",
            "Correct GOSSIP_PUBLIC_URL on that peer",
        ),
        ("{something unknown}", "Check the URL and the peer's log."),
    ],
)
def test_explanation_includes_url_cause_and_advice(cause, advice):
    explanation = explain_failure(URL, cause)
    assert explanation.startswith(f"Can't join {URL} ({cause}). ")
    assert advice in explanation


@pytest.mark.parametrize(("host", "remote"), [("localhost", False), ("peer.example", True)])
def test_refused_connection_mentions_host_only_for_other_machine(host, remote):
    assert ("HOST" in explain_failure(f"ws://{host}:3001/ws", "connection refused")) == remote


@pytest.mark.parametrize("cause", [cause for code, cause in CLOSE_REASONS.items() if code])
def test_each_close_code_has_specific_advice(cause):
    assert "Check the URL and the peer's log." not in explain_failure(URL, cause)


@pytest.mark.parametrize("status", [200, 403, 404, 500])
@pytest.mark.parametrize("path", ["", "/", "/gossip/ws"])
def test_wrong_path_suggests_ws(path, status):
    explanation = explain_failure(f"ws://peer.example:3001{path}", f"{REJECTED} {status}")
    assert f"HTTP {status}" in explanation
    assert explanation.endswith(f"so try {URL}.")


@pytest.mark.parametrize(
    ("status", "advice"),
    [
        (404, "isn't a gossipnode node (HTTP 404). Check the port."),
        (403, "GOSSIP_CLIENT_CERT_FILE"),
        (502, "check that the node behind it is running"),
    ],
)
def test_http_error_at_right_path_does_not_suggest_another_path(status, advice):
    explanation = explain_failure(URL, f"{REJECTED} {status}")
    assert advice in explanation
    assert "so try" not in explanation
