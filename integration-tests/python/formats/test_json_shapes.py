"""JSON as services and databases write it."""

import gzip
import json
from datetime import date
from decimal import Decimal

import pytest

from support.load_fixture import Loads

A, B = '{"id":1,"kind":"}{"}', '{"id":2,"kind":"buy"}'
ROWS = [(1, "}{"), (2, "buy")]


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
    assert "SELECT $1" in loads.copy_error("TYPE = NDJSON")
    assert loads.copied("TYPE = NDJSON MISSING_FIELD_AS = NULL") == [("5",), (None,)]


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
    assert loads.copied("TYPE = NDJSON") == [(date(1970, 1, 2), b"hi", [4])] * 3
    loads.create("n VARCHAR, sizes ARRAY(VARCHAR)")
    n, [size] = loads.copied("TYPE = NDJSON")[0]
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


@pytest.mark.parametrize(
    ("value", "column", "expected"),
    [
        ("p:s", "VARCHAR", "a\ufffdb"),
        ("$1:p.s::STRING", "VARCHAR", "a\ufffdb"),
        ("p:list", "ARRAY(VARCHAR)", ["\ufffd"]),
    ],
)
def test_unpaired_surrogates_in_paths(loads, value, column, expected):
    loads.write({"a.ndjson": json.dumps({"p": {"s": "a\ud83db", "list": ["\ude00"]}})})
    loads.create(f"s {column}")
    copy = f"COPY INTO t FROM (SELECT {value} FROM {loads.location}) FILE_FORMAT = (TYPE = NDJSON"
    assert "unpaired surrogate" in loads.error(f"{copy})")
    loads.sql(f"{copy} ENCODING_ERROR_MODE = REPLACE)")
    assert loads.rows() == [(expected,)]


def test_unpaired_surrogates_in_a_stored_variant(loads):
    loads.write({"a.ndjson": json.dumps({"p": {"s": "a\ud83db", "m": {"\ude00": 1}}})})
    loads.create("p VARIANT")
    loads.copied("TYPE = NDJSON")
    texts = "as_string(p:s), json_extract_path_text(p, 's'), TRY_CAST(p:s AS STRING), f.key"
    assert loads.sql(f"SELECT {texts} FROM t, LATERAL FLATTEN(INPUT => p:m) f") == [
        ("a\ufffdb", "a\ufffdb", None, "\ufffd")
    ]
    assert "unpaired surrogate" in loads.error("SELECT p:m::MAP(STRING, INT) FROM t")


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
