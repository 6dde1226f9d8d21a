"""FLATTEN and unnest in the SELECT of a COPY, where a record yields many rows or none."""

import gzip
import hashlib
import json

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from support.load_fixture import Loads

ORDERS = """{"id":1,"items":[{"n":10},{"n":11}]}
{"id":2,"items":[]}

{"id":3,"items":[{"n":30},{"n":"x"},{"n":32},{}]}
{broken
{"id":5,"items":[{"n":50}]}
"""
GOOD = [(1, 10), (1, 11), (3, 30), (3, 32), (5, 50)]
FLATTEN = "SELECT $1:id, f.value:n FROM @, LATERAL FLATTEN(INPUT => $1:items) f"
SELECTS = [FLATTEN, "SELECT id, unnest(items):n FROM @", "SELECT id, item:n FROM @, unnest(items) item"]


def copy(loads: Loads, select: str, options: str = "", kind: str = "NDJSON") -> str:
    return f"COPY INTO t FROM ({select.replace('@', loads.location)}) FILE_FORMAT = (TYPE = {kind}) {options}"


@pytest.fixture
def orders(loads):
    loads.write({"a.ndjson": ORDERS})
    loads.create("id INT, n INT NOT NULL")
    return loads


@pytest.mark.parametrize("select", SELECTS)
def test_a_bad_element_rejects_only_its_row(orders, select):
    assert "'x' in 'n' (INT) on line 4" in orders.error(copy(orders, select))
    found = orders.sql(copy(orders, select, "VALIDATION_MODE = RETURN_ERRORS"))
    assert [row[1:4] for row in found] == [(4, 3, "n"), (4, 3, "n"), (5, 4, None)]
    assert orders.sql(copy(orders, select, "VALIDATION_MODE = RETURN_2_ROWS")) == GOOD[:2]
    assert orders.sql(copy(orders, select, "ON_ERROR = CONTINUE REJECTS = r"))[0][1:3] == (5, 3)
    assert orders.sql("SELECT min(message) FROM r WHERE line = 4")[0][0].startswith("item 2: invalid value")
    assert orders.sql(copy(orders, select)) == []
    assert orders.sql("SELECT source$row, n FROM t") == orders.sql("SELECT * FROM t") == GOOD
    record = ORDERS.splitlines()[3]
    rejected = orders.sql("SELECT error_code, raw_record FROM r WHERE line = 4")
    assert rejected == [("invalid_value", record), ("null_value", record)]


def test_a_bad_item_gets_no_advice_on_the_format(loads):
    loads.write({"a.json": '{"id": 1, "items": [{"n": "x"}]}'})
    loads.create("n INT")
    error = loads.error(copy(loads, "SELECT value:n::INT FROM @, FLATTEN(items)"))
    assert "item 1: invalid value" in error and "RECORD_PATH" not in error


def test_on_error_counts_rows(orders):
    assert "no value for 'n' (line 4)" in orders.error(copy(orders, FLATTEN, "ON_ERROR = ABORT_2"))
    for mode, rows in {
        "SKIP_FILE": 0,
        "SKIP_FILE_3": 0,
        "SKIP_FILE_4": 5,
        "SKIP_FILE_37%": 0,
        "SKIP_FILE_38%": 5,
    }.items():
        assert orders.sql(copy(orders, FLATTEN, f"ON_ERROR = '{mode}' FORCE = TRUE"))[0][1] == rows, mode
    assert sorted(orders.rows()) == sorted(GOOD * 2)


def test_verify_replace_and_revert_in_a_partitioned_table(orders):
    orders.write({"b.ndjson": '{"id":6,"items":[]}\n'})
    orders.sql("CREATE OR REPLACE TABLE t (id INT, n INT NOT NULL) PARTITION BY (n)")
    load = copy(orders, FLATTEN, "ON_ERROR = CONTINUE ON_CHANGE = REPLACE")
    first = min(orders.sql(load))[0]
    assert [row[1:5] for row in orders.sql(f"VERIFY t FROM {orders.location}")] == [("ok", 5, 3, 5), ("ok", 0, 0, 0)]
    orders.write({"b.ndjson": '{"id":6,"items":[{"n":10},{"n":10}]}\n'})
    orders.sql(load)
    orders.sql(f"REVERT FILE '{first}' IN t")
    assert orders.rows() == [(6, 10), (6, 10)]


def test_records_without_elements_are_noted_or_kept(loads):
    loads.write({"a.ndjson": '{"value":[7]}\n{"value":[]}\n'})
    loads.create("seq INT, n INT")
    select = "SELECT seq, value FROM @, FLATTEN(value{})"
    statement = copy(loads, select.format("")).replace("INTO t", f"INTO {loads.table}")
    assert "OUTER => TRUE" in loads.server.sql_shell("-e", statement).stderr
    loads.sql(copy(loads, select.format(", OUTER => TRUE"), "FORCE = TRUE"))
    assert loads.rows() == [(1, 7), (1, 7), (2, None)]


