"""Tests for parsing and validating each of the node's environment variables."""

from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gossip import __version__
from gossip.conf import NodeSettings, default_quota, load
from gossip.conf.cluster_key import new_key, write_key
from gossip.conf.memory_limit import memory_limit
from gossip.conf.mistakes import fixed_limits
from gossip.conf.variables import FIELDS, VARIABLES, describe_variables
from gossip.core.errors import ConfigurationError
from gossip.core.machine.config import Config
from gossip.core.trust.admission_rules import Admission

CWD = Path("/somewhere")
SECRET_NAMES = sorted(variable.name for variable in VARIABLES if variable.secret)
NOT_FROM_VARIABLES = {
    *("node_key", "admission", "lists_only_itself", "limits", "tombstone_look", "news_delay"),
    *("dial_backoff", "dial_backoff_max", "dial_burst", "dial_rate", "dial_queue"),
    *("lost_for", "pull_timeout", "pull_longest"),
}
"""The fields of the core's `Config` that don't hold the value of a variable."""


def settings(**environ: str) -> NodeSettings:
    return load(environ, CWD)


def refusal(**environ: str) -> str:
    with pytest.raises(ConfigurationError) as caught:
        load(environ, CWD)
    return str(caught.value)


def test_defaults_match_legacy_nodes() -> None:
    node = settings()
    assert (node.host, node.port) == ("127.0.0.1", 3001)
    assert node.public_url == "http://localhost:3001"
    assert node.gossip_public_url == "ws://localhost:3001/ws"
    assert node.data_dir == CWD / "data" / "3001"
    assert (node.interval, node.fanout, node.max_ttl) == (5_000, 3, 5)
    assert (node.heartbeat_interval, node.suspicion_timeout) == (10_000, 30_000)
    assert (node.cleanup_timeout, node.max_message_history) == (60_000, 1_000)
    assert node.bootstrap_peers == ()
    assert node.warnings == ()


def test_compatibility_setting_makes_node_advertise_empty_public_key() -> None:
    assert settings(GOSSIP_COMPAT_NO_PUBLIC_KEY="true").core("0x1", "0x2").public_key == ""


def test_default_settings_produce_default_core_config() -> None:
    core = settings().core("0x1", "0x2")
    same = Config(
        node_id="0x1",
        public_key="0x2",
        gossip_endpoint="ws://localhost:3001/ws",
        api_endpoint="http://localhost:3001",
        software=__version__,
        max_state_bytes=default_quota(memory_limit()),
    )
    assert core == same


@pytest.mark.parametrize(
    ("memory", "quota"), [(None, 2**31), (2**36, 2**31), (2**32, 2**31), (2**29, 2**28)]
)
def test_default_quota_is_half_of_memory_up_to_2_gib(memory: int | None, quota: int) -> None:
    assert default_quota(memory) == quota


def test_configured_values_are_passed_to_core_config() -> None:
    core = settings(
        GOSSIP_PUBLIC_URL="none",
        PUBLIC_URL="https://node.example",
        GOSSIP_REGION="eu",
        GOSSIP_NODE_NAME="node3",
        GOSSIP_BOOTSTRAP_PEERS="ws://a/ws",
        GOSSIP_INTERVAL="250",
        GOSSIP_FANOUT="4",
        GOSSIP_MAX_TTL="6",
        GOSSIP_HEARTBEAT_INTERVAL="1500",
        GOSSIP_SUSPICION_TIMEOUT="2000",
        GOSSIP_CLEANUP_TIMEOUT="2500",
        GOSSIP_PROBE_INTERVAL="700",
        GOSSIP_MAX_MESSAGE_HISTORY="7",
        GOSSIP_MAX_CLOCK_SKEW="300000",
        GOSSIP_TOMBSTONE_GRACE="3600000",
        GOSSIP_MAX_STATE_BYTES="8000000000",
        GOSSIP_LEGACY_MAX_STATE_BYTES="20000",
        GOSSIP_FOUND_AFTER="5000",
        GOSSIP_TAGS="zone=a",
    ).core("0x1", "0x2")
    unchanged = {
        it.name for it in msgspec.structs.fields(core) if getattr(core, it.name) == it.default
    }
    assert not (missing := unchanged - NOT_FROM_VARIABLES), (
        f"No variable changes {sorted(missing)} in Config. Declare the variable with core=True, and"
        " set it in this test. If the field has no variable, add it to NOT_FROM_VARIABLES."
    )
    assert core == Config(
        node_id="0x1",
        public_key="0x2",
        gossip_endpoint=None,
        api_endpoint="https://node.example",
        region="eu",
        name="node3",
        software=__version__,
        bootstrap=("ws://a/ws",),
        interval=0.25,
        fanout=4,
        max_ttl=6,
        max_ttl_is_set=True,
        heartbeat_interval=1.5,
        suspicion_timeout=2.0,
        suspicion_timeout_is_set=True,
        cleanup_timeout=2.5,
        probe_interval=0.7,
        max_message_history=7,
        max_clock_skew=300.0,
        tombstone_grace=3600.0,
        max_state_bytes=8_000_000_000,
        max_state_is_default=False,
        legacy_state_bytes=20_000,
        found_after=5.0,
        found_after_is_set=True,
        tags={"zone": "a"},
    )


def test_default_urls_and_data_directory_include_port() -> None:
    node = settings(PORT="4000")
    assert node.public_url == "http://localhost:4000"
    assert node.gossip_public_url == "ws://localhost:4000/ws"
    assert node.data_dir == CWD / "data" / "4000"


