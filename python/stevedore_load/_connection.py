"""A connection. Runs SQL through Flight SQL, and loads through `stevedore load`, which detects the files' format."""

from __future__ import annotations

import json
import os
import subprocess
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, TypeAlias

import adbc_driver_flightsql.dbapi
from adbc_driver_manager import Error as DriverError

from . import _server
from ._address import reject_directory
from ._conversion import Target, convert_frame, convert_records
from ._dbapi import AdbcDelegate
from ._errors import StevedoreError, of_driver, of_program
from ._events import FROM_PYTHON, Event, read_events
from ._file_queries import FileCursor, hold_files
from ._frames import Frame
from ._guesses import explain_guesses, hint_for_frame
from ._progress import show_progress
from ._records import Records
from ._report import Loaded, issue_warnings, report_of
from ._result import Result
from ._session import ignored_state, inherited_options
from ._sources import FileSource, FrameSource, Sources, classify, to_paths

if TYPE_CHECKING:
    from types import TracebackType

    from adbc_driver_manager.dbapi import Connection as DriverConnection
    from adbc_driver_manager.dbapi import Cursor

Parameters: TypeAlias = "Sequence[object] | None"
"""A value for each `?` in a statement."""

PASSWORD_VARIABLES = ("STEVEDORE_PASSWORD", "STEVEDORE_PASSWORD_FILE")
SIGN_IN_VARIABLES = ("STEVEDORE_USER", *PASSWORD_VARIABLES, "STEVEDORE_TLS_CA")
LAST_NOTES = "adbc.flight.sql.session.option.last_notes"
SESSION_OPTIONS = "adbc.flight.sql.session.options"
USAGE_ERROR = 2


