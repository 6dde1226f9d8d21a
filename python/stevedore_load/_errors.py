"""One exception type for errors from the server and from the stevedore binary."""

from adbc_driver_manager import AdbcStatusCode
from adbc_driver_manager import Error as DriverError

from ._events import Event
from ._flags import reword_hint
from ._report import Loaded, loaded_tables

_DETAILS = ("grpc-status-details-bin", b"grpc-status-details-bin")


class StevedoreError(Exception):
    """Why a statement or a load failed."""

    kind: str
    """The kind of error, such as `not_found`, `invalid_input` or `bad_data`."""
    code: str
    """Like `kind`, but `load_failed` for a load whose error names no row."""
    reason: str | None
    """The specific code, such as `missing_table`."""
    job_id: str | None
    """The job of a failed load, if it had started."""
    message: str
    """The cause."""
    hint: str | None
    """How to fix the error."""
    file: str | None
    """The file that caused the error."""
    line: int | None
    """The 1-based line or row in that file, or else the line in the statement."""
    column: int | None
    """The 1-based column in the statement."""
    retryable: bool
    """Whether the same request may succeed later."""
    tables: dict[str, Loaded]
    """For a load with `tables`, the results of those that succeeded."""
    failed_tables: dict[str, "StevedoreError"]
    """For a load with `tables`, the errors of those that failed."""

    def __init__(
        self,
        code: str,
        message: str,
        hint: str | None = None,
        *,
        line: int | None = None,
        column: int | None = None,
        retryable: bool = False,
    ) -> None:
        self.code, self.message, self.hint = code, message, hint
        self.line, self.column, self.retryable = line, column, retryable
        self.kind = code
        self.file = self.reason = self.job_id = None
        self.tables = {}
        self.failed_tables = {}
        place = f" (line {line}, column {column})" if line and column else ""
        super().__init__(f"{message}{place}; {hint}" if hint else f"{message}{place}")

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.code, self.message), {**vars(self), "args": self.args}


def of_driver(error: DriverError) -> StevedoreError:
    """Returns the server's error if it sent one, and otherwise the driver's."""
    if found := _of_details([value for name, value in error.details if name in _DETAILS]):
        return found
    if error.status_code in (AdbcStatusCode.IO, AdbcStatusCode.TIMEOUT):
        return StevedoreError("unavailable", str(error), retryable=True)
    return StevedoreError(error.status_code.name.lower(), str(error))


def of_program(result: Event, printed: str, code: str, is_dry_run: bool = False) -> StevedoreError:
    """The binary's error, or else what it printed. It has `code`, unless the error is about a row."""
    found = result.get("error")
    if found is None:
        return StevedoreError(code, printed.strip().removeprefix("error: "))
    line = found["line"]
    message = found["message"]
    hint = found["hint"] and reword_hint(found["hint"])
    error = StevedoreError("bad_data" if line else code, message, hint, line=line, retryable=found["retryable"])
    error.kind, error.reason, error.file = found["kind"], found["code"], found["file"]
    error.job_id = result.get("job_id")
    error.tables = loaded_tables(result, is_dry_run)
    failed = [table for table in result.get("tables", ()) if not table["ok"]]
    error.failed_tables = {table["table"]: of_program(table, "", code) for table in failed}
    # A traceback then shows why a table failed.
    if failed:
        error.__cause__ = error.failed_tables[failed[0]["table"]]
    return error


def _of_details(details: list[bytes]) -> StevedoreError | None:
    """Each detail is a `google.protobuf.Any`."""
    try:
        by_type = {packed.text(1).rpartition("/")[2]: packed.bytes(2) for packed in map(_Message, details)}
        info = _Message(by_type["stevedore.v1.ErrorInfo"])
        error = StevedoreError(
            info.text(1),
            info.text(2),
            reword_hint(info.text(3)) or None,
            line=info.number(4) or None,
            column=info.number(5) or None,
            retryable=bool(info.number(6)),
        )
        if "stevedore.v1.Diagnostic" in by_type:
            diagnostic = _Message(by_type["stevedore.v1.Diagnostic"])
            error.reason = diagnostic.text(1) or None
            if file := diagnostic.text(2):
                error.file, error.line = file, diagnostic.number(3) or None
    except (LookupError, ValueError):
        return None
    return error


class _Message:
    """A Protobuf message whose fields are integers, strings and messages, each at most once."""

    def __init__(self, encoded: bytes) -> None:
        self._fields: dict[int, int | bytes] = {}
        at = 0
        while at < len(encoded):
            key, at = _varint(encoded, at)
            number, at = _varint(encoded, at)
            if key & 7 == 0:
                self._fields[key >> 3] = number
            elif key & 7 == 2:
                self._fields[key >> 3] = encoded[at : at + number]
                at += number
            else:
                raise ValueError(f"unexpected wire type {key & 7}")

    def number(self, field: int) -> int:
        value = self._fields.get(field)
        return value if isinstance(value, int) else 0

    def bytes(self, field: int) -> bytes:
        value = self._fields.get(field)
        return value if isinstance(value, bytes) else b""

    def text(self, field: int) -> str:
        return self.bytes(field).decode()


def _varint(encoded: bytes, at: int) -> tuple[int, int]:
    """Returns the decoded integer and the offset after it."""
    value = shift = 0
    while True:
        byte = encoded[at]
        value, shift, at = value | (byte & 0x7F) << shift, shift + 7, at + 1
        if byte < 0x80:
            return value, at
