"""Writes dicts as NDJSON, so that the server treats them as it would a file.

Dates and times become ISO 8601 strings, from which the server infers their types. It cannot tell a Decimal from a
float, or bytes from a string, so those are written as Extended JSON. Within a dict or list, they are plain JSON.
"""

import base64
import datetime
import hashlib
import json
import math
import os
import re
import tempfile
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from decimal import Decimal
from typing import IO, Any

import pyarrow as pa

from ._errors import StevedoreError
from ._frame_identity import ValueDigest
from ._records import BadValue, Field, RecordSpool, consume_records, is_pandas_null, to_builtin

_TYPED_CLASSES = (Decimal, bytes, bytearray, memoryview)
_NUMBER_MARK = uuid.uuid4().hex
"""The encoder cannot write a Decimal as a number. It gets a string with this prefix, which is then unquoted."""
_MARKED_NUMBER = re.compile(f'"{_NUMBER_MARK}([^"]*)"')
_ENCODING_ERRORS = (TypeError, ValueError, RecursionError)
_BITS_AS_SPACE = str.maketrans("01", " \t")
_MAX_DIGESTED_KEYS = 1000
"""A dict with more keys probably uses them as data, and would take an Arrow array for each."""


@contextmanager
def as_ndjson(
    records: Iterable[object], *, identify: bool, keeps_json: Callable[[str], bool]
) -> Iterator[tuple[IO[bytes], list[str]]]:
    """Like `as_parquet`. `keeps_json` tells whether the column for a key would store Extended JSON as it is."""
    with tempfile.TemporaryFile(prefix="stevedore-records-") as file, tempfile.TemporaryFile() as spool_file:
        identity = _Identity(spool_file) if identify else None
        consume_records(records, _Writer(file, keeps_json, identity).add)
        if identity is None:
            # JSON has no metadata, so a blank line makes the file unique.
            file.write(f"{uuid.uuid4().int:0128b}\n".translate(_BITS_AS_SPACE).encode())
        file.flush()
        # A buffered seek need not move the descriptor that the command reads.
        os.lseek(file.fileno(), 0, os.SEEK_SET)
        yield file, [identity.hex()] if identity else []


class _Identity:
    """The digest that the rows have as a data frame, under which tables have recorded them since earlier releases.

    Rows that only JSON can hold are identified by their text.
    """

    def __init__(self, spool_file: IO[bytes]) -> None:
        self._spool: RecordSpool | None = RecordSpool(spool_file, _MAX_DIGESTED_KEYS)
        self._text_hash = hashlib.sha256()

    def add(self, record: Mapping[Any, object], line: bytes) -> None:
        self._text_hash.update(line)
        if self._spool is not None:
            try:
                self._spool.add(record)
            except BadValue:
                self._spool = None

    def hex(self) -> str:
        if self._spool is None:
            return self._text_hash.hexdigest()
        digest = ValueDigest()
        try:
            for batch in self._spool.finish():
                digest.update(pa.Table.from_batches([batch]))
        except (StevedoreError, UnicodeError):
            return self._text_hash.hexdigest()
        return digest.hex()


class _Writer:
    def __init__(self, file: IO[bytes], keeps_json: Callable[[str], bool], identity: _Identity | None) -> None:
        self._file = file
        self._keeps_json = keeps_json
        self._identity = identity
        # One value of each class that a key has had, until the key becomes one of `_typed_fields`.
        self._examples: defaultdict[Any, dict[type, object]] = defaultdict(dict)
        self._typed_fields: dict[Any, Field] = {}

    def add(self, record: Mapping[Any, object]) -> None:
        row = {key: self._extend(key, value) for key, value in record.items()}
        # The escape of an unpaired surrogate is the same in Python and JSON.
        line = f"{_encode_row(row)}\n".encode(errors="backslashreplace")
        self._file.write(line)
        if self._identity:
            self._identity.add(record, line)

    def _extend(self, key: object, value: object) -> object:
        """Refuses a field that also has values of another type, because its column would store the Extended JSON."""
        if isinstance(value, float) and math.isnan(value):
            # As in the frame from which `to_dict` has made the record.
            return None
        if key not in self._typed_fields:
            if not isinstance(value, _TYPED_CLASSES) or self._keeps_json(str(key)):
                self._examples[key][type(value)] = value
                return value
            self._typed_fields[key] = Field(str(key))
            for example in self._examples.pop(key, {}).values():
                self._typed_fields[key].add(example)
        value = self._typed_fields[key].add(value)
        if isinstance(value, bytes):
            return {"$binary": base64.b64encode(value).decode()}
        return {"$numberDecimal": f"{value:f}"} if isinstance(value, Decimal) else value


def _encode_row(row: dict[Any, object]) -> str:
    try:
        text = _ENCODER.encode(row)
    except _ENCODING_ERRORS:
        # Only to find the field, which the encoder does not name.
        for key, value in row.items():
            _check_field(key, value)
        raise
    return _MARKED_NUMBER.sub(r"\1", text) if _NUMBER_MARK in text else text


def _check_field(key: object, value: object) -> None:
    try:
        _ENCODER.encode({key: value})
    except _ENCODING_ERRORS as error:
        message = f"field '{key}' cannot be written as JSON: {error}"
        raise BadValue(message, "convert it to built-in types, with strings as keys") from None


def _to_encodable(value: object) -> object:
    if is_pandas_null(value):
        return None
    if isinstance(value, datetime.date):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return _format_duration(value)
    if isinstance(value, Decimal):
        return f"{_NUMBER_MARK}{value:f}"
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Mapping):
        return dict(value)
    try:
        return to_builtin(value, path="")
    except BadValue:
        raise TypeError(f"it has a value of type {type(value).__name__}") from None


def _format_duration(duration: datetime.timedelta) -> str:
    """As the server writes the durations of Parquet."""
    if not duration:
        return "P0D"
    seconds, microseconds = divmod(abs(duration) // datetime.timedelta(microseconds=1), 1_000_000)
    sign = "-" if duration.days < 0 else ""
    fraction = f".{microseconds:06}".rstrip(".0")
    return f"{sign}PT{seconds}{fraction}S"


_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=_to_encodable)
