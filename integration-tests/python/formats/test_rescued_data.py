"""RESCUED_DATA_COLUMN keeps the fields that no column takes."""

import io
import json

import fastavro
import pyarrow as pa
import pytest
from pyarrow import feather, orc, parquet

from formats.test_excel import workbook

RESCUE = "RESCUED_DATA_COLUMN = rest"
HEADED = "CSV PARSE_HEADER = TRUE"
RAGGED = "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE"
DROP_NOTHING = "ON_WARNING = ABORT (unmatched_fields, extra_fields)"
NESTED = "id INT, rest VARIANT, place TUPLE(town VARCHAR), items ARRAY(TUPLE(n INT))"
RECORDS = [
    {"ID": 1, "rest": 2.5, "place": {"town": "A", "zip": "N"}, "items": [{"n": 1, "x": None}, {"n": 2, "x": 3}]},
    {"ID": 2, "rest": None, "place": {"town": "B", "zip": None}, "items": []},
]


def written(write, records):
    write(pa.Table.from_pylist(records), buffer := io.BytesIO())
    return buffer.getvalue()


def avro(records):
    def record(name, **types):
        return {"type": "record", "name": name, "fields": [{"name": k, "type": ["null", v]} for k, v in types.items()]}

    items = {"type": "array", "items": record("item", n="int", x="int")}
    schema = record("row", ID="int", rest="double", place=record("place", town="string", zip="string"), items=items)
    fastavro.writer(buffer := io.BytesIO(), schema, records)
    return buffer.getvalue()


WRITERS = {
    "NDJSON": lambda records: "\n".join(map(json.dumps, records)),
    "JSON": lambda records: json.dumps(records, indent=1),
    "PARQUET": lambda records: written(parquet.write_table, records),
    "ORC": lambda records: written(orc.write_table, records),
    "ARROW": lambda records: written(feather.write_feather, records),
    "AVRO": avro,
}


def rescued(loads, kind, options="", target="t"):
    loads.sql(
        f"COPY INTO {target} FROM {loads.location} FILE_FORMAT = (TYPE = {kind}) {RESCUE} {DROP_NOTHING} {options}"
    )
    return [text and json.loads(text) for (text,) in loads.sql("SELECT rest::VARCHAR FROM t ORDER BY id")]


@pytest.mark.parametrize("kind", WRITERS)
def test_typed_formats_keep_values_at_any_depth(loads, kind):
    loads.write({"a": WRITERS[kind](RECORDS)})
    loads.create(NESTED)
    assert rescued(loads, kind) == [{"rest": 2.5, "place": {"zip": "N"}, "items": [None, {"x": 3}]}, None]
    assert loads.sql("SELECT place FROM t WHERE rest:place.zip = 'N'") == [({"town": "A"},)]


