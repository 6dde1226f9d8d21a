"""Change files as producers and their sinks write them by default, or with a wrong setting."""

import json
from datetime import date
from decimal import Decimal

import pyarrow as pa
import pytest

from support.change_feed import ChangeFeed, without_delays
from support.change_files import datastream_event, datastream_file, dms_change, dms_full_load
from support.coordinator_cluster import wait_for
from support.debezium_files import (
    BIT_12,
    INT32,
    NUMERIC,
    PLACEHOLDER,
    STRING,
    avro_file,
    event,
    json_lines,
    json_with_schemas,
    mysql_source,
    parquet_file,
    postgres_source,
    snapshot,
    unscaled_bytes,
)

CITIES = {"id": INT32, "city": STRING}
OSLO = {"id": 1, "city": "Oslo"}
LIMA = {"id": 2, "city": "Lima"}
KYIV = {"id": 3, "city": "Kyiv"}

TIME_SETTING = "UseTaskStartTimeForFullLoadTimestamp=true"
FULL_LOAD = dms_full_load(("08:00:00", 1, "Oslo"), ("08:00:00", 2, "Lima"))
FULL_LOAD_WITH_TRANSFER_TIMES = dms_full_load(("09:00:00", 1, "Rome"), ("09:00:07", 2, "Bern"))

COMPRESSION_SETTING = "binlog_transaction_compression=OFF"
MYSQL_SNAPSHOT = json_with_schemas(CITIES, *snapshot(mysql_source(100), OSLO, LIMA))
COMPRESSED_TRANSACTION = json_with_schemas(
    CITIES, event("u", mysql_source(200), OSLO | {"city": "Rome"}), event("d", mysql_source(200), LIMA)
)

SNAPSHOT_WITH_GENERATED_COLUMN = json_with_schemas(
    CITIES | {"initial": STRING}, *snapshot(postgres_source(100), OSLO | {"initial": "O"}, LIMA | {"initial": "L"})
)
CHANGE_WITHOUT_GENERATED_COLUMN = json_with_schemas(CITIES, event("u", postgres_source(200), OSLO | {"city": "Rome"}))

# 10.50 and 2026-03-02.
ENCODED_WITHOUT_SCHEMA = json_lines(event("c", mysql_source(100), {"id": 1, "price": "BBo=", "due_date": 20514}))


@pytest.fixture
def feed(server, connection, database, folder):
    feed = ChangeFeed(server, connection, folder / database)
    yield feed
    feed.sql(f"DROP PIPE IF EXISTS {feed.pipe}")


@pytest.mark.parametrize(
    ("name", "content", "setting"),
    [
        ("LOAD00000001.csv", FULL_LOAD_WITH_TRANSFER_TIMES, TIME_SETTING),
        ("1.json", MYSQL_SNAPSHOT + COMPRESSED_TRANSACTION, COMPRESSION_SETTING),
    ],
    ids=["dms", "mysql"],
)
def test_init_refuses_files_that_show_a_wrong_setting(feed, name, content, setting):
    feed.put({name: content})
    assert setting in feed.init_changes(status=1)
    assert feed.scripts() == {}


def test_a_later_full_load_with_transfer_times_is_held(feed):
    feed.start({"LOAD00000001.csv": FULL_LOAD})
    assert TIME_SETTING in feed.deliver_held("LOAD00000001.csv", FULL_LOAD_WITH_TRANSFER_TIMES)
    assert feed.warnings().keys() == {"unsafe_changes", "skipped_file"}
    assert feed.rows("id, value") == [(1, "Oslo"), (2, "Lima")]


