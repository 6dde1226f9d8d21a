"""Parquet's VARIANT, which DuckDB shreds, loads as the JSON that it encodes."""

import json

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

PARQUET = "FILE_FORMAT = (TYPE = PARQUET)"
DOCUMENTS = [
    {"b": "x", "a": 1},
    {"a": "two", "c": [1, None, {"z": 2.5, "y": True}]},
    {"a": 3, 'é"': {}},
    [1, "mixed"],
    {"": 1, "a": [{"": 2}]},
    "text",
]


@pytest.fixture
def events(loads, tmp_path):
    rows = ", ".join(f"({number}, $${json.dumps(document)}$$)" for number, document in enumerate(DOCUMENTS))
    query = f"SELECT id, text::JSON::VARIANT AS v FROM (VALUES {rows}) AS documents (id, text)"
    duckdb.execute(f"COPY ({query}) TO '{tmp_path}/events.parquet'")
    loads.write({"events.parquet": (tmp_path / "events.parquet").read_bytes()})
    return loads


@pytest.mark.parametrize("source", ["{}", "(SELECT id, v FROM {})", "(SELECT id, $1:v FROM {} WHERE id >= 0)"])
def test_a_variant_column_gets_the_documents(events, source):
    events.create("id INT, v VARIANT")
    events.sql(f"COPY INTO t FROM {source.format(events.location)} {PARQUET}")
    assert [json.loads(text) for (text,) in events.sql("SELECT v FROM t ORDER BY id")] == DOCUMENTS


def test_a_select_reads_a_path(events):
    events.create("id INT, a VARCHAR")
    events.sql(f"COPY INTO t FROM (SELECT id, v:a FROM {events.location} WHERE id < 3) {PARQUET}")
    assert events.sql("SELECT a FROM t ORDER BY id") == [("1",), ("two",), ("3",)]


def test_the_type_is_inferred(events):
    query = f"SELECT DISTINCT typeof(v) FROM {events.location} (FILE_FORMAT => 'PARQUET')"
    assert events.sql(query)[0][0].startswith("VARIANT")


@pytest.mark.parametrize("source", ["{}", "(SELECT id, v FROM {})"])
def test_a_declared_tuple_gets_the_encoding(events, source):
    events.create("id INT, v TUPLE(metadata BINARY, value BINARY)")
    # The shredded parts have no field.
    file_format = "FILE_FORMAT = (TYPE = PARQUET ERROR_ON_UNKNOWN_FIELD = FALSE)"
    events.sql(f"COPY INTO t FROM {source.format(events.location)} {file_format}")
    assert events.sql("SELECT count(v.metadata) FROM t") == [(len(DOCUMENTS),)]


def test_spark_4_0_names_the_type_only_in_its_own_schema(loads, tmp_path):
    def struct(**types):
        return {"type": "struct", "fields": [{"name": name, "type": type} for name, type in types.items()]}

    parts = pa.struct({"value": pa.binary(), "metadata": pa.binary()})
    true = {"value": b"\x04", "metadata": b"\x01\x00\x00"}
    columns = {
        "v": pa.array([true], parts),
        "plain": pa.array([true], parts),
        "list": pa.array([[true]], pa.list_(parts)),
        "map": pa.array([[("k", {"only": true})]], pa.map_(pa.string(), pa.struct({"only": parts}))),
    }
    schema = struct(
        v="variant",
        plain=struct(value="binary", metadata="binary"),
        list={"type": "array", "elementType": "variant"},
        map={"type": "map", "keyType": "string", "valueType": struct(only="variant")},
    )
    table = pa.table(columns, metadata={"org.apache.spark.sql.parquet.row.metadata": json.dumps(schema)})
    pq.write_table(table, tmp_path / "spark.parquet")
    loads.write({"spark.parquet": (tmp_path / "spark.parquet").read_bytes()})
    loads.create("v VARIANT, plain VARIANT, list VARIANT, map VARIANT")
    [row] = loads.copied("TYPE = PARQUET")
    assert list(map(json.loads, row)) == [True, {"value": "04", "metadata": "010000"}, [True], {"k": {"only": True}}]
