"""Control characters from a node have no effect on a terminal."""

import json

import pytest

from gossipnode.cli.exit_codes import Failure
from gossipnode.cli.output import as_json, in_line, parsed

HOSTILE = "\x1b[31m\x1b]0;title\x07\u009b2J\x7f[bold]b[/bold] :smile: \u202etxt\u2028"


@pytest.mark.parametrize("text", [HOSTILE, "\n\t\r", "\ud800", "\ufeff"])
def test_control_characters_are_printed_as_escapes(text: str) -> None:
    assert in_line(text).isprintable()
    assert as_json({text: text}).isprintable()
    assert json.loads(as_json(text)) == text


def test_printable_unicode_is_not_escaped() -> None:
    assert in_line("[red] ü 𝄞 שלום") == "[red] ü 𝄞 שלום"
    assert as_json(["ü"]) == '["ü"]'


def test_parse_keeps_exact_value() -> None:
    assert parsed('{"a": 1.5, "b": "9007199254740993"}') == {"a": 1.5, "b": "9007199254740993"}


@pytest.mark.parametrize(
    "text", ['{"a": NaN, "a": 1}', '"\udc80"', "1e999", "9" * 400, "1.000000000000000001"]
)
def test_parse_rejects_values_that_nodes_cannot_store(text: str) -> None:
    with pytest.raises(Failure):
        parsed(text)