def test_later_statements_that_share_a_position_are_held(feed):
    feed.start({"1.json": MYSQL_SNAPSHOT})
    # A changed key and a redelivery repeat a position too, but are harmless.
    changed_key = [event("d", mysql_source(150), LIMA), event("c", mysql_source(150), LIMA | {"id": 5})]
    feed.deliver({"2.json": json_with_schemas(CITIES, *changed_key, changed_key[1])})
    assert COMPRESSION_SETTING in feed.deliver_held("3.json", COMPRESSED_TRANSACTION)
    assert feed.warnings().keys() == {"unsafe_changes", "skipped_file"}
    assert feed.rows("id, city") == [(1, "Oslo"), (5, "Lima")]


def test_a_change_without_a_generated_column_is_held_until_that_is_optional(feed):
    feed.start({"1.json": SNAPSHOT_WITH_GENERATED_COLUMN})
    reason = feed.deliver_held("2.json", CHANGE_WITHOUT_GENERATED_COLUMN)
    assert "the file lacks 'initial'" in reason
    assert feed.warnings().keys() == {"missing_columns", "skipped_file"}
    assert feed.rows("id, city, initial") == [(1, "Oslo", "O"), (2, "Lima", "L")]

    wait_for(lambda: feed.sql(f"SELECT fix FROM system.fixes WHERE pipe = '{feed.pipe}'"))
    [fix] = json.loads(feed.stevedore("fix", "feeds", "--json"))["fixes"]
    assert fix["likeliest_statements"] == [
        f"ALTER TABLE {feed.database}.orders_changes MODIFY COLUMN initial NULL DEFAULT NULL"
    ]
    feed.stevedore("fix", "feeds", "--answer", f"{fix['id']}=1")
    feed.expect(f"SELECT id, city, initial FROM {feed.database}.orders", (1, "Rome", None), (2, "Lima", "L"))


def test_sequence_by_names_the_time_column_of_dms(feed):
    files = {
        "LOAD00000001.csv": "commit_ts,id,city\n2026-03-02 08:00:00,1,Oslo\n2026-03-02 08:00:00,2,Lima\n",
        "1.csv": "Op,commit_ts,id,city\nU,2026-03-02 10:00:00,1,Rome\nD,2026-03-02 10:00:00,2,\n",
        "2.csv": "Op,commit_ts,id,city\nU,2026-03-02 09:00:00,1,Bern\n",
    }
    feed.put(files)
    assert "--sequence-by" in feed.init_changes(status=1)
    feed.start({}, "--sequence-by", "commit_ts")
    assert list(feed.types()) == ["id", "city"]
    assert feed.rows("id, city") == [(1, "Rome")]


def test_a_second_parallel_full_load_replaces_the_first(feed):
    feed.start(
        {"SEGMENT1_LOAD00000001.csv": FULL_LOAD, "SEGMENT2_LOAD00000001.csv": dms_full_load(("08:00:00", 7, "Riga"))}
    )
    assert feed.rows("id, value") == [(1, "Oslo"), (2, "Lima"), (7, "Riga")]
    feed.deliver({"SEGMENT2_LOAD00000001.csv": dms_full_load(("09:00:00", 8, "Baku"))})
    feed.deliver({"SEGMENT1_LOAD00000001.csv": dms_full_load(("09:00:00", 2, "Bern"))})
    assert feed.rows("id, value") == [(2, "Bern"), (8, "Baku")]


def test_the_counter_of_dms_outranks_a_time_that_has_decreased(feed):
    earlier = dms_change("U", 1, "Rome", committed="09:00:30", counted="09:00:30")
    later = dms_change("U", 1, "Bern", committed="09:00:27", counted="09:00:31")
    feed.start({"LOAD00000001.csv": FULL_LOAD, "2.csv": earlier, "1.csv": later})
    assert feed.rows("id, value") == [(1, "Bern"), (2, "Lima")]
    assert feed.warnings() == {}


def test_the_signed_exponents_of_dms_are_doubles(feed):
    rows = [("08:00:00", 1, "+2.5000000000000000e+04"), ("08:00:00", 2, "-6.2500000000000000e-02")]
    feed.start({"LOAD00000001.csv": dms_full_load(*rows)})
    assert feed.types()["value"] == "DOUBLE"
    assert feed.rows("id, value") == [(1, 25000.0), (2, -0.0625)]
    assert feed.warnings() == {}