def test_tls_certificate_changes_default_urls_to_https_and_wss() -> None:
    node = settings(GOSSIP_TLS_CERT_FILE="node.pem")
    assert (node.tls_cert_file, node.tls_key_file) == (CWD / "node.pem", None)
    assert node.public_url == "https://localhost:3001"
    assert node.gossip_public_url == "wss://localhost:3001/ws"
    assert settings(GOSSIP_TLS_CERT_FILE="a", PUBLIC_URL="http://h").public_url == "http://h"


def test_tls_key_file_requires_certificate_file() -> None:
    assert refusal(GOSSIP_TLS_KEY_FILE="/key.pem").startswith(
        "GOSSIP_TLS_KEY_FILE is set, but GOSSIP_TLS_CERT_FILE isn't. Set GOSSIP_TLS_CERT_FILE"
    )


def test_worker_host_is_empty_unless_configured() -> None:
    assert settings().worker_host == ""
    assert settings(GOSSIP_WORKER_HOST="10.0.0.7").worker_host == "10.0.0.7"


@pytest.mark.parametrize("address", ["0.0.0.0", "::"])
def test_worker_host_rejects_wildcard_address(address: str) -> None:
    assert refusal(GOSSIP_WORKER_HOST=address).startswith(
        f"GOSSIP_WORKER_HOST='{address}' is invalid"
    )


def test_invalid_value_error_starts_with_variable_name() -> None:
    for variable in VARIABLES:
        assert refusal(**{variable.name: "\x07"}).startswith(variable.name)


def test_blank_variable_counts_as_unset() -> None:
    everything = dict.fromkeys((variable.name for variable in VARIABLES), " ")
    assert replace(load(everything, CWD), empty_token_variables=()) == settings()


def test_relative_paths_are_resolved_against_working_directory() -> None:
    node = settings(GOSSIP_DATA_DIR="state", NODE_STATE_FILE="/etc/node.json")
    assert node.data_dir == CWD / "state"
    assert node.node_state_file == Path("/etc/node.json")


def test_load_resolves_file_paths_without_opening_files() -> None:
    node = settings(
        GOSSIP_CLUSTER_KEYS_FILE="cluster.keys",
        GOSSIP_MEMBERS_FILE="/etc/members",
        GOSSIP_CA_FILE="ca.pem",
        GOSSIP_CLIENT_CERT_FILE="node.pem",
    )
    assert node.client_cert_file == CWD / "node.pem"
    assert node.ca_file == CWD / "ca.pem"
    assert node.cluster_keys_file == CWD / "cluster.keys"
    assert node.members_file == Path("/etc/members")


@pytest.mark.parametrize(
    ("environ", "admission"),
    [
        ({}, Admission.OFF),
        ({"GOSSIP_CLUSTER": "eu"}, Admission.OFF),
        ({"GOSSIP_CLUSTER_KEYS_FILE": "k"}, Admission.REQUIRE),
        ({"GOSSIP_MEMBERS_FILE": "m"}, Admission.REQUIRE),
        ({"GOSSIP_CLUSTER_KEYS_FILE": "k", "GOSSIP_ADMISSION": "off"}, Admission.OFF),
        ({"GOSSIP_MEMBERS_FILE": "m", "GOSSIP_ADMISSION": "Accept"}, Admission.ACCEPT),
        ({"GOSSIP_ADMISSION": "accept"}, Admission.ACCEPT),
    ],
)
def test_peers_must_authenticate_by_default_if_keys_file_or_members_file_is_set(
    environ: dict[str, str], admission: Admission
) -> None:
    assert load(environ, CWD).admission is admission


def test_requiring_peer_authentication_without_keys_file_or_members_file_is_an_error() -> None:
    assert refusal(GOSSIP_ADMISSION="require").startswith(
        "GOSSIP_ADMISSION='require' would reject every peer, because the node has no way to"
        " authenticate them. Set GOSSIP_CLUSTER_KEYS_FILE or GOSSIP_MEMBERS_FILE"
    )


@pytest.mark.parametrize("name", ["eu", "a" * 64, "Prod_1.eu-west"])
def test_valid_cluster_name_is_accepted(name: str) -> None:
    assert settings(GOSSIP_CLUSTER=name).cluster == name


@pytest.mark.parametrize("text", ["a b", "a:b", "a/b", "é", "a" * 61 + ".org"])
def test_invalid_cluster_name_is_rejected(text: str) -> None:
    assert refusal(GOSSIP_CLUSTER=text) == (
        f"GOSSIP_CLUSTER='{text}' is invalid. It must be at most 64 characters long, and contain"
        " only ASCII letters, digits, '-', '_' and '.'."
    )


@pytest.mark.parametrize(
    "name", ["GOSSIP_CLUSTER", "GOSSIP_CLUSTER_KEYS_FILE", "GOSSIP_MEMBERS_FILE"]
)
def test_cluster_key_in_wrong_variable_is_rejected_and_hidden(name: str) -> None:
    key = write_key(new_key())
    line = refusal(**{name: key})
    assert line.startswith(f"{name} contains a secret key")
    assert key[-20:] not in line


INTEGERS = [
    ("PORT", "port", 1, 65_535),
    ("GOSSIP_INTERVAL", "interval", 10, 3_600_000),
    ("GOSSIP_FANOUT", "fanout", 1, 64),
    ("GOSSIP_MAX_TTL", "max_ttl", 1, 255),
    ("GOSSIP_HEARTBEAT_INTERVAL", "heartbeat_interval", 10, 3_600_000),
    ("GOSSIP_SUSPICION_TIMEOUT", "suspicion_timeout", 10, 86_400_000),
    ("GOSSIP_CLEANUP_TIMEOUT", "cleanup_timeout", 10, 604_800_000),
    ("GOSSIP_PROBE_INTERVAL", "probe_interval", 10, 3_600_000),
    ("GOSSIP_MAX_MESSAGE_HISTORY", "max_message_history", 1, 1_000_000),
    ("GOSSIP_MAX_CLOCK_SKEW", "max_clock_skew", 1_000, 31_536_000_000),
    ("GOSSIP_TOMBSTONE_GRACE", "tombstone_grace", 60_000, 315_360_000_000),
    ("GOSSIP_MAX_STATE_BYTES", "max_state_bytes", 10_000, 2**50),
]


