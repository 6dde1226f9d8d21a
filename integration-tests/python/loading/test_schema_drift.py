"""Only files that load change a table's schema, and types change without changing a value."""

import datetime
import gzip
import io
import json
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.types import StringType

from stevedore_server import run
from support.coordinator_cluster import wait_for

CSV, NDJSON, PARQUET = "TYPE = CSV PARSE_HEADER = TRUE", "TYPE = NDJSON", "TYPE = PARQUET"


def with_optional_columns(file_format):
    return f"{file_format} MISSING_FIELD_AS = FIELD_DEFAULT"


def parquet(**columns):
    out = io.BytesIO()
    pq.write_table(pa.table(columns), out)
    return out.getvalue()


def ndjson(*records):
    return "".join(json.dumps(record) + "\n" for record in records)


def create(loads, columns, row=None, options=""):
    loads.sql(f"CREATE TABLE t ({columns}) {options} ENABLE_SCHEMA_EVOLUTION = TRUE")
    if row:
        loads.sql(f"INSERT INTO t VALUES ({row})")


def changes(loads):
    rows = "system.load_warnings WHERE database = current_database() AND code = 'schema_changed'"
    return [
        (file, text.removeprefix("the schema changed: "))
        for file, text in loads.sql(f"SELECT file, message FROM {rows} ORDER BY 1")
    ]


def iceberg(loads):
    return RestCatalog("own", uri=f"http://127.0.0.1:{loads.server.http_port}/iceberg").load_table(loads.table)


GOOD = {CSV: "id,new\n2,n\n", NDJSON: ndjson({"id": 2, "new": "n"}), PARQUET: parquet(id=[2], new=["n"])}
UNRELATED = {
    "error page": (CSV, "<html><body>503" + " Service Unavailable" * 100 + "</body></html>"),
    "delimiter": (CSV, "id;day\n3;1\n"),
    "no header": (CSV, "3,1\n4,1\n"),
    "directory column": (CSV, "day,rows\n1,50\n"),
    "new column": (CSV, "new\nx\n"),
    "error object": (NDJSON, ndjson({"error": "quota"})),
    "new field": (NDJSON, ndjson({"new": "x"})),
    "other table": (PARQUET, parquet(new=["x"], rows=[50])),
}


@pytest.mark.parametrize("kind", UNRELATED)
def test_an_unrelated_file_fails_alone_and_in_a_batch(loads, kind):
    file_format, content = UNRELATED[kind]
    create(loads, "id BIGINT, day INT", "1, 0")
    causes = {"delimiter": "the file has another delimiter", "directory column": "the file lacks 'id'"}
    cause = "odd': " + causes.get(kind, "none of the file's columns")
    loads.write({"day=1/odd": content})
    assert cause in loads.copy_error(file_format)
    loads.write({"day=1/good": GOOD[file_format]})
    assert cause in loads.copy_error(file_format)
    assert loads.copied(file_format, "ON_ERROR = CONTINUE") == [(1, 0, None), (2, 1, "n")]
    assert changes(loads) == [("day=1/good", "added 'new' (VARCHAR)")]


def test_unrelated_files_load_into_an_empty_table_or_on_request(loads):
    create(loads, "placeholder INT")
    loads.write({"a": "x,y\n1,2\n", "b": "x;y\n3;4\n"})
    assert loads.copied(with_optional_columns(CSV), "ON_ERROR = SKIP_FILE") == [(None, 1, 2)]
    assert (None, None, None, "3;4") in loads.copied(with_optional_columns(CSV), "ALLOW_UNRELATED_FILES = TRUE")


NOT_LOADED = {
    "rejected": (NDJSON, "CONTINUE", ndjson({"id": "x", "new": [], "junk": 1, "n": 2**40, "p": {"b": 1}})),
    "skipped": (CSV, "SKIP_FILE", "id,junk,n\n3,j,9999999999\nx,j,1\n"),
    "cut record": (NDJSON, "SKIP_FILE", '{"id": 3, "junk": 1, "n'),
    "cut gzip": (NDJSON, "SKIP_FILE", gzip.compress(b'{"id": 3, "junk": 1}\n') + gzip.compress(b"{}")[:11]),
    "header only": (CSV, "ABORT", "id,junk\n"),
    "no rows": (PARQUET, "ABORT", parquet(n=pa.array([], pa.int64()), junk=pa.array([], pa.int64()))),
    "typed": (PARQUET, "SKIP_FILE", parquet(id=["x"], n=[1], p=[{"a": 1, "b": 1}], junk=[1])),
}


