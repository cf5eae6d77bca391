"""`GOSSIP_TAGS`."""

from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.loading import load_given
from gossip.core.errors import ConfigurationError

CWD = Path("/somewhere")


@pytest.mark.parametrize(
    ("text", "tags"),
    [
        ("", {}),
        ("role=signer, zone = a,", {"role": "signer", "zone": "a"}),
        ("gpu,url=http://a/?b=c", {"gpu": "", "url": "http://a/?b=c"}),
        ('{"zones":"a,b"}', {"zones": "a,b"}),
        ("n" * 64, {"n" * 64: ""}),
        ("a=" + "x" * 1_016, {"a": "x" * 1_016}),
    ],
    ids=range(6),
)
def test_tags_are_parsed_into_core_config(text: str, tags: dict[str, str]) -> None:
    assert load({"GOSSIP_TAGS": text}, CWD).core("0x1", "0x2").tags == tags


@pytest.mark.parametrize(
    "text",
    ["=a", "a b=c", "-a", "a=1,a=2", "n" * 65, "a=" + "x" * 1_017, "a=\udcff", '{"a":1}', "{"],
    ids=range(9),
)
def test_invalid_tags_error_includes_variable_name(text: str) -> None:
    with pytest.raises(ConfigurationError, match=r"^GOSSIP_TAGS=.* is invalid"):
        load({"GOSSIP_TAGS": text}, CWD)


def test_tags_can_be_given_as_python_dict() -> None:
    assert load_given({"GOSSIP_TAGS": {"zones": "a,b"}}, {}, CWD).tags == {"zones": "a,b"}


@pytest.mark.parametrize(
    "text", ['{"role":"web","role":"db"}', '{"a":"1","\\u0061":"2"}', '{"a":{"b":"c"}}', '{"a":[]}']
)
def test_json_tags_reject_conflicting_or_nested_values(text):
    with pytest.raises(
        ConfigurationError, match=r"^GOSSIP_TAGS=.* (must be unique|must be a string)"
    ):
        load({"GOSSIP_TAGS": text}, CWD)


def test_json_tags_accept_name_repeated_with_same_value():
    assert load({"GOSSIP_TAGS": '{"role":"web","role":"web"}'}, CWD).tags == {"role": "web"}
