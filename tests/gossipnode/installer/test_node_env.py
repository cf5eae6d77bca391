"""Reading and extending `node.env`."""

import pytest

from gossipnode.installer import Refusal, node_env


@pytest.fixture
def read(tmp_path, monkeypatch):
    monkeypatch.setattr(node_env, "SETTINGS", tmp_path / "node.env")

    def read(content):
        node_env.SETTINGS.write_bytes(content)
        return node_env.read()

    return read


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_values_are_read_as_systemd_reads_them(read, newline):
    lines = [
        *(b"  # Caf\xe9 \\", b"", b"A=old", b"A='x \"$y\" # z\\'  ", b'B="it\'s"'),
        *(b"C=ws://[::1]:1/ws,a?b=c", b"D="),
    ]
    expected = {"A": 'x "$y" # z\\', "B": "it's", "C": "ws://[::1]:1/ws,a?b=c", "D": ""}
    assert read(newline.join(lines)) == expected


@pytest.mark.parametrize(
    "line",
    ["A='a' # rack 4", "A=a # rack 4", "A=a&b", 'A="$B"', "export A=a", " A=a", "a=a", "A='a", "A"],
)
def test_ambiguous_line_is_named(read, line):
    with pytest.raises(Refusal, match=r"Write line 2 .* comment its own line"):
        read(f"B=b\n{line}\n".encode())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_byte_order_mark_is_refused(read, encoding):
    with pytest.raises(Refusal, match="byte order mark"):
        read("A=a\n".encode(encoding))


def test_comment_that_may_continue_on_next_setting_is_refused(read):
    with pytest.raises(Refusal, match="backslash that ends line 1"):
        read(b"# C:\\\nA=a\n")


@pytest.mark.parametrize("text", ["#A=\nB=b", "#A=\nB=b\n", "#A=\nA=''\nB=b\n"])
def test_added_variable_gets_own_line_and_replaces_empty_one(text):
    assert node_env.extended(text, {"A": "a"}) == "#A=\nB=b\nA='a'\n"
