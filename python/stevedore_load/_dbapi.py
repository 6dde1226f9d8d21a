"""Lets pandas and Polars use a connection as they use the ADBC connection that it wraps."""

from typing import TYPE_CHECKING

from adbc_driver_manager import dbapi


class AdbcDelegate(dbapi.Connection):
    """A subclass, because pandas tests with `isinstance`, and takes any other connection for one to SQLite.

    It has no ADBC state of its own: `cursor` and the `adbc_…` methods that it inherits work on that of `adbc`.
    """

    def __init__(self, adbc: dbapi.Connection) -> None:
        self.adbc = adbc
        """The underlying ADBC connection."""

    # A type checker would otherwise accept any attribute.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> object:
            if name.startswith("_") and not name.startswith("__"):
                return getattr(self.adbc, name)
            raise AttributeError(f"'Connection' object has no attribute '{name}'", name=name, obj=self)

    def __del__(self) -> None:
        """Does not close `adbc`, which the program may still use. It closes when it is collected itself."""
