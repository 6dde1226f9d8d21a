"""Data files of many rows, in every encoding that workers choose, and those that are made of copied chunks."""

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import Server, arrow, error_of, run
from support.data.encoded_rows import COLUMNS, ROWS, SELECT


@pytest.fixture
def data_files(server, database):
    return lambda table: sorted(map(str, server.data_dir.glob(f"warehouse/{database}/{table}-*/data/*.parquet")))


def chunks(paths):
    footers = [pq.read_metadata(path) for path in paths]
    groups = [footer.row_group(n) for footer in footers for n in range(footer.num_row_groups)]
    return [group.column(n) for group in groups for n in range(group.num_columns)]


def codecs(paths):
    return {(chunk.path_in_schema, chunk.compression) for chunk in chunks(paths)}


def test_other_readers_find_the_values_in_every_encoding(connection, data_files):
    run(connection, f"CREATE TABLE t AS {SELECT}")
    expected = arrow(connection, SELECT).sort_by("id").to_pydict()
    assert list(expected) == list(COLUMNS)
    assert pq.read_table(data_files("t")).sort_by("id").to_pydict() == expected
    with duckdb.connect() as engine:
        assert pa.table(engine.read_parquet(data_files("t"))).sort_by("id").to_pydict() == expected
    used = {encoding for chunk in chunks(data_files("t")) for encoding in chunk.encodings}
    assert used == {"PLAIN", "RLE", "RLE_DICTIONARY", "DELTA_BINARY_PACKED"}


def test_split_floats_are_not_copied_into_a_table(connection, files, data_files):
    rows = pa.table({"x": [n / 7 for n in range(ROWS)]})
    pq.write_table(rows, files / "rows.parquet", use_dictionary=False, use_byte_stream_split=True)
    run(connection, "CREATE TABLE t (x DOUBLE) RECOMPRESS = FALSE")
    run(connection, f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = PARQUET)")
    assert {chunk.encodings for chunk in chunks(data_files("t"))} == {("PLAIN", "RLE")}
    assert pq.read_table(data_files("t")).to_pydict() == rows.to_pydict()


@pytest.fixture
def load_snappy(connection, database, files):
    """Workers write no Snappy: a chunk that has it was copied."""
    ids = range(ROWS)
    noise = [n * n * 6364136223846793005 % 2**63 for n in ids]
    rows = pa.table({"id": ids, "noise": noise, "name": [f"n{n % 7}" if n % 5 else None for n in ids]})
    pq.write_table(rows, files / "rows.parquet", compression="snappy", use_dictionary=["id", "name"])

    def load(table, options=""):
        run(connection, f"CREATE TABLE {table} (id BIGINT, noise BIGINT, name VARCHAR) AUTO_OPTIMIZE = FALSE {options}")
        run(connection, f"COPY INTO {table} FROM @{files.stage} FILE_FORMAT = (TYPE = PARQUET)")
        assert arrow(connection, f"SELECT * FROM {table}").sort_by("id").to_pydict() == rows.to_pydict()

    return load


def test_columns_are_encoded_again_where_they_would_be_much_larger(load_snappy, data_files):
    load_snappy("small")
    assert codecs(data_files("small")) == {("id", "ZSTD"), ("noise", "SNAPPY"), ("name", "SNAPPY")}
    load_snappy("fast", "RECOMPRESS = FALSE")
    assert {codec for _, codec in codecs(data_files("fast"))} == {"SNAPPY"}


