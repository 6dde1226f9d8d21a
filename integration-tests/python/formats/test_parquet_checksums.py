"""A Parquet page that does not match its checksum fails its file, whether it is copied, decoded or filtered."""

import io
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import Server
from support.load_fixture import Loads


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


def test_a_flipped_bit_fails_a_row_group_that_is_read_in_windows(tmp_path):
    values = [Random(row).randbytes(100_000) for row in range(360)]
    options = {"use_dictionary": False, "write_page_checksum": True, "write_batch_size": 4, "compression": "zstd"}
    limits = ["--memory-budget", "64MiB"]
    with Server(tmp_path / "data", allow_fs=[tmp_path], arguments=limits) as server, server.connect() as connection:
        loads = Loads(server, connection, "default", tmp_path / "files")
        for column, rows in ("a BINARY", values), ("a ARRAY(BINARY)", [[value] for value in values]):
            pq.write_table(pa.table({"a": rows}), file := io.BytesIO(), **options)
            damaged = bytearray(file.getvalue())
            damaged[damaged.index(values[60][:16])] ^= 1
            loads.write({"bad": damaged})
            loads.create(column)
            assert "does not match its checksum" in loads.copy_error("TYPE = PARQUET")
            loads.write({"bad": file.getvalue()})
            query = f"SELECT count(a) FROM {loads.location} (FILE_FORMAT => 'PARQUET')"
            assert loads.sql(query) == [(len(rows),)]