@pytest.mark.parametrize("kind", NOT_LOADED)
def test_a_file_without_loaded_rows_changes_nothing(loads, kind):
    file_format, on_error, content = NOT_LOADED[kind]
    create(loads, "id BIGINT, n INT, p TUPLE(a INT)")
    before = loads.types()
    loads.write({"bad": content})
    assert loads.copied(with_optional_columns(file_format), f"ON_ERROR = {on_error}") == []
    assert loads.types() == before
    loads.write({"good": GOOD[file_format]})
    assert loads.copied(with_optional_columns(file_format), f"ON_ERROR = {on_error} FORCE = TRUE") == [
        (2, None, None, "n")
    ]
    assert loads.types() == before | {"new": "VARCHAR"}
    assert changes(loads) == [("good", "added 'new' (VARCHAR)")]


def test_the_rows_of_such_a_file_are_rejected_once(loads):
    create(loads, "id INT")
    loads.write({"bad": "id,junk\nx,j\n", "good": GOOD[CSV]})
    assert loads.copied(with_optional_columns(CSV), "ON_ERROR = CONTINUE REJECTS = r") == [(2, "n")]
    assert loads.sql("SELECT raw_record FROM r") == [("x,j",)]


def test_files_skipped_for_a_warning_or_their_delivery_change_nothing(loads):
    create(loads, "id INT, v INT DEFAULT 0")
    loads.write({"1/a": "id,junk\n1,j\n", "1/b": "id\nx\n", "1/_DONE": "", "2/a": GOOD[CSV], "2/_DONE": ""})
    assert loads.copied(with_optional_columns(CSV), "ON_ERROR = SKIP_DELIVERY MARKER_FILE = '_DONE'") == [(2, 0, "n")]
    loads.write({"3/a": "id,junk\n1,j,surplus\n", "3/b": "id\n3\n"})
    options = "PATTERN = '3/.*' ON_WARNING = SKIP_FILE (extra_fields)"
    assert loads.copied(f"{CSV} ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE", options) == [(2, 0, "n"), (3, 0, None)]


def test_a_field_that_a_skipped_file_has_first_is_not_dropped_from_another(loads):
    create(loads, "id INT")
    loads.write({"bad": ndjson({"id": "x", "late": 1}), "good": ndjson({"id": 1}, {"id": 2, "late": 2})})
    assert loads.copied(NDJSON, "ON_ERROR = SKIP_FILE") == [(1, None), (2, 2)]


@pytest.mark.parametrize("route", ["parquet", "json", "alter"])
def test_nested_types_gain_fields_and_wider_numbers(loads, route):
    def types(inner):
        return {"p": inner, "l": f"ARRAY({inner})", "m": f"MAP(VARCHAR, {inner})"}

    def columns(inner):
        return ", ".join(f"{name} {ty}" for name, ty in types(inner).items())

    wide, old, new = "TUPLE(a BIGINT, b VARCHAR)", {"a": 1}, {"b": "x", "a": 2**40}
    create(loads, f"id BIGINT, {columns('TUPLE(a INT)')}")
    loads.sql("CREATE STREAM s ON TABLE t")
    loads.write({"a": ndjson({"id": 1, "p": old, "l": [old], "m": {"k": old}})})
    before, snapshot = loads.copied(NDJSON), iceberg(loads).current_snapshot().snapshot_id
    if route == "alter":
        loads.sql(f"ALTER TABLE t MODIFY COLUMN {columns(wide)}")
    if route == "json":
        loads.write({"b": ndjson({"id": 2, "p": new, "l": [new], "m": {"k": new}})})
    else:
        entries = pa.array([[("k", new)]], pa.map_(pa.string(), pa.scalar(new).type))
        loads.write({"b": parquet(id=[2], p=[new], l=[[new]], m=entries)})
    expected = [(n, value, [value], [("k", value)]) for n, value in [(1, old | {"b": None}), (2, new)]]
    assert loads.copied(NDJSON if route == "json" else PARQUET) == expected
    assert loads.types() == {"id": "BIGINT"} | types(wide)
    assert ("widened 'l.a' from INT to BIGINT, added 'l.b' (VARCHAR)" in str(changes(loads))) == (route != "alter")
    assert loads.sql("SELECT id, p, l, m FROM s ORDER BY id") == expected
    assert loads.sql(f"SELECT * FROM t AT (SNAPSHOT => '{snapshot}')") == before
    assert [tuple(row.values()) for row in iceberg(loads).scan().to_arrow().sort_by("id").to_pylist()] == expected
    iceberg(loads).update_schema().add_column("theirs", StringType()).commit()
    loads.sql("OPTIMIZE TABLE t ALL")
    assert loads.rows() == [(*row, None) for row in expected]


