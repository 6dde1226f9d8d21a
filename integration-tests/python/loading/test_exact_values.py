"""A load keeps every field and every digit, or stops."""

import datetime
import decimal
import json

import fastavro
import pyarrow as pa
import pytest
from pyarrow import feather, orc, parquet

from stevedore_server import error_of, run

WRITERS = {"parquet": parquet.write_table, "orc": orc.write_table, "arrow": feather.write_feather}


@pytest.fixture
def load(server, database):
    """Runs `stevedore load` into table t, which must succeed, and returns what it printed on standard error."""

    def load(path, *flags):
        done = server.load(path, "--into", f"{database}.t", *flags)
        assert done.returncode == 0, done.stderr
        return done.stderr

    return load


@pytest.fixture
def refuse(server, database):
    """Like `load`, for a load that must fail."""

    def refuse(path):
        done = server.load(path, "--into", f"{database}.t")
        assert done.returncode == 1, done.stderr
        return done.stderr

    return refuse


def write(path, text, encoding="utf-8"):
    path.write_bytes(text.encode(encoding))
    return path


def column(connection, expression):
    return [row["v"] for row in run(connection, f"SELECT {expression} AS v FROM t ORDER BY id")]


def types(connection):
    return {row["Field"]: row["Type"] for row in run(connection, "DESC TABLE t")}


def test_a_new_table_gets_fields_from_beyond_the_sample(connection, files, load):
    write(files / "00.ndjson", '{"id":1}\n' * 2500 + '{"id":0,"error":"disk full"}\n')
    for n in range(1, 150):
        write(files / f"{n:03}x.ndjson", f'{{"id":{n}}}\n')
    write(files / "z.ndjson", '{"id":3,"retry":true}\n')
    load(files / "")
    assert run(connection, "SELECT count(*) AS n, max(error) AS e, count(retry) AS r FROM t") == [
        {"n": 2651, "e": "disk full", "r": 1}
    ]


def test_keys_that_differ_in_case_get_a_column_each(connection, files, load):
    load(write(files / "a.ndjson", '{"id":1,"e":"trade","E":17}\n{"id":2,"E":18}\n'))
    assert "note" not in load(write(files / "b.ndjson", '{"E":19,"e":"quote","ID":3}\n'))
    assert column(connection, "e") == ["trade", None, "quote"]
    assert column(connection, "e_2") == [17, 18, 19]
    assert run(connection, f"SELECT e FROM @{files.stage}/b.ndjson") == [{"e": "quote"}]


@pytest.mark.parametrize("kind", ["ndjson", "json", "avro", "csv", *WRITERS])
def test_fields_without_a_column_are_named(connection, files, load, refuse, kind):
    run(connection, "CREATE TABLE t (id BIGINT, amount BIGINT)")
    path, record = files / f"a.{kind}", {"id": 1, "amount_usd": 7}
    if kind in WRITERS:
        WRITERS[kind](pa.Table.from_pylist([record]), str(path))
    elif kind == "avro":
        schema = {"type": "record", "name": "r", "fields": [{"name": name, "type": "long"} for name in record]}
        with path.open("wb") as out:
            fastavro.writer(out, schema, [record])
    else:
        write(path, {"ndjson": json.dumps(record), "json": json.dumps([record]), "csv": "id,amount_usd\n1,7\n"}[kind])
    assert "ALIASES ('amount_usd')" in refuse(path)
    run(connection, "ALTER TABLE t MODIFY COLUMN amount ALIASES ('amount_usd')")
    load(path)
    assert column(connection, "amount") == [7]


def test_a_key_that_loses_its_column_to_another_spelling_is_named(connection, files, load, refuse):
    run(connection, "CREATE TABLE t (id BIGINT, name VARCHAR)")
    path = write(files / "a.ndjson", '{"Id":7,"id":1,"NAME":"x"}\n')
    assert "'Id'" in refuse(path)
    load(path, "--format-options", "ERROR_ON_UNKNOWN_FIELD = FALSE")
    assert column(connection, "id") == [1]


@pytest.mark.parametrize("kind", ["csv", "ndjson"])
@pytest.mark.parametrize("before", [0, 1500])
def test_long_numbers_keep_their_digits(connection, files, load, kind, before):
    numbers = ["1.5"] * before + ["12345678901234567.89", "1.000000000000000001", "0.5"]
    header, line = ("id,n\n", "%d,%s\n") if kind == "csv" else ("", '{"id":%d,"n":%s}\n')
    load(write(files / f"a.{kind}", header + "".join(line % row for row in enumerate(numbers))))
    assert column(connection, "n") == [decimal.Decimal(number) for number in numbers]