@pytest.mark.parametrize(("name", "field", "low", "high"), INTEGERS)
def test_integers_at_range_limits_are_accepted(name: str, field: str, low: int, high: int) -> None:
    for number in (low, high):
        node = load({name: str(number)}, CWD)
        assert getattr(node, field) == number


@pytest.mark.parametrize(("name", "low", "high"), [(row[0], row[2], row[3]) for row in INTEGERS])
def test_integers_just_outside_range_are_rejected(name: str, low: int, high: int) -> None:
    word = "'auto' or " if name in {"GOSSIP_MAX_TTL", "GOSSIP_SUSPICION_TIMEOUT"} else ""
    for number in (low - 1, high + 1):
        assert refusal(**{name: str(number)}).startswith(
            f"{name}='{number}' is invalid. It must be {word}an integer from {low} to {high}."
        )


def test_error_for_value_with_unit_suffix_explains_expected_unit() -> None:
    assert "The value is in milliseconds" in refusal(GOSSIP_INTERVAL="5s")
    assert "The value is in bytes" in refusal(GOSSIP_MAX_STATE_BYTES="2GB")
    assert refusal(GOSSIP_FANOUT="3x").endswith("an integer from 1 to 64.")


@pytest.mark.parametrize("text", ["abc", "5.0", "1e3", "0x10", "+5", "٣", "5 000", "9" * 5000])
def test_non_integer_value_is_rejected(text: str) -> None:
    line = refusal(GOSSIP_FANOUT=text)
    assert line.startswith("GOSSIP_FANOUT='")
    assert len(line) < 400


def test_heartbeat_interval_must_be_below_explicit_suspicion_timeout() -> None:
    given = {"GOSSIP_SUSPICION_TIMEOUT": "30000"}
    assert refusal(**given, GOSSIP_HEARTBEAT_INTERVAL="30000").startswith(
        "GOSSIP_HEARTBEAT_INTERVAL='30000' must be less than GOSSIP_SUSPICION_TIMEOUT (30000)"
    )
    assert settings(**given, GOSSIP_HEARTBEAT_INTERVAL="29999").heartbeat_interval == 29_999


def test_cleanup_timeout_must_be_at_least_explicit_suspicion_timeout() -> None:
    given = {"GOSSIP_SUSPICION_TIMEOUT": "30000"}
    assert refusal(**given, GOSSIP_CLEANUP_TIMEOUT="29999").startswith(
        "GOSSIP_CLEANUP_TIMEOUT='29999' must be at least as long as"
        " GOSSIP_SUSPICION_TIMEOUT (30000)"
    )
    assert settings(**given, GOSSIP_CLEANUP_TIMEOUT="30000").cleanup_timeout == 30_000


@pytest.mark.parametrize(
    ("name", "value", "seconds"),
    [
        ("GOSSIP_SUSPICION_TIMEOUT", "90000", (10, 90, 60)),
        ("GOSSIP_SUSPICION_TIMEOUT", "6000", (2, 6, 60)),
        ("GOSSIP_HEARTBEAT_INTERVAL", "29000", (29, 30, 60)),
        ("GOSSIP_HEARTBEAT_INTERVAL", "30000", (30, 90, 60)),
        ("GOSSIP_CLEANUP_TIMEOUT", "5000", (10, 30, 5)),
    ],
)
def test_default_timeouts_are_adjusted_only_to_avoid_conflict_with_configured_timeout(
    name: str, value: str, seconds: tuple[int, int, int]
) -> None:
    core = settings(**{name: value}).core("0x1", "0x2")
    assert (core.heartbeat_interval, core.suspicion_timeout, core.cleanup_timeout) == seconds
    assert core.suspicion_timeout_is_set == (name == "GOSSIP_SUSPICION_TIMEOUT")


@pytest.mark.parametrize(("value", "is_set"), [("", False), ("60000", True), ("never", True)])
def test_bootstrap_timeout_counts_as_set_even_if_it_is_one_minute(value: str, is_set: bool) -> None:
    assert settings(GOSSIP_FOUND_AFTER=value).core("0x1", "0x2").found_after_is_set == is_set


def test_auto_is_equivalent_to_unset_variable() -> None:
    node = settings(
        GOSSIP_MAX_TTL="auto", GOSSIP_SUSPICION_TIMEOUT="auto", GOSSIP_FOUND_AFTER="auto"
    )
    assert node.core("0x1", "0x2") == settings().core("0x1", "0x2")
    assert (node.max_ttl, node.suspicion_timeout) == (5, 30_000)
    assert list(fixed_limits(node)) == []


def test_suspicion_timeout_below_two_seconds_causes_warning() -> None:
    [warning] = settings(GOSSIP_SUSPICION_TIMEOUT="30").warnings
    assert warning.startswith("GOSSIP_SUSPICION_TIMEOUT=30 is in milliseconds")
    assert settings(GOSSIP_SUSPICION_TIMEOUT="2000").warnings == ()


def test_suspicion_timeout_meant_as_seconds_is_explained_only_once() -> None:
    node = settings(GOSSIP_SUSPICION_TIMEOUT="30")
    [text] = (*node.warnings, *fixed_limits(node))
    assert "If you meant 30 seconds, set it to 30000." in text