def test_chained_calls_skip_what_the_where_excludes(loads):
    loads.write({"a.csv": '1|{"a":[1,"x",2],"b":"y","c":3}\n2|junk\n3|junk\n'})
    loads.create("id INT, key VARCHAR, n INT")
    select = "SELECT $1, key, n FROM @, FLATTEN($2) f, unnest(f.value) u (n) WHERE $1 <> '2' AND key <> 'b'"
    loads.sql(copy(loads, select, "ON_ERROR = CONTINUE REJECTS = r", "CSV FIELD_DELIMITER = '|'"))
    assert sorted(loads.rows()) == [(1, "a", 1), (1, "a", 2)]
    element, scalar, text = (row[0] for row in loads.sql("SELECT message FROM r ORDER BY line, message"))
    assert element.startswith("item 1.2: ") and scalar.startswith("item 3: ") and "in the INPUT of FLATTEN" in text


def test_typed_lists_load_as_a_query_returns_them(loads):
    columns = {"id": [1, 2], "a": [[[1, 2], None, [3]], None], "b": [[{"x": 4}, {"x": 5}], [{"x": 6}]]}
    pq.write_table(pa.table(columns), loads.folder / "a.parquet")
    for select in [
        "SELECT id, unnest(unnest(a)), unnest(b):x FROM @",
        "SELECT id, u.value.x, v.value FROM @, unnest(b) u, unnest([8, 9]) v (value)",
        "SELECT id, index, value:x::INT FROM @, FLATTEN(b)",
    ]:
        loads.create("id INT, a INT, b INT")
        loads.sql(copy(loads, select, kind="PARQUET"))
        assert sorted(map(str, loads.rows())) == sorted(map(str, loads.sql(select.replace("@", loads.location)))) != []


def test_a_large_document_is_not_copied_for_each_element(loads):
    """The copies would take 32 GB."""
    items = [{"n": n if n % 100 else "x", "text": "a" * 300} for n in range(10_000)]
    loads.write({"a.json.gz": gzip.compress(json.dumps({"id": 1, "items": items}).encode(), 1)})
    loads.create("id INT, n INT")
    assert loads.sql(copy(loads, FLATTEN, "ON_ERROR = CONTINUE", "JSON"))[0][1:3] == (9_900, 100)
    assert loads.sql("SELECT count(DISTINCT n), max(source$row) FROM t") == [(9_900, 1)]
    files = f"{loads.location} (FILE_FORMAT => 'json')"
    for query in [f"$1:id AS id FROM {files}, FLATTEN($1:items)", f"$1:id AS id, unnest($1:items) FROM {files}"]:
        assert loads.sql(f"SELECT sum(id::INT) FROM (SELECT {query})") == [(10_000,)]


def test_expressions_on_a_large_record_run_once(loads):
    """Each statement would copy and hash 100 GB."""
    text = "a" * 2_000_000
    loads.write({"a.ndjson": json.dumps({"text": text, "items": [[n] for n in range(50_000)]})})
    loads.create("digest VARCHAR, n BIGINT")
    files, value = f"{loads.location} (FILE_FORMAT => 'ndjson')", "$1:text::STRING"
    select = f"SELECT md5({value}) AS digest, length({value})"
    expected = [(hashlib.md5(text.encode()).hexdigest(), 2_049_999, 50_000)]
    for query in [
        f"{select} + f.index AS n FROM @, FLATTEN($1:items) f WHERE f.index < length({value})",
        f"{select} + g.value::INT AS n FROM @, FLATTEN($1:items) f, FLATTEN(f.value) g",
        f"{select} + unnest($1:items)[0]::INT AS n FROM @",
    ]:
        loads.sql("TRUNCATE TABLE t")
        loads.sql(copy(loads, query, "FORCE = TRUE"))
        for rows in "t", f"({query.replace('@', files)})":
            assert loads.sql(f"SELECT digest, max(n), count(*) FROM {rows} GROUP BY 1") == expected


def test_an_expression_on_the_record_fails_only_for_the_rows_that_need_it(loads):
    loads.write({"a.csv": "1|[1,2]\nempty|[]\nfiltered|[0]\nbad|[1,2,3]\n"})
    loads.create("n INT, id VARCHAR")
    select = "SELECT CASE WHEN index > 0 THEN $1::INT + 1 ELSE 0 END, $1 || uuid() FROM @, FLATTEN($2) WHERE value > 0"
    loads.sql(copy(loads, select, "ON_ERROR = CONTINUE REJECTS = r", "CSV FIELD_DELIMITER = '|'"))
    assert loads.sql("SELECT sum(n), count(DISTINCT id) FROM t") == [(2, 3)]
    rejected = loads.sql("SELECT line, error_code, left(message, 27) FROM r ORDER BY 3")
    assert rejected == [(4, "invalid_value", f"item {n}: invalid value 'bad'") for n in (2, 3)]