def test_codes_stay_text_and_floats_stay_double(connection, files, load):
    load(
        write(
            files / "a.csv",
            "id,sku,at,x\n1,12E3,2024-05-01T10:00:00.123456789Z,0.10000000000000001\n"
            "2,7E2,2024-05-01T10:00:00.123456001Z,6.02E+23\n",
        )
    )
    assert types(connection) == {"id": "BIGINT", "sku": "VARCHAR", "at": "TIMESTAMP", "x": "DOUBLE"}


def test_dates_and_timestamps_are_found_in_json(connection, files, load):
    load(write(files / "a.ndjson", '{"id":1,"day":"2024-05-01","at":"2024-05-01T10:00:00Z","code":"20240501"}\n'))
    assert types(connection) == {"id": "BIGINT", "day": "DATE", "at": "TIMESTAMP", "code": "VARCHAR"}


@pytest.mark.parametrize("kind", WRITERS)
def test_nanoseconds_of_columnar_files_load_as_microseconds(connection, files, load, kind):
    times = pa.array([1_714_557_600_123_456_000, 1_714_557_600_123_456_789], pa.timestamp("ns", "UTC"))
    nested = pa.ListArray.from_arrays([0, 1, 2], times)
    WRITERS[kind](pa.table({"id": [1, 2], "at": times, "times": nested}), str(files / f"a.{kind}"))
    assert "warning[" not in load(files / f"a.{kind}")
    micros = datetime.datetime(2024, 5, 1, 10, 0, 0, 123456, datetime.timezone.utc)
    assert column(connection, "at") == column(connection, "times[1]") == [micros] * 2


@pytest.mark.parametrize("use_dictionary", [False, True])
def test_nanoseconds_of_int96_load_as_microseconds(connection, files, load, use_dictionary):
    table = pa.table({"id": [1, 2], "at": pa.array([None, 1_714_557_600_123_456_789], pa.timestamp("ns"))})
    options = {"use_deprecated_int96_timestamps": True, "use_dictionary": use_dictionary}
    parquet.write_table(table, files / "a.parquet", **options)
    assert "warning[" not in load(files / "a.parquet")
    assert column(connection, "at::VARCHAR") == [None, "2024-05-01 10:00:00.123456"]


def test_a_new_field_of_a_struct_is_added_or_stops_its_file(connection, files, load, refuse):
    parquet.write_table(pa.table({"id": [1], "place": [{"x": 1}]}), files / "a.parquet")
    parquet.write_table(pa.table({"id": [2], "place": [{"x": 1, "y": 2}]}), files / "b.parquet")
    write(files / "c.ndjson", '{"id":3,"place":{"X":1,"z":2}}\n')
    load(files / "a.parquet")
    load(files / "b.parquet")
    assert column(connection, "place.y") == [None, 2]

    run(connection, "CREATE OR REPLACE TABLE t (id BIGINT, place TUPLE(x BIGINT))")
    assert "place.y" in refuse(files / "b.parquet")
    assert "place.z" in refuse(files / "c.ndjson")


def test_integers_that_a_double_would_round_stop_the_load(connection, files, load, refuse):
    parquet.write_table(pa.table({"n": [2**53 + 1]}), files / "a.parquet")
    parquet.write_table(pa.table({"n": [0.5]}), files / "b.parquet")
    assert "DOUBLE would change it" in refuse(files / "")
    load(files / "", "--types", "n=DECIMAL(38, 1)")
    assert run(connection, "SELECT sum(n) AS n FROM t") == [{"n": 2**53 + decimal.Decimal("1.5")}]


def test_lossless_rejects_times_that_a_timestamp_would_change(connection, files, database):
    run(connection, "CREATE TABLE t (id INT, at TIMESTAMP)")
    run(connection, "SET timezone = 'Europe/Berlin'")
    kept = ["2024-03-31 03:30:00", "2024-10-27 02:30:00", "2024-03-31 02:30:00Z", "2024-05-01 10:00:00.1234567"]
    changed = ["2024-03-31 02:30:00", "31.03.2024 02:30"]
    write(files / "a.csv", "".join(f"{n},{text}\n" for n, text in enumerate(kept + changed)))
    local = [datetime.datetime(2024, 3, 31, hour, 30) for hour in (1, 2)]
    parquet.write_table(pa.table({"id": [10, 11], "at": local}), files / "a.parquet")
    for name, options in [("a.csv", "CSV DATE_ORDER = DMY"), ("a.parquet", "PARQUET")]:
        source = f"@{files.stage}/{name} FILE_FORMAT = (TYPE = {options})"
        run(connection, f"COPY INTO t FROM {source} LOSSLESS = TRUE ON_ERROR = CONTINUE")
    assert column(connection, "id") == [0, 1, 2, 3, 10]


def test_an_inferred_epoch_unit_is_noted(connection, files, load):
    run(connection, "CREATE TABLE t (id INT, at TIMESTAMP)")
    assert "at in milliseconds" in load(write(files / "a.ndjson", '{"id":1,"at":1714557600000}\n'))


