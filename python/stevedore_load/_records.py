"""Converts dicts to Arrow batches, with types that fit the values of all rows. Their digest identifies the dicts.

pyarrow 27 cannot do that itself: `Table.from_pylist` drops the keys that the first row lacks, and `array` cuts off the
time of a datetime that follows a date. The rows wait in a temporary file until the last one has settled the types.
"""

import datetime
import pickle
import sys
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from typing import IO, Any, TypeAlias

import pyarrow as pa

from ._errors import StevedoreError

Records: TypeAlias = Iterable[Mapping[str, Any]] | Iterable[Sequence[Mapping[str, Any]]]
"""Rows as dicts, or pages of them, in a list, a generator or any other iterable."""

_CHUNK_ROWS = 8192
_MAX_DECIMAL_DIGITS = 38
_BIGINT_RANGE = range(-(1 << 63), 1 << 63)


class _Kind(Enum):
    """What a field holds. The values are for messages."""

    BOOLEAN = "bool"
    INTEGER = "int"
    FLOAT = "float"
    DECIMAL = "Decimal"
    STRING = "str"
    BYTES = "bytes"
    DATE = "date"
    NAIVE_DATETIME = "datetime without a time zone"
    AWARE_DATETIME = "datetime with a time zone"
    DURATION = "timedelta"
    LIST = "list"
    DICT = "dict"


_KINDS_BY_CLASS = {
    bool: _Kind.BOOLEAN,
    int: _Kind.INTEGER,
    float: _Kind.FLOAT,
    Decimal: _Kind.DECIMAL,
    str: _Kind.STRING,
    bytes: _Kind.BYTES,
    datetime.date: _Kind.DATE,
    datetime.timedelta: _Kind.DURATION,
}
_ARROW_TYPES = {
    None: pa.null(),
    _Kind.BOOLEAN: pa.bool_(),
    _Kind.INTEGER: pa.int64(),
    _Kind.FLOAT: pa.float64(),
    _Kind.STRING: pa.large_string(),
    _Kind.BYTES: pa.large_binary(),
    _Kind.DATE: pa.date32(),
    _Kind.NAIVE_DATETIME: pa.timestamp("us"),
    _Kind.AWARE_DATETIME: pa.timestamp("us", "UTC"),
    _Kind.DURATION: pa.duration("us"),
}
_WIDER_THAN_INTEGER = (_Kind.FLOAT, _Kind.DECIMAL)


class BadValue(Exception):
    """Its arguments are a message and a hint."""


class Field:
    """Infers the type of a row, a column or a nested field from its values."""

    def __init__(self, path: str, max_keys: int = sys.maxsize) -> None:
        self._path = path
        self._max_keys = max_keys
        self._kind: _Kind | None = None
        self._children: dict[str, Field] = {}
        self._scale = 0
        self._whole_digits = 0
        self._exceeds_bigint = False

    def add(self, value: object) -> object:
        """Returns a copy made of built-in types, because a generator may yield one dict again with other values."""
        if value is None:
            return None
        if kind := _KINDS_BY_CLASS.get(type(value)):
            self._add_scalar(kind, value)
            return value
        if isinstance(value, Mapping):
            self._widen(_Kind.DICT)
            return {key: self._field(key).add(item) for key, item in value.items()}
        if isinstance(value, (list, tuple)):
            self._widen(_Kind.LIST)
            element = self._element()
            return [element.add(item) for item in value]
        if is_pandas_null(value):
            return None
        if isinstance(value, datetime.datetime):
            is_aware = value.utcoffset() is not None
            self._widen(_Kind.AWARE_DATETIME if is_aware else _Kind.NAIVE_DATETIME)
            return value.astimezone(datetime.timezone.utc) if is_aware else value
        return self.add(to_builtin(value, self._path))

    def arrow_type(self) -> pa.DataType:
        if self._kind is _Kind.DICT:
            if not self._children:
                subject = f"field '{self._path}' has" if self._path else "the rows are"
                raise StevedoreError("invalid_input", f"{subject} only empty dicts", "omit them, or use json.dumps")
            return pa.struct([(name, child.arrow_type()) for name, child in self._children.items()])
        if self._kind is _Kind.LIST:
            return pa.large_list(self._element().arrow_type())
        # A new table then has room for the greater values of later loads.
        if self._kind is _Kind.DECIMAL or (self._kind is _Kind.INTEGER and self._exceeds_bigint):
            return pa.decimal128(_MAX_DECIMAL_DIGITS, self._scale)
        return _ARROW_TYPES[self._kind]

    def _add_scalar(self, kind: _Kind, value: object) -> None:
        self._widen(kind)
        if isinstance(value, int) and value not in _BIGINT_RANGE:
            self._exceeds_bigint = True
        elif isinstance(value, Decimal):
            exponent = value.as_tuple().exponent
            if not isinstance(exponent, int) or -exponent > _MAX_DECIMAL_DIGITS:
                raise BadValue(f"field '{self._path}' has {value}, which no DECIMAL can hold", "use float or None")
            self._scale = max(self._scale, -exponent)
            self._whole_digits = max(self._whole_digits, value.adjusted() + 1 if value else 0)
            if self._whole_digits + self._scale > _MAX_DECIMAL_DIGITS:
                message = f"field '{self._path}' needs more than {_MAX_DECIMAL_DIGITS} digits with {value}"
                raise BadValue(message, "round its values, or use float")

    def _widen(self, kind: _Kind) -> None:
        if kind is self._kind or (kind is _Kind.INTEGER and self._kind in _WIDER_THAN_INTEGER):
            return
        if self._kind is not None and not (self._kind is _Kind.INTEGER and kind in _WIDER_THAN_INTEGER):
            message = f"field '{self._path}' mixes {self._kind.value} and {kind.value}"
            raise BadValue(message, "convert its values to one type, and use None for a missing value")
        self._kind = kind

    def _field(self, key: object) -> "Field":
        if not isinstance(key, str):
            raise BadValue(f"the key {key!r} is not a string", "convert the keys with str()")
        if key not in self._children:
            if len(self._children) == self._max_keys:
                raise BadValue(f"field '{self._path}' has too many keys", "use json.dumps")
            self._children[key] = Field(f"{self._path}.{key}" if self._path else key, self._max_keys)
        return self._children[key]

    def _element(self) -> "Field":
        if not self._children:
            self._children[""] = Field(f"{self._path}[]", self._max_keys)
        return self._children[""]