def test_startup_log_mentions_explicit_suspicion_timeout_and_hop_limit() -> None:
    timeout, hops = fixed_limits(settings(GOSSIP_SUSPICION_TIMEOUT="30000", GOSSIP_MAX_TTL="5"))
    assert "detecting a silent member takes at least 30 seconds" in timeout
    assert "Unset it to detect one in about 2 seconds" in timeout
    assert hops.startswith("GOSSIP_MAX_TTL is 5,")


@pytest.mark.parametrize("url", ["ws://h/ws", "wss://h.example:8443/a/ws", "ws://[::1]:3001/ws"])
def test_valid_websocket_url_is_accepted(url: str) -> None:
    assert settings(GOSSIP_PUBLIC_URL=url).gossip_public_url == url
    assert settings(GOSSIP_BOOTSTRAP_PEERS=url).bootstrap_peers == (url,)


BAD_ENDPOINTS = [
    "h:3001",
    "http://h/ws",
    "ws://h",
    "ws://h/ws/",
    "ws:///ws",
    "ws://h/ws?a=/ws",
    "ws://h/ws#/ws",
    "ws://user:pass@h/ws",
    "ws://h:0/ws",
    "ws://h:65536/ws",
    "ws://h h/ws",
    "ws://[::1/ws",
    "ws://" + "h" * 505 + "/ws",
]


@pytest.mark.parametrize("url", BAD_ENDPOINTS)
@pytest.mark.parametrize("name", ["GOSSIP_PUBLIC_URL", "GOSSIP_BOOTSTRAP_PEERS"])
def test_invalid_websocket_url_is_rejected(name: str, url: str) -> None:
    line = refusal(**{name: url})
    assert line.startswith(f"{name}='")
    assert " is invalid. " in line


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("localhost:3001", "must start with ws:// or wss://"),
        ("[::1]:3001", "must start with ws:// or wss://"),
        ("http://h/ws", "must start with ws:// or wss://"),
        ('["ws://h/ws"]', "Write the value without brackets or quotes."),
        ("ws://a/ws ws://b/ws", "separate URLs with commas"),
        ("ws://user:pass@h/ws", "Remove the credentials"),
        ("ws://h/ws?a=1", "Remove the query"),
        ("ws://h:3001", "must end in /ws"),
        pytest.param(f"ws://h/{'a' * 512}/ws", "at most 512 characters", id="long"),
        ("ws://h:65536/ws", "Check the port, and that the host"),
        ("ws://a..example/ws", "A part of the host name is empty or too long."),
    ],
)
def test_invalid_bootstrap_url_error_names_broken_rule(url: str, problem: str) -> None:
    assert problem in refusal(GOSSIP_BOOTSTRAP_PEERS=url)


def test_error_hides_url_credentials_and_query() -> None:
    line = refusal(GOSSIP_BOOTSTRAP_PEERS="ws://fine/ws,ws://user:pa/ss@h/ws?key=hidden")
    assert "'ws://***@h/ws?***'" in line


def test_gossip_public_url_none_is_parsed_as_none() -> None:
    assert settings(GOSSIP_PUBLIC_URL="none").gossip_public_url is None


@pytest.mark.parametrize(
    ("environ", "announced"),
    [
        ({"PORT": "3002"}, "http://localhost:3002"),
        ({"GOSSIP_TLS_CERT_FILE": "a"}, "https://localhost:3001"),
        ({"GOSSIP_PUBLIC_URL": "none"}, "http://localhost:3001"),
        ({"GOSSIP_PUBLIC_URL": "ws://10.0.0.1:3001/ws"}, "http://10.0.0.1:3001"),
        ({"GOSSIP_PUBLIC_URL": "ws://[2001:db8::1]:3001/ws"}, "http://[2001:db8::1]:3001"),
        ({"GOSSIP_PUBLIC_URL": "wss://ws.example/ws/a/ws"}, "https://ws.example/ws/a"),
        ({"GOSSIP_PUBLIC_URL": "wss://a/ws", "GOSSIP_TLS_CERT_FILE": "a"}, "https://a"),
        ({"GOSSIP_PUBLIC_URL": "ws://a/ws", "PUBLIC_URL": "https://b/c"}, "https://b/c"),
        (
            {"GOSSIP_PUBLIC_URL": "ws://a/ws", "PUBLIC_URL": "http://localhost:3001"},
            "http://localhost:3001",
        ),
    ],
)
def test_announced_http_url_defaults_to_address_of_gossip_public_url(environ, announced):
    assert settings(**environ).core("id", "key").api_endpoint == announced


def test_gossip_public_url_changes_neither_own_origin_nor_path_prefix():
    node = settings(GOSSIP_PUBLIC_URL="wss://node.example/node1/ws")
    assert (node.public_origin, node.path_prefix) == ("http://localhost:3001", "")


def test_bootstrap_peers_exclude_own_url_and_duplicates() -> None:
    node = settings(
        GOSSIP_PUBLIC_URL="ws://me.example/ws",
        GOSSIP_BOOTSTRAP_PEERS=" ws://a/ws, ,ws://ME.example:80/ws,ws://b/ws,ws://a/ws ",
        GOSSIP_API_TOKENS="a-token-that-is-long-enough",
    )
    assert node.bootstrap_peers == ("ws://a/ws", "ws://b/ws")
    assert node.warnings == ()


@pytest.mark.parametrize("others", [{}, {"GOSSIP_BOOTSTRAP_PEERS": " "}])
def test_p2p_bootstrap_peers_without_gossip_bootstrap_peers_is_rejected(others) -> None:
    line = refusal(P2P_BOOTSTRAP_PEERS="ws://a/ws", **others)
    assert line.startswith("P2P_BOOTSTRAP_PEERS isn't supported")
    assert line.endswith("Rename it to GOSSIP_BOOTSTRAP_PEERS.")


