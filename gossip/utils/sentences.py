"""Describes the node's log events in sentences, for a person who reads them on a terminal.

An event that has a `detail` field usually needs no entry here, because that field already says what
happened. A test checks that every event has an entry or a `detail`.
"""

from collections.abc import Mapping
from string import Formatter
from typing import Final

from gossip.utils.log import logfmt

SENTENCES: Final = {
    # Members. `{peer}` is the name of the member that the event is about.
    "peer_joined": "{peer} joined.",
    "peer_suspected": "{peer} is suspected of having failed.",
    "peer_refuted": "{peer} is active again.",
    "peer_left": "{peer} left.",
    "peer_removed": "{peer} hasn't responded, and is now considered lost.",
    "peer_updated": "{peer} changed its tags: {detail}",
    "input_refused": "Rejected a message or an update from a peer ({peer}).",
    "link_faulted": "Disconnected a peer ({peer}), because it sent invalid input.",
    "dial_failed": "Can't connect to {url}.",
    "dialer_failed": "An unexpected error occurred while connecting to {url}.",
    "fetch_refused": "Can't download a legacy node's keys and values from {url}.",
    "fetcher_failed": (
        "An unexpected error occurred while downloading a legacy node's keys and values from {url}."
    ),
    "rules_changed": "Reloaded the cluster keys and the list of allowed members.",
    "tls_reloaded": "Reloaded the TLS certificates.",
    # Starting and stopping
    "node": "This node's ID is {node_id} (from {id_from}). It runs in process {pid}.",
    "database": "The node's database is {name}.",
    "listening": "Status page: {url}/",
    "ready": "Ready.",
    "stopping": "Stopping.",
    "stopped": "Stopped.",
    "node_failed": "The node failed.",
    "task_failed": "The background task {task} failed.",
    "job_failed": "The job {job} failed.",
    "site_startup_failed": "Your application's ASGI lifespan startup raised an exception.",
    "paused": (
        "This process didn't run for {seconds} seconds. Its machine may have been suspended or"
        " overloaded."
    ),
    "few_descriptors": (
        "This process can open only {limit} files, so the node accepts fewer connections."
    ),
    "log_lines_dropped": "Dropped {count} lines of the log, because nothing was reading it.",
    # The node's other processes
    "standing_by": "This process is a standby worker for the node whose data is in {data_dir}.",
    "forwarding": "This process forwards requests to the node's worker.",
    "lease_taken": "This process was elected as the node's worker.",
    "taking_over": "This process is taking over the node.",
    "standby_found": "A standby worker is running.",
    "carrying_tags": "This process has a copy of the tags that were set at run time.",
    "redis_started": "Started Redis on {socket}, as process {pid}.",
    "store_checked": "This process uses the same database as the worker.",
    "request_failed": "A request from another of the node's processes failed.",
    "worker_failing": "Can't reach the node's worker.",
    "worker_recovered": "The node's worker is reachable again.",
    "node_connection_failing": "Can't reach the node.",
    "node_connection_recovered": "The node is reachable again.",
    "lease_failing": "Can't use Redis, which decides which worker process runs the node.",
    "lease_recovered": "Redis works again, so a standby worker can take over if necessary.",
    "layer_failing": "Can't subscribe to the channel layer in Redis.",
    "layer_recovered": "The channel layer works again.",
    "publishing_failing": "Can't publish changes on the channel layer.",
    "publishing_recovered": "Changes are being published on the channel layer again.",
    "view_failing": "Can't save the summary of the cluster in Redis.",
    "view_recovered": "The summary of the cluster is being saved in Redis again.",
    # Storage
    "row_damaged": "Key {key}: {detail}",
    "journal_recovered": "The node can write to its database again.",
    # Clients
    "request": "{method} {path} {status}",
    "administrator_made": "Created the admin user {name}.",
    "admin_login_failed": "A login to the admin from {address} failed.",
    "tokens_changed": "Reloaded the token file. The number of tokens is now {tokens}.",
    "long_path": (
        "API requests pass through all of the project's middleware, because of these settings:"
        " {because}."
    ),
    "not_http": "Rejected a request from {by}.",
    "watcher_dropped": "Disconnected a watcher that read its events too slowly.",
    "listener_dropped": "Disconnected a listener that read its messages too slowly.",
    "template_read_failed": "A template couldn't read the key {key}.",
    "constance_default": (
        "Can't read the Constance settings {keys} from the node while the project is loading."
    ),
    "query_expired": (
        "A listener skipped a query on the topic {topic}, because the sender had stopped waiting."
        " Give the sender a longer timeout, or make the listener faster."
    ),
}
"""Maps an event to its sentence. The placeholders are the names of the event's fields."""

