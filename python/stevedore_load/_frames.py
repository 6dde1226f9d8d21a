"""Converts Arrow tables, record batch readers and data frames to a temporary Parquet file.

Up to 0.3.0, a table recognized a named frame by the checksum of that file. So how that is written must not change.
"""

from __future__ import annotations

import os
import sys
import tempfile
import uuid
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import chain
from typing import IO, TYPE_CHECKING, Protocol, cast

import pyarrow as pa
import pyarrow.parquet as pq

from ._errors import StevedoreError
from ._frame_identity import FIRST_WITH_V2_PAGES, ValueDigest, earlier_checksums
from ._parquet_parts import JoinedParquet

if TYPE_CHECKING:
    import pandas
    import polars

_BATCH_ROWS = 8192
_ROW_GROUP_ROWS = 64 * _BATCH_ROWS
_ROW_GROUP_BYTES = 64 << 20
# Each holds a row group.
_MAX_THREADS = 8

_Outputs = dict[IO[bytes], dict[str, str]]
"""Files to write, with the options of their writers."""


class Frame(Protocol):
    """Rows with the Arrow PyCapsule stream interface: an Arrow table or reader, a data frame, a DuckDB relation."""

    def __arrow_c_stream__(self, requested_schema: None = None) -> object: ...


def is_frame(source: object) -> bool:
    """A frame's column has the same interface, but is treated as a list of paths."""
    is_column = isinstance(source, pa.ChunkedArray) or hasattr(type(source), "dtype")
    return _is_frame_of("pandas", source) or (hasattr(source, "__arrow_c_stream__") and not is_column)


@contextmanager
def as_parquet(
    frame: object, *, identify: bool, on_rows: Callable[[int], None]
) -> Iterator[tuple[IO[bytes], list[str]]]:
    """Yields the file and its content ids. Reads the whole frame first, so that a failing reader loads nothing.

    Without `identify`, the file differs from every other, so no table takes it for a copy of a frame with equal rows.
    """
    digest = ValueDigest() if identify else None
    if column := _opaque_column(frame):
        message = f"column {column} has a type that cannot be loaded"
        raise StevedoreError("invalid_input", message, "convert it to strings or timestamps, or drop it")
    with tempfile.TemporaryFile(prefix="stevedore-frame-") as file, tempfile.TemporaryFile() as older:
        outputs: _Outputs = {file: {}}
        if identify and pa.cpp_version_info.major >= FIRST_WITH_V2_PAGES:
            outputs[older] = {"data_page_version": "1.0"}
        try:
            schema, groups = _plain_row_groups(_open_reader(frame))
            if digest:
                _write_named(schema, _counted(groups, on_rows), outputs, digest)
            else:
                _write_unnamed(schema, _counted(groups, on_rows), file)
        except pa.ArrowException as error:
            message = f"cannot convert the {type(frame).__name__} to Parquet: {error}"
            raise StevedoreError("invalid_input", message, "cast or drop columns of unsupported types") from error
        content_ids = [digest.hex(), *chain(*map(earlier_checksums, outputs))] if digest else []
        file.flush()
        # A buffered seek need not move the descriptor that the command reads.
        os.lseek(file.fileno(), 0, os.SEEK_SET)
        yield file, content_ids


def _is_frame_of(library: str, source: object) -> bool:
    """Does not import the library, which is optional."""
    return isinstance(source, getattr(sys.modules.get(library), "DataFrame", ()))


def _opaque_column(frame: object) -> str | None:
    """Finds a column that converts to meaningless Arrow values: Polars object addresses or pandas period ordinals."""
    columns: list[tuple[object, object]] = []
    if _is_frame_of("polars", frame):
        columns = list(cast("polars.DataFrame", frame).schema.items())
    elif _is_frame_of("pandas", frame):
        rows = cast("pandas.DataFrame", frame)
        levels = (rows.index[:0].get_level_values(level) for level in range(rows.index.nlevels))
        columns = [*rows.dtypes.items(), *((level.name, level.dtype) for level in levels)]
    opaque = (
        f"'{name}' ({kind})" for name, kind in columns if str(kind) == "Object" or str(kind).startswith("period[")
    )
    return next(opaque, None)


def _open_reader(frame: object) -> pa.RecordBatchReader:
    if _is_frame_of("pandas", frame):
        return _pandas_reader(frame)
    return pa.RecordBatchReader.from_stream(frame)


def _pandas_reader(frame: pandas.DataFrame) -> pa.RecordBatchReader:
    # An unnamed integer index only numbers the rows. Any other index holds data.
    is_row_number = frame.index.names == [None] and (frame.index.dtype.kind in "iu" or len(frame) == 0)
    return pa.Table.from_pandas(frame, preserve_index=not is_row_number).to_reader()