def test_p2p_bootstrap_peers_next_to_gossip_bootstrap_peers_causes_warning() -> None:
    node = settings(P2P_BOOTSTRAP_PEERS="ws://a/ws", GOSSIP_BOOTSTRAP_PEERS="ws://b/ws")
    assert node.bootstrap_peers == ("ws://b/ws",)
    [warning] = node.warnings
    assert warning.startswith("P2P_BOOTSTRAP_PEERS is not a variable of this node")


@pytest.mark.parametrize(
    ("given", "origin"),
    [
        ("https://Node.example/", "https://node.example"),
        ("http://h:80", "http://h"),
        ("https://h:443", "https://h"),
        ("http://h:443", "http://h:443"),
        ("http://[::1]:3001", "http://[::1]:3001"),
    ],
)
def test_origins_are_normalized_as_browsers_do(given: str, origin: str) -> None:
    assert settings(PUBLIC_URL=given).public_url == origin
    assert settings(GOSSIP_CORS_ORIGINS=given).cors_origins == {origin}


@pytest.mark.parametrize(
    ("given", "prefix"),
    [
        ("https://Node.example/Gossip-a/", "/Gossip-a"),
        ("https://node.example/a/b.c", "/a/b.c"),
        ("https://node.example/", ""),
    ],
)
def test_public_url_may_include_proxy_path_prefix(given: str, prefix: str) -> None:
    node = settings(PUBLIC_URL=given)
    assert node.path_prefix == prefix
    assert node.public_origin == "https://node.example"
    assert node.public_url == f"https://node.example{prefix}"


@pytest.mark.parametrize(
    "path",
    ["/admin", "/static/x", "/gossip/data", "/a//b", "/../a", "/a/.", "/a?b", "/ä", "/a%2Fb"],
)
def test_ambiguous_or_reserved_public_url_path_is_rejected(path: str) -> None:
    assert "PUBLIC_URL=" in refusal(PUBLIC_URL=f"https://node.example{path}")


@pytest.mark.parametrize("quote", ["'", '"'])
def test_quotes_around_values_are_removed(quote: str) -> None:
    node = settings(
        PUBLIC_URL=f"{quote}https://node.example{quote}",
        GOSSIP_REGION=f" {quote}eu west{quote}\r",
        GOSSIP_CORS_ORIGINS=quote * 2,
        NODE_ID=f"{quote}it's",
    )
    assert node.public_url == "https://node.example"
    assert node.region == "eu west"
    assert node.cors_origins == frozenset()
    assert node.node_id == f"{quote}it's"


@pytest.mark.parametrize("name", ["PUBLIC_URL", "GOSSIP_CORS_ORIGINS"])
@pytest.mark.parametrize("text", ["h", "*", "null", "ws://h", "http://h?", "http:"])
def test_invalid_origin_is_rejected(name: str, text: str) -> None:
    assert " is invalid. " in refusal(**{name: text})


def test_cors_origin_with_path_is_rejected() -> None:
    assert "must be" in refusal(GOSSIP_CORS_ORIGINS="http://h/path")


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "192.0.2.1", "node-1.example", "localhost"])
def test_host_accepts_ip_address_or_host_name(address: str) -> None:
    assert settings(HOST=address).host == address


@pytest.mark.parametrize("text", ["1.2.3", "256.0.0.1", "a b", "-a", "http://h", "a..b", "h:80"])
def test_invalid_host_is_rejected(text: str) -> None:
    assert refusal(HOST=text).startswith(
        f"HOST='{text}' is invalid. It must be an IP address or a host name"
    )


def test_host_name_is_limited_to_253_characters() -> None:
    longest = ".".join(["a" * 63] * 3 + ["a" * 61])
    assert settings(HOST=longest).host == longest
    assert "must be" in refusal(HOST=longest + "a")


def test_string_length_limits_count_bytes() -> None:
    assert settings(NODE_ID="é" * 128).node_id == "é" * 128
    assert "at most 256 bytes" in refusal(NODE_ID="é" * 128 + "x")
    assert settings(GOSSIP_REGION="r" * 512).region == "r" * 512
    assert "at most 512 bytes" in refusal(GOSSIP_REGION="r" * 513)


@pytest.mark.parametrize("name", ["NODE_ID", "GOSSIP_REGION", "NODE_STATE_FILE", "GOSSIP_DATA_DIR"])
@pytest.mark.parametrize("text", ["a\nb", "a\x00b", "a\udc80b"])
def test_error_for_control_characters_is_one_printable_line(name: str, text: str) -> None:
    assert refusal(**{name: text}).isprintable()


@pytest.mark.parametrize(
    ("text", "value"),
    [("true", True), ("1", True), ("YES", True), ("False", False), ("0", False), ("no", False)],
)
def test_boolean_accepts_common_words_for_true_and_false(text: str, value: bool) -> None:
    assert settings(GOSSIP_COMPAT_MISSING_200=text).compat_missing_200 is value


def test_unknown_choice_is_rejected() -> None:
    assert refusal(GOSSIP_COMPAT_MISSING_200="maybe") == (
        "GOSSIP_COMPAT_MISSING_200='maybe' is invalid. It must be true or false."
    )
    assert refusal(GOSSIP_LOG_LEVEL="loud") == (
        "GOSSIP_LOG_LEVEL='loud' is invalid. It must be 'debug', 'info', 'warning' or 'error'."
    )
    assert settings(GOSSIP_LOG_LEVEL="DEBUG").log_level == "debug"


def test_dial_rules_accept_names_addresses_and_networks() -> None:
    node = settings(
        GOSSIP_DIAL_ALLOW="Node.example,10.0.0.0/8,fd00::/8", GOSSIP_DIAL_DENY="10.0.0.7"
    )
    assert node.dial_allow == ("node.example", ip_network("10.0.0.0/8"), ip_network("fd00::/8"))
    assert node.dial_deny == (ip_network("10.0.0.7/32"),)


