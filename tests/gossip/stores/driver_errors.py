"""Database errors that a test can't provoke without root access or a faulty disk."""

import sqlite3

from django.db import OperationalError


def sqlite_error(code: str, message: str = "it failed") -> sqlite3.OperationalError:
    """Return the error that the `sqlite3` module raises for this code."""
    error = sqlite3.OperationalError(message)
    error.sqlite_errorname = code
    error.sqlite_errorcode = getattr(sqlite3, code)
    return error


def django_error(code: str, message: str = "it failed") -> OperationalError:
    """Return the error that Django raises for this SQLite code."""
    error = OperationalError(message)
    error.__cause__ = sqlite_error(code, message)
    return error
