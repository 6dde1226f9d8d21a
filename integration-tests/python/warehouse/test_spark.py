"""Spark 3.5 with Iceberg 1.10 and default settings reads the same rows as Stevedore.

Iceberg uses its vectorized reader, which knows fewer encodings, only if no nested column is selected.
"""

import datetime
import decimal
import os
import random

import duckdb
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.table import StaticTable

from catalog import test_table_layouts
from stevedore_server import Server, arrow, run
from support.data.encoded_rows import ROWS, SELECT
from support.programs.engine_process import embedded_engine
from support.programs.spark_session import Spark
from support.spark_history import History
from warehouse.test_other_engines import OtherEngine, add_columns, change_schema

peer = test_table_layouts.peer


@pytest.fixture(scope="module")
def spark(tmp_path_factory):
    with Spark(tmp_path_factory.mktemp("spark")) as spark:
        yield spark


@pytest.fixture
def check(connection, database, spark):
    """Compares a table's rows in both engines: all of them, and those of each filter. Returns their number."""

    def compare(table, filters=(), order=("id",)):
        where = f"database = '{database}' AND name = '{table}'"
        [row] = run(connection, f"SELECT metadata_location FROM system.tables WHERE {where}")
        name = spark.register(row["metadata_location"])
        rows = arrow(connection, f"SELECT * FROM {table}")
        flat = [field.name for field in rows.schema if not pa.types.is_nested(field.type)]
        queries = [(flat, condition) for condition in ["TRUE", *filters]]
        if flat != rows.column_names:
            queries.append((rows.column_names, "TRUE"))
        keys = [(column, "ascending") for column in order]
        for columns, condition in queries:
            found = spark.query(f"SELECT `{'`, `'.join(columns)}` FROM {name} WHERE {condition}").sort_by(keys)
            expected = arrow(connection, f"SELECT * FROM {table} WHERE {condition}").sort_by(keys)
            assert expected.num_rows > 0 or condition == "TRUE", condition
            assert found.num_rows == expected.num_rows, condition
            for column in columns:
                assert_equal(found[column], expected[column], f"{column} WHERE {condition}")
        return rows.num_rows

    return compare


def assert_equal(found, expected, what):
    expected = expected.cast(found.type)
    # As text, NaN equals NaN.
    is_equal = found.equals(expected) or repr(found.to_pylist()) == repr(expected.to_pylist())
    assert is_equal, what


TYPES = {
    "BOOLEAN": "n % 3 = 0",
    "TINYINT": "n % 256 - 128",
    "SMALLINT UNSIGNED": "n",
    "INT": "n - 2147483648",
    "INT UNSIGNED": "4294967295 - n",
    "BIGINT": "9223372036854775807 - n",
    "BIGINT UNSIGNED": "18446744073709551615::DECIMAL(20, 0) - n",
    "FLOAT": "CASE WHEN n = 1 THEN 'NaN'::DOUBLE ELSE n::DOUBLE / 8 END",
    "DOUBLE": "CASE WHEN n = 1 THEN '-inf'::DOUBLE ELSE sqrt(n::DOUBLE) END",
    "DECIMAL(1, 0)": "n % 19 - 9",
    "DECIMAL(9, 2)": "n - 1000",
    "DECIMAL(18, 4)": "n * 1000003 - 5",
    "DECIMAL(38, 10)": "n * -1000003",
    "DATE": "DATE '1582-10-01' + (n * 8)::INT",
    "TIMESTAMP": "to_timestamp(1700000000000000 + n * 999983)",
    "TIMESTAMP_TZ": "to_timestamp(1700000000000000 + n)",
    "VARCHAR": "'城市 ' || n::VARCHAR",
    "BINARY": "n::VARCHAR::BINARY",
    "VARIANT": "parse_json('[' || n::VARCHAR || ']')",
    "ARRAY(DECIMAL(1, 0))": "[n % 10, NULL]",
    "MAP(VARCHAR, BIGINT)": "{'a': n}",
    "TUPLE(x DOUBLE, b BOOLEAN)": "named_struct('x', n::DOUBLE, 'b', n % 2 = 0)",
    "VECTOR(2)": "[n, 1]",
}