def test_dial_allow_accepts_host_names_that_look_hexadecimal() -> None:
    assert settings(GOSSIP_DIAL_ALLOW="db1,be2").dial_allow == ("db1", "be2")


@pytest.mark.parametrize("name", ["GOSSIP_DIAL_ALLOW", "GOSSIP_DIAL_DENY"])
@pytest.mark.parametrize("text", ["10.0.0.1/8", "10.0.0", "10.0.0.0/33", "*.example", "fd00::/x"])
def test_invalid_dial_rule_is_rejected(name: str, text: str) -> None:
    assert refusal(**{name: text}).startswith(
        f"{name}='{text}' is invalid. It must be a comma-separated list"
    )


def test_api_tokens_are_parsed_as_comma_separated_list() -> None:
    node = settings(GOSSIP_API_TOKENS="0123456789abcdef, abcdef0123456789==")
    assert node.api_tokens == {"0123456789abcdef", "abcdef0123456789=="}
    assert node.warnings == ()


def test_read_access_token_is_refused_without_tokens() -> None:
    assert refusal(GOSSIP_READ_ACCESS="token") == (
        "GOSSIP_READ_ACCESS='token' would reject every HTTP read, because the node has no tokens."
        " Set GOSSIP_API_TOKENS, GOSSIP_READ_TOKENS or GOSSIP_TOKENS_FILE too."
    )


def test_short_token_causes_warning() -> None:
    assert settings(GOSSIP_API_TOKENS="0123456789abcde").warnings == (
        (
            "GOSSIP_API_TOKENS has a token shorter than 16 characters, which is easy to guess."
            " Replace it with the output of `openssl rand -hex 24`."
        ),
    )


def test_secrets_are_hidden_in_errors_and_repr() -> None:
    assert set(SECRET_NAMES) == {
        *("DATABASE_URL", "DJANGO_SECRET_KEY", "DJANGO_SUPERUSER_PASSWORD"),
        *("GOSSIP_API_TOKENS", "GOSSIP_READ_ACCESS", "GOSSIP_READ_TOKENS", "GOSSIP_REDIS_URL"),
    }
    for name in SECRET_NAMES:
        line = refusal(**{name: "hush h"})
        assert line.startswith(f"{name} is invalid. It must ")
        assert "hush" not in line
    given = settings(
        GOSSIP_API_TOKENS="hush-hush-hush-hush",
        DJANGO_SECRET_KEY="hush" * 20,
        DJANGO_SUPERUSER_USERNAME="operator",
        DJANGO_SUPERUSER_PASSWORD="hush hush",
        GOSSIP_REDIS_URL="redis://:hush@h",
    )
    assert given.secret_key == "hush" * 20
    assert given.superuser == ("operator", "hush hush", "")
    assert "hush" not in repr(given)


def test_redis_url_is_unset_by_default_and_configurable() -> None:
    assert (settings().redis_url, settings().redis_prefix) == (None, "gossip")
    node = settings(GOSSIP_REDIS_URL="unix:///run/valkey.sock", GOSSIP_REDIS_PREFIX="eu-1.a:b_")
    assert (node.redis_url, node.redis_prefix) == ("unix:///run/valkey.sock", "eu-1.a:b_")


@pytest.mark.parametrize(
    ("name", "text", "rule"),
    [
        ("GOSSIP_REDIS_URL", "http://:hush@h:6379", "start with redis://"),
        ("GOSSIP_REDIS_URL", "redis://:hush@h:port", "a port from 1"),
        ("GOSSIP_REDIS_URL", "redis://:hush@h/one", "must be a number"),
        ("GOSSIP_REDIS_URL", "redis://h?hush=1", "Unknown option"),
        ("GOSSIP_REDIS_URL", "unix://hush.sock", "must be absolute"),
        ("DATABASE_URL", "postgres://me:hush@h", "database name"),
        ("DATABASE_URL", "postgres://me:hush#1@h/db", "Percent-encode"),
        ("DATABASE_URL", "postgres://me:hush[1@h/db", "Percent-encode"),
        ("DATABASE_URL", "postgres://h/db?password=hush", "sslmode"),
        ("PUBLIC_URL", "http://h/admin/", "another path"),
        ("GOSSIP_TAGS", "a=1,a=2", "must be unique"),
        ("GOSSIP_ALLOWED_HOSTS", "*", "with host names"),
    ],
)
def test_error_names_only_broken_rule(name: str, text: str, rule: str) -> None:
    line = refusal(**{name: text})
    assert rule in line.partition(" is invalid. ")[2]
    assert line.count(". ") == 1
    assert "hush" not in line


def test_errors_for_long_values_fit_on_few_lines() -> None:
    for variable in FIELDS.values():
        if not variable.secret:
            assert len(refusal(**{variable.name: "a b/" * 200 + "\n."})) < 300


@pytest.mark.parametrize("text", ["a b", "{a}", "a/b", "é", "a" * 61 + ".org"])
def test_invalid_redis_prefix_is_rejected(text: str) -> None:
    assert refusal(GOSSIP_REDIS_PREFIX=text) == (
        f"GOSSIP_REDIS_PREFIX='{text}' is invalid. It must be at most 64 characters long, and"
        " contain only ASCII letters, digits, '-', '_', '.' and ':'."
    )


def test_superuser_username_requires_password() -> None:
    line = refusal(DJANGO_SUPERUSER_USERNAME="operator")
    assert line.startswith("DJANGO_SUPERUSER_USERNAME='operator' is set, but DJANGO_SUPERUSER_PASS")
    assert settings(DJANGO_SUPERUSER_PASSWORD="long enough").superuser is None


