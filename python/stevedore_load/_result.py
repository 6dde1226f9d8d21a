"""The result of a statement."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute

from ._display import MAX_ROWS, Column, format_count, to_html, to_text

if TYPE_CHECKING:
    import pandas
    import polars

_LARGEST_EXACT_FLOAT = 2**53
# The columns that INSERT, UPDATE, DELETE, MERGE and REPLACE return.
_COUNT_COLUMNS = frozenset(f"number of rows {change}" for change in ("inserted", "updated", "deleted"))
# The names that pyarrow, Polars and DuckDB have for the conversions.
_CONVERSIONS = {
    "to_arrow": "arrow",
    "to_arrow_table": "arrow",
    "fetch_arrow_table": "arrow",
    "to_pandas": "df",
    "to_df": "df",
    "fetchdf": "df",
    "to_polars": "pl",
}


class Result:
    """The rows that a statement returns.

    The `fetch` methods continue after the rows that they have returned. The others always return all rows.
    """

    def __init__(self, table: pa.Table, notes: Iterable[str] = (), *, rowcount: int | None = None) -> None:
        self._table = table
        self._fetched_rows = 0
        self.notes: tuple[str, ...] = tuple(notes)
        """What you should know although the statement succeeded, such as fields that were not loaded."""
        self.rowcount: int = _changed_rows(table) if rowcount is None else rowcount
        """The rows that INSERT, UPDATE, DELETE, MERGE, REPLACE or `executemany` has changed. Otherwise -1."""

    @property
    def description(self) -> list[tuple[Any, ...]] | None:
        """As in DB-API, seven items for each column: its name, its Arrow type and five `None`. None without columns."""
        columns = [(field.name, field.type, None, None, None, None, None) for field in self._table.schema]
        return columns or None

    def arrow(self) -> pa.Table:
        """Returns a pyarrow Table."""
        return self._table

    def pandas(self) -> pandas.DataFrame:
        """Returns a pandas DataFrame. An integer column with NULL becomes floats, unless that would change a value."""
        import pandas

        frame = self._table.to_pandas()
        for index, column in enumerate(self._table.columns):
            if _loses_digits(column):
                is_integer = pa.types.is_integer(column.type)
                dtype = ("Int64" if pa.types.is_signed_integer(column.type) else "UInt64") if is_integer else object
                frame.isetitem(index, pandas.Series(column.to_pylist(), dtype=dtype))
        return frame

    def polars(self) -> polars.DataFrame:
        """Returns a Polars DataFrame."""
        import polars

        return polars.DataFrame(self._table)

    df = pandas
    pl = polars

    def rows(self) -> list[dict[str, Any]]:
        """Returns a dict for each row."""
        rows: list[dict[str, Any]] = self._table.to_pylist()
        return rows

    def fetchone(self) -> tuple[Any, ...] | None:
        """Returns the next row, or None after the last."""
        return next(iter(self.fetchmany(1)), None)

    def fetchmany(self, size: int = 1) -> list[tuple[Any, ...]]:
        """Returns up to `size` more rows."""
        rows = self._table.slice(self._fetched_rows, size)
        self._fetched_rows += rows.num_rows
        return list(zip(*(column.to_pylist() for column in rows.columns), strict=True))

    def fetchall(self) -> list[tuple[Any, ...]]:
        """Returns the remaining rows."""
        return self.fetchmany(self._table.num_rows)

    # A type checker would otherwise accept any attribute.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> object:
            message = f"'Result' object has no attribute '{name}'"
            if name in _CONVERSIONS:
                message += f"; write .{_CONVERSIONS[name]}()"
            elif not name.startswith("_"):
                message += f"; for the methods of pandas, write .df().{name}"
            raise AttributeError(message)

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self._table.__arrow_c_stream__(requested_schema)

    def __repr__(self) -> str:
        return to_text(self._first_rows(), self._caption())

    def _repr_html_(self) -> str:
        return to_html(self._first_rows(), self._caption())

    def _first_rows(self) -> list[Column]:
        rows = self._table.slice(0, MAX_ROWS)
        return [
            Column(name, [_format_cell(value) for value in values], _is_numeric(values.type))
            for name, values in zip(rows.column_names, rows.columns, strict=True)
        ]

    def _caption(self) -> list[str]:
        summary = format_count(self._table.num_rows, "row") if self._table.num_columns else "OK"
        if self._table.num_rows > MAX_ROWS:
            summary = f"first {MAX_ROWS} of {summary}"
        return [summary, *(f"note: {note}" for note in self.notes)]


def _changed_rows(table: pa.Table) -> int:
    """ADBC reports no count for a statement whose rows it fetches, so the count comes from those rows."""
    if table.num_rows != 1 or not _COUNT_COLUMNS.issuperset(table.column_names):
        return -1
    if not all(pa.types.is_uint64(column.type) and column.null_count == 0 for column in table.columns):
        return -1
    return sum(int(column[0].as_py()) for column in table.columns)


def _loses_digits(values: pa.ChunkedArray) -> bool:
    """Whether they have, at any depth, an integer beside a NULL that a float cannot hold."""
    if pa.types.is_struct(values.type):
        return any(map(_loses_digits, values.flatten()))
    if pa.types.is_map(values.type):
        return _loses_digits(pa.chunked_array([chunk.items for chunk in values.chunks], values.type.item_type))
    if pa.types.is_nested(values.type):
        return _loses_digits(pyarrow.compute.list_flatten(values))
    if not pa.types.is_integer(values.type) or values.null_count == 0:
        return False
    bounds = pyarrow.compute.min_max(values).as_py().values()
    return any(abs(bound or 0) > _LARGEST_EXACT_FLOAT for bound in bounds)


def _is_numeric(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind))


def _format_cell(value: pa.Scalar) -> str | None:
    return _format_value(value) if value.is_valid else None


def _format_value(value: pa.Scalar) -> str:
    if not value.is_valid:
        return "NULL"
    if isinstance(value, pa.StructScalar):
        fields = (f"{field.name}: {_format_value(value[index])}" for index, field in enumerate(value.type))
        return "{" + ", ".join(fields) + "}"
    if isinstance(value, pa.MapScalar):
        entries = (f"{_format_value(entry[0])}: {_format_value(entry[1])}" for entry in value.values)
        return "{" + ", ".join(entries) + "}"
    if isinstance(value, pa.ListScalar):
        return "[" + ", ".join(map(_format_value, value.values)) + "]"
    # Python would show a FLOAT of 0.1 as 0.10000000149011612.
    if not pa.types.is_float32(value.type):
        try:
            native = value.as_py()
        except (OverflowError, ValueError):
            # Python has no dates before the year 1 or after 9999.
            pass
        else:
            return format(native, "f") if pa.types.is_decimal(value.type) else str(native)
    return str(value.cast(pa.string()))