def to_builtin(value: object, path: str) -> object:
    """Converts NumPy's values and subclasses of built-in types, among others."""
    if isinstance(value, (uuid.UUID, datetime.time)):
        return str(value)
    if isinstance(value, datetime.timedelta):
        return datetime.timedelta(value.days, value.seconds, value.microseconds)
    with suppress(pa.ArrowException, OverflowError, TypeError):
        scalar = pa.scalar(value)
        # An interval would become a list of three numbers.
        if not pa.types.is_interval(scalar.type):
            return scalar.as_py()
    message = f"field '{path}' has a value of type {type(value).__name__}, which cannot be loaded"
    raise BadValue(message, "convert it to a built-in type, such as str")


class RecordSpool:
    """Keeps records in a file, and infers their types."""

    def __init__(self, file: IO[bytes], max_keys: int = sys.maxsize) -> None:
        self._file = file
        self._row = Field("", max_keys)
        self._chunk: list[object] = []
        self._stored_chunks = 0

    def add(self, record: Mapping[Any, object]) -> None:
        if len(self._chunk) == _CHUNK_ROWS:
            self._store_chunk()
        self._chunk.append(self._row.add(record))

    def finish(self) -> Iterator[pa.RecordBatch]:
        self._store_chunk()
        self._file.seek(0)
        schema = pa.schema(list(self._row.arrow_type()))
        return (_read_batch(self._file, schema) for _ in range(self._stored_chunks))

    def _store_chunk(self) -> None:
        pickle.dump(self._chunk, self._file)
        self._chunk = []
        self._stored_chunks += 1


def consume_records(records: Iterable[object], add: Callable[[Mapping[Any, object]], None]) -> None:
    """Gives a `BadValue` its row number. An exception of the records' generator is raised unchanged."""
    for number, record in enumerate(records, start=1):
        try:
            if not isinstance(record, Mapping):
                raise BadValue(f"expected a dict, not {type(record).__name__}", "pass a dict for every row")
            add(record)
        except BadValue as error:
            message, hint = error.args
            raise StevedoreError("invalid_input", f"row {number}: {message}", hint, line=number) from None


def _read_batch(file: IO[bytes], schema: pa.Schema) -> pa.RecordBatch:
    rows = pickle.load(file)
    columns = []
    for field in schema:
        try:
            columns.append(pa.array([row.get(field.name) for row in rows], field.type))
        except (pa.ArrowException, OverflowError, UnicodeError) as error:
            message = f"field '{field.name}' has a value that its type cannot hold: {error}"
            raise StevedoreError("invalid_input", message, "convert its values to strings") from error
    return pa.RecordBatch.from_arrays(columns, schema=schema)


def is_pandas_null(value: object) -> bool:
    pandas = sys.modules.get("pandas")
    return pandas is not None and (value is pandas.NA or value is pandas.NaT)