@pytest.mark.parametrize("policy", ["OPTIMIZED", "COMPATIBLE"])
def test_every_type(connection, check, policy):
    columns = ", ".join(f"c{index} {kind}" for index, kind in enumerate(TYPES))
    run(connection, f"CREATE TABLE t (id BIGINT NOT NULL, {columns}) STORAGE_SERIALIZATION_POLICY = {policy}")
    # Distinct values, repeated ones for dictionaries, and NULLs.
    for first, n in [(0, "value"), (6000, "value % 5")]:
        numbers = f"SELECT value, {n} AS n FROM range({first}, {first + 6000}) WHERE value % 7 > 0"
        run(connection, f"INSERT INTO t SELECT value, {', '.join(TYPES.values())} FROM ({numbers})")
    run(connection, "INSERT INTO t (id) VALUES (-1)")
    assert check("t", ["c9 = -7 AND c10 < 0 AND c12 < 0 AND c16 = '城市 2'"]) > 10_000


def test_three_engines_apply_the_position_deletes_of_a_keyed_table(server, connection, database, check, tmp_path):
    run(connection, "CREATE TABLE changes (id BIGINT NOT NULL, seq INT NOT NULL, region INT)")
    run(
        connection,
        """CREATE TABLE t FROM CHANGES changes ON (id) SEQUENCE BY (seq) DELETE WHEN region IS NULL
        PARTITION BY (region) DEFER_REWRITES = TRUE AUTO_OPTIMIZE = FALSE""",
    )
    # Rows move to another partition, and then files that already have deletes lose more.
    for seq, (step, region) in enumerate([(1, "value % 2"), (5, "2"), (7, "NULL")]):
        run(connection, f"INSERT INTO changes SELECT value, {seq}, {region} FROM range(0, 1000, {step})")
        run(connection, "ALTER TABLE t REFRESH")
    expected = [[n, 0, n % 2] if n % 5 else [n, 1, 2] for n in range(1000) if n % 7]
    assert [list(row.values()) for row in run(connection, "SELECT * FROM t ORDER BY id")] == expected
    check("t", ["region = 1 AND id > 500"])

    location = server.newest_metadata(database, "t")
    table = StaticTable.from_metadata(location)
    assert table.schema().identifier_field_names() == {"id"}
    assert all(task.delete_files for task in table.scan().plan_files())
    assert sorted(list(row.values()) for row in table.scan().to_arrow().to_pylist()) == expected
    with embedded_engine("duckdb", tmp_path) as engine:
        assert engine.rows(f"SELECT * FROM iceberg_scan('{location}') ORDER BY id") == expected


def test_every_encoding_before_and_after_rows_change(connection, check):
    run(connection, f"CREATE TABLE t AUTO_OPTIMIZE = FALSE AS {SELECT}")
    assert check("t", ["kind = 'kind 7' OR id = 69999"]) == ROWS
    run(connection, "DELETE FROM t WHERE id % 10 = 0")
    run(connection, "UPDATE t SET flag = NOT flag, text = 'updated' WHERE id % 10 = 1")
    run(
        connection,
        """MERGE INTO t USING (SELECT value * 5 AS id FROM range(0, 100)) AS s ON t.id = s.id
           WHEN MATCHED THEN UPDATE SET same = 'merged' WHEN NOT MATCHED THEN INSERT (id) VALUES (s.id)""",
    )
    assert check("t") == ROWS - ROWS // 10 + 50
    run(connection, "INSERT INTO t (id) VALUES (-1)")
    run(connection, "OPTIMIZE TABLE t")
    assert check("t", ["same = 'merged'"]) == ROWS - ROWS // 10 + 51


