"""Explains the mistake of using `with` instead of `async with` on a client, or the reverse."""

from typing import NoReturn


class ContextManagerTypeError(TypeError, AttributeError):
    """A client was used in the wrong kind of `with` statement.

    This is also an `AttributeError`, so that `hasattr()` reports the method as missing.
    """


class WrongWith:
    """Replaces `__enter__` or `__aenter__`, and raises an error as soon as it is looked up.

    Real methods would make each client look like both kinds of context manager, so code that
    chooses between them with `hasattr()` or `isinstance()` could choose the wrong one.
    """

    def __init__(self, message: str) -> None:
        self._message = message

    def __get__(self, instance: object, owner: type | None = None) -> NoReturn:
        raise ContextManagerTypeError(self._message)
