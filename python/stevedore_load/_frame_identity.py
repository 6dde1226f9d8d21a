"""Identifies a named frame, whichever version of pyarrow writes it. Ledgers hold the digests, so they never change."""

import hashlib
import os
from collections.abc import Iterator
from typing import IO

import pyarrow as pa
import pyarrow.compute as pc

FIRST_WITH_V2_PAGES = 27
"""The version of pyarrow that changed the default format of data pages."""

_WRITER = "parquet-cpp-arrow version "
_OLDEST_MAJOR = 18
_CHUNK_BYTES = 1 << 20


class ValueDigest:
    """A digest of column names, types and values. Equal frames must be split into equal batches."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()

    def update(self, rows: pa.Table) -> None:
        for batch in rows.to_batches():
            for part in _parts(batch.to_struct_array()):
                self._hash.update(len(part).to_bytes(8, "little"))
                self._hash.update(part)

    def hex(self) -> str:
        return self._hash.hexdigest()


def _parts(array: pa.Array) -> Iterator[bytes]:
    """Omits what Arrow leaves undefined: padding, offsets, and the memory behind a NULL."""
    kind = array.type
    if isinstance(array, pa.ExtensionArray):
        yield from _parts(array.storage)
        return
    if pa.types.is_map(kind):
        array = array.view(pa.list_(kind.field(0)))
    yield _fixed_width(array.is_valid().cast(pa.uint8()))
    if array.null_count == len(array):
        return
    array = array.drop_null()
    if pa.types.is_struct(kind):
        yield f"struct {kind.num_fields}".encode()
        for field, values in zip(kind, array.flatten(), strict=True):
            yield field.name.encode()
            yield from _parts(values)
    elif kind.num_fields:
        yield b"list"
        yield _fixed_width(pc.list_value_length(array).cast(pa.int64()))
        yield from _parts(array.flatten())
    elif kind in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary()):
        array = array.cast(pa.large_binary())
        _, offsets, data = array.buffers()
        bounds = pa.Array.from_buffers(pa.int64(), len(array) + 1, [None, offsets], offset=array.offset)
        yield b"bytes"
        yield _fixed_width(pc.binary_length(array))
        yield data[bounds[0].as_py() : bounds[-1].as_py()].to_pybytes() if data else b""
    else:
        yield str(kind).encode()
        yield _fixed_width(array.cast(pa.uint8()) if pa.types.is_boolean(kind) else array)


def _fixed_width(array: pa.Array) -> bytes:
    width = array.type.bit_width // 8
    return bytes(array.buffers()[1].slice(array.offset * width, len(array) * width)) if len(array) else b""


def earlier_checksums(file: IO[bytes]) -> list[str]:
    """The SHA-256 that a Parquet file has with each earlier version of pyarrow in its footer.

    That identified a frame up to 0.3.0. It matches unless the two versions also encode the rows differently.
    """
    end = file.seek(-8, os.SEEK_END)
    left = end - int.from_bytes(file.read(4), "little")
    file.seek(0)
    start = hashlib.sha256()
    while chunk := file.read(min(left, _CHUNK_BYTES)):
        start.update(chunk)
        left -= len(chunk)
    before, _, after = file.read().rpartition(f"{_WRITER}{pa.cpp_version}".encode())
    start.update(before)
    checksums = []
    for major in range(_OLDEST_MAJOR, pa.cpp_version_info.major + 1):
        for rest in ("0.0", "0.1", "0.2", "1.0"):
            whole = start.copy()
            whole.update(f"{_WRITER}{major}.{rest}".encode() + after)
            checksums.append(whole.hexdigest())
    return checksums