@pytest.mark.parametrize("partitioning", ["id, d", "bucket(4, id), truncate(10, d)"])
def test_promoted_columns_keep_their_partitions_and_bounds(loads, partitioning):
    create(loads, "id INT, f FLOAT, d DECIMAL(4, 2)", "-1, 0.5, -1.25", f"PARTITION BY ({partitioning})")
    loads.write({"a": "id,f,d\n7,1,1\n", "b": "id,f,d\n7,2,1\n"})
    loads.copied(CSV)
    big = (2**40, 0.1, Decimal("12345678901234567890.25"))
    loads.write({"a": parquet(id=[big[0]], f=[big[1]], d=[big[2]])})
    assert "widened" in str(loads.sql(f"EXPLAIN {loads.copy('ON_CHANGE = REPLACE')}"))
    expected = [(-1, 0.5, Decimal("-1.25")), (7, 2, 1), big]
    assert loads.copied(PARQUET, "ON_CHANGE = REPLACE") == expected
    assert loads.types() == {"id": "BIGINT", "f": "DOUBLE", "d": "DECIMAL(22, 2)"}
    for row in expected:
        assert loads.sql("SELECT * FROM t WHERE id = {} AND f = {} AND d = {}".format(*row)) == [row]
    loads.sql("DELETE FROM t WHERE id = 7")
    assert loads.sql("SELECT min(id), max(id), count(*) FROM t") == [(-1, 2**40, 2)]
    assert sorted(iceberg(loads).scan().to_arrow()["id"].to_pylist()) == [-1, 2**40]


def test_text_widens_only_the_numbers_that_do_not_fit(loads):
    create(loads, "id INT, n INT, d DECIMAL(4, 2)")
    loads.write({"a.csv": "id,n,d\n1,2147483647,123.5\n", "b.csv": "id,n,d\n2,2147483648,1\n"})
    assert "widened 'n'" in loads.loaded()
    assert [text for _, text in changes(loads) if "'d'" in text] == ["widened 'd' from DECIMAL(4, 2) to DECIMAL(5, 2)"]
    assert loads.types() == {"id": "INT", "n": "BIGINT", "d": "DECIMAL(5, 2)"}


def test_a_new_nested_field_never_rounds(loads):
    create(loads, "p TUPLE(a INT)")
    loads.write({"a": ndjson({"p": {"b": 1}})})
    loads.copied(NDJSON)
    loads.write({"b": ndjson({"p": {"b": 1.5}})})
    loads.copied(NDJSON)
    assert loads.sql("SELECT p.b FROM t ORDER BY 1") == [(1,), (1.5,)]


def test_concurrent_loads_keep_each_others_nested_fields(loads):
    def load(name):
        with loads.server.connect() as connection:
            run(connection, f"COPY INTO {loads.table} FROM {loads.location} FILES = ('{name}')")

    create(loads, "id INT, p TUPLE(a INT)")
    names = ["b1", "b2", "c1", "d1"]
    loads.write({name: parquet(id=[n], p=[{"a": n, name[0]: name}]) for n, name in enumerate(names)})
    with ThreadPoolExecutor() as pool:
        list(pool.map(load, names))
    assert loads.rows() == [(n, dict.fromkeys("bcd") | {"a": n, name[0]: name}) for n, name in enumerate(names)]