CASES = {
    "header": (
        HEADED,
        'x,id,"a""b",ID,rest,\n07,1,"p,\n",3,r,\n',
        {"x": "07", 'a"b': "p,\n", "ID_2": "3", "rest": "r"},
    ),
    "beyond the header": (f"{HEADED} {RAGGED}", "id,c3\n1,a,b\n", {"c3": "a", "c3_2": "b"}),
    "nothing": (HEADED, "id,x\n1,\n", None),
    "positions": (f"TSV {RAGGED}", "1\t\\N\t\\N\ta\\tb\n", {"c4": "a\tb"}),
    "declared count": ("CSV FIELD_COUNT = 4", "1,,,a\n", {"c4": "a"}),
    "widths": ("FIXED_WIDTH FIELD_WIDTHS = (3, 2) PARSE_HEADER = TRUE", "id x\n1  é\n", {"x": "é"}),
    "workbook": ("XLSX PARSE_HEADER = TRUE", workbook(A=[["id", "fee"], [1, 2.5]]), {"fee": "2.5"}),
    "JSON in a field": ("TSV PARSE_HEADER = TRUE", 'id\tplace\n1\t{"town":"A","z":1}\n', {"place": {"z": 1}}),
    "JSON in a string": ("PARQUET", WRITERS["PARQUET"]([{"id": 1, "place": '{"z":1}'}]), {"place": {"z": 1}}),
    "struct by position": ("PARQUET", WRITERS["PARQUET"]([{"id": 1, "place": {"_1": "A"}}]), None),
    "case": ("NDJSON", '{"Id":7,"id":1,"place":{"TOWN":"a","town":"b"}}', {"Id": 7, "place": {"TOWN": "a"}}),
    "floats": ("NDJSON NULL_IF = ('-')", '{"id":1,"x":[NaN,-1,"NaN"],"y":"-"}', {"x": ["NaN", -1, "NaN"]}),
    "attributes": (
        "XML",
        '<a><r k="v"><id of="x">1</id><items><i><n u="kg">1</n><z>2</z></i></items></r></a>',
        {"k": "v", "id": {"of": "x"}, "items": [{"n": {"u": "kg"}, "z": "2"}]},
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_fields_are_rescued_under_their_names(loads, case):
    kind, content, expected = CASES[case]
    loads.write({"a": content})
    loads.create(NESTED)
    assert rescued(loads, f"{kind} MISSING_FIELD_AS = FIELD_DEFAULT") == [expected]


@pytest.mark.parametrize("target", ["t (id, day)", "t (rest, id, day)"])
def test_a_column_list_rescues_the_other_columns(loads, target):
    loads.write({"day=4/a": "id,v\n1,a\nbad,b\n2,c,shifted\n3,d\n"})
    loads.create("id INT, v VARCHAR, rest VARIANT, day INT")
    assert rescued(loads, HEADED, "ON_ERROR = CONTINUE REJECTS = r", target) == [{"v": "a"}, {"v": "d"}]
    assert loads.sql("SELECT count(v), sum(day), (SELECT count(*) FROM r) FROM t") == [(0, 8, 2)]


@pytest.mark.parametrize("kind", ["PARQUET", "NDJSON"])
def test_large_and_small_files_keep_their_own_fields(loads, kind):
    small = {f"s{n}": WRITERS[kind]([{"id": n, "x" if n % 2 else "y": n}]) for n in range(20)}
    loads.write(small | {"large": WRITERS[kind]([{"id": n, "x": n} for n in range(100_000)])})
    loads.sql("CREATE TABLE t (id BIGINT, rest VARIANT) ENABLE_SCHEMA_EVOLUTION = TRUE")
    loads.sql(loads.copy(f"FILE_FORMAT = (TYPE = {kind}) {RESCUE}"))
    assert loads.sql("SELECT count(rest:x), count(rest:y) FROM t WHERE coalesce(rest:x, rest:y)::INT = id") == [
        (100_010, 10)
    ]
    assert list(loads.types()) == ["id", "rest"]


@pytest.mark.parametrize("kind", ["PARQUET", "NDJSON", HEADED])
def test_an_unrelated_file_still_fails(loads, kind):
    write = WRITERS.get(kind, lambda records: ",".join(records[0]) + "\n1\n")
    loads.write({f"f{n}": write([{"rest" if n == 5 else "id": 1}]) for n in range(10)})
    loads.create("id INT, rest VARIANT")
    assert "none of the file's columns" in loads.copy_error(f"TYPE = {kind} MISSING_FIELD_AS = FIELD_DEFAULT", RESCUE)


def test_statements_are_checked_and_explained(loads):
    loads.write({"a": '{"id":1,"x":2}'})
    loads.sql("CREATE TABLE t (id INT, rest VARIANT) ENABLE_SCHEMA_EVOLUTION = TRUE")
    files, options = loads.location, f"FILE_FORMAT = (TYPE = NDJSON) {RESCUE}"
    for statement, expected in [
        (loads.copy("RESCUED_DATA_COLUMN = other"), "ADD COLUMN other VARIANT"),
        (loads.copy("RESCUED_DATA_COLUMN = id"), "must be a VARIANT"),
        (loads.copy(f"{options} SCHEMA_EVOLUTION = (SAMPLE_FILES = 1)"), "combined with SCHEMA_EVOLUTION"),
        (f"COPY INTO t (id) FROM (SELECT id FROM {files}) {options}", "combined with a SELECT"),
        (f"COPY INTO t (rest) FROM {files} {options}", "needs another target column"),
    ]:
        assert expected in loads.error(statement)
    columns = {row[1]: row[2] for row in loads.sql(f"EXPLAIN {loads.copy(options)}") if row[0] == "column"}
    assert columns == {"id": "cast", "rest": "rescued", "x": "rescued"}
    assert loads.sql(loads.copy(f"{options} VALIDATION_MODE = RETURN_1_ROWS")) == [(1, '{"x":2}')]
