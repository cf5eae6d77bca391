"""Reads the two files that control who may join: the cluster keys file and the members file.

Each line holds one item. Empty lines and comments (`#`) are ignored. Error messages never quote a
line, because someone may have put a cluster key in the wrong file.

If a file ends with a comment and no line break, an item that is appended with `>>` becomes part of
that comment. We never use an item from a comment, but we report one that looks like this mistake.

The files may change while the node runs. If a changed file is invalid or missing, the node keeps
using the last valid content, so that a typo or an unmounted volume doesn't lock members out.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from stat import S_IROTH
from typing import Final

from gossip.conf import NodeSettings
from gossip.conf.cluster_key import PREFIX, read_key
from gossip.conf.followed_files import UnusableFile, WatchedFile
from gossip.core.errors import ConfigurationError
from gossip.core.health import Problem
from gossip.core.limits import Limits
from gossip.core.trust.admission_rules import ClusterKey, Rules
from gossip.stores.identity import Identity

type Members = frozenset[tuple[str, str]]

MAX_KEYS: Final = 16
"""The maximum number of cluster keys.

The limit is low because every handshake includes a short identifier of each key. Rotating a key
needs only two.
"""
MEMBERS: Final = 2 * Limits().members
"""The maximum number of distinct members in the file. A node with two key pairs counts twice."""

_KEY_LINE: Final = re.compile(r"(\S+)(\s+#.*)?")
# A node ID may contain spaces and `#`, but can't begin with them. The length limits keep matching
# fast.
_MEMBER_LINE: Final = re.compile(r"(.{1,256}?)\s{1,256}(?:0x)?([0-9a-fA-F]{64})(\s+#.*)?")
# Matches a public key inside a node ID. This happens if a member is appended to a file that has no
# final newline, so that two members end up on one line.
_EMBEDDED_KEY: Final = re.compile(r"\s(?:0x)?[0-9a-fA-F]{64}")
_KEY: Final = re.compile(rf"{PREFIX}[\w-]{{48}}(?!\S)")
# Matches a member inside a comment. Only generated node IDs (`0x…`) are recognized, because with
# any other ID we can't tell where the comment's own text ends.
_MEMBER: Final = re.compile(r"0x[0-9a-f]{64}\s{1,256}(?:0x)?[0-9a-fA-F]{64}(?!\S)")


@dataclass(frozen=True)
class _Content[T]:
    """The items of a valid file, and a warning if an item seems to be in a comment by mistake."""

    items: T
    warning: str


class AdmissionFiles:
    """Builds the rules for who may join from the settings and the current content of the files."""

    def __init__(self, settings: NodeSettings) -> None:
        """Read the files. Raises `ConfigurationError` if one is set but cannot be used."""
        self._settings = settings
        self._keys = _opened("GOSSIP_CLUSTER_KEYS_FILE", settings.cluster_keys_file, _keys)
        self._members = _opened("GOSSIP_MEMBERS_FILE", settings.members_file, _members)
        self.rules = self._combined()
        """The rules as of the last `poll`."""

    @property
    def problems(self) -> tuple[str, ...]:
        """A health warning for each of the cluster keys and members files that has a problem.

        Either the file can no longer be loaded, or one of its keys or members is ignored because it
        was appended to a comment.
        """
        files = {"GOSSIP_CLUSTER_KEYS_FILE": self._keys, "GOSSIP_MEMBERS_FILE": self._members}
        return tuple(
            Problem.ADMISSION_FILES.reason(file.problem or f"{name}: {file.content.warning}")
            for name, file in files.items()
            if file and (file.problem or file.content.warning)
        )

    def poll(self) -> Rules | None:
        """Return new rules if a file has new, valid content. Call it regularly, from a thread.

        A change is applied only when two consecutive polls find the file in the same state, because
        the first poll may happen while the file is being written.
        """
        changed = [file.poll() for file in (self._keys, self._members) if file]
        if not any(changed):
            return None
        self.rules = self._combined()
        return self.rules

    def latest(self) -> Rules:
        """Poll twice to apply any pending change immediately, and return the resulting rules."""
        self.poll()
        self.poll()
        return self.rules

    def _combined(self) -> Rules:
        return Rules(
            cluster=self._settings.cluster,
            mode=self._settings.admission,
            local_only=self._settings.local_peers_only,
            keys=self._keys.content.items if self._keys else (),
            members=self._members.content.items if self._members else None,
        )


def startup_warnings(settings: NodeSettings, identity: Identity, rules: Rules) -> Iterator[str]:
    """Yield a one-line warning, for the startup log, about each risky admission setting."""
    advice = "To allow only your own nodes to join, see docs/operating/cluster-keys.md."
    if settings.admits_strangers:
        yield (
            f"GOSSIP_ADMISSION={settings.admission}: anyone who can reach this node can join the"
            f" cluster, and then read and write its data. {advice}"
        )
    keys = settings.cluster_keys_file
    if keys is not None and _is_world_readable(keys):
        yield (
            f"GOSSIP_CLUSTER_KEYS_FILE={keys} is readable by every user on this machine."
            f" To protect the cluster keys, run `chmod o= {keys}`."
        )
    me = (identity.node_id, identity.key.public)
    if rules.members is not None and me not in rules.members:
        yield (
            f"GOSSIP_MEMBERS_FILE={settings.members_file} doesn't list this node."
            " Run `manage.py gossip identity`, and add the line that it prints to the members"
            " file on every node."
        )


def member_line(node_id: str, node_key: str) -> str:
    """Return the line for this node in a members file.

    Raises `ConfigurationError` if the line would be rejected or misread when the file is loaded.
    """
    line = f"{node_id} {node_key}"
    try:
        is_read_again = _members(line).items == {(node_id, node_key)}
    except UnusableFile:
        is_read_again = False
    if not is_read_again:
        raise ConfigurationError(
            f"The node ID {node_id!r} can't be listed in a members file, because its line would be"
            " misread. Set NODE_ID to an ID without '#', spaces or control characters."
        )
    return line


def _opened[T](name: str, path: Path | None, parse: Callable[[str], T]) -> WatchedFile[T] | None:
    return None if path is None else WatchedFile(name, path, parse)


def _is_world_readable(path: Path) -> bool:
    """Return whether the mode of the file lets every user read it."""
    try:
        return bool(path.stat().st_mode & S_IROTH)
    except OSError:
        return False


def _keys(text: str) -> _Content[tuple[ClusterKey, ...]]:
    keys: dict[ClusterKey, None] = {}
    for number, line in _lines(text):
        found = _KEY_LINE.fullmatch(line)
        key = None if found is None else read_key(found[1])
        if key is None:
            raise UnusableFile(
                f"Line {number} isn't a valid cluster key. Each line must contain one complete"
                f" key, which starts with {PREFIX}. Copy the key from another node, or create one"
                " for a new cluster with `gossipnode key`."
            )
        keys[key] = None
        if len(keys) > MAX_KEYS:
            raise UnusableFile(
                f"Line {number} exceeds the limit of {MAX_KEYS} cluster keys. Remove the keys that"
                " are no longer in use."
            )
    warning = _joined_to_comment(text, _KEY, "key")
    if not keys:
        raise UnusableFile(
            warning
            or "The file contains no cluster key. Copy the key from another node, or create one"
            " for a new cluster with `gossipnode key`."
        )
    return _Content(tuple(keys), warning)


def _members(text: str) -> _Content[Members]:
    members: set[tuple[str, str]] = set()
    for number, line in _lines(text):
        found = _MEMBER_LINE.fullmatch(line)
        if found is None or not _is_id(found[1]):
            raise UnusableFile(
                f"Line {number} isn't a node ID followed by a public key. Run `manage.py gossip"
                " identity` on that node, and use the line that it prints."
            )
        members.add((found[1], found[2].lower()))
        if len(members) > MEMBERS:
            raise UnusableFile(
                f"Line {number} exceeds the limit of {MEMBERS:,} members. Remove the nodes that"
                " have left the cluster."
            )
    warning = _joined_to_comment(text, _MEMBER, "member")
    if not members:
        raise UnusableFile(
            warning
            or "The file lists no members. Run `manage.py gossip identity` on each node, and add"
            " the lines that it prints."
        )
    return _Content(frozenset(members), warning)


def _joined_to_comment(text: str, item: re.Pattern[str], noun: str) -> str:
    """Return a warning if a key or member is stuck to the end of a comment, or else "".

    For example, if a file ends with `# production` and no newline, appending a key produces
    `# productiongossipkey_…`. Only the first such line is reported.
    """
    for number, line in enumerate(text.splitlines(), 1):
        # Strip the leading `#`, so that we don't warn about a key or member that was commented out
        # on purpose, as in `#gossipkey_…`.
        content = line.lstrip("\ufeff# \t")
        starts = (found.start() for found in item.finditer(content))
        if "#" in line and any(start and not content[start - 1].isspace() for start in starts):
            return (
                f"The {noun} on line {number} is ignored, because it is part of a comment. Move it"
                " to a line of its own."
            )
    return ""


def _is_id(text: str) -> bool:
    # Reject invisible characters. They can be copied from a web page or an editor unnoticed, and
    # would result in a different ID.
    is_plain = text.isprintable() and not _EMBEDDED_KEY.search(text)
    return is_plain and len(text.encode()) <= Limits().node_id


def _lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the number and the stripped text of each line, skipping empty lines and comments."""
    for number, line in enumerate(text.splitlines(), 1):
        # Concatenated files may have a byte-order mark in the middle.
        bare = line.strip().removeprefix("\ufeff").strip()
        if bare and not bare.startswith("#"):
            yield number, bare
