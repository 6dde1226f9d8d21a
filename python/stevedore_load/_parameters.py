"""Checks the rows of `executemany`.

ADBC gives each parameter one Arrow type, which pyarrow infers from all rows. A value of another kind would change.
"""

import datetime
import numbers
import sys
from collections.abc import Mapping, Sequence
from decimal import Decimal
from itertools import chain
from typing import Any

import pyarrow as pa

_NUMBERS = ({"int", "float"}, {"int", "Decimal"})


def parameter_rows(parameters: Any) -> list[Sequence[object]]:  # noqa: ANN401
    """ADBC 1.13 takes an empty iterator for a call without parameters, and raises KeyError for a longer row."""
    rows = list(parameters)
    if (pandas := sys.modules.get("pandas")) and {type(pandas.NA), type(pandas.NaT)} & {*map(type, chain(*rows))}:
        rows = [[None if value is pandas.NA or value is pandas.NaT else value for value in row] for row in rows]
    for number, row in enumerate(rows, start=1):
        if len(row) != len(rows[0]):
            raise ValueError(f"row {number} of the parameters has {len(row)} values, but row 1 has {len(rows[0])}")
    return rows


def mixed_parameters(rows: list[Sequence[object]]) -> dict[int, set[str]]:
    """The kinds of values of each parameter that has several, by its position."""
    columns = enumerate(zip(*rows, strict=True))
    return {position: kinds for position, values in columns if (kinds := _mixed_kinds(values))}


def refuse_changes(mixed: dict[int, set[str]], targets: pa.Schema | None) -> None:
    """Numbers of several kinds only change where they are stored as text: 1 beside 2.5 would be '1.0'."""
    for position, kinds in mixed.items():
        are_numbers = any({kind.split()[0] for kind in kinds} <= family for family in _NUMBERS)
        if not are_numbers or (targets and position < len(targets) and _has_text(targets.field(position).type)):
            first, second, *_ = sorted(kinds)
            raise TypeError(
                f"parameter {position + 1} has both {first} and {second} values, but executemany gives it one type; "
                "convert them to one type, with None for a missing value, or pass a data frame"
            )


def _has_text(type: pa.DataType) -> bool:
    type = getattr(type, "storage_type", type)
    return pa.types.is_string(type) or any(_has_text(type.field(n).type) for n in range(type.num_fields))


def _mixed_kinds(values: Sequence[object]) -> set[str]:
    """The kinds at the first place in the values that has several. Otherwise empty."""
    if set(map(type, values)) - {type(None)} in ({int}, {float}, {str}):
        return set()
    present = [value for value in values if value is not None]
    if len(kinds := set(map(_kind, present))) > 1:
        return kinds
    if lists := [value for value in present if isinstance(value, list | tuple)]:
        return _mixed_kinds([item for items in lists for item in items])
    dicts = [value for value in present if isinstance(value, Mapping)]
    members = ([each[key] for each in dicts] for key in (dicts[0] if dicts else ()))
    return next(filter(None, map(_mixed_kinds, members)), set())


def _kind(value: object) -> str:
    match value:
        case datetime.datetime():
            return "naive datetime" if value.tzinfo is None else "aware datetime"
        case Decimal():
            return f"Decimal with the exponent {value.as_tuple().exponent}"
        case Mapping():
            return f"dict with the keys {sorted(map(str, value))}"
        case list() | tuple():
            return "list"
        case str():
            return "str"
        case bytes() | bytearray() | memoryview():
            return "bytes"
        case numbers.Real() if not isinstance(value, bool):
            return "int" if isinstance(value, numbers.Integral) else "float"
    return type(value).__name__