class Connection(AdbcDelegate):
    """A session with a server, created by `connect`. USE and SET apply to the session.

    It is also an ADBC connection, so `pandas.read_sql` and `polars.read_database` accept it.
    """

    def __init__(
        self,
        adbc: DriverConnection,
        load_command: list[str],
        environment: dict[str, str],
        *,
        follows_password: bool = False,
        sql_command: list[str] | None = None,
    ) -> None:
        super().__init__(adbc)
        self.closed = False
        self._load_command = load_command
        self._sql_command = sql_command
        self._environment = environment
        self._follows_password = follows_password
        self._process_id = os.getpid()

    @explain_guesses
    def sql(self, statement: str, parameters: Parameters = None) -> Result:
        """Runs a statement and fetches all its rows. With a data directory, it can read files: `FROM 'orders.csv'`."""
        with _errors(), self.cursor() as cursor:
            cursor.execute(statement, parameters)
            return Result(cursor.fetch_arrow_table(), self._last_notes())

    def execute(self, statement: str, parameters: Parameters = None) -> Result:  # type: ignore[override]
        """The same as `sql`. ADBC would return a cursor, which reports some errors only if its rows are fetched."""
        return self.sql(statement, parameters)

    def cursor(self, **options: Any) -> Cursor:  # noqa: ANN401
        """Creates an ADBC cursor."""
        cursor = self.adbc.cursor(**options)
        if self._sql_command:
            FileCursor.adopt(cursor, self._hold_files)
        return cursor

    def _hold_files(self, statement: str) -> AbstractContextManager[str]:
        flags = ["--in-transaction"] if "transaction_id" in self._session_options() else []
        return hold_files(statement, [*(self._sql_command or ()), *flags], self._load_environment())

    def commit(self) -> None:
        """Commits the transaction that BEGIN has opened, if there is one."""
        self.sql("COMMIT")

    def rollback(self) -> None:
        """Rolls back the transaction that BEGIN has opened, if there is one."""
        self.sql("ROLLBACK")

    def _last_notes(self) -> list[str]:
        try:
            return list(json.loads(self.adbc.adbc_connection.get_option(LAST_NOTES)))
        except DriverError:
            # Without notes, the option is absent. In any case, the statement has succeeded.
            return []

    @explain_guesses
    def load(
        self,
        files: Sources | Frame | Records,
        into: str,
        *,
        tables: str | None = None,
        max_tables: int | None = None,
        format: str | None = None,
        format_options: str | None = None,
        header: bool | None = None,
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
    ) -> Loaded:
        """Loads files, a data frame or dicts into a table, in one commit; the table is created if it does not exist.

        `into` is `table` or `database.table`. The other arguments are those of `stevedore load`; without them the
        files' format is detected, and a bad row fails the load.

        `edition=2` gives the table the recommended defaults: it is strict, evolves, flattens, and infers exact types.
        `flatten=True` loads the members of JSON and XML objects, and of dicts, as columns such as `user__login`.
        `timezone` is the zone of times without an offset. A table of edition 2 remembers that of its first load.

        Each file is loaded only once per table. A data frame is loaded on every call, unless you pass `name`: then it
        is skipped if the table has already loaded the same rows under that name. With `on_change="replace"`, different
        rows replace those that were loaded under the name.
        With `replace=True`, the new rows replace all rows of the table.

        A list or generator of dicts, or of pages of dicts, repeats like a data frame. In edition 2 or with `flatten`,
        it loads like an NDJSON file, but Decimal, datetime and bytes keep their types.

        With `tables="{table}.csv"` and `into="shop.{table}"`, a directory loads into several tables, each in its own
        commit. If some fail, the others still load, and the error has `tables` and `failed_tables`.

        With `key` or `with_ties`, `into` is a keyed table, which holds only the latest rows. The files load into its
        change table, and the call waits for the refresh.

        With `use_session=True`, the load follows USE, SET and SET ROLE. By default it ignores them with a warning, and
        with `False` it ignores them silently.

        After BEGIN, the load is part of the transaction. A new table is created immediately, and stays after ROLLBACK.
        """
        options = {"--into": into, "--format": format, "--format-options": format_options, "--on-error": on_error}
        options |= {"--on-change": on_change, "--rejects": None if rejects is None else os.fspath(rejects)}
        options |= {"--database": database, "--partition-by": partition_by, "--connection": connection}
        options |= {"--idempotency-key": idempotency_key, "--on-warning": on_warning}
        options |= {"--rescued-data-column": rescued_data_column, "--delete-when": delete_when}
        options |= {"--key": _columns(key), "--sequence-by": _columns(sequence_by)}
        options |= {"--tables": tables, "--max-tables": None if max_tables is None else str(max_tables)}
        options |= {"--edition": None if edition is None else str(edition), "--timezone": timezone}
        switches = {"--force": force, "--with-ties": with_ties, "--no-create": no_create, "--dry-run": dry_run}
        switches |= {"--allow-unrelated-files": allow_unrelated_files, "--strict": strict, "--evolve": evolve}
        switches |= {"--replace": replace, "--flatten": flatten}
        flags = [flag for flag, is_set in switches.items() if is_set]
        flags += [f"--exclude={glob}" for glob in to_paths(exclude or ())]
        flags += [f"--types={column}={type_name}" for column, type_name in (types or {}).items()]
        if header is not None:
            options["--header"] = "yes" if header else "no"
        source = classify(files)
        if isinstance(source, FileSource):
            if name is not None:
                raise ValueError("name is for data frames; files are identified by their paths")
            return self._run_load(options, flags, source.paths, subprocess.DEVNULL, use_session)
        if tables is not None:
            raise ValueError("tables is for directories, not for data frames")
        is_frame = isinstance(source, FrameSource)
        if format is not None or header is not None or (format_options is not None and is_frame):
            raise ValueError("format, format_options and header are for files, not for data frames")
        if name is None and on_change is not None:
            raise ValueError("on_change needs name, which identifies the earlier version of a data frame")
        if name is None and idempotency_key is not None:
            raise ValueError("idempotency_key needs name, which identifies a data frame")
        if name == "":
            raise ValueError("name is empty: give the data frame a name, or omit the argument")
        # Names break ties in a keyed table, so a later frame gets a greater one.
        options["--name"] = name or f"frame-{time.time_ns()}-{uuid.uuid4()}"
        is_named = name is not None
        if not is_named:
            flags.append("--sorts-last")
        if isinstance(source, FrameSource):
            conversion = convert_frame(source.frame, identify=is_named)
        else:
            target = self._describe_target(options, flags, use_session)
            conversion = convert_records(source.records, target, identify=is_named, format_options=format_options)
        with conversion as converted:
            options |= {"--format": converted.format, "--format-options": converted.format_options}
            flags += [f"--content-id={content_id}" for content_id in converted.content_ids]
            return self._run_load(options, flags, ["-"], converted.file, use_session)

    def _describe_target(self, options: dict[str, str | None], flags: list[str], use_session: bool | None) -> Target:
        result, _ = self._run_command(options, [*flags, "--describe-target"], ["-"], subprocess.DEVNULL, use_session)
        return Target(**result["target"])

    def _run_load(
        self,
        options: dict[str, str | None],
        flags: list[str],
        sources: list[str],
        stdin: int | IO[bytes],
        use_session: bool | None,
    ) -> Loaded:
        result, advice = self._run_command(options, flags, sources, stdin, use_session)
        issue_warnings(result, advice)
        return report_of(result, advice, str(options["--into"]), "--dry-run" in flags)

    def _run_command(
        self,
        options: dict[str, str | None],
        flags: list[str],
        sources: list[str],
        stdin: int | IO[bytes],
        use_session: bool | None,
    ) -> tuple[Event, list[str]]:
        """Returns the result of `stevedore load`, and advice about the session. Raises the command's error."""
        session = self._session_options()
        options = options | {"--transaction": session.get("transaction_id")}
        given = {name: value for name, value in options.items() if value is not None}
        target = given["--into"], given.get("--database")
        if "--timezone" in given:
            session = {name: value for name, value in session.items() if name != "timezone"}
        advice = ignored_state(session, *target) if use_session is None else []
        if use_session:
            given |= inherited_options(session, *target)
        # `subprocess.run` would kill the command on Ctrl-C, before it can ask the server to cancel the load.
        with (
            subprocess.Popen(
                [*self._load_command, *(f"{name}={value}" for name, value in given.items()), *flags, "--", *sources],
                stdin=stdin,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                env=self._load_environment() | FROM_PYTHON,
            ) as process,
            show_progress(f"loading into {given['--into']}"),
        ):
            printed, errors = process.communicate()
        result = next(read_events([printed]), {})
        if not result.get("ok"):
            error = of_program(result, errors, "load_failed", "--dry-run" in flags)
            if not result:
                error.kind = "invalid_input" if process.returncode == USAGE_ERROR else "outcome_unknown"
            if error.tables:
                issue_warnings(result, advice)
            raise error
        return result, advice

    def _session_options(self) -> dict[str, str]:
        """Empty without a usable session, without which a load can still run."""
        # The driver does not survive a fork.
        if self.closed or os.getpid() != self._process_id:
            return {}
        try:
            with _errors():
                return dict(json.loads(self.adbc.adbc_connection.get_option(SESSION_OPTIONS)))
        except StevedoreError as error:
            if error.kind == "unauthenticated":
                return {}
            error.code = "load_failed"
            raise

    def _load_environment(self) -> dict[str, str]:
        """The current environment, but with the session's user: `sql` and `load` must not act as two users."""
        current = {name: value for name, value in os.environ.items() if name not in SIGN_IN_VARIABLES}
        current |= {name: self._environment[name] for name in SIGN_IN_VARIABLES if name in self._environment}
        is_same_user = os.environ.get("STEVEDORE_USER") == current.get("STEVEDORE_USER")
        if self._follows_password and is_same_user and any(name in os.environ for name in PASSWORD_VARIABLES):
            current.pop("STEVEDORE_PASSWORD_FILE", None)
            current |= {name: os.environ[name] for name in PASSWORD_VARIABLES if name in os.environ}
        return current

    def close(self) -> None:
        """Ends the session. The server keeps running."""
        self.closed = True
        self.adbc.close()

    def __enter__(self) -> Connection:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class _ArrowConnection(Connection):
    """Polars 2.2 fetches Arrow only from a class in ADBC's modules. Otherwise it guesses types from rows."""

    __module__ = "adbc_driver_manager.dbapi"

    def __repr__(self) -> str:
        return f"<stevedore_load.Connection at {id(self):#x}>"


