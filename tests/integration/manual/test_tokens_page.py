"""Runs the commands of docs/operating/tokens.md."""

import re
from hashlib import sha256
from secrets import token_hex

import pytest

from tests.support.manual import commands, text_of
from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full

PAGE = "docs/operating/tokens.md"


def test_token_commands_print_documented_output(stage: Stage) -> None:
    program("curl")
    program("openssl")
    api_token, shop_token = token_hex(24), token_hex(32)
    [scope] = re.findall(r"^```toml\n(.*?)^```$", text_of(PAGE), re.MULTILINE | re.DOTALL)
    digest = sha256(shop_token.encode()).hexdigest()
    (stage.directory / "tokens.toml").write_text(re.sub(r"\w+…", digest, scope))

    # Each command runs in its own shell, so insert the tokens that the reader has in variables.
    replacements = {
        "$(cat ~/api.token)": api_token,
        "$GOSSIP_TOKEN": api_token,
        "$SHOP_TOKEN": shop_token,
        "make run": "GOSSIP_TOKENS_FILE=~/tokens.toml make run",
    }
    for command in commands(PAGE):
        text = command.text
        for old, new in replacements.items():
            text = text.replace(old, new)
        stage.perform(command._replace(text=text))