def test_encoded_values_without_schemas_need_declared_types(feed):
    feed.put({"1.json": ENCODED_WITHOUT_SCHEMA})
    assert "--types 'price=DECIMAL(12,2),due_date=DATE'" in feed.init_changes(status=1)
    assert "--types 'price=DECIMAL(12,2)'" in feed.init_changes("--types", "due_date=DATE", status=1)
    assert feed.scripts() == {}
    feed.start({}, "--types", "price=DECIMAL(12,2),due_date=DATE")
    assert feed.rows("id, price, due_date") == [(1, Decimal("10.50"), date(2026, 3, 2))]
    assert feed.warnings() == {}


def test_the_wrapper_of_aiven_with_tombstones(feed):
    events = [*snapshot(mysql_source(100), OSLO, LIMA), event("d", mysql_source(200), OSLO), None]
    feed.start({"orders-0-0.jsonl": json_lines(*({"value": value} for value in events))})
    assert feed.rows("id, city") == [(2, "Lima")]
    keyed = [{"key": {"id": 1}, "value": None}, {"key": {"id": 3}, "value": event("c", mysql_source(300), KYIV)}]
    feed.deliver({"orders-0-4.jsonl": json_lines(*keyed), "orders-0-6.jsonl": json_lines({"value": None})})
    assert feed.rows("id, city") == [(2, "Lima"), (3, "Kyiv")]
    assert feed.warnings() == {}


def test_a_truncate_removes_only_earlier_rows(feed):
    feed.start({"1.json": json_with_schemas(CITIES, *snapshot(postgres_source(100), OSLO, LIMA, KYIV))})
    # The row of a truncation has the key 0.
    inserts = [event("c", postgres_source(300), OSLO | {"id": 0}), event("c", postgres_source(310), LIMA)]
    feed.deliver({"3.json": json_with_schemas(CITIES, *inserts)})
    feed.deliver({"2.json": json_with_schemas(CITIES, event("t", postgres_source(200)))})
    assert feed.rows("id, city") == [(0, "Oslo"), (2, "Lima")]
    assert feed.warnings().keys() == {"removed_keys"}
    assert "has removed 2 keys" in feed.warnings()["removed_keys"]


def test_a_snapshot_of_one_partition_keeps_the_others(feed):
    north = snapshot(postgres_source(100, "orders_north"), OSLO, KYIV)
    south = snapshot(postgres_source(100, "orders_south"), LIMA, {"id": 4, "city": "Quito"})
    feed.start({"1.json": json_with_schemas(CITIES, *north, *south)})
    feed.deliver({"2.json": json_with_schemas(CITIES, *snapshot(postgres_source(200, "orders_south"), LIMA))})
    assert feed.rows("id, city") == [(1, "Oslo"), (2, "Lima"), (3, "Kyiv")]
    assert feed.warnings().keys() == {"removed_keys"}
    assert "has removed 1 key " in feed.warnings()["removed_keys"]


def test_removed_keys_counts_neither_deleted_nor_reloaded_keys(feed):
    first = dms_full_load(*(("08:00:00", key, "Oslo") for key in range(6)))
    feed.start({"LOAD00000001.csv": first, "1.csv": dms_change("D", 5, "", committed="08:30:00", counted="08:30:00")})
    assert feed.warnings() == {}
    feed.deliver({"LOAD00000001.csv": dms_full_load(("09:00:00", 0, "Rome"), ("09:00:00", 1, "Bern"))})
    assert feed.rows("id, value") == [(0, "Rome"), (1, "Bern")]
    assert feed.warnings().keys() == {"removed_keys"}
    assert "has removed 3 keys" in feed.warnings()["removed_keys"]


