"""Warnings about settings that work, but probably not as the operator intended."""

from collections.abc import Iterator, Mapping
from typing import Final

from gossip.conf.fields import text_of
from gossip.conf.settings import NodeSettings
from gossip.conf.variables import NAMES, suggest
from gossip.core.wire.addresses import names_loopback
from gossip.utils.loopback import is_loopback

_SHORT_TOKEN: Final = 16
_PLACEHOLDERS: Final = frozenset({"change-me-to-something-long", "replace-this-by-a-long-token"})
"""Tokens that the examples of earlier releases had."""
_OUR_PREFIXES: Final = ("GOSSIP_", "P2P_")
_OF_CLIENTS: Final = frozenset({"GOSSIP_TOKEN", "GOSSIP_URL"})
"""Variables of `gossipnode.client`, which may be set in the shell that starts a node."""


def likely_mistakes(environ: Mapping[str, str], node: NodeSettings) -> Iterator[str]:
    """Yield one line for each."""
    yield from _deprecated_names(environ)
    yield from _unknown_names(environ)
    yield from _announced(environ, node)
    yield from _exposure(node)
    yield from _tokens(node)


def _deprecated_names(environ: Mapping[str, str]) -> Iterator[str]:
    if text_of(environ, "P2P_BOOTSTRAP_PEERS"):
        if text_of(environ, "GOSSIP_BOOTSTRAP_PEERS"):
            yield "P2P_BOOTSTRAP_PEERS is not read, because GOSSIP_BOOTSTRAP_PEERS is set"
        else:
            yield "P2P_BOOTSTRAP_PEERS is an old name: use GOSSIP_BOOTSTRAP_PEERS"
    if text_of(environ, "P2P_PORT"):
        yield "P2P_PORT has no effect: there is one port now, PORT"


def _unknown_names(environ: Mapping[str, str]) -> Iterator[str]:
    known = NAMES | _OF_CLIENTS
    for name, value in sorted(environ.items()):
        if value.strip() and name.startswith(_OUR_PREFIXES) and name not in known:
            yield f"{name} is not a variable of this node{suggest(name)}"


def _announced(environ: Mapping[str, str], node: NodeSettings) -> Iterator[str]:
    if is_loopback(node.host):
        return
    urls = {"GOSSIP_PUBLIC_URL": node.gossip_public_url}
    if not node.local_http:
        urls["PUBLIC_URL"] = node.public_url
    for name, url in urls.items():
        if url and names_loopback(url):
            says = "names" if text_of(environ, name) else "is not set and names"
            yield (
                f"{name} {says} localhost, while HOST={node.host} is"
                " open to other machines: peers there cannot reach this node by it"
            )


def _exposure(node: NodeSettings) -> Iterator[str]:
    if node.local_http and not (node.has_tokens or names_loopback(node.public_url)):
        yield (
            "GOSSIP_HTTP_ACCESS=local without tokens: a proxy on this machine for PUBLIC_URL must"
            " add X-Forwarded-For, or everybody can read and write"
        )
    if node.bound_to_loopback or node.local_http:
        return
    if not node.has_tokens:
        yield "no GOSSIP_API_TOKENS, and the node is not on loopback alone: writes are refused"
    if node.cluster_keys_file and not node.reads_need_token:
        yield (
            "cluster keys protect only the links, and other machines can read all data over HTTP:"
            " set GOSSIP_HTTP_ACCESS=local or GOSSIP_READ_ACCESS=token"
        )


def _tokens(node: NodeSettings) -> Iterator[str]:
    lists = {"GOSSIP_API_TOKENS": node.api_tokens, "GOSSIP_READ_TOKENS": node.read_tokens}
    for name, tokens in lists.items():
        if any(len(token) < _SHORT_TOKEN for token in tokens):
            yield f"{name} has a token of less than {_SHORT_TOKEN} characters: easy to guess"
        if tokens & _PLACEHOLDERS:
            yield (
                f"{name} has the placeholder of an example, which everybody can look up:"
                " replace it by the output of `openssl rand -hex 24`"
            )
    if node.read_tokens and not node.reads_need_token:
        yield "GOSSIP_READ_TOKENS limits no reads: reading is open without GOSSIP_READ_ACCESS=token"
    if node.read_tokens and not (node.api_tokens or node.tokens_file):
        yield "there are only GOSSIP_READ_TOKENS: writes are refused without GOSSIP_API_TOKENS"
    if node.tokens_file and not node.reads_need_token:
        yield "GOSSIP_TOKENS_FILE limits no reads: reading is open without GOSSIP_READ_ACCESS=token"