def test_schema_changes(connection, check):
    columns = 'id INT NOT NULL, i INT, f FLOAT, d DECIMAL(1, 0), e DECIMAL(9, 2), old VARCHAR, "a b.c" INT, gone INT'
    run(connection, f"CREATE TABLE t ({columns}) AUTO_OPTIMIZE = FALSE")
    assert check("t") == 0
    values = "value, value % 3, value, value % 10, value, value::VARCHAR, value, 1"
    run(connection, f"INSERT INTO t SELECT {values} FROM range(0, 6000)")
    for change in [
        "MODIFY COLUMN id BIGINT NULL, COLUMN i BIGINT, COLUMN f DOUBLE",
        "MODIFY COLUMN d DECIMAL(12, 0), COLUMN e DECIMAL(30, 2)",
        "RENAME COLUMN old TO renamed",
        "DROP COLUMN gone",
        "ADD COLUMN gone VARCHAR DEFAULT 'new'",
    ]:
        run(connection, f"ALTER TABLE t {change}")
    run(connection, "INSERT INTO t (id, d, e) VALUES (5000000000, 999999999999, 1e20)")
    assert check("t", ["i = 2 AND d = 5 AND e > 100 AND f > 1"]) == 6001


def test_partitions(connection, check):
    columns = """id BIGINT, at TIMESTAMP, day DATE, s VARCHAR, flag BOOLEAN, digit DECIMAL(1, 0), price DECIMAL(20, 2),
                 x DOUBLE, bytes BINARY, "a b" INT"""
    by = 'bucket(2, id), hour(at), month(day), truncate(2, s), flag, digit, truncate(50, price), x, bytes, "a b"'
    run(connection, f"CREATE TABLE t ({columns}) PARTITION BY ({by})")
    run(
        connection,
        """INSERT INTO t VALUES
           (1, '1969-12-31 23:59:59.5', '1969-11-30', '城市的', TRUE, -9, -0.01, -0.5, 'a'::BINARY, 1),
           (2, '2024-02-29 12:00:00', '2024-02-29', 'a/b=c', FALSE, 5, 10.65, 1e300, ''::BINARY, 2),
           (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)""",
    )
    filters = [
        "id = 1 AND at < '1970-01-01' AND day = '1969-11-30' AND s = '城市的' AND flag AND digit = -9 AND price < 0",
        "at = '2024-02-29 12:00:00' AND digit = 5 AND price > 10 AND x > 0 OR s IS NULL",
    ]
    assert check("t", filters) == 3


@pytest.fixture(scope="module")
def source():
    """A row group that is large enough to be copied. Each type has distinct and repeated values, and NULLs."""
    numbers = random.Random(1)
    noise = [numbers.getrandbits(30) for _ in range(ROWS)]
    epoch = datetime.datetime(2024, 1, 1, tzinfo=datetime.timezone.utc)
    kinds = {
        "flag": (pa.bool_(), lambda n: n % 2 == 0),
        "int": (pa.int32(), lambda n: n - 2**29),
        "long": (pa.int64(), lambda n: n * n),
        "double": (pa.float64(), lambda n: n / 7),
        "price": (pa.decimal128(15, 2), lambda n: decimal.Decimal(n) / 100),
        "wide": (pa.decimal128(38, 2), lambda n: decimal.Decimal(-n)),
        "at": (pa.timestamp("us", "UTC"), lambda n: epoch + datetime.timedelta(microseconds=n)),
        "text": (pa.string(), lambda n: f"é{n:x}"),
    }
    columns = {"id": pa.array(range(ROWS))}
    for name, (kind, value) in kinds.items():
        values = pa.array(map(value, noise), kind)
        columns[f"{name}_distinct"] = values
        columns[f"{name}_sparse"] = values.take(
            [n % 9 if n % 4 and row > 25_000 else None for row, n in enumerate(noise)]
        )
    return pa.table(columns)


def with_encodings(**by_prefix):
    def write(rows, path):
        encodings = {name: by_prefix.get(name.split("_")[0], "PLAIN") for name in rows.column_names}
        pq.write_table(rows, path, use_dictionary=False, column_encoding=encodings, store_decimal_as_integer=True)

    return write


def with_required_columns(rows, path):
    schema = pa.schema(field.with_nullable(rows[field.name].null_count > 0) for field in rows.schema)
    pq.write_table(rows.cast(schema), path, compression="gzip", compression_level=1, version="1.0")


def with_duckdb(options):
    def write(rows, path):
        with duckdb.connect() as engine:
            engine.register("source", rows)
            engine.execute(f"COPY source TO '{path}' ({options})")

    return write