def test_a_numeric_with_22_decimals_widens_its_column(feed):
    def insert(key, unscaled, scale):
        row = {"id": key, "rate": {"scale": scale, "value": unscaled_bytes(unscaled)}}
        return json_with_schemas({"id": INT32, "rate": NUMERIC}, event("c", postgres_source(100 + key), row))

    feed.start({"1.json": insert(1, 15, 1)})
    assert feed.types()["rate"] == "DECIMAL(38, 20)"
    feed.put({"2.json": insert(2, 3966666666666666666627, 22)})
    feed.load()
    expected = [(1, Decimal("1.5")), (2, Decimal("0.3966666666666666666627"))]
    feed.expect(f"SELECT id, rate FROM {feed.database}.orders", *expected)


def test_bits_are_digits(feed):
    rows = [{"id": 1, "flags": b"\x01\x0a"}, {"id": 2, "flags": b"\x05"}, {"id": 3, "flags": None}]
    feed.start({"1.json": json_with_schemas({"id": INT32, "flags": BIT_12}, *snapshot(postgres_source(100), *rows))})
    assert feed.rows("id, flags") == [(1, "101000000001"), (2, "000000000101"), (3, None)]


def test_the_times_of_datastream_are_readable(feed):
    types = {"id": "long", "opens": {"type": "long", "logicalType": "time-interval-micros"}}
    times = [29_730_000_000, -90_000_250_000, None]
    events = [datastream_event([1, ""], {"id": key, "opens": time}) for key, time in enumerate(times)]
    feed.start({"1.avro": datastream_file("avro", types, events)})
    assert feed.rows("id, opens") == [(0, "08:15:30"), (1, "-25:00:00.25"), (2, None)]


AVRO_TYPES = {
    "id": "int",
    "due": {"type": "int", "connect.name": "io.debezium.time.Date"},
    "price": {
        "type": "bytes",
        "logicalType": "decimal",
        "precision": 12,
        "scale": 2,
        "connect.name": "org.apache.kafka.connect.data.Decimal",
        "connect.parameters": {"scale": "2", "connect.decimal.precision": "12"},
    },
    "extras": {"type": "string", "connect.name": "io.debezium.data.Json"},
    "tags": {"type": "array", "items": ["null", "string"]},
    "note": "string",
}
ARROW_TYPES = {
    "id": pa.int32(),
    "due": pa.int32(),
    "price": pa.decimal128(12, 2),
    "extras": pa.string(),
    "tags": pa.list_(pa.string()),
    "note": pa.string(),
}


@pytest.mark.parametrize("extension", ["avro", "parquet"])
def test_debezium_in_a_typed_format(feed, extension):
    def file(number, *events):
        is_avro = extension == "avro"
        content = avro_file(AVRO_TYPES, *events) if is_avro else parquet_file(AVRO_TYPES, ARROW_TYPES, *events)
        return {f"orders+0+{number:010}.{extension}": content}

    def order(*values):
        return dict.fromkeys(AVRO_TYPES) | dict(zip(AVRO_TYPES, values, strict=False))

    columns = "id, due, price, extras, tags, note"
    first = order(1, 20514, Decimal("10.50"), '{"gift": true}', ["new", None], "long text")
    feed.start(file(0, *snapshot(postgres_source(100), first, order(2), order(3))))
    assert list(feed.types().values()) == ["INT", "DATE", "DECIMAL(12, 2)", "VARIANT", "ARRAY(VARCHAR)", "VARCHAR"]
    large_values = ('{"gift":true}', ["new", None], "long text")
    empty = (None,) * 5
    assert feed.rows(columns) == [(1, date(2026, 3, 2), Decimal("10.50"), *large_values), (2, *empty), (3, *empty)]

    update = order(1, -1, Decimal("-0.01"), PLACEHOLDER, [PLACEHOLDER], PLACEHOLDER)
    feed.deliver(file(3, event("u", postgres_source(200), update), event("d", postgres_source(210), order(2))))
    assert feed.rows(columns) == [(1, date(1969, 12, 31), Decimal("-0.01"), *large_values), (3, *empty)]
    assert feed.warnings() == {}

    feed.deliver(file(5, event("t", postgres_source(300)), event("c", postgres_source(310), order(4))))
    assert feed.rows(columns) == [(4, *empty)]
    assert feed.warnings().keys() == {"removed_keys"}


