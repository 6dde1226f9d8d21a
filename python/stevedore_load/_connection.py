"""A connection. Runs SQL through Flight SQL, and loads through `stevedore load`, which detects the files' format."""

from __future__ import annotations

import json
import os
import subprocess
import time
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, TypeAlias, TypeVar

import adbc_driver_flightsql.dbapi
import pyarrow as pa
from adbc_driver_manager import Error as DriverError

from . import _server
from ._address import parse_target
from ._conversion import Target, convert_frame, convert_records
from ._dbapi import AdbcDelegate
from ._errors import StevedoreError, of_driver, of_program
from ._events import FROM_PYTHON, Event, read_events
from ._file_queries import FileCursor, hold_files
from ._flags import reword_usage_error
from ._frames import Frame, is_frame
from ._guesses import explain_guesses, hint_for_frame
from ._pandas_options import NullMarkers, header_answer, resolve_format
from ._parameters import mixed_parameters, parameter_rows, refuse_changes
from ._progress import show_progress
from ._records import Records
from ._report import Loaded, issue_warnings, report_of
from ._result import Result
from ._session import ignored_state, inherited_options
from ._sources import FileSource, FrameSource, Sources, classify, to_paths
from ._sql_text import string_literal

if TYPE_CHECKING:
    from types import TracebackType

    from adbc_driver_manager.dbapi import Connection as DriverConnection
    from adbc_driver_manager.dbapi import Cursor

_T = TypeVar("_T")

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
        """The same as `sql`."""
        # ADBC would return a cursor, which reports some errors only if its rows are fetched.
        return self.sql(statement, parameters)

    @explain_guesses
    def executemany(self, statement: str, parameters: Iterable[Sequence[object]] | Frame) -> Result:
        """Runs a statement for each row of `parameters`. The result has a `rowcount`, but no rows.

        An INSERT of all the rows is one commit. A parameter has one type, but integers may be among numbers.
        """
        rows = parameters if is_frame(parameters) else parameter_rows(parameters)
        if isinstance(rows, list) and not rows:
            return Result(pa.table({}), rowcount=0)
        with _errors(), self.cursor() as cursor:
            if isinstance(rows, list) and (mixed := mixed_parameters(rows)):
                refuse_changes(mixed, cursor.adbc_prepare(statement))
            cursor.executemany(statement, rows)
            return Result(pa.table({}), self._last_notes(), rowcount=cursor.rowcount)

    def table(self, name: str) -> Result:
        """Fetches all rows of a table or view. `name` is written as in SQL: `orders`, `shop.orders` or `"My table"`."""
        return self.sql(f"SELECT * FROM IDENTIFIER({string_literal(name)})")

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
        """Loads files, a data frame or dicts into a table, in one commit; the table is created if it does not exist.

        Without further arguments, the files' format is detected, and a bad row fails the load.

        Each file is loaded only once per table. A data frame is loaded on every call, unless you pass `name`: then it
        is skipped if the table has already loaded the same rows under that name. With `on_change="replace"`, different
        rows replace those that were loaded under the name.

        A list or generator of dicts, or of pages of dicts, repeats like a data frame. It loads like an NDJSON
        file, but Decimal, datetime and bytes keep their types.

        With `tables="{table}.csv"` and `into="shop.{table}"`, a directory loads into several tables, each in its own
        commit. If some fail, the others still load, and the error has `tables` and `failed_tables`.

        With `key` or `with_ties`, `into` is a keyed table, which holds only the latest rows. The files load into its
        change table, and the call waits for the refresh.

        After BEGIN, the load is part of the transaction. A new table is created immediately, and stays after ROLLBACK.

        Args:
            files: Paths, directories, globs, URLs or a stage (`@landing/2024/`); a data frame; or dicts.
            into: The target: `table` or `database.table`.
            tables: Loads a directory into several tables. The glob shows where paths have the table's name.
            max_tables: With `tables`, how many tables to accept. The default is 100.
            format: The file format, such as `"csv"`, `"ndjson"` or `"parquet"`.
            format_options: Options as in CREATE FILE FORMAT, such as `"SKIP_HEADER = 2"`. They override `sep`,
                `na_values` and `encoding`. The rest are detected. With `tables`, a dict has those of single tables.
            header: Whether the files have a header line. With `tables`, a dict says it for single tables.
            types: Column types of a new table, such as `{"zip": "VARCHAR"}`. The rest are inferred.
            exclude: Globs of files to skip, such as `"*.md5"`.
            on_error: How to handle bad rows: `"abort"`, `"continue"` or `"skip_file"`, or a limit such as `"abort_10"`.
            rejects: A local CSV file to which rejected rows are appended. Makes `"continue"` the default of `on_error`.
            on_change: How to handle a file that has changed since it was loaded: `"skip"`, `"replace"`, `"append"` or
                `"error"`.
            force: Also loads files that are already loaded. This duplicates their rows, unless `on_change` replaces.
            name: Identifies a data frame or dicts, as a path identifies a file.
            key: Keeps only the latest row for each value of these columns.
            sequence_by: The columns that order a key's changes. The default is file name, then record number.
            delete_when: The SQL condition that marks a change as a delete, such as `"op = 'D'"`.
            with_ties: Keeps all rows that have a key's greatest sequence. Without `key`, keeps the newest snapshot.
            database: The table's database, if `into` omits it.
            partition_by: The partitioning of a new table, such as `"day(placed)"`.
            connection: The name from CREATE CONNECTION to use for a URL, instead of the environment's credentials.
            idempotency_key: Runs the load only once per key. A repeat reports the outcome of the first run.
            on_warning: How to handle a file with a warning: `"continue"`, `"skip_file"` or `"abort"`.
            rescued_data_column: A VARIANT column that keeps the fields that match no other column.
            allow_unrelated_files: Lets schema evolution accept a file that shares no column with the table.
            no_create: Fails if the table does not exist.
            dry_run: Returns the table definition and the files to load, without changing anything.
            strict: For older scripts. Sets the table option STRICT.
            evolve: Enables schema evolution on an existing table: new fields become columns. A new table has it.
            use_session: Whether the load follows USE, SET and SET ROLE. By default it ignores them with a warning.
            replace: Replaces all rows of the table with the new ones.
            edition: For older scripts. Sets the table option EDITION.
            timezone: The zone of times without an offset. A table remembers that of its first load.
            flatten: Loads the members of JSON and XML objects, and of dicts, as columns such as `user__login`.
                A new table does so by default.
            sep: The field delimiter of CSV files, as in pandas, but not a regular expression.
            na_values: Strings that load as NULL in all columns, quoted or not. An integer such as -999 also matches
                `-999.0`, with up to six decimals. For a format other than CSV, also pass `format`.
            encoding: The encoding of text files, by Python's name or a WHATWG label, such as `"latin-1"`.
            names: The names of the fields of files without a header. With `tables`, a dict has those of single tables.
        """
        source = classify(files)
        layout_flags = [f"--header={table}{header_answer(has)}" for table, has in _by_table(header)]
        layout_flags += [f"--columns={table}{_columns(fields)}" for table, fields in _by_table(names)]
        if isinstance(format_options, Mapping):
            layout_flags += [f"--format-options={table}: {own}" for table, own in format_options.items()]
            format_options = None
        if isinstance(source, FileSource):
            format, format_options = resolve_format(
                source.paths, format, format_options, sep=sep, na_values=na_values, encoding=encoding
            )
        elif sep is not None or na_values is not None or encoding is not None:
            raise ValueError("sep, na_values and encoding are for files, not for data frames or dicts")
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
        flags += layout_flags
        if isinstance(source, FileSource):
            if name is not None:
                raise ValueError("name is for data frames; files are identified by their paths")
            return self._run_load(options, flags, source.paths, subprocess.DEVNULL, use_session)
        if tables is not None:
            raise ValueError("tables is for directories, not for data frames")
        is_frame = isinstance(source, FrameSource)
        if format is not None or layout_flags or (format_options is not None and is_frame):
            raise ValueError("names, format, format_options and header are for files, not for data frames")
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
        if not result and process.returncode == USAGE_ERROR:
            errors = reword_usage_error(errors)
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


