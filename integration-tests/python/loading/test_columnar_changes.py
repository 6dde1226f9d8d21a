"""CHANGE_FORMAT with DMS's Parquet and Datastream's Avro, as other libraries write them."""

from support.change_files import avro_record, datastream_event, datastream_file, dms_file

DMS = "FILE_FORMAT = (TYPE = PARQUET CHANGE_FORMAT = DMS)"
DATASTREAM = "FILE_FORMAT = (TYPE = AVRO CHANGE_FORMAT = DATASTREAM)"
ADDED = "_sequence VARCHAR NOT NULL, _deleted BOOLEAN NOT NULL"


def test_large_dms_files_are_neither_copied_nor_pruned_by_their_stored_columns(loads):
    rows = [{"id": n, "negated": -n} for n in range(140_000)]
    loads.write({"LOAD00000001.parquet": dms_file("parquet", 1, rows, row_group_size=135_000)})
    loads.sql(f"CREATE STAGE dms_parquet URL = {loads.location} {DMS}")
    assert loads.sql("SELECT id FROM @dms_parquet WHERE negated = -7") == [(7,)]
    assert loads.sql("SELECT id FROM @dms_parquet WHERE _resync IS NOT NULL") == [(0,)]
    loads.create(f"id BIGINT, negated BIGINT, {ADDED}")
    loads.sql("COPY INTO t FROM @dms_parquet")
    assert loads.sql("SELECT count(*) FROM t WHERE id = -negated AND NOT _deleted") == [(len(rows),)]


def test_only_the_first_file_of_a_dms_load_resynchronizes(loads):
    names = ["LOAD00000001", "LOAD00000002", "LOAD00000003"]
    loads.write({f"{name}.parquet": dms_file("parquet", n, [{"id": n}]) for n, name in enumerate(names)})
    loads.create(f"id BIGINT, {ADDED}, _resync VARCHAR")
    loads.sql(f"COPY INTO t FROM {loads.location} {DMS}")
    assert loads.sql("SELECT id FROM t WHERE _resync IS NOT NULL") == [(0,)]


def test_a_bad_change_rejects_only_its_row(loads):
    events = [datastream_event([1], None), datastream_event([], {"id": 2}), datastream_event([1], {"id": 3})]
    loads.write({"a": dms_file("parquet", 1, [{"Op": "X", "id": 0}, {"Op": "D", "id": 1}])})
    loads.write({"b": datastream_file("avro", {"id": "long"}, events)})
    loads.sql(f"CREATE TABLE t (id BIGINT NOT NULL, {ADDED})")
    for name, file_format, reason in [("a", DMS, "invalid DMS operation 'X'"), ("b", DATASTREAM, "no 'payload'")]:
        copy = f"COPY INTO t FROM {loads.location} FILES = ('{name}') {file_format}"
        assert reason in loads.error(copy)
        loads.sql(f"{copy} ON_ERROR = CONTINUE")
    assert loads.sql("SELECT id, _deleted FROM t ORDER BY id") == [(1, True), (3, False)]


def test_a_source_column_cannot_replace_an_added_one(loads):
    loads.write({"a.parquet": dms_file("parquet", 1, [{"id": 1, "_deleted": True}])})
    loads.create(f"id BIGINT, {ADDED}")
    assert "_deleted" in loads.error(f"COPY INTO t FROM {loads.location} {DMS}")


def test_datastream_records_become_arrays_and_timestamps(loads):
    def nested(value):
        return {"nestedArray": list(map(nested, value))} if isinstance(value, list) else {"elementValue": value}

    types = {
        "id": "long",
        "tags": avro_record("a", nestedArray=["null", {"type": "array", "items": "a"}], elementValue=["null", "int"]),
        "sold": avro_record(
            "timestampTz",
            timestamp={"type": "long", "logicalType": "timestamp-micros"},
            offset={"type": "int", "logicalType": "time-millis"},
        ),
        "made": avro_record(
            "datetime", date={"type": "int", "logicalType": "date"}, time={"type": "long", "logicalType": "time-micros"}
        ),
    }
    rows = [
        {"id": 1, "tags": nested([1, None]), "sold": {"timestamp": 5, "offset": -5 * 3_600_000}},
        {"id": 2, "tags": nested([[[[[[6]]]]]]), "made": {"date": -1, "time": 7}},
        {"id": 3, "tags": nested([])},
        {"id": 4},
    ]
    loads.write({"a.avro": datastream_file("avro", types, [datastream_event([1, ""], row) for row in rows])})
    loads.sql(f"CREATE TABLE t (id BIGINT, {ADDED}) ENABLE_SCHEMA_EVOLUTION = TRUE")
    loads.sql(f"COPY INTO t FROM {loads.location} {DATASTREAM}")
    assert loads.sql("SELECT tags, sold::TIMESTAMP::VARCHAR, made::VARCHAR FROM t ORDER BY id") == [
        ("[1,null]", "1970-01-01 00:00:00.000005", None),
        ("[[[[[[6]]]]]]", None, "1969-12-31 00:00:00.000007"),
        ("[]", None, None),
        (None, None, None),
    ]
    loads.create("id BIGINT, tag INT")
    paths = "$1:payload.id, $1:payload.tags.nestedArray[0].elementValue"
    loads.sql(f"COPY INTO t FROM (SELECT {paths} FROM {loads.location}) FILE_FORMAT = (TYPE = AVRO)")
    assert loads.rows() == [(1, 1), (2, None), (3, None), (4, None)]
