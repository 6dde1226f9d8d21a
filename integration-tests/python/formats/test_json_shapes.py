"""JSON as services and databases write it."""

import gzip
import json
from datetime import date
from decimal import Decimal

import pytest

from support.load_fixture import Loads

A, B = '{"id":1,"kind":"}{"}', '{"id":2,"kind":"buy"}'
ROWS = [(1, "}{"), (2, "buy")]
SOME_FIELDS = "TYPE = NDJSON ERROR_ON_UNKNOWN_FIELD = FALSE"


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        (A + B, "TYPE = JSON"),
        (f'{{"Records":[{A}]}}{{"Records":[]}}\n{{"Records":[{B}]}}', "RECORD_PATH = 'Records'"),
        (f'{{\n"data": {{"items": [\n{A},\n{B}]}},\n"next_page": null}}', "RECORD_PATH = 'data.items'"),
    ],
)
def test_records_are_found(loads: Loads, text: str, hint: str) -> None:
    loads.write({"a.json.gz": gzip.compress(text.encode())})
    loads.loaded()
    assert loads.rows() == ROWS
    loads.create("id INT, kind VARCHAR")
    assert hint in loads.follow_copy_hint("TYPE = NDJSON")
    assert loads.rows() == ROWS


def test_queries_read_wrappers_unless_the_format_has_a_path(loads: Loads) -> None:
    loads.write({"a.json": f'{{"count":2,"Records":[{A},{B}]}}'})
    assert loads.sql(f"SELECT $1:count::INT FROM {loads.location}") == [(2,)]
    loads.sql("CREATE OR REPLACE FILE FORMAT wrapped TYPE = JSON RECORD_PATH = 'Records'")
    assert loads.sql(f"SELECT id, kind FROM {loads.location} (FILE_FORMAT => 'wrapped') ORDER BY id") == ROWS


def test_many_small_wrappers(loads: Loads) -> None:
    loads.write({f"{n:02}.json": json.dumps({"count": n, "results": [{"id": n}] * n}) for n in range(20)})
    assert "skipped (count)" in loads.loaded()
    assert len(loads.rows()) == 190
    loads.create("id INT")
    assert len(loads.copied("TYPE = NDJSON RECORD_PATH = 'results'")) == 190


def test_a_record_with_an_array_stays_one_row(loads: Loads) -> None:
    loads.write({"order.json": f'{{"id":7,"items":[{A},{B}]}}'})
    assert "RECORD_PATH = 'items'" in loads.loaded()
    assert [row[0] for row in loads.rows()] == [7]


def test_one_variant_column_takes_whole_records_unless_it_names_a_field(loads: Loads) -> None:
    loads.write({f"{n}.ndjson": json.dumps({"DATA": {"id": n}} if n % 3 else {"id": n}) for n in range(8)})
    loads.create("data VARIANT")
    assert sorted(json.loads(row[0])["id"] for row in loads.copied("TYPE = NDJSON")) == list(range(8))
    loads.create("record VARIANT")
    assert "whole records" in loads.loaded(path="0.ndjson")
    assert loads.rows() == [('{"id":0}',)]


def test_records_and_fields_are_not_mixed(loads: Loads) -> None:
    loads.write({"a.ndjson": '{"id":1}\n{"id":2,"data":5}\n'})
    loads.create("data VARIANT")
    assert "no column for 'id'" in loads.copy_error("TYPE = NDJSON")
    assert loads.copied(f"{SOME_FIELDS} MISSING_FIELD_AS = NULL") == [("5",), (None,)]


def test_mongodb_extended_json(loads: Loads) -> None:
    times = ["1970-01-02T00:00:00.000+0000", 86400000, {"$numberLong": "86400000"}]
    fields = {
        "_id": {"$oid": "66a1"},
        "n": {"$numberLong": "9007199254740993"},
        "price": {"$numberDecimal": "1.10"},
        "raw": {"$binary": {"base64": "aGk=", "subType": "00"}},
        "sizes": [{"$numberInt": "4"}],
    }
    loads.write({"a.json": "\n".join(json.dumps(fields | {"at": {"$date": at}}) for at in times)})
    loads.loaded()
    assert loads.types()["at"] == "TIMESTAMP"
    assert (
        loads.sql("SELECT _id['$oid']::STRING, n, price, at::DATE FROM t")
        == [("66a1", 9007199254740993, Decimal("1.10"), date(1970, 1, 2))] * 3
    )
    loads.create("at DATE, raw BINARY, sizes ARRAY(INT)")
    assert loads.copied(SOME_FIELDS) == [(date(1970, 1, 2), b"hi", [4])] * 3
    loads.create("n VARCHAR, sizes ARRAY(VARCHAR)")
    n, [size] = loads.copied(SOME_FIELDS)[0]
    assert (json.loads(n), [json.loads(size)]) == (fields["n"], fields["sizes"])