def _plain_row_groups(reader: pa.RecordBatchReader) -> tuple[pa.Schema, Iterator[pa.Table]]:
    if not reader.schema.names:
        raise StevedoreError("invalid_input", "the data frame has no columns")
    # Arrow cannot decode a dictionary of string views in one cast.
    without_views, plain = (
        pa.schema(_plain_field(field, keep_dictionaries) for field in reader.schema)
        for keep_dictionaries in (True, False)
    )
    batches = (piece.cast(without_views).cast(plain) for piece in _sliced(reader))
    return plain, _row_groups(_rebatched(batches))


def _counted(groups: Iterable[pa.Table], on_rows: Callable[[int], None]) -> Iterator[pa.Table]:
    for group in groups:
        yield group
        on_rows(group.num_rows)


def _write_named(schema: pa.Schema, groups: Iterable[pa.Table], outputs: _Outputs, digest: ValueDigest) -> None:
    with ExitStack() as stack:
        writers = [
            stack.enter_context(pq.ParquetWriter(file, schema, compression="zstd", **options))
            for file, options in outputs.items()
        ]
        for group in groups:
            for writer in writers:
                writer.write_table(group, row_group_size=_ROW_GROUP_ROWS)
            digest.update(group)


def _write_unnamed(schema: pa.Schema, groups: Iterator[pa.Table], file: IO[bytes]) -> None:
    """A writer of pyarrow uses one thread, so each row group gets its own."""
    threads = min(pa.cpu_count(), _MAX_THREADS)
    joined = JoinedParquet(file)
    # The first part has no rows, so that an empty frame has one too.
    joined.append(_encode_part(schema, None))
    with ThreadPoolExecutor(threads) as executor:
        parts: deque[Future[memoryview]] = deque()
        for group in groups:
            parts.append(executor.submit(_encode_part, schema, group))
            if len(parts) > threads:
                joined.append(parts.popleft().result())
        for part in parts:
            joined.append(part.result())
    joined.finish()


def _encode_part(schema: pa.Schema, group: pa.Table | None) -> memoryview:
    sink = pa.BufferOutputStream()
    with pq.ParquetWriter(sink, schema, compression="zstd", write_page_index=False) as writer:
        if group is None:
            writer.add_key_value_metadata({"stevedore.frame": str(uuid.uuid4())})
        else:
            writer.write_table(group, row_group_size=_ROW_GROUP_ROWS)
    return memoryview(sink.getvalue())


def _plain_field(field: pa.Field, keep_dictionaries: bool) -> pa.Field:
    return field.with_type(_plain_type(field.type, keep_dictionaries))


def _plain_type(kind: pa.DataType, keep_dictionaries: bool) -> pa.DataType:
    """Returns an equivalent type with a layout that every version of pyarrow can write to Parquet."""
    if pa.types.is_string(kind) or pa.types.is_string_view(kind):
        return pa.large_string()
    if pa.types.is_binary(kind) or pa.types.is_binary_view(kind):
        return pa.large_binary()
    if pa.types.is_dictionary(kind):
        values = _plain_type(kind.value_type, keep_dictionaries)
        return pa.dictionary(kind.index_type, values, kind.ordered) if keep_dictionaries else values
    children = [_plain_field(kind.field(index), keep_dictionaries) for index in range(kind.num_fields)]
    if pa.types.is_list(kind) or pa.types.is_large_list(kind):
        return pa.large_list(children[0])
    if pa.types.is_fixed_size_list(kind):
        return pa.list_(children[0], kind.list_size)
    if pa.types.is_map(kind):
        return pa.map_(*children[0].type)
    return pa.struct(children) if pa.types.is_struct(kind) else kind


def _sliced(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Bounds the memory that a cast takes."""
    for batch in batches:
        for offset in range(0, batch.num_rows, _ROW_GROUP_ROWS):
            yield batch.slice(offset, _ROW_GROUP_ROWS)


def _rebatched(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Batches of `_BATCH_ROWS` rows, and a last one with the rest."""
    pending: list[pa.RecordBatch] = []
    rows = 0
    for batch in batches:
        while batch.num_rows:
            head, batch = batch.slice(0, _BATCH_ROWS - rows), batch.slice(min(_BATCH_ROWS - rows, batch.num_rows))
            pending.append(head)
            rows += head.num_rows
            if rows == _BATCH_ROWS:
                yield from pa.Table.from_batches(pending).combine_chunks().to_batches()
                pending, rows = [], 0
    if pending:
        yield from pa.Table.from_batches(pending).combine_chunks().to_batches()


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    group: list[pa.RecordBatch] = []
    size = 0
    for batch in batches:
        group.append(batch)
        size += pa.ipc.get_record_batch_size(batch)
        if size >= _ROW_GROUP_BYTES or len(group) * _BATCH_ROWS >= _ROW_GROUP_ROWS:
            yield pa.Table.from_batches(group)
            group, size = [], 0
    if group:
        yield pa.Table.from_batches(group)
