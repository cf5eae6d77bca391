"""Checks that the variables and make targets in the manual exist."""

import re
from pathlib import Path

import pytest

from gossip.conf.variables import VARIABLES
from tests.support.docs.manual import MAKEFILES, PAGES, name_of, text_of

OF_THE_COMMAND = {
    *("GOSSIP_URL", "GOSSIP_TOKEN"),
    *("GOSSIP_WATCH_EVENT", "GOSSIP_WATCH_KEY", "GOSSIP_WATCH_VERSION"),
    *("GOSSIP_WATCH_COUNT", "GOSSIP_WATCH_MEMBER"),
    *("GOSSIP_MESSAGE_TOPIC", "GOSSIP_MESSAGE_FROM", "GOSSIP_MESSAGE_QUERY"),
}
"""Environment variables that belong to the `gossipnode` command and that a node doesn't read."""


# The changelog names the variables that were removed.
@pytest.mark.parametrize("page", [it for it in PAGES if it.name != "CHANGELOG.md"], ids=name_of)
def test_manual_mentions_only_existing_environment_variables(page: Path) -> None:
    named = set(re.findall(r"\b(?:GOSSIP|P2P|NODE)_[A-Z0-9_]+\b", page.read_text()))
    named.discard("NODE_EXTRA_CA_CERTS")  # Node.js reads this variable, on legacy nodes.
    assert named - {variable.name for variable in VARIABLES} - OF_THE_COMMAND == set()


def test_manual_mentions_only_existing_make_targets() -> None:
    targets = re.findall(r"^([a-z-]+):", text_of(*MAKEFILES), re.MULTILINE)
    text = "".join(page.read_text() for page in PAGES if page.name != "CHANGELOG.md")
    assert set(re.findall(r"(?:`|\$ )make ([a-z-]*[a-z])[` \n]", text)) - set(targets) == set()