def test_numbers_are_days_but_strings_are_not(loads: Loads) -> None:
    loads.write({"a.ndjson": '{"d":19844}\n{"d":-1}\n{"d":20240502}\n{"d":"19844"}\n{"d":1714557600}\n'})
    loads.create("d DATE")
    assert loads.copied("TYPE = NDJSON", "ON_ERROR = CONTINUE") == [
        (date(1969, 12, 31),),
        (date(2024, 5, 1),),
        (date(2024, 5, 2),),
    ]


def test_value_formats_apply_to_strings(loads: Loads) -> None:
    loads.write({"a.ndjson": '{"d":"01\\/05\\/2024","n":"$1,234.50"}\n{"d":"13/05/2024","n":2.5}\n'})
    loads.loaded("--format-options", "DATE_FORMAT = 'DD/MM/YYYY' THOUSANDS_SEPARATOR = ',' CURRENCY_SYMBOL = '$'")
    assert loads.rows() == [(date(2024, 5, 1), 1234.5), (date(2024, 5, 13), 2.5)]


def test_unpaired_surrogates(loads: Loads) -> None:
    loads.write({"a.ndjson": json.dumps({"s": "😀 \ud83d", "all": ["\ude00"]})})
    loads.create('s VARCHAR, "all" ARRAY(VARCHAR)')
    loads.follow_copy_hint("TYPE = NDJSON")
    assert loads.rows() == [("😀 \ufffd", ["\ufffd"])]


def write_surrogates(loads):
    """Only the second of three records has unpaired surrogates."""
    values = [{"s": s, "list": [s], "json": f'["{s}"]', "m": {s: {"k": 1}}} for s in ["é", "a\ud83db", "z"]]
    loads.write({"a.ndjson": "\n".join(json.dumps({"id": n, "p": p}) for n, p in enumerate(values))})


@pytest.mark.parametrize(
    "value",
    [
        "p:s",
        "$1:p.s::STRING",
        "(p:list::ARRAY(STRING))[1]",
        "(p:json::ARRAY(STRING))[1]",
        "map_keys(p:m::MAP(STRING, VARIANT))[1]",
        "as_string(p:s)",
        "get_string(p, 's')",
        "json_extract_path_text(p, 's')",
        "lower(p:s)",
        "p:s || ''",
        "coalesce(p:s, 'none')",
        "array_to_string(p:list, ',')",
    ],
)
def test_an_unpaired_surrogate_that_becomes_text_rejects_only_its_row(loads, value):
    write_surrogates(loads)
    loads.create("id INT, s VARCHAR")
    copy = f"COPY INTO t FROM (SELECT id, {value} FROM {loads.location}) FILE_FORMAT = (TYPE = NDJSON"
    [(_, rows, errors, message, line)] = loads.sql(f"{copy}) ON_ERROR = CONTINUE")
    assert (rows, errors, line) == (2, 1, 2) and "unpaired surrogate" in message
    loads.sql(f"{copy} ENCODING_ERROR_MODE = REPLACE) FORCE = TRUE")
    assert loads.sql("SELECT s FROM t WHERE id = 1") == [("a\ufffdb",)]


@pytest.mark.parametrize(("column", "bad"), [("key", 1), ("path", 2), ("key || path", 2), ("value", 0)])
def test_an_unpaired_surrogate_in_a_flattened_key(loads, column, bad):
    write_surrogates(loads)
    loads.create("s VARCHAR")
    select = f"SELECT {column} FROM {loads.location}, FLATTEN(INPUT => p:m, RECURSIVE => TRUE)"
    [result] = loads.sql(f"COPY INTO t FROM ({select}) FILE_FORMAT = (TYPE = NDJSON) ON_ERROR = CONTINUE")
    assert result[1:3] == (6 - bad, bad)
    assert not any("d83d" in text or "\ufffd" in text for (text,) in loads.rows())


