"""Load files into Iceberg tables exactly once, and query them with SQL.

>>> import stevedore_load
>>> stevedore_load.load("orders.csv", into="orders")
>>> stevedore_load.load(data_frame, into="customers")
>>> stevedore_load.sql("SELECT * FROM orders").pandas()

`load`, `sql` and `table` share a default connection to the server at STEVEDORE_ADDR. If that variable is not set,
they connect to the data directory `./stevedore-data`. The connection is replaced when the variable or the credentials
change. Use `connect()` to open more connections.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping, Sequence

from ._connection import SIGN_IN_VARIABLES, Connection, Parameters, connect
from ._errors import StevedoreError
from ._frames import Frame
from ._guesses import explain_guesses
from ._pandas_options import NullMarkers
from ._records import Records
from ._report import FileError, Loaded, LoadWarning, StevedoreWarning
from ._result import Result
from ._sources import Sources

__all__ = [
    "Connection",
    "FileError",
    "Frame",
    "LoadWarning",
    "Loaded",
    "Result",
    "StevedoreError",
    "StevedoreWarning",
    "connect",
    "load",
    "sql",
    "table",
]

_default: Connection | None = None
_default_variables: list[str | None] = []
_default_lock = threading.Lock()


def _connection() -> Connection:
    global _default, _default_variables
    variables = [os.environ.get(name) for name in ("STEVEDORE_ADDR", *SIGN_IN_VARIABLES)]
    with _default_lock:
        if _default is None or _default.closed or variables != _default_variables:
            # Another thread may still use the previous connection, which closes when it is collected.
            _default, _default_variables = connect(), variables
        return _default


@explain_guesses
def load(
    files: Sources | Frame | Records,
    into: str,
    *,
    tables: str | None = None,
    max_tables: int | None = None,
    format: str | None = None,
    format_options: str | Mapping[str, str] | None = None,
    header: bool | Mapping[str, bool] | None = None,
    types: dict[str, str] | None = None,
    exclude: Sources | None = None,
    on_error: str | None = None,
    rejects: str | os.PathLike[str] | None = None,
    on_change: str | None = None,
    force: bool = False,
    name: str | None = None,
    key: str | Sequence[str] | None = None,
    sequence_by: str | Sequence[str] | None = None,
    delete_when: str | None = None,
    with_ties: bool = False,
    database: str | None = None,
    partition_by: str | None = None,
    connection: str | None = None,
    idempotency_key: str | None = None,
    on_warning: str | None = None,
    rescued_data_column: str | None = None,
    allow_unrelated_files: bool = False,
    no_create: bool = False,
    dry_run: bool = False,
    strict: bool = False,
    evolve: bool = False,
    use_session: bool | None = None,
    replace: bool = False,
    edition: int | None = None,
    timezone: str | None = None,
    flatten: bool = False,
    sep: str | None = None,
    na_values: NullMarkers | None = None,
    encoding: str | None = None,
    names: Sequence[str] | Mapping[str, Sequence[str]] | None = None,
) -> Loaded:
    """`Connection.load` on the default connection."""
    return _connection().load(
        files,
        into,
        tables=tables,
        max_tables=max_tables,
        format=format,
        format_options=format_options,
        header=header,
        types=types,
        exclude=exclude,
        on_error=on_error,
        rejects=rejects,
        on_change=on_change,
        force=force,
        name=name,
        key=key,
        sequence_by=sequence_by,
        delete_when=delete_when,
        with_ties=with_ties,
        database=database,
        partition_by=partition_by,
        connection=connection,
        idempotency_key=idempotency_key,
        on_warning=on_warning,
        rescued_data_column=rescued_data_column,
        allow_unrelated_files=allow_unrelated_files,
        no_create=no_create,
        dry_run=dry_run,
        strict=strict,
        evolve=evolve,
        use_session=use_session,
        replace=replace,
        edition=edition,
        timezone=timezone,
        flatten=flatten,
        sep=sep,
        na_values=na_values,
        encoding=encoding,
        names=names,
    )


@explain_guesses
def sql(statement: str, parameters: Parameters = None) -> Result:
    """`Connection.sql` on the default connection."""
    return _connection().sql(statement, parameters)


def table(name: str) -> Result:
    """`Connection.table` on the default connection."""
    return _connection().table(name)
