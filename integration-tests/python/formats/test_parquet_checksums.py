"""A Parquet page that does not match its checksum fails its file, whether it is copied, decoded or filtered."""

import io
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest


@pytest.mark.parametrize(("rows", "version"), [(100, "1.0"), (100, "2.0"), (150_000, "1.0")])
def test_a_flipped_bit_fails_the_file(loads, rows, version):
    values = pa.Array.from_buffers(pa.int64(), rows, [None, pa.py_buffer(Random(1).randbytes(8 * rows))])
    file = io.BytesIO()
    options = {"use_dictionary": False, "write_page_checksum": True, "write_page_index": True}
    pq.write_table(pa.table({"a": values}), file, compression="zstd", data_page_version=version, **options)
    damaged = bytearray(file.getvalue())
    damaged[4 * rows] ^= 1
    loads.write({"bad": damaged, "good": file.getvalue()})
    for source in loads.location, f"(SELECT a FROM {loads.location} WHERE a <> 0)":
        loads.create("a BIGINT")
        bad, good = loads.sql(f"COPY INTO t FROM {source} FILE_FORMAT = (TYPE = PARQUET) ON_ERROR = SKIP_FILE")
        assert "does not match its checksum" in str(bad)
        assert loads.sql("SELECT count(*) FROM t") == [(rows,)] == [good[1:2]]