def connect(
    address: str | None = None,
    *,
    data_dir: str | os.PathLike[str] | None = None,
    user: str | None = None,
    password: str | None = None,
    tls_ca: str | os.PathLike[str] | None = None,
) -> Connection:
    """Connects to a server.

    `address` is `grpc://host:8900`, or `grpc+tls://host:8900` for TLS, and defaults to STEVEDORE_ADDR. With several
    servers, as in `grpc://a:8900,b:8900`, the first one that responds is used.

    With `data_dir`, or without any address, connects to a local server on that directory (default `./stevedore-data`).
    A server that this package has already started there is reused. Otherwise one is started, and it stops when this
    process exits. A directory in place of `address` is an error.

    `user`, `password` and `tls_ca` (the CA of the server's certificate) default to STEVEDORE_USER,
    STEVEDORE_PASSWORD_FILE or else STEVEDORE_PASSWORD, and STEVEDORE_TLS_CA. The connection keeps its server and user.
    Each load rereads all other environment variables, such as object store credentials.
    """
    if address and data_dir:
        raise ValueError("address and data_dir cannot be used together")
    if address:
        reject_directory(address)
    environment = dict(os.environ)
    address = address or (environment.get("STEVEDORE_ADDR") if data_dir is None else None)
    is_local = not address
    if not address:
        address = _server.address_of(Path(data_dir or "stevedore-data").absolute())
    given = {"STEVEDORE_USER": user, "STEVEDORE_PASSWORD": password, "STEVEDORE_TLS_CA": tls_ca}
    environment |= {name: os.fspath(value) for name, value in given.items() if value is not None}
    if password is not None:
        environment.pop("STEVEDORE_PASSWORD_FILE", None)
    options = {"adbc.flight.sql.rpc.with_cookie_middleware": "true"}
    if user := environment.get("STEVEDORE_USER"):
        options |= {"username": user, "password": _password(environment)}
    if ca := environment.get("STEVEDORE_TLS_CA"):
        options["adbc.flight.sql.client_option.tls_root_certs"] = Path(ca).read_text()
    address = _server.first_that_answers(address, "grpc+tls" if ca else "grpc")
    with _errors():
        adbc = adbc_driver_flightsql.dbapi.connect(address, db_kwargs=options, autocommit=True)
    program = os.fspath(_server.program())
    load_command = [program, "load", "--json", "--addr", address]
    sql_command = [program, "sql", "--addr", address] if is_local else None
    return _ArrowConnection(adbc, load_command, environment, follows_password=password is None, sql_command=sql_command)


def _password(environment: dict[str, str]) -> str:
    if not (path := environment.get("STEVEDORE_PASSWORD_FILE")):
        return environment.get("STEVEDORE_PASSWORD", "")
    try:
        return Path(path).read_bytes().decode().removesuffix("\n").removesuffix("\r")
    except (OSError, UnicodeDecodeError) as error:
        raise StevedoreError("invalid_input", f"cannot read STEVEDORE_PASSWORD_FILE: {error}") from error


def _columns(names: str | Sequence[str] | None) -> str | None:
    return names if names is None or isinstance(names, str) else ",".join(names)


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except DriverError as error:
        converted = of_driver(error)
        if converted.reason == "missing_table" and (hint := hint_for_frame(converted.message)):
            converted.hint, converted.args = hint, (f"{converted.message}; {hint}",)
        raise converted from error