_REPORT_BUG: Final = "This is probably a bug in gossipnode, so report it with the traceback."
_CHECK_PEER: Final = "If this keeps happening, check that peer's settings and its log."
_CHECK_REDIS: Final = "Check that Redis is running and isn't full, and check GOSSIP_REDIS_URL."

ADVICE: Final = {
    "input_refused": _CHECK_PEER,
    "link_faulted": _CHECK_PEER,
    "dialer_failed": _REPORT_BUG,
    "fetch_refused": (
        "If this keeps happening, check that the legacy node's HTTP API is reachable from this"
        " machine."
    ),
    "fetcher_failed": _REPORT_BUG,
    "node_failed": "Fix the cause, and start the node again unless it restarts automatically.",
    "task_failed": f"{_REPORT_BUG} If the node misbehaves, restart this process.",
    "job_failed": "The job restarts automatically. If it keeps failing, fix the cause.",
    "site_startup_failed": (
        "The server starts anyway. Fix the error in the traceback, and restart the server."
    ),
    "paused": "If this keeps happening, check the load on the machine or its hypervisor.",
    "log_lines_dropped": "Check the terminal or the program that receives the log.",
    "standing_by": (
        "A standby worker waits, and takes over the node when the process that runs it stops. To"
        " run a second node instead, set a different PORT. If you have set GOSSIP_DATA_DIR,"
        " DATABASE_URL or GOSSIP_REDIS_URL, also give the second node its own data directory,"
        " database or GOSSIP_REDIS_PREFIX."
    ),
    "request_failed": _REPORT_BUG,
    "lease_failing": (
        "If a worker is already running the node, reads and writes continue to work, but no other"
        f" worker can take over until Redis is back. {_CHECK_REDIS}"
    ),
    "layer_failing": (
        "Until it works again, this process may be slower to notice that another worker has taken"
        f" over. {_CHECK_REDIS}"
    ),
    "publishing_failing": (
        "Your Channels consumers miss changes until this is fixed. Check whether the channel"
        " layer's server is down or overloaded."
    ),
    "view_failing": (
        "The node keeps serving requests, but if its worker stops, the web processes may report"
        f" outdated members and health. {_CHECK_REDIS}"
    ),
    "admin_login_failed": "If you don't recognize repeated attempts, restrict access to the admin.",
    "watcher_dropped": "If this keeps happening, make the watcher faster, or watch fewer keys.",
    "listener_dropped": (
        "The listener has missed messages. If this keeps happening, make it faster, or listen to"
        " fewer topics."
    ),
    "template_read_failed": (
        "If the read was in an `{% if %}` tag, the page may have shown the wrong branch."
    ),
    "constance_default": (
        "Code that reads them this early may get their default values. Read them when they are"
        " needed, such as in a view, instead of at import time."
    ),
}
"""Maps an event to its consequences and its remedy, if the event's own fields don't give them."""

_WITHOUT_DETAIL: Final = {
    "peer_joined",
    "peer_suspected",
    "peer_refuted",
    "peer_left",
    "peer_removed",
    "forwarding",
}
"""The events whose `detail` is left out, because it adds little to the sentence."""


def describe(fields: Mapping[str, object]) -> str:
    """Return an event's sentence, followed by its `detail` and `remedy` fields and its advice.

    If the event has no usable sentence, the result also lists the fields whose values the text
    doesn't mention. The result isn't escaped, and may contain text from a peer.
    """
    event = str(fields["event"])
    template = SENTENCES.get(event, "")
    if not placeholders(template) <= fields.keys():
        template = ""
    used = placeholders(template) | ({"detail"} if event in _WITHOUT_DETAIL else set())
    notes = [
        str(fields[name]).strip() for name in ("detail", "remedy") if name in fields.keys() - used
    ]
    notes = [note for note in notes if note]
    if template:
        if event in ADVICE:
            notes.append(ADVICE[event])
        return " ".join([template.format_map(fields), *map(_as_sentence, notes)])
    text = " ".join(map(_as_sentence, notes or [event.replace("_", " ")]))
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


def _as_sentence(text: str) -> str:
    """Add a capital letter and a full stop to a text that lacks them, such as a library's error."""
    if text.endswith((".", "?", "!")):
        return text
    # Only change an ordinary word. An address or an identifier must keep its spelling.
    first = text.partition(" ")[0]
    return f"{text[0].upper()}{text[1:]}." if first.isalpha() and first.islower() else f"{text}."