DELTAS = dict.fromkeys(["id", "int", "long", "price", "at"], "DELTA_BINARY_PACKED")
WRITERS = {
    "fallback.parquet": lambda rows, path: pq.write_table(rows, path, dictionary_pagesize_limit=50_000),
    "v2.parquet": lambda rows, path: pq.write_table(rows, path, data_page_version="2.0", compression="zstd"),
    "required.parquet": with_required_columns,
    "delta.parquet": with_encodings(**DELTAS, text="DELTA_BYTE_ARRAY", wide="DELTA_BYTE_ARRAY", flag="RLE"),
    "split.parquet": with_encodings(
        text="DELTA_LENGTH_BYTE_ARRAY", double="BYTE_STREAM_SPLIT", int="BYTE_STREAM_SPLIT"
    ),
    "lz4.parquet": lambda rows, path: pq.write_table(rows, path, compression={"id": "snappy", "text_sparse": "lz4"}),
    "duckdb_v1.parquet": with_duckdb("PARQUET_VERSION V1"),
    "duckdb_v2.parquet": with_duckdb("PARQUET_VERSION V2"),
    "polars.parquet": lambda rows, path: polars.DataFrame(rows).write_parquet(path),
    "rows.csv": lambda rows, path: polars.DataFrame(rows[-6000:]).write_csv(path),
    "rows.ndjson": lambda rows, path: polars.DataFrame(rows[-6000:]).write_ndjson(path),
}
COLUMN_TYPES = {
    "flag": "BOOLEAN",
    "int": "INT",
    "long": "BIGINT",
    "double": "DOUBLE",
    "price": "DECIMAL(15, 2)",
    "wide": "DECIMAL(38, 2)",
    "at": "TIMESTAMP",
    "text": "VARCHAR",
}


@pytest.mark.parametrize("file", WRITERS)
def test_loaded_files(connection, check, files, source, file):
    WRITERS[file](source, files / file)
    columns = ", ".join(f"{name}_distinct {kind}, {name}_sparse {kind}" for name, kind in COLUMN_TYPES.items())
    # Every column that may be copied is.
    run(connection, f"CREATE TABLE t (id BIGINT, {columns}) RECOMPRESS = FALSE")
    kind = file.split(".")[1]
    options = "CSV SKIP_HEADER = 1" if kind == "csv" else kind
    run(connection, f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = {options})")
    last = source["text_distinct"][-1]
    filters = [f"text_distinct = '{last}'"] if file in ("fallback.parquet", "required.parquet") else []
    assert check("t", filters) == (ROWS if kind == "parquet" else 6000)


def test_copied_nested_columns(connection, check, files, source):
    rows = source.select(["id", "flag_sparse"])
    rows = rows.append_column("pair", source.select(["flag_distinct", "text_sparse"]).to_struct_array())
    rows = rows.append_column("many", pa.array([[n, None] if n % 3 else None for n in range(ROWS)]))
    columns = (
        "id BIGINT, flag_sparse BOOLEAN, pair TUPLE(flag_distinct BOOLEAN, text_sparse VARCHAR), many ARRAY(BIGINT)"
    )
    run(connection, f"CREATE TABLE t ({columns}) RECOMPRESS = FALSE")
    for number, file in enumerate(["v2.parquet", "required.parquet", "duckdb_v2.parquet", "polars.parquet"]):
        WRITERS[file](rows.set_column(0, "id", pa.array(range(number * ROWS, (number + 1) * ROWS))), files / file)
    run(connection, f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = PARQUET)")
    assert check("t") == 4 * ROWS


def test_copied_dictionaries_of_widened_columns(connection, check, files, source):
    """Iceberg decodes dictionaries of Parquet 1.0 lazily, and those of later versions at once."""
    rows = source.select(["id", "int_sparse", "price_sparse"])
    run(connection, "CREATE TABLE t (id BIGINT, int_sparse INT, price_sparse DECIMAL(15, 2)) RECOMPRESS = FALSE")
    for number, version in enumerate(["1.0", "2.6", "1.0"]):
        part = rows.set_column(0, "id", pa.array(range(number * ROWS, (number + 1) * ROWS)))
        pq.write_table(part, files / f"{number}.parquet", version=version, store_decimal_as_integer=True)
    run(connection, f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = PARQUET)")
    run(connection, "ALTER TABLE t MODIFY COLUMN int_sparse BIGINT, COLUMN price_sparse DECIMAL(30, 2)")
    assert check("t") == 3 * ROWS