def create_as_in_0_5(feed, columns, file_format):
    """With the statements that `init` of version 0.5.0 wrote."""
    unchanged = f"UNCHANGED VALUE '{PLACEHOLDER}'" if "DEBEZIUM" in file_format else ""
    feed.sql(f"CREATE STAGE {feed.database}_export URL = 'fs://{feed.directory}/export/'")
    feed.sql(f"""CREATE TABLE orders_changes ({columns}, _sequence VARCHAR NOT NULL, _deleted BOOLEAN NOT NULL,
                 _resync VARCHAR) STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE""")
    feed.sql(f"""CREATE TABLE orders FROM CHANGES orders_changes
                 ON (id) SEQUENCE BY (_sequence) DELETE WHEN _deleted RESYNC BY (_resync) {unchanged}""")
    pipe = f"""CREATE PIPE {feed.pipe} AUTO_INGEST = TRUE AS
               COPY INTO orders_changes FROM '@{feed.database}_export/orders/' FILE_FORMAT = ({file_format})
               ON_CHANGE = APPEND ON_WARNING = SKIP_FILE EXCEPT (duplicate_content)"""
    feed.sql(without_delays(pipe))


DMS_FORMAT = "TYPE = CSV CHANGE_FORMAT = DMS PARSE_HEADER = true"
DEBEZIUM_FORMAT = "TYPE = JSON CHANGE_FORMAT = DEBEZIUM"


@pytest.mark.parametrize(
    ("columns", "file_format", "files", "held", "cause"),
    [
        pytest.param(
            "id BIGINT NOT NULL, value VARCHAR",
            DMS_FORMAT,
            {"LOAD00000001.csv": FULL_LOAD_WITH_TRANSFER_TIMES},
            "LOAD00000001.csv",
            TIME_SETTING,
            id="transfer times",
        ),
        pytest.param(
            "id INT NOT NULL, city VARCHAR",
            DEBEZIUM_FORMAT,
            {"1.json": MYSQL_SNAPSHOT, "2.json": COMPRESSED_TRANSACTION},
            "2.json",
            COMPRESSION_SETTING,
            id="shared position",
        ),
        pytest.param(
            "id INT NOT NULL, city VARCHAR, initial VARCHAR",
            DEBEZIUM_FORMAT,
            {"1.json": SNAPSHOT_WITH_GENERATED_COLUMN, "2.json": CHANGE_WITHOUT_GENERATED_COLUMN},
            "2.json",
            "'initial'",
            id="generated column",
        ),
    ],
)
def test_an_earlier_script_holds_unsafe_changes(feed, columns, file_format, files, held, cause):
    feed.put(files)
    create_as_in_0_5(feed, columns, file_format)
    reasons = feed.load()
    assert list(reasons) == [held] and cause in reasons[held]


def test_an_earlier_script_loads_encoded_values_with_a_warning(feed):
    feed.put({"1.json": ENCODED_WITHOUT_SCHEMA})
    create_as_in_0_5(feed, "id BIGINT NOT NULL, price VARCHAR, due_date BIGINT", DEBEZIUM_FORMAT)
    assert feed.load() == {}
    assert feed.rows("id, price, due_date") == [(1, "BBo=", 20514)]
    assert feed.warnings().keys() == {"doubtful_changes"}
    assert "'price'" in feed.warnings()["doubtful_changes"]
