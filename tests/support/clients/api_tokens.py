"""API tokens with different scopes, and the groups of tokens that share a permission."""

import base64
import hashlib
from pathlib import Path
from typing import Any

import pytest

SCOPES = {
    "empty": "",
    "read": 'read = ["shop/"]',
    "write": 'write = ["shop/"]',
    "send": 'send = ["shop/"]',
    "listen": 'listen = ["shop/"]',
    "tags": 'tags = ["shop"]',
    "other": 'write = ["x"]\nsend = ["x"]\nlisten = ["x"]\ntags = ["sho"]',
}
UNKNOWN = {"", "wrong"}
UNSCOPED = {"api", "reader"}
ANY_TOKEN = UNSCOPED | SCOPES.keys()
ANYBODY = ANY_TOKEN | UNKNOWN
MAY_LIST = UNSCOPED | {"read", "write", "other"}


def table(name: str, rights: str) -> str:
    """Return the TOML table for a tokens file entry whose secret is the same as its name."""
    return f'[{name}]\nsha256 = "{hashlib.sha256(name.encode()).hexdigest()}"\n{rights}\n'


@pytest.fixture
def tokens(tmp_path: Path) -> dict[str, Any]:
    file = tmp_path / "tokens.toml"
    file.write_text("".join(table(*each) for each in SCOPES.items()))
    return {
        "tokens_file": file,
        "api_tokens": frozenset({"api"}),
        "read_tokens": frozenset({"reader"}),
        "read_access": "token",
    }


def password(token: str, user: str = "anybody") -> str:
    return f"Basic {base64.b64encode(f'{user}:{token}'.encode()).decode()}"
