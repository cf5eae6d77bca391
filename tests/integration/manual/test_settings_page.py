"""The examples on the settings page and in `.env.example` work."""

import ast
import re
from pathlib import Path

import pytest

from gossip.conf import load, load_given, redis_url
from gossip.conf.variables import differing, engine_digests
from tests.support.child_process import ROOT
from tests.support.docs.manual import code_blocks

pytestmark = pytest.mark.quick

MANUAL = (ROOT / "docs" / "reference" / "settings.md").read_text()
EXAMPLE = (ROOT / ".env.example").read_text()


def test_documented_redis_urls_are_valid() -> None:
    urls = re.findall(r"[`']((?:rediss?(?:\+sentinel)?|unix)://[^`']+)", MANUAL)
    assert len(urls) >= 5
    for url in urls:
        assert load({"GOSSIP_REDIS_URL": url}, Path("/")).redis_url == url


def test_manual_lists_every_redis_url_option() -> None:
    options = redis_url._OWN_OPTIONS | redis_url._SENTINEL_OPTIONS | redis_url._TLS_OPTIONS
    assert [option for option in options if f"`{option}`" not in MANUAL] == []


def test_documented_gossip_dictionary_loads_without_warnings() -> None:
    (source,) = re.findall(r"^GOSSIP = (\{.*?^\})", MANUAL, re.MULTILINE | re.DOTALL)
    node = load_given(ast.literal_eval(source), {}, Path("/site"))
    assert node.data_dir == Path("/var/lib/shop-node")
    assert node.warnings == ()


def test_documented_timing_example_loads_without_warnings() -> None:
    [example] = code_blocks(MANUAL, "ini")
    node = load(dict(re.findall(r"(\w+)='(.*)'", example)), Path("/"))
    assert node.probe_interval < load({}, Path("/")).probe_interval
    assert node.warnings == ()


@pytest.mark.parametrize("name", re.findall(r"^#(\w+)=", EXAMPLE, re.MULTILINE))
def test_uncommenting_any_env_example_line_causes_no_warning(name: str) -> None:
    uncommented = re.findall(rf"^#{name}=(.*)$", EXAMPLE, re.MULTILINE)[0]
    assert load({name: uncommented}, Path("/")).warnings == ()


def test_uncommenting_whole_env_example_file_keeps_default_node_settings() -> None:
    uncommented = dict(re.findall(r"^#(\w+)=(.*)$", EXAMPLE, re.MULTILINE))
    digests = (engine_digests(load(environ, Path("/"))) for environ in ({}, uncommented))
    assert differing(*digests) == []


def test_shipped_files_set_neither_hop_limit_nor_suspicion_timeout() -> None:
    """A number would make failure detection slower."""
    files = [ROOT / ".env.example", *(ROOT / "docs" / "deployment").rglob("*")]
    texts = [file.read_text() for file in files if file.is_file()]
    assert len(texts) > 1
    assignment = re.compile(
        r"GOSSIP_(?:MAX_TTL|SUSPICION_TIMEOUT)(?:=(?!auto\b)\S|:|\n\s*value:).*"
    )
    assert [found for text in texts for found in assignment.findall(text)] == []
