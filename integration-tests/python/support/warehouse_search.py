"""Searches every file under a directory for strings, in its bytes and in its decoded content."""

import gzip
import io
from collections.abc import Iterator, Sequence
from pathlib import Path

import fastavro
import pyarrow as pa
import pyarrow.parquet


def parquet_content(data: bytes) -> Iterator[tuple[str, object]]:
    metadata = pa.parquet.read_metadata(pa.BufferReader(data))
    yield "parquet footer", (metadata.to_dict(), metadata.metadata)
    # A dictionary page can have values that no row uses.
    table = pa.parquet.ParquetFile(pa.BufferReader(data), read_dictionary=metadata.schema.names).read()
    yield "parquet rows", table.to_pylist()
    chunks = [chunk for column in table.columns for chunk in column.chunks]
    dictionaries = [chunk.dictionary for chunk in chunks if pa.types.is_dictionary(chunk.type)]
    yield "parquet dictionary", [dictionary.to_pylist() for dictionary in dictionaries]


def decoded_content(data: bytes) -> Iterator[tuple[str, object]]:
    """The kind and content of each part of a file. Fails for a binary format that it cannot decode."""
    if data.startswith(b"PAR1"):
        yield from parquet_content(data)
    elif data.startswith(b"Obj\x01"):
        yield "avro", list(fastavro.reader(io.BytesIO(data)))
    elif data.startswith(b"\x1f\x8b"):
        yield "gzip", gzip.decompress(data).decode()
    elif data.startswith(b"\x28\xb5\x2f\xfd"):
        yield "zstd", pa.input_stream(pa.py_buffer(data), compression="zstd").read().decode()
    else:
        yield "text", data.decode()


def search(directory: Path, strings: Sequence[str]) -> set[tuple[str, str]]:
    """The relative path and the kind of content of each match."""
    matches = set()
    for path in directory.rglob("*"):
        try:
            data = path.read_bytes()
        except (IsADirectoryError, FileNotFoundError):
            continue
        for kind, content in [("bytes", data), *decoded_content(data)]:
            text = repr(content)
            if any(string in text for string in strings):
                matches.add((str(path.relative_to(directory)), kind))
    return matches
