"""Describes the node's log events in sentences, for a person who reads them on a terminal.

Each event has one text: its entry here, or else its `detail` field. A test checks that every event
has one of the two.
"""

from collections.abc import Mapping
from string import Formatter
from typing import Final

from gossip.texts.escaping import logfmt

_REPORT_BUG: Final = "This is probably a bug in gossipnode, so report it with the traceback."
_CHECK_PEER: Final = "If this keeps happening, check that peer's log."

SENTENCES: Final = {
    # Members. `{peer}` is the name of the member that the event is about.
    "peer_joined": "{peer} joined.",
    "peer_suspected": "{peer} is suspected of having failed.",
    "peer_refuted": "{peer} is active again.",
    "peer_left": "{peer} left.",
    "peer_removed": (
        "{peer} hasn't responded, and is now considered lost. Start it again or, if it is gone for"
        " good, remove it with `gossipnode forget --lost`."
    ),
    "peer_updated": "{peer} changed its tags: {detail}",
    "input_refused": "Rejected input from the peer {peer}. {detail} " + _CHECK_PEER,
    "link_faulted": "Disconnected the peer {peer} for invalid input. {detail} " + _CHECK_PEER,
    "dial_failed": "Can't connect to {url}. {detail}",
    "dialer_failed": "Connecting to {url} failed unexpectedly. " + _REPORT_BUG,
    "fetch_refused": "Can't download a legacy node's data from {url}. {detail}",
    "fetcher_failed": "Downloading a legacy node's data from {url} failed. " + _REPORT_BUG,
    "rules_changed": "Reloaded the cluster keys and the list of allowed members.",
    "tls_reloaded": "Reloaded the TLS certificates.",
    # Starting and stopping
    "node": "This node's ID is {node_id} (from {id_from}). It runs in process {pid}.",
    "database": "The node's database is {name}.",
    "listening": "Status page: {url}/",
    "ready": "Ready. {detail}",
    "stopping": "Stopping.",
    "stopped": "Stopped.",
    "development_node": "{detail} The node's data is in {data_dir}.",
    "node_failed": "The node failed. {detail}",
    "task_failed": "The background task {task} failed. " + _REPORT_BUG,
    "job_failed": "The job {job} failed, and will be restarted. {detail}",
    "site_startup_failed": (
        "Your application's ASGI lifespan startup raised an exception, but the server starts"
        " anyway. Fix the error in the traceback, and restart the server."
    ),
    "paused": (
        "This process didn't run for {seconds} seconds. Unless the machine was suspended, check"
        " its load."
    ),
    "few_descriptors": (
        "This process can open only {limit} files, so the node accepts fewer connections. {remedy}"
    ),
    "log_lines_dropped": "Dropped {count} log lines, because the output wasn't being read.",
    # The node's other processes
    "standing_by": "{detail}",
    "forwarding": "{detail}",
    "lease_taken": "This process has acquired the lease in Redis.",
    "taking_over": "This process is the node's worker.",
    "standby_found": "A standby worker is running.",
    "redis_started": "Started Redis on {socket}, as process {pid}.",
    "store_checked": "This process uses the same database as the worker.",
    "settings_differ": (
        "This process and the process {other} have different values for {names}, and only the"
        " worker's values apply. Give both the same values, and restart the one that you change."
    ),
    "request_failed": "A request from another of the node's processes failed. " + _REPORT_BUG,
    "worker_recovered": "The node's worker is running, so writes work.",
    "node_connection_recovered": "The node is running, so writes work.",
    "publishing_failing": (
        "Can't publish on the channel layer, so your consumers miss changes. {detail} Check the"
        " layer's server."
    ),
    "publishing_recovered": "Changes are being published on the channel layer again.",
    "view_failing": "Can't use the cached status of the cluster. {detail}",
    "view_recovered": "The cached status of the cluster can be used again.",
    # Storage
    "row_damaged": "Key {key}: {detail}",
    "journal_failing": "{detail}",
    "journal_recovered": "The node can write to its database again.",
    # Clients
    "request": "{method} {path} {status}",
    "administrator_made": "Created the admin user {name}.",
    "admin_login_failed": (
        "A login to the admin from {address} failed. If you don't recognize repeated attempts,"
        " restrict access to the admin."
    ),
    "tokens_changed": "Reloaded the token file. The number of tokens is now {tokens}.",
    "long_path": (
        "API requests pass through all of the project's middleware, because of these settings:"
        " {because}."
    ),
    "not_http": "Rejected a request from {by}. {remedy}",
    "watcher_dropped": "Disconnected a slow watcher. Make it faster, or watch fewer keys.",
    "listener_dropped": "Disconnected a slow listener, which has missed messages. Make it faster.",
    "template_read_failed": (
        "A template couldn't read the key {key}, so it may have shown the wrong branch. {detail}"
    ),
    "constance_default": (
        "The Constance settings {keys} may have their default values, because they were read while"
        " the project was loading. {detail} Read them in a view instead of at import time."
    ),
    "query_expired": (
        "A listener skipped a query on the topic {topic}, because the sender had stopped waiting."
        " Give the sender a longer timeout, or make the listener faster."
    ),
}
"""Maps an event to its whole text. The placeholders are its fields, and `detail` may be missing."""


def describe(fields: Mapping[str, object]) -> str:
    """Return an event's text from `SENTENCES`, or else from its `detail` and `remedy` fields.

    In the second case, the result also lists the fields whose values the text doesn't mention. The
    result isn't escaped, and may contain text from a peer.
    """
    event, detail = str(fields["event"]), _as_sentence(fields.get("detail", ""))
    if "redis" in fields:
        # An outage of the node's Redis reads the same, whichever part of the node has noticed it.
        return detail
    template = SENTENCES.get(event, "")
    if template and placeholders(template) <= {"detail", *fields}:
        # After a colon, the detail isn't a sentence of its own.
        whole = {} if ": {detail}" in template and detail else {"detail": detail}
        return template.format_map({**fields, **whole}).strip()
    text = f"{detail} {_as_sentence(fields.get('remedy', ''))}".strip()
    text = text or _as_sentence(event.replace("_", " "))
    hidden = {"event", "detail", "remedy"}
    if "peer" in fields:
        # This is a notice from the core. Its `detail` names the peer, if it is about a peer.
        hidden |= {"peer", "subject", "name"}
    if fields.get("count") == 1:
        hidden.add("count")
    others = {
        name: value
        for name, value in fields.items()
        if name not in hidden and str(value) not in text
    }
    return f"{text} ({logfmt(others)})" if others else text


def placeholders(template: str) -> set[str]:
    """Return the names of the fields that a sentence uses."""
    return {name for _, name, _, _ in Formatter().parse(template) if name}


def _as_sentence(value: object) -> str:
    """Add a capital letter and a full stop to a text that lacks them, such as a library's error."""
    text = str(value).strip()
    if not text or text.endswith((".", "?", "!")):
        return text
    # Only change an ordinary word. An address or an identifier must keep its spelling.
    first = text.partition(" ")[0]
    return f"{text[0].upper()}{text[1:]}." if first.isalpha() and first.islower() else f"{text}."