def test_allowed_hosts_include_loopback_public_urls_and_configured_hosts() -> None:
    node = settings(
        PUBLIC_URL="https://API.example:8443",
        GOSSIP_PUBLIC_URL="ws://[2001:db8::1]:3001/ws",
        GOSSIP_ALLOWED_HOSTS="Other.example,.lan,::2,[::3]",
    )
    assert node.allowed_hosts == (
        *("localhost", "127.0.0.1", "[::1]", "api.example", "[2001:db8::1]"),
        *("other.example", ".lan", "[::2]", "[::3]"),
    )


@pytest.mark.parametrize(
    ("host", "ours"),
    [
        ("API.example.", True),
        ("app_1", True),
        ("deep.below.lan", True),
        ("lan", True),
        ("10.42.0.17", True),
        ("[fd00::1]", True),
        ("other.example", False),
        ("notlan", False),
        ("10.42.0.17.example", False),
        ("", False),
    ],
)
def test_host_check_accepts_allowed_names_and_any_ip_address(host: str, ours: bool) -> None:
    node = settings(
        PUBLIC_URL="https://api.example", GOSSIP_ALLOWED_HOSTS="app_1,.lan,10.42.0.0/16"
    )
    assert node.answers_to(host) is ours


@pytest.mark.parametrize("text", ["*", "h:80", "http://h", ".", "10.42.0.17/16"])
def test_invalid_allowed_host_is_rejected(text: str) -> None:
    assert "GOSSIP_ALLOWED_HOSTS=" in refusal(GOSSIP_ALLOWED_HOSTS=text)


LOCAL = {"HOST": "0.0.0.0", "GOSSIP_HTTP_ACCESS": "local"}


@pytest.mark.parametrize(
    ("environ", "trusts"),
    [
        ({}, True),
        ({"HOST": "localhost"}, True),
        ({"HOST": "::1", "GOSSIP_PUBLIC_URL": "none"}, True),
        ({"HOST": "127.8.8.8", "PUBLIC_URL": "http://[::1]:3001"}, True),
        ({"HOST": "0.0.0.0"}, False),
        ({"HOST": "node.example"}, False),
        ({"PUBLIC_URL": "https://node.example"}, False),
        ({"GOSSIP_PUBLIC_URL": "wss://node.example/ws"}, False),
        ({"GOSSIP_READ_TOKENS": "t" * 32}, False),
        (LOCAL, True),
        (LOCAL | {"GOSSIP_PUBLIC_URL": "ws://10.0.0.1:3001/ws"}, True),
        (LOCAL | {"PORT": "80", "PUBLIC_URL": "http://node.example"}, True),
        (LOCAL | {"GOSSIP_TLS_CERT_FILE": "c", "PUBLIC_URL": "https://node.example:3001"}, True),
        # Something else must forward these URLs to the node.
        (LOCAL | {"GOSSIP_PUBLIC_URL": "ws://10.0.0.1:13001/ws"}, False),
        (LOCAL | {"PUBLIC_URL": "https://node.example:3001"}, False),
        (LOCAL | {"HOST": "127.0.0.1", "PUBLIC_URL": "http://node.example:3001"}, False),
    ],
)
def test_node_trusts_own_machine_only_without_tokens_and_proxy(
    environ: dict[str, str], trusts: bool
) -> None:
    assert load(environ, CWD).trusts_this_machine is trusts


@pytest.mark.parametrize(
    ("environ", "admits"),
    [
        ({}, False),
        ({"HOST": "0.0.0.0"}, False),
        ({"GOSSIP_ADMISSION": "off"}, True),
        ({"HOST": "0.0.0.0", "GOSSIP_CLUSTER_KEYS_FILE": "k"}, False),
        (
            {"HOST": "0.0.0.0", "GOSSIP_CLUSTER_KEYS_FILE": "k", "GOSSIP_ADMISSION": "accept"},
            True,
        ),
    ],
)
def test_node_admits_strangers_only_if_admission_is_off_or_accept(
    environ: dict[str, str], admits: bool
) -> None:
    assert load(environ, CWD).admits_strangers is admits


def test_network_reachable_node_warns_if_it_advertises_localhost_urls() -> None:
    exposed: dict[str, Any] = {"HOST": "0.0.0.0", "GOSSIP_API_TOKENS": "long-enough-a-token"}
    assert [warning.split()[0] for warning in settings(**exposed).warnings] == ["PUBLIC_URL"]
    exposed["GOSSIP_CLUSTER_KEYS_FILE"] = "keys"
    names = [warning.split()[0] for warning in settings(**exposed).warnings]
    assert names == ["GOSSIP_PUBLIC_URL"]
    exposed["GOSSIP_PUBLIC_URL"] = "ws://n/ws"
    assert settings(**exposed).warnings == ()
    for public in {"PUBLIC_URL": "http://localhost"}, {"GOSSIP_PUBLIC_URL": "none"}:
        assert [it.split()[0] for it in settings(**exposed | public).warnings] == ["PUBLIC_URL"]
    exposed |= {"PUBLIC_URL": "http://n", "GOSSIP_PUBLIC_URL": "none"}
    assert settings(**exposed).warnings == ()


def test_unknown_variable_warning_suggests_similar_name() -> None:
    node = settings(GOSSIP_FANOUTS="3", GOSSIP_ZZZ="1", P2P_PORT="1", GOSSIP_EMPTY="", FANOUT="3")
    unknown = "is not a variable of this node, so the node ignores it."
    assert node.warnings == (
        f"GOSSIP_FANOUTS {unknown} Did you mean GOSSIP_FANOUT?",
        f"GOSSIP_ZZZ {unknown} Check its spelling in docs/reference/settings.md, or remove it.",
        f"P2P_PORT {unknown} Check its spelling in docs/reference/settings.md, or remove it.",
    )


