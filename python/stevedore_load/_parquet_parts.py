"""Joins Parquet files of one schema into one, without decoding them. So several threads can encode one file.

It reads only files that pyarrow has just written, without page indexes or Bloom filters.
"""

from __future__ import annotations

from typing import IO

from ._thrift import Struct, decode_struct, encode_struct

_MAGIC = b"PAR1"
_LENGTH_BYTES = 4

# The ids of fields in parquet.thrift.
_FILE_ROWS = 3
_FILE_ROW_GROUPS = 4
_GROUP_COLUMNS = 1
_GROUP_OFFSETS = (5,)
_GROUP_ORDINAL = 7
_CHUNK_OFFSETS = (2,)
_CHUNK_METADATA = 3
_METADATA_OFFSETS = (9, 10, 11)


class JoinedParquet:
    """The first part gives the schema and the key-value metadata."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._footer: Struct | None = None
        self._bytes_written = file.write(_MAGIC)

    def append(self, part: memoryview) -> None:
        footer_end = len(part) - len(_MAGIC) - _LENGTH_BYTES
        footer_start = footer_end - int.from_bytes(part[footer_end : footer_end + _LENGTH_BYTES], "little")
        footer = decode_struct(bytes(part[footer_start:footer_end]))
        for group in footer.structs(_FILE_ROW_GROUPS):
            _move_row_group(group, self._bytes_written - len(_MAGIC))
        self._bytes_written += self._file.write(part[len(_MAGIC) : footer_start])
        if self._footer is None:
            self._footer = footer
        else:
            self._footer.add(_FILE_ROWS, footer.integer(_FILE_ROWS))
            self._footer.extend(_FILE_ROW_GROUPS, footer.structs(_FILE_ROW_GROUPS))

    def finish(self) -> None:
        """There must be at least one part."""
        assert self._footer is not None
        footer = encode_struct(self._footer)
        self._file.write(footer + len(footer).to_bytes(_LENGTH_BYTES, "little") + _MAGIC)


def _move_row_group(group: Struct, distance: int) -> None:
    group.remove(_GROUP_ORDINAL)
    _move(group, _GROUP_OFFSETS, distance)
    for chunk in group.structs(_GROUP_COLUMNS):
        _move(chunk, _CHUNK_OFFSETS, distance)
        _move(chunk.struct(_CHUNK_METADATA), _METADATA_OFFSETS, distance)


def _move(struct: Struct, offset_fields: tuple[int, ...], distance: int) -> None:
    for field in offset_fields:
        # An offset of 0 is unset.
        if struct.integer(field):
            struct.add(field, distance)