def test_a_nested_type_keeps_its_fields_and_a_valid_default(loads):
    loads.create("id INT, p TUPLE(a INT, b INT) DEFAULT (1, 2)")
    alter = "ALTER TABLE t MODIFY COLUMN p"
    assert "must keep its field names" in loads.error(f"{alter} TUPLE(a INT, c INT)")
    assert "new DEFAULT" in loads.error(f"{alter} TUPLE(a INT, b INT, c INT)")
    loads.sql("INSERT INTO t (id) VALUES (1)")
    loads.sql(f"{alter} TUPLE(c INT, a INT, b INT) DEFAULT (3, 1, 2)")
    loads.sql("INSERT INTO t (id) VALUES (2)")
    assert loads.rows() == [(1, {"a": 1, "b": 2, "c": None}), (2, {"a": 1, "b": 2, "c": 3})]


@pytest.mark.parametrize(
    ("ty", "good", "value", "bad"),
    [
        ("DECIMAL(4, 2)", "0.15", Decimal("0.15"), "0.155"),
        ("INT", "7", 7, "007"),
        ("DOUBLE", "0.1", 0.1, "9007199254740993"),
        ("DATE", "2025-01-02", datetime.date(2025, 1, 2), "2025-01-02 10:00:00"),
        ("BOOLEAN", "true", True, "maybe"),
        ("VARIANT", "[1]", "[1]", "[oops"),
    ],
)
def test_a_varchar_converts_only_if_every_value_fits(loads, ty, good, value, bad):
    create(loads, "id INT, v VARCHAR", f"1, '{good}'), (2, '{bad}'")
    alter = f"ALTER TABLE t MODIFY COLUMN v {ty}"
    assert bad in loads.error(alter)
    loads.sql("UPDATE t SET v = NULL WHERE id = 2")
    loads.sql(alter)
    assert loads.rows() == [(1, value), (2, None)]


def test_a_conversion_checks_the_default(loads):
    loads.create("id INT, v VARCHAR DEFAULT 'n/a'")
    assert "n/a" in loads.error("ALTER TABLE t MODIFY COLUMN v INT")
    loads.sql("ALTER TABLE t MODIFY COLUMN v INT DEFAULT 0")


def test_a_pipe_continues_through_a_conversion(loads, database):
    create(loads, "id INT, v VARCHAR")
    loads.write({f"{n}.csv": f"id,v\n{n},{n}\n" for n in range(12)})
    copy = loads.copy(f"FILE_FORMAT = ({CSV}) SETTLE_TIME = 0 SECOND")
    loads.sql(f"CREATE PIPE {database} AUTO_INGEST = TRUE MAX_DELAY = 0 BATCH_SIZE = 1 AS {copy}")
    wait_for(lambda: loads.sql("SELECT id FROM t"))
    loads.sql("ALTER TABLE t MODIFY COLUMN v INT")
    wait_for(lambda: loads.rows() == [(n, n) for n in range(12)])
    loads.sql(f"DROP PIPE {database}")


def test_add_column_takes_the_path_of_a_nested_field(loads):
    loads.create("id INT, a TUPLE(items ARRAY(TUPLE(x INT))), m MAP(VARCHAR, TUPLE(x INT))")
    loads.write({"1": '{"id": 1, "a": {"items": [{"x": 1}]}, "m": {}}'})
    loads.copied("TYPE = NDJSON")
    for path in "a.b", "A.items.element.y", "m.value.y", "IF NOT EXISTS a.b":
        loads.sql(f"ALTER TABLE t ADD COLUMN {path} INT")
    loads.write({"2": '{"id": 2, "a": {"items": [{"x": 2, "y": 3}], "b": 4}, "m": {"k": {"x": 5, "y": 6}}}'})
    assert loads.copied("TYPE = NDJSON") == [
        (1, {"items": [{"x": 1, "y": None}], "b": None}, []),
        (2, {"items": [{"x": 2, "y": 3}], "b": 4}, [("k", {"x": 5, "y": 6})]),
    ]
    errors = {"a.B INT": "already exists", "a.items.z INT": "no tuple 'a.items'", "a.c INT NOT NULL": "only a type"}
    for field, error in errors.items():
        assert error in loads.error(f"ALTER TABLE t ADD COLUMN {field}")