@pytest.mark.parametrize("guess", ["CLUSTER_KEY", "CLUSTER_SECRET", "KEYS_FILE", "SECRET_KEY"])
def test_guessed_cluster_key_variable_points_to_key_file(guess: str) -> None:
    [warning] = settings(**{f"GOSSIP_{guess}": "hunter2"}).warnings
    assert "GOSSIP_CLUSTER_KEYS_FILE" in warning
    assert "`gossipnode key`" in warning
    assert "hunter2" not in warning


@pytest.mark.parametrize(
    ("guess", "advice"),
    [
        ("PORT", "Did you mean PORT?"),
        ("WS_PORT", "Did you mean PORT?"),
        ("HOST", "Did you mean HOST?"),
        ("BIND", "Did you mean HOST?"),
        ("NODE_ID", "Did you mean NODE_ID?"),
        ("PEERS", "Did you mean GOSSIP_BOOTSTRAP_PEERS?"),
        ("CLUSTER_NODES", "Did you mean GOSSIP_BOOTSTRAP_PEERS?"),
        ("WRITE_TOKENS", "Did you mean GOSSIP_API_TOKENS?"),
        ("REDIS_HOST", "Did you mean GOSSIP_REDIS_URL?"),
        ("TLS_CA_FILE", "Did you mean GOSSIP_CA_FILE?"),
        ("ALLOWED_ORIGINS", "Did you mean GOSSIP_CORS_ORIGINS?"),
        ("DEFAULT_TTL", "Check its spelling"),
        ("CONFIG_FILE", "Check its spelling"),
    ],
)
def test_guessed_variable_gets_no_misleading_suggestion(guess: str, advice: str) -> None:
    [warning] = settings(**{f"GOSSIP_{guess}": "1"}).warnings
    assert advice in warning


@pytest.mark.parametrize(
    ("name", "url"),
    [
        ("GOSSIP_PUBLIC_URL", "ws://0.0.0.0:3001/ws"),
        ("GOSSIP_PUBLIC_URL", "ws://[::]:3001/ws"),
        ("PUBLIC_URL", "http://0.0.0.0:3001"),
    ],
)
def test_wildcard_address_in_public_url_causes_warning(name: str, url: str) -> None:
    [warning] = settings(GOSSIP_API_TOKENS="long-enough-a-token", **{name: url}).warnings
    assert f"can't connect to {name}={url}" in warning
    assert f"Set {name} to an address that they can reach" in warning


def test_help_lists_every_variable_once() -> None:
    lines = describe_variables().splitlines()
    heads = [line.split()[0] for line in lines if not line.startswith(" ")]
    assert heads == [variable.name for variable in VARIABLES]
    assert max(map(len, lines)) <= 100


def test_misconfigured_read_tokens_cause_warning_or_error() -> None:
    token = "0123456789abcdef"
    [warning] = settings(GOSSIP_READ_TOKENS=token).warnings
    assert "writes are rejected" in warning
    with pytest.raises(ConfigurationError, match="shares a token") as refused:
        settings(GOSSIP_READ_TOKENS=token, GOSSIP_API_TOKENS=token)
    assert token not in str(refused.value)


@pytest.mark.parametrize("token", ["change-me-to-something-long", "replace-this-by-a-long-token"])
def test_example_token_causes_warning(token: str) -> None:
    [warning] = settings(GOSSIP_API_TOKENS=f"0123456789abcdef,{token}").warnings
    assert warning.startswith("GOSSIP_API_TOKENS contains a publicly known example token")


@pytest.mark.parametrize("name", [each.name for each in VARIABLES if each.unit == "ms"])
def test_time_in_seconds_causes_one_warning_or_error(name):
    try:
        [text] = settings(**{name: "60"}).warnings
    except ConfigurationError as error:
        text = str(error)
    assert text.startswith(name)
    assert "is in milliseconds" in text


@pytest.mark.parametrize(
    "environ",
    [
        {"GOSSIP_INTERVAL": "100", "GOSSIP_HEARTBEAT_INTERVAL": "200"},
        {"GOSSIP_CLEANUP_TIMEOUT": "1000", "GOSSIP_DRAIN_TIME": "0"},
    ],
)
def test_deliberately_short_times_cause_no_warning(environ):
    assert settings(**environ).warnings == ()


def test_time_in_seconds_causes_warning_next_to_time_in_milliseconds():
    [warning] = settings(GOSSIP_SUSPICION_TIMEOUT="30000", GOSSIP_INTERVAL="60").warnings
    assert "set it to 60000" in warning


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("GOSSIP_API_TOKENS", text) for text in ("", " \n", "''", " , ,")),
        ("GOSSIP_READ_TOKENS", ""),
        ("GOSSIP_TOKENS_FILE", " "),
    ],
)
def test_empty_token_variable_ends_trust_unless_access_is_local(name: str, text: str) -> None:
    node = settings(**{name: text})
    assert not node.trusts_this_machine
    assert node.exposure == f"{name} is set but empty"
    assert settings(**{name: text}, GOSSIP_HTTP_ACCESS="local").trusts_this_machine


@pytest.mark.parametrize("name", ["GOSSIP_API_TOKENS", "GOSSIP_READ_TOKENS"])
def test_short_token_is_refused_only_in_list_of_several(name: str) -> None:
    message = refusal(**{name: "0123456789abcdef,zyxwvut"})
    assert message.startswith(name)
    assert "comma" in message
    assert "0123" not in message
    assert "zyx" not in message
    assert settings(**{name: "0123456789abcdef,zyxwvuts"}).has_tokens
    assert settings(**{name: "zyxwvut"}).has_tokens
