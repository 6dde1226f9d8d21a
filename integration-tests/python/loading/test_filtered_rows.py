"""INSERT … SELECT and COPY with a WHERE, over row groups so large that they go column by column."""

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.table import StaticTable

from stevedore_server import Server, arrow, error_of, run
from support.data.encoded_rows import COLUMNS, ROWS, SELECT

pytestmark = pytest.mark.usefixtures("database")

# Their storage types are not their SQL types.
CONVERTED = {
    "tiny": "(id % 100)::TINYINT",
    "huge": "id::BIGINT UNSIGNED",
    "document": "parse_json('{\"n\": ' || id::VARCHAR || '}')",
}
TIMES = {"day": "DATE '2024-01-01' + (id % 365)::INT", "seen": "to_timestamp(1700000000 + id)"}
# Most rows, a few, all, none; with NULLs; with what only a query can evaluate.
WHERES = [
    "amount > 30000",
    "id BETWEEN 20000 AND 20010",
    "id > 30000",
    "id >= 0",
    "text = 'nowhere'",
    "kind NOT LIKE 'kind 1%' AND day > '2024-01-20'",
    "flag OR measure IS NOT NULL",
    "id > 5 AND NULL",
    "id > 5 AND length(text) > 14",
]


def select_list(columns):
    return ", ".join(f"{value} AS {name}" for name, value in columns.items())


def same_rows(connection, table, query):
    got, expected = (arrow(connection, sql).sort_by("id") for sql in (f"SELECT * FROM {table}", query))
    return got.columns == expected.columns


def test_an_insert_takes_the_rows_that_its_query_gives(connection):
    run(connection, f"CREATE TABLE source AS SELECT *, {select_list(CONVERTED | TIMES)} FROM ({SELECT})")
    run(connection, "INSERT INTO source (id, amount) VALUES (-1, 99999)")
    queries = [f"SELECT * FROM source WHERE {where}" for where in [*WHERES, "tiny > 10"]]
    inner = "SELECT text AS b, id AS a, runs FROM source WHERE id > 9"
    queries.append(f"SELECT b AS text, a AS id, a FROM ({inner}) WHERE runs > 0")
    for number, query in enumerate(queries):
        run(connection, f"CREATE TABLE t{number} AS {query}")
        assert same_rows(connection, f"t{number}", query), query


def test_a_load_takes_the_rows_that_its_query_gives(connection, files):
    rows = arrow(connection, f"SELECT *, {select_list(TIMES)}, [id, runs] AS pair FROM ({SELECT})")
    pq.write_table(rows, files / "rows.parquet", write_page_index=True)
    columns = ", ".join([*COLUMNS, *TIMES, "pair"])
    for number, where in enumerate(WHERES):
        query = f"SELECT {columns} FROM @{files.stage} WHERE {where}"
        run(connection, f"CREATE TABLE t{number} AS SELECT {columns} FROM @{files.stage} LIMIT 0")
        run(connection, f"ALTER TABLE t{number} ADD COLUMN constant INT DEFAULT 7")
        [report] = run(connection, f"COPY INTO t{number} ({columns}) FROM ({query}) FILE_FORMAT = (TYPE = PARQUET)")
        assert same_rows(connection, f"t{number}", f"SELECT *, 7::INT FROM ({query})"), where
        assert [{"n": report["Rows_loaded"]}] == run(connection, f"SELECT count(*) AS n FROM t{number}")


@pytest.mark.parametrize(("where", "errors"), [("id <> 7", 0), ("id <> 8", 1)])
def test_null_in_a_required_column_counts_only_where_its_row_passes(connection, files, where, errors):
    names = [None if n == 7 else "x" for n in range(ROWS)]
    pq.write_table(pa.table({"id": range(ROWS), "name": names}), files / "rows.parquet")
    run(connection, "CREATE TABLE t (id BIGINT, name VARCHAR NOT NULL)")
    copy = f"COPY INTO t FROM (SELECT id, name FROM @{files.stage} WHERE {where}) FILE_FORMAT = (TYPE = PARQUET)"
    if errors:
        assert "NULL" in error_of(connection, copy)
    [report] = run(connection, f"{copy} ON_ERROR = continue")
    assert (report["Rows_loaded"], report["Errors_seen"]) == (ROWS - 1 - errors, errors)
    assert run(connection, "SELECT count(name) AS n FROM t WHERE id <> 7") == [{"n": ROWS - 1 - errors}]


