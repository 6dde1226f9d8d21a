"""DuckDB as the source of expected rows, and the comparison of rows."""

import math
from collections import Counter
from decimal import Decimal

import duckdb
import pyarrow as pa

from support.random_sql.differences import DIFFERENCES

Rows = Counter[tuple[object, ...]]
FLOAT_DIGITS = 13


def connect() -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for statement in ("PRAGMA disable_optimizer", *DIFFERENCES.values()):
        connection.execute(statement)
    return connection


def with_reference_types(sql: str) -> str:
    return sql.replace("TIMESTAMP", "TIMESTAMPTZ").replace("VARIANT", "JSON")


def counted(table: pa.Table, float_digits: int = FLOAT_DIGITS) -> Rows:
    """The rows in any order. Numbers compare by value, NaN equals NaN, and timestamps compare as instants."""
    return Counter(zip(*(comparable(column, float_digits) for column in table.columns), strict=True))


def comparable(column: pa.ChunkedArray, float_digits: int) -> list[object]:
    if pa.types.is_timestamp(column.type):
        column = column.cast(pa.timestamp("us"))
    return [rounded(value, float_digits) if isinstance(value, float) else value for value in column.to_pylist()]


def rounded(value: float, digits: int) -> Decimal | str:
    return "NaN" if math.isnan(value) else Decimal(f"{value:.{digits}g}")