def test_columns_that_a_query_passes_on_are_copied_by_their_ids(connection, load_snappy, data_files):
    load_snappy("source", "RECOMPRESS = FALSE")
    run(connection, "INSERT INTO source VALUES (-1, -2, 'of a small file')")
    for old, new in [("id", "key"), ("noise", "id")]:
        run(connection, f"ALTER TABLE source RENAME COLUMN {old} TO {new}")

    def is_copied(table, columns, query):
        run(connection, f"CREATE TABLE {table} {columns}")
        run(connection, f"INSERT INTO {table} {query}")
        got = arrow(connection, f"SELECT * FROM {table}")
        expected = arrow(connection, query).rename_columns(got.column_names).cast(got.schema)
        assert got.sort_by("a").equals(expected.sort_by("a")), table
        return "SNAPPY" in {codec for _, codec in codecs(data_files(table))}

    assert is_copied("whole", "(a BIGINT, b BIGINT, c VARCHAR)", "SELECT * FROM source")
    assert run(connection, "SELECT count(source$file) AS n FROM whole") == [{"n": 0}]
    told = "SELECT min(a) AS least, max(a) AS greatest, count(c) AS names FROM whole"
    assert run(connection, told) == [{"least": -1, "greatest": ROWS - 1, "names": ROWS * 4 // 5 + 1}]
    assert is_copied("turned", "(c VARCHAR, a BIGINT, b BIGINT)", "SELECT name, id, s.id AS again FROM source AS s")
    assert not is_copied("filtered", "(a BIGINT)", "SELECT key FROM source WHERE key > 5")
    # The file has another column under this name.
    assert not is_copied("renamed", "(a BIGINT)", "SELECT id FROM source WHERE id > 1000000")
    assert not is_copied("computed", "(a BIGINT)", "SELECT key + 1 FROM source")
    assert not is_copied("narrower", "(a INT)", "SELECT key FROM source")
    run(connection, "ALTER TABLE source ADD COLUMN later INT")
    assert not is_copied("added", "(a BIGINT, b INT)", "SELECT key, later FROM source")
    run(connection, "CREATE TABLE required (name VARCHAR NOT NULL)")
    assert "NULL" in error_of(connection, "INSERT INTO required SELECT name FROM source")


def test_a_row_group_of_which_all_rows_pass_a_where_is_copied(connection, files, load_snappy, data_files):
    load_snappy("source", "RECOMPRESS = FALSE")
    for number, (where, codec) in enumerate([("id >= 0", "SNAPPY"), ("id >= 1", "ZSTD")]):
        for table in (f"inserted{number}", f"loaded{number}"):
            run(connection, f"CREATE TABLE {table} (noise BIGINT, name VARCHAR) RECOMPRESS = FALSE")
        run(connection, f"INSERT INTO inserted{number} SELECT noise, name FROM source WHERE {where}")
        select = f"SELECT noise, name FROM @{files.stage} WHERE {where}"
        run(connection, f"COPY INTO loaded{number} FROM ({select}) FILE_FORMAT = (TYPE = PARQUET)")
        for table in (f"inserted{number}", f"loaded{number}"):
            assert codecs(data_files(table)) == {("noise", codec), ("name", codec)}, table
            assert run(connection, f"SELECT count(*) AS n FROM {table}") == [{"n": ROWS - number}]


def test_a_year_of_days_in_any_order_makes_a_file_a_day_with_little_memory(tmp_path):
    columns = "n, DATE '2024-01-01' + (n % 365)::INT AS day, repeat(n::VARCHAR, 20) AS text"
    rows = f"SELECT {columns} FROM range(250000) AS t(n)"
    folder = (tmp_path / "in").resolve()
    folder.mkdir()
    with duckdb.connect() as engine:
        # 32 MB, twice the memory that writers have.
        engine.execute(f"COPY ({rows}) TO '{folder}/rows.csv' (HEADER false)")
        expected = pa.table(engine.sql(rows)).to_pydict()
    arguments = ["--memory-budget", str(64 << 20)]
    with Server(tmp_path / "data", allow_fs=[folder], arguments=arguments) as server, server.connect() as connection:
        run(connection, "CREATE TABLE t (n BIGINT, day DATE, text VARCHAR) PARTITION BY (day)")
        run(connection, f"COPY INTO t FROM 'fs://{folder}/' FILE_FORMAT = (TYPE = CSV)")
    paths = list(server.data_dir.glob("warehouse/*/t-*/data/*.parquet"))
    assert len(paths) == 365
    assert pq.read_table(paths).sort_by("n").to_pydict() == expected
