"""The client's exceptions, which are all subclasses of `ClientError`.

The `retry` module decides which requests are retried after `Unreachable` and `Unavailable`, and on
which node.
"""

from typing import Literal

Effect = Literal["none", "applied", "unknown"]
"""Whether a failed call changed anything, for example by storing a write."""


class ClientError(Exception):
    """The base class of all exceptions that the client raises.

    The message is one line of text for people to read. In code, use the exception's class, its
    `reason` and its `effect` instead. This class is unrelated to `gossip.services.GossipError`.

    Attributes:
        key: The key that caused the request to be rejected, or `None`. For a batch, it tells you
            which write failed.
        reason: The node's code for the cause, such as `"quota"`, or `None` if there is no code.
        effect: `"none"` if the call changed nothing, `"applied"` if the write was stored despite
            the error, or `"unknown"` if it may have been stored, completely or in part.
        hint: Advice for people on what to do next, or `None`. Tracebacks show it below the message.
    """

    effect: Effect = "none"

    hint: str | None = None

    def __init__(self, *arguments: object, key: str | None = None) -> None:
        super().__init__(*arguments)
        self.key = key
        self.reason: str | None = None


class BadRequest(ClientError):
    """A URL, key, value or option is invalid, or the client is closed.

    The request had no effect, and retrying it unchanged won't help.
    """


class Refused(ClientError):
    """The node doesn't permit the request, so the request had no effect.

    Usually the token is missing or invalid, or doesn't give access to this key, topic or tag. A
    node also refuses to send messages if other nodes can't authenticate its ID.

    Attributes:
        prefixes: The prefixes that would work, if an export or a delete by prefix was refused
            because the token covers only some of the keys. Otherwise, it is empty.
    """

    prefixes: tuple[str, ...] = ()


class StateFull(Refused):
    """The write would exceed the node's storage quota, so nothing was written.

    Delete some keys, or raise the node's `GOSSIP_MAX_STATE_BYTES` setting.
    """


class KeyMissing(ClientError):
    """The key that you tried to delete doesn't exist on the node that handled the request.

    A delete without a condition normally still removes a value that hasn't replicated to that node
    yet, so `effect` can be `"applied"`. Reading a missing key returns `None` instead of raising
    this exception.
    """


class MemberMissing(ClientError):
    """The node doesn't know a member with this ID, or that member can't receive messages."""


class ConditionFailed(ClientError):
    """The condition of a write wasn't met, so nothing was written.

    Read the key again to get its current version before you retry. This exception is also raised if
    you try to forget a member that is connected and responding, or to remove a tag that comes from
    the `GOSSIP_TAGS` setting.
    """


class Unreachable(ClientError):
    """The client couldn't connect to a node.

    The request was never sent, so it is safe to retry.
    """


class Unavailable(ClientError):
    """The node, or a proxy in front of it, can't handle the request at the moment.

    For example, the node may still be downloading the data, too few nodes may be connected to
    satisfy `copies`, or a rate limit may apply. You can retry later. The request normally had
    no effect, and `effect` reports the exceptions, such as a delete that the node has recorded.

    This exception is also raised if the node has too many watchers or listeners, or can't check a
    write's condition because its data is incomplete or corrupt.

    Attributes:
        retry_after: How many seconds to wait if the response was 429 Too Many Requests. For every
            other cause, it is `None`.

    Examples:
        Retry once after a rate limit:

        >>> import time
        >>> from gossipnode.client import Client, Unavailable
        >>> with Client("http://localhost:3001") as node:
        ...     try:
        ...         entry = node.set("config/limit", 10)
        ...     except Unavailable as error:
        ...         if error.retry_after is None:
        ...             raise
        ...         time.sleep(error.retry_after)
        ...         entry = node.set("config/limit", 10)
    """

    retry_after: float | None = None


class Congested(Unavailable):
    """A message was rejected with 429 Too Many Requests, so nothing was sent.

    If the node has too many outgoing messages or large requests waiting, the client retries before
    it raises this exception. It retries on the same node, so that your messages stay in order.

    Attributes:
        throttled: `True` if a rate limit rejected the request, and `False` if the node is
            overloaded.
        retry_after: How many seconds the node asks you to wait.
    """

    throttled: bool = False

    retry_after: float = 1.0


class AnswerLost(ClientError):
    """A write or message was sent to the node, but the client doesn't know the outcome.

    The node may or may not have accepted the request. The client doesn't retry, because that could
    overwrite a newer value or deliver a message twice. After a write, read the key to find out what
    happened.
    """

    effect: Effect = "unknown"


class Unconfirmed(ClientError):
    """The write was stored, but fewer nodes than `copies` confirmed it in time.

    The write will still replicate, so don't retry it.

    Attributes:
        copies: The number of nodes that are known to have the write on disk.
    """

    effect: Effect = "applied"

    def __init__(self, *arguments: object, copies: int = 1, key: str | None = None) -> None:
        super().__init__(*arguments, key=key)
        self.copies = copies


class UnexpectedAnswer(ClientError):
    """The response doesn't look like a response from a node.

    Check that the URL is correct, including its path, and that it doesn't redirect. After a write,
    `effect` is normally `"unknown"`, because a proxy may have replaced the node's response.
    """

    effect: Effect = "unknown"


class Unsupported(UnexpectedAnswer):
    """The node runs a release that is too old for this request, so the request had no effect."""

    effect: Effect = "none"


class WaitTimeout(ClientError):
    """The key that `wait` was waiting for didn't appear or change within the time limit."""


def with_hint[E: ClientError](error: E, hint: str | None) -> E:
    """Set the error's `hint`, add it as a note so that tracebacks show it, and return the error."""
    if hint:
        error.hint = hint
        error.add_note(hint)
    return error


def as_sentence(text: object) -> str:
    """Return the text with a final period, so that another sentence can follow it.

    Most of a node's messages don't end with a period.
    """
    sentence = str(text).rstrip()
    return sentence if sentence.endswith((".", "?", "!")) else f"{sentence}."


def explained(error: ClientError) -> str:
    """Return the error's message, followed by its hint if it has one."""
    return f"{as_sentence(error)} {error.hint}" if error.hint else str(error)