@explain_guesses
def connect(
    address: str | os.PathLike[str] | None = None,
    *,
    data_dir: str | os.PathLike[str] | None = None,
    user: str | None = None,
    password: str | None = None,
    tls_ca: str | os.PathLike[str] | None = None,
) -> Connection:
    """Connects to a server, or to a data directory.

    The server that already has the directory is used. Otherwise one is started, and it stops when this process exits.
    Without `address` or `data_dir`, the address is STEVEDORE_ADDR, or else the directory is `./stevedore-data`.

    The connection keeps its server and user. Each load rereads all other environment variables, such as object store
    credentials.

    Args:
        address: `grpc://host:8900`, or `grpc+tls://host:8900` for TLS. Of several servers, as in
            `grpc://a:8900,b:8900`, the first that responds is used. A `Path`, or a string such as `./data`, `~/data` or
            `lake/data`, is a data directory. A bare word is a host.
        data_dir: A data directory, which is created if it does not exist.
        user: The user who signs in. The default is STEVEDORE_USER.
        password: A password or token. The default is STEVEDORE_PASSWORD_FILE, or else STEVEDORE_PASSWORD.
        tls_ca: A PEM file with the CA of the server's certificate. The default is STEVEDORE_TLS_CA.
    """
    if address and data_dir:
        raise ValueError("address and data_dir cannot be used together")
    address = parse_target(address) if address else None
    if isinstance(address, Path):
        data_dir = address
        address = None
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


def _by_table(value: _T | Mapping[str, _T] | None) -> list[tuple[str, _T]]:
    """Each value, after the prefix with which a flag names its table."""
    if isinstance(value, Mapping):
        return [(f"{table}=", own) for table, own in value.items()]
    return [] if value is None else [("", value)]


def _columns(names: str | Sequence[str] | None) -> str | None:
    if names is None or isinstance(names, str):
        return names
    if split := next((name for name in names if "," in name or "=" in name), None):
        raise ValueError(f"the name {split!r} cannot have a comma or '=' here; choose another, and rename the column")
    return ",".join(names)


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except DriverError as error:
        converted = of_driver(error)
        if converted.reason == "missing_table" and (hint := hint_for_frame(converted.message)):
            converted.hint, converted.args = hint, (f"{converted.message}; {hint}",)
        raise converted from error
