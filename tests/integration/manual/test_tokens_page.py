"""Runs the commands of docs/operating/tokens.md."""

import re
from hashlib import sha256
from secrets import token_hex

import pytest

from tests.support.docs.manual import code_blocks, commands, text_of
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.system import program

pytestmark = pytest.mark.full

PAGE = "docs/operating/tokens.md"


def test_token_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    program("curl")
    program("openssl")
    api_token, shop_token = token_hex(24), token_hex(32)
    [scope] = code_blocks(text_of(PAGE), "toml")
    digest = sha256(shop_token.encode()).hexdigest()
    (manual_shell.directory / "tokens.toml").write_text(re.sub(r"\w+…", digest, scope))

    # Insert the tokens that the reader has in files and variables.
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
        manual_shell.run_example(command._replace(text=text))