@pytest.mark.parametrize(
    ("encoding", "names"),
    [
        ("latin1", ["Müller", "Jürgen Größe", "Françoise Léger"]),
        ("cp1252", ["price", "£5", "€7"]),
        ("utf-16le", ["Müller", "Malmö"]),
        ("gbk", ["北京市朝阳区", "上海市浦东新区", "中华人民共和国"]),
        ("shift_jis", ["東京都のソフトウェア", "ポイントカードの表示", "こんにちは"]),
    ],
)
def test_an_encoding_is_stated_once(connection, files, load, refuse, encoding, names):
    text = f"id,{names[0]}\n" + "".join(f"{n},{name}\n" for n, name in enumerate(names))
    path = write(files / "a.csv", text, encoding)
    assert "ENCODING" in refuse(path)
    load(path, "--format-options", f"ENCODING = '{encoding}'")
    load(write(files / "b.csv", f"id,{names[0]}\n9,{names[1]}\n", encoding))
    assert column(connection, f'"{names[0]}"') == [*names, names[1]]


def test_a_byte_order_mark_states_the_encoding(connection, files, load):
    load(write(files / "a.csv", "id,Müller\n1,北京\n", "utf-16"))
    assert run(connection, "SELECT * FROM t") == [{"id": 1, "Müller": "北京"}]
    assert [row["Müller"] for row in run(connection, f"SELECT * FROM @{files.stage}")] == ["北京"]
    run(connection, "CREATE OR REPLACE FILE FORMAT headed TYPE = CSV PARSE_HEADER = TRUE")
    for arguments in [f"location => '@{files.stage}'", f"location => '@{files.stage}', file_format => 'headed'"]:
        found = run(connection, f"SELECT column_name FROM infer_schema({arguments}) ORDER BY order_id")
        assert [row["column_name"] for row in found] == ["id", "Müller"]


def test_a_query_guesses_no_encoding(connection, files):
    write(files / "a.csv", "id,name\n1,Jürgen Müller\n", "latin-1")
    error = error_of(connection, f"SELECT * FROM @{files.stage}")
    assert "a.csv" in error and "ENCODING" in error


def test_avro_decimals_of_77_digits(connection, files, load):
    wide = {"logicalType": "decimal", "precision": 77, "scale": 38}
    number = {"type": "bytes", **wide}
    columns = {
        "id": "long",
        "plain": ["null", number],
        "fixed": {"type": "fixed", "name": "f", "size": 32, **wide},
        "list": {"type": "array", "items": number},
        "map": {"type": "map", "values": number},
        "record": {"type": "record", "name": "inner", "fields": [{"name": "n", "type": number}]},
    }
    schema = {"type": "record", "name": "r", "fields": [{"name": name, "type": ty} for name, ty in columns.items()]}
    value = (-12345 * 10**36).to_bytes(32, "big", signed=True)
    record = {"id": 1, "plain": value, "fixed": value, "list": [value], "map": {"k": value}, "record": {"n": value}}
    with (files / "a.avro").open("wb") as out:
        # fastavro refuses 77 digits in 32 bytes, so the header gets them afterwards.
        fastavro.writer(out, json.loads(json.dumps(schema).replace("77", "76")), [record])
    (files / "a.avro").write_bytes((files / "a.avro").read_bytes().replace(b'"precision": 76', b'"precision": 77'))
    load(files / "a.avro")
    text = "-123.45"
    assert run(connection, "SELECT * FROM t") == [
        {"id": 1, "plain": text, "fixed": text, "list": [text], "map": [("k", text)], "record": {"n": text}}
    ]
    run(connection, "CREATE OR REPLACE TABLE t (id INT, plain DECIMAL(20, 4), fixed DOUBLE)")
    load(files / "a.avro", "--format-options", "ERROR_ON_UNKNOWN_FIELD = FALSE")
    assert run(connection, "SELECT plain, fixed FROM t") == [{"plain": decimal.Decimal(text), "fixed": -123.45}]


def test_struct_fields_of_other_names_are_not_loaded_by_position_silently(server, database, connection, files):
    run(connection, "CREATE TABLE t (id INT, place TUPLE(lat DOUBLE, lon DOUBLE))")
    path = files / "places.parquet"
    parquet.write_table(pa.table({"id": [1], "place": [{"longitude": 13.4, "latitude": 52.5}]}), path)
    refused = server.load(path, "--into", f"{database}.t")
    assert refused.returncode == 1 and "no field name of 'place' matches" in refused.stderr, refused.stderr
    copy = f"COPY INTO t FROM 'fs://{path}'"
    assert "no field name of 'place' matches" in error_of(connection, copy)
    run(connection, f"{copy} LOSSLESS = FALSE")
    assert column(connection, "place.lat") == [13.4]