def test_unpaired_surrogates_in_a_stored_variant(loads):
    write_surrogates(loads)
    loads.create("id INT, p VARIANT")
    loads.copied("TYPE = NDJSON")
    tests = "p:s <> 'z' AND p:s NOT IN ('y', 'z') AND p:s LIKE 'a_b' AND starts_with(p:s, 'a')"
    assert loads.sql(f"SELECT id, TRY_CAST(p:s AS STRING) FROM t WHERE {tests}") == [(1, None)]
    assert loads.sql("SELECT array_agg(DISTINCT p:s) FROM t WHERE id = 1") == [([r'"a\ud83db"'],)]
    queries = [f"SELECT {text} FROM t, FLATTEN(p:m) ORDER BY id" for text in ["p:s::STRING", "trim(p:s)", "key"]]
    for query in queries:
        assert "json_replace_surrogates" in loads.error(query)
    loads.sql("UPDATE t SET p = json_replace_surrogates(p)")
    for query in queries:
        assert loads.sql(query)[1] == ("a\ufffdb",)
    assert loads.sql(r"""SELECT as_string(json_replace_surrogates(' "\\ud83d"'))""") == [("\ufffd",)]


def test_a_variant_with_unpaired_surrogates_survives_parquet_and_text(loads):
    write_surrogates(loads)
    loads.create("id INT, p VARIANT")
    loads.copied("TYPE = NDJSON", "PURGE = TRUE")
    loads.sql(f"COPY INTO {loads.location} FROM t FILE_FORMAT = (TYPE = PARQUET)")
    loads.copied("TYPE = PARQUET")
    loads.sql("INSERT INTO t SELECT id, try_parse_json(p::STRING) FROM t")
    assert [json.loads(p)["s"] for n, p in loads.rows() if n == 1] == ["a\ud83db"] * 4


def test_a_tuple_reports_an_unloaded_key_with_an_unpaired_surrogate(loads):
    loads.write({"a.ndjson": json.dumps({"o": {"x": 1, "k\ud83d": 2}})})
    loads.create("o TUPLE(x INT)")
    assert r"o.k\ud83d" in loads.copy_error("TYPE = NDJSON", "ON_WARNING = ABORT")


@pytest.mark.parametrize("record", [{"o": {"x": 1, "k\ud83d": 2, "y": 3}}, {"o": {"x": 1}, "k\ud83d": 2, "y": 3}])
def test_schema_evolution_sees_the_fields_beside_an_unpaired_surrogate(loads, record):
    loads.write({"a.ndjson": json.dumps(record)})
    loads.sql("CREATE TABLE t (o TUPLE(x INT)) ENABLE_SCHEMA_EVOLUTION = TRUE")
    assert "ENCODING_ERROR_MODE = REPLACE" in loads.copy_error("TYPE = NDJSON")
    [row] = loads.copied("TYPE = NDJSON ENCODING_ERROR_MODE = REPLACE")
    assert dict(zip(loads.types(), row, strict=True)) == json.loads(json.dumps(record).replace("d83d", "fffd"))


@pytest.mark.parametrize(("last", "others"), [("b", 0), ("\\u0062", 0), ("b", 70)])
def test_the_last_duplicate_key_wins_in_nested_objects(loads, last, others):
    start = "".join(f'"k{n}": 0, ' for n in range(others))
    text = f'{{{start}"b": {{"x": [1]}} , "b": 1, "a": 2, "{last}": 3}}'
    loads.write({"a.ndjson": f'{{"p": {{"o": {text}, "n": {{"a": 1, "a": null}}}}}}'})
    stage, expected = f"{loads.location} (FILE_FORMAT => 'NDJSON')", list(json.loads(text).items())
    for arguments in ["p:o", "$1:p.o", "p, PATH => 'o', RECURSIVE => TRUE"]:
        flattened = loads.sql(f"SELECT f.key, f.value::INT FROM {stage}, LATERAL FLATTEN(INPUT => {arguments}) f")
        assert sorted(flattened) == sorted(expected)
    [(entries, keys, stripped)] = loads.sql(
        f"SELECT p:o::MAP(STRING, INT), object_keys(p:o), json_strip_nulls(p:n) FROM {stage}"
    )
    assert (sorted(entries), len(json.loads(keys)), stripped) == (sorted(expected), len(expected), "{}")
    distinct = f"parse_json('{json.dumps(dict(expected))}')"
    assert loads.sql(f"SELECT p:o = {distinct} FROM {stage}") == [(True,)]


def test_a_key_is_not_confused_with_its_unescaped_form(loads):
    loads.write({"a.ndjson": '{"\\\\u0061":1,"id":1}\n{"\\u0061":2,"id":2}\n'})
    loads.create("id INT, a INT")
    assert loads.copied(f"{SOME_FIELDS} MISSING_FIELD_AS = NULL") == [(1, None), (2, 2)]