def test_types_that_only_other_engines_create(spark, tmp_path):
    """Spark has no TIME."""
    with Server(tmp_path / "data") as server, server.connect() as connection:
        run(connection, "CREATE TABLE t (id BIGINT)")
        run(connection, "INSERT INTO t VALUES (-1)")
    change_schema(add_columns)(OtherEngine(server.newest_metadata("default", "t")))
    with Server(tmp_path / "data") as server, server.connect() as connection:
        values = "'8f14e45f-ceea-467f-9d1e-0123456789ab', 'abcd'::BINARY, '2024-01-01 10:00:00'"
        run(connection, f"INSERT INTO t (id, u, f, at) SELECT value, {values} FROM range(0, 100)")
    engine = OtherEngine(server.newest_metadata("default", "t"))
    change_schema(lambda schema: schema.delete_column("t"))(engine)
    found = spark.query(f"SELECT DISTINCT u, f, at FROM {spark.register(engine.path.as_uri())} WHERE id >= 0")
    expected = {"u": "8f14e45f-ceea-467f-9d1e-0123456789ab", "f": b"abcd", "at": datetime.datetime(2024, 1, 1, 10)}
    assert found.to_pylist() == [expected]


@pytest.fixture(scope="module")
def catalogs(spark, server):
    """Spark has the server's catalog as `own`. Its catalog `direct` writes tables that the server can register."""
    own = {"type": "rest", "uri": f"http://127.0.0.1:{server.http_port}/iceberg"}
    direct = {"type": "hadoop", "warehouse": (server.data_dir / "warehouse").as_uri()}
    for name, settings in {"own": own, "direct": direct}.items():
        spark.set(f"spark.sql.catalog.{name}", "org.apache.iceberg.spark.SparkCatalog")
        for key, value in (settings | {"cache-enabled": "false"}).items():
            spark.set(f"spark.sql.catalog.{name}.{key}", value)


@pytest.mark.parametrize("case", range(int(os.environ.get("STEVEDORE_SPARK_CASES", "2"))))
def test_random_history(spark, catalogs, connection, peer, files, case):
    seed, name = f"{os.environ.get('STEVEDORE_SPARK_SEED', 'spark')}-{case}", f"history_{case}"
    print("seed:", seed)
    table = History(seed, spark, files)
    table.use(connection, name)
    if case % 2:
        # In format version 1, a dropped partition field becomes a `void` field.
        table.create(f"direct.old.{name}", version=1)
        table.drop_field()
        table.change_in_spark(1, merge_on_read=False)
        table.in_spark("ALTER TABLE $t SET TBLPROPERTIES ('format-version' = '2')")
        *_, [location] = table.in_spark("SELECT file FROM $t.metadata_log_entries")
        table.in_stevedore(f"CREATE TABLE $t FROM ICEBERG '{location}'")
        table.spark_name = f"own.default.{name}"
    else:
        table.create(f"own.default.{name}", version=2)
    # Spark's row changes rewrite loaded rows, and a concurrent compaction would fail them.
    table.in_stevedore("ALTER TABLE $t SET OPTIONS (ALLOW_EXTERNAL_REWRITES = TRUE AUTO_OPTIMIZE = FALSE)")
    table.change_in_spark(3)
    for route, prefix in [(peer, "peer.default."), (connection, "")]:
        table.use(route, prefix + name)
        table.random.choice([table.add_column, table.drop_column, table.rename])(table.in_stevedore)
        table.load()
        if route is connection:
            table.delete(table.in_stevedore)
            table.update(table.in_stevedore)
        table.check()
    table.change_in_spark(1)
    table.in_stevedore("OPTIMIZE TABLE $t")
    table.check()