def test_nan_is_greater_than_the_bounds_of_its_file(connection):
    number = "CASE WHEN value % 9 > 0 THEN 'NaN'::DOUBLE ELSE 1 END"
    run(connection, f"CREATE TABLE source AS SELECT value AS id, {number} AS x FROM range(0, {ROWS})")
    run(connection, "CREATE TABLE t AS SELECT id FROM source WHERE x > 5")
    assert arrow(connection, "SELECT id FROM t ORDER BY id")["id"].to_pylist() == [n for n in range(ROWS) if n % 9]


def test_the_limit_for_pages_of_loaded_files_does_not_hold_for_a_table(tmp_path):
    text = "CASE WHEN value = 7 THEN repeat('long', 1000000) ELSE value::VARCHAR END"
    arguments = ["--max-block-bytes", 1 << 20]
    with Server(tmp_path / "data", arguments=arguments) as server, server.connect() as connection:
        run(connection, f"CREATE TABLE source AS SELECT value AS id, {text} AS text FROM range(0, {ROWS})")
        query = "SELECT * FROM source WHERE id > 5"
        run(connection, f"CREATE TABLE t AS {query}")
        assert same_rows(connection, "t", query)


def test_a_missing_data_file_is_named(connection, server, database):
    run(connection, f"CREATE TABLE source AS SELECT value AS id, value % 7 AS kind FROM range(0, {ROWS})")
    [path] = server.data_dir.glob(f"warehouse/{database}/source-*/data/*.parquet")
    path.unlink()
    assert path.name in error_of(connection, "CREATE TABLE t AS SELECT * FROM source WHERE kind > 1")


def test_rows_are_skipped_in_the_large_mini_blocks_that_duckdb_writes(connection, files):
    columns = "range * range AS id, (range % 1000)::INT AS k, nullif(range % 77, 3) AS gaps, [range, 1] AS pair"
    rows = f"SELECT {columns}, 'row ' || range AS text FROM range(70000)"
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as engine:
        engine.execute(f"COPY ({rows}) TO '{files / 'v2.parquet'}' (FORMAT parquet, PARQUET_VERSION V2)")
        expected = engine.sql(f"SELECT * FROM ({rows}) WHERE k = 7").to_arrow_table().to_pylist()
    assert "DELTA_BINARY_PACKED" in pq.read_metadata(files / "v2.parquet").row_group(0).column(0).encodings
    for table in ("whole", "loaded", "inserted"):
        run(connection, f"CREATE TABLE {table} (id BIGINT, k INT, gaps BIGINT, pair ARRAY(BIGINT), text VARCHAR)")
    run(connection, f"COPY INTO whole FROM @{files.stage}")
    run(connection, f"COPY INTO loaded FROM (SELECT * FROM @{files.stage} WHERE k = 7) ON_ERROR = CONTINUE")
    run(connection, "INSERT INTO inserted SELECT * FROM whole WHERE k = 7")
    for source in (f"@{files.stage} WHERE k = 7", "whole WHERE k = 7", "loaded", "inserted"):
        assert run(connection, f"SELECT * FROM {source} ORDER BY id") == expected, source


def test_each_zero_has_a_partition_of_its_own(connection, server, database):
    run(connection, "CREATE TABLE t (f DOUBLE) PARTITION BY (f)")
    run(connection, "INSERT INTO t VALUES ('0.0'::DOUBLE), ('-0.0'::DOUBLE), ('NaN'::DOUBLE), (-'NaN'::DOUBLE)")
    tasks = StaticTable.from_metadata(server.newest_metadata(database, "t")).scan().plan_files()
    partitions = sorted((repr(task.file.partition[0]), task.file.record_count) for task in tasks)
    assert partitions == [("-0.0", 1), ("0.0", 1), ("nan", 2)]
    assert run(connection, "SELECT count(*) AS n FROM t WHERE f = 0") == [{"n": 2}]
