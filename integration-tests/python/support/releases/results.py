"""The parts of a result that programs rely on: the names, order and types of its columns, and its rows."""

from dataclasses import dataclass

import adbc_driver_manager.dbapi
import pyarrow as pa

ERRORS = (adbc_driver_manager.Error, pa.ArrowException, OSError)
# A sum of floats depends on the order in which threads finish.
FLOAT_DIGITS = 13


@dataclass(frozen=True)
class Result:
    columns: list[str]
    rows: list[tuple[str, ...]]

    @staticmethod
    def from_table(table: pa.Table) -> "Result":
        columns = [f"{field.name} {field.type}" for field in table.schema]
        values = (map(format_value, column.to_pylist()) for column in table.columns)
        return Result(columns, sorted(zip(*values, strict=True)))


def format_value(value: object) -> str:
    # Adding 0 turns -0 into 0: which of two equal values an aggregate returns is arbitrary.
    return f"{value + 0:.{FLOAT_DIGITS}g}" if isinstance(value, float) else repr(value)


def execute(connection: adbc_driver_manager.dbapi.Connection, sql: str) -> pa.Table:
    """Runs a statement without preparing it, which would plan it once more."""
    with connection.cursor() as cursor:
        cursor.adbc_statement.set_sql_query(sql)
        stream, _ = cursor.adbc_statement.execute_query()
        return pa.RecordBatchReader.from_stream(stream).read_all()


def outcome(connection: adbc_driver_manager.dbapi.Connection, *statements: str) -> Result | str:
    """The result of the last statement, or the first error."""
    try:
        tables = [execute(connection, statement) for statement in statements]
    except ERRORS as error:
        return str(error)
    return Result.from_table(tables[-1])
