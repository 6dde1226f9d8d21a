"""Tables that another engine changes: its files, columns and types are read and written as the specification has them.

PyIceberg makes the changes while the server is stopped, in the metadata file that the server goes on with.
"""

import datetime
import json
import math
import time
import uuid
from pathlib import Path
from unittest import mock

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog import CommitTableResponse
from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.io import load_file_io
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat, ManifestContent, ManifestWriterV2
from pyiceberg.table import StaticTable, Table
from pyiceberg.table.metadata import TableMetadataUtil
from pyiceberg.table.sorting import NullOrder
from pyiceberg.table.update import update_table_metadata
from pyiceberg.transforms import IdentityTransform, TruncateTransform
from pyiceberg.typedef import Record
from pyiceberg.types import FixedType, LongType, TimestampType, TimeType, UUIDType

from stevedore_server import Server, error_of, run

UTC = datetime.timezone.utc


class OtherEngine(NoopCatalog):
    """A catalog of one table, which commits into the metadata file itself."""

    def __init__(self, location):
        super().__init__("other")
        self.path = Path(location.removeprefix("file://"))

    def table(self):
        metadata = TableMetadataUtil.parse_raw(self.path.read_text())
        return Table(("other", "table"), metadata, self.path.as_uri(), load_file_io({}), self)

    def commit_table(self, table, requirements, updates):
        for requirement in requirements:
            requirement.validate(table.metadata)
        metadata = update_table_metadata(table.metadata, updates, metadata_location=table.metadata_location)
        self.path.write_text(metadata.model_dump_json())
        return CommitTableResponse(metadata=metadata, metadata_location=table.metadata_location)

    def keep_schema_id(self):
        """The server knows the table's schema by its id."""
        metadata = json.loads(self.path.read_text())
        [schema] = [s for s in metadata["schemas"] if s["schema-id"] == metadata["current-schema-id"]]
        metadata["schemas"], metadata["current-schema-id"] = [schema | {"schema-id": 0}], 0
        self.path.write_text(json.dumps(metadata))

    def write_file(self, name, columns):
        path = self.path.parent.parent / "data" / name
        pq.write_table(pa.table(columns), path)
        return path


def import_file(engine):
    """A file without field ids, by the names of its columns."""
    path = engine.write_file("imported.parquet", {"id": pa.array([2], pa.int32()), "city": ["Rome"]})
    engine.table().add_files([path.as_uri()])


def described(table, path, **fields):
    """A file as a manifest has it, without statistics."""
    none = dict.fromkeys(
        ["column_sizes", "value_counts", "null_value_counts", "nan_value_counts", "lower_bounds", "upper_bounds"], {}
    )
    none |= dict.fromkeys(["key_metadata", "split_offsets", "equality_ids", "sort_order_id"])
    file = DataFile.from_args(
        file_path=path.as_uri(),
        file_format=FileFormat.PARQUET,
        record_count=pq.read_metadata(path).num_rows,
        file_size_in_bytes=path.stat().st_size,
        **(none | fields),
    )
    file.spec_id = table.spec().spec_id
    return file


def with_field_ids(*columns):
    fields = [pa.field(name, values.type, metadata={"PARQUET:field_id": str(id_)}) for name, id_, values in columns]
    return pa.table([values for _, _, values in columns], schema=pa.schema(fields))


def delete_beside(engine):
    """As Spark and Flink delete: the first row of partition 0 by its position, ids 2 and 200 by their values."""
    table = engine.table()
    [first] = [task.file.file_path for task in table.scan(row_filter="p = 0").plan_files()]
    rows = with_field_ids(("file_path", 2147483546, pa.array([first])), ("pos", 2147483545, pa.array([0])))
    path = engine.write_file("positions.parquet", rows)
    files = [described(table, path, content=DataFileContent.POSITION_DELETES, partition=Record(0))]
    for p, id_ in enumerate([2, 200]):
        path = engine.write_file(f"keys-{p}.parquet", with_field_ids(("id", 1, pa.array([id_], pa.int32()))))
        content = DataFileContent.EQUALITY_DELETES
        files.append(described(table, path, content=content, partition=Record(p), equality_ids=[1]))
    # PyIceberg itself writes manifests of data files only.
    header = ManifestWriterV2._meta.fget
    of_deletes = mock.patch.multiple(
        ManifestWriterV2,
        content=lambda _: ManifestContent.DELETES,
        _meta=property(lambda writer: header(writer) | {"content": "deletes"}),
    )
    with of_deletes, table.transaction() as transaction, transaction.update_snapshot().fast_append() as append:
        for file in files:
            append.append_data_file(file)


def set_sort_order(engine):
    with engine.table().update_sort_order() as order:
        order.asc("City", TruncateTransform(1), NullOrder.NULLS_FIRST)
        order.desc("id", IdentityTransform(), NullOrder.NULLS_LAST)


def import_partition(engine):
    """As Spark's add_files does with a Hive table: the partition's column is not in its file."""
    path = engine.write_file("imported.parquet", {"id": pa.array([2], pa.int32())})
    table = engine.table()
    file = described(table, path, content=DataFileContent.DATA, partition=Record("Rome"))
    names = [{"field-id": 1, "names": ["id"]}, {"field-id": 2, "names": ["city"]}]
    with table.transaction() as transaction:
        transaction.set_properties(**{"schema.name-mapping.default": json.dumps(names)})
        with transaction.update_snapshot().fast_append() as append:
            append.append_data_file(file)


def change_schema(change):
    def apply(engine):
        with engine.table().update_schema() as schema:
            change(schema)
        engine.keep_schema_id()

    return apply


def add_columns(schema):
    schema.add_column("u", UUIDType())
    schema.add_column("t", TimeType())
    schema.add_column("f", FixedType(4))
    schema.add_column("at", TimestampType())


PAIRS = "(id INT, p TUPLE(a INT, b INT), l ARRAY(TUPLE(a INT, b INT)))"
# By table: its columns, its first row, what the other engine does with it.
TABLES = {
    "imported": ("(id INT, city VARCHAR)", "(1, 'Oslo')", import_file),
    "hive": ("(id INT, city VARCHAR) PARTITION BY (city)", "(1, 'Oslo')", import_partition),
    "reordered": (
        PAIRS,
        "(1, (10, 20), [(30, 40)])",
        change_schema(
            lambda s: (s.move_after(("p", "a"), ("p", "b")), s.move_after(("l", "element", "a"), ("l", "element", "b")))
        ),
    ),
    "renamed": (
        PAIRS,
        "(1, (10, 20), [(30, 40)])",
        change_schema(lambda s: (s.rename_column(("p", "a"), "x"), s.rename_column(("l", "element", "b"), "y"))),
    ),
    "widened": (
        "(id INT, k INT) PARTITION BY (k)",
        "(1, 1)",
        change_schema(lambda s: s.update_column("k", LongType())),
    ),
    "deleted": (
        "(id INT, p INT) PARTITION BY (p)",
        ", ".join(f"({id_}, {int(id_ > 3)})" for id_ in range(1, 201)),
        delete_beside,
    ),
    "sorted": ('(id TINYINT, "City" VARCHAR)', "(1, 'Oslo'), (2, 'Rome'), (3, 'Bern')", set_sort_order),
    "other_types": ("(id INT)", "(1)", change_schema(add_columns)),
}


@pytest.fixture(scope="module")
def changed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("files").resolve()
    data_dir = tmp_path_factory.mktemp("changed") / "data"
    with Server(data_dir, allow_fs=[folder]) as server, server.connect() as connection:
        for name, (columns, row, _) in TABLES.items():
            run(connection, f"CREATE TABLE {name} {columns}")
            run(connection, f"INSERT INTO {name} VALUES {row}")
    for name, (_, _, change) in TABLES.items():
        change(OtherEngine(server.newest_metadata("default", name)))
    with Server(data_dir, allow_fs=[folder]) as server, server.connect() as connection:
        run(connection, f"CREATE STAGE files URL = 'fs://{folder}/'")

        class Changed:
            files = folder

            def run(self, sql):
                return run(connection, sql)

            def error(self, sql):
                return error_of(connection, sql)

            def seen(self, table):
                """What the other engine reads."""
                table = StaticTable.from_metadata(server.newest_metadata("default", table))
                return table.scan().to_arrow().sort_by("id").to_pylist()

        yield Changed()


def test_columns_of_imported_files_follow_their_renames(changed):
    expected = [{"id": 1, "city": "Oslo"}, {"id": 2, "city": "Rome"}]
    assert changed.run("SELECT * FROM imported ORDER BY id") == expected == changed.seen("imported")
    changed.run("ALTER TABLE imported RENAME COLUMN city TO town")
    changed.run("ALTER TABLE imported ADD COLUMN city VARCHAR")
    expected = [{"id": 1, "town": "Oslo", "city": None}, {"id": 2, "town": "Rome", "city": None}]
    assert changed.run("SELECT * FROM imported ORDER BY id") == expected == changed.seen("imported")


def test_compactions_apply_delete_files_and_drop_those_that_are_spent(changed):
    def delete_files():
        return changed.run("SELECT delete_files AS n FROM system.table_health WHERE table_name = 'deleted'")[0]["n"]

    # Partition 0 has lost most of its rows, so it is written again unasked; one row of 197 is not worth it.
    deadline = time.monotonic() + 90
    while delete_files() > 1:
        assert time.monotonic() < deadline
        time.sleep(0.2)
    assert delete_files() == 1
    expected = [{"id": id_, "p": int(id_ > 3)} for id_ in range(3, 200)]
    assert changed.run("SELECT * FROM deleted ORDER BY id") == expected
    assert changed.run("SELECT min(id) AS least, max(id) AS most FROM deleted") == [{"least": 3, "most": 199}]
    changed.run("CREATE STREAM of_deleted ON TABLE deleted APPEND_ONLY = FALSE")
    changed.run("OPTIMIZE TABLE deleted COMPACT")
    assert delete_files() == 0
    assert changed.run("SELECT * FROM deleted ORDER BY id") == expected == changed.seen("deleted")
    assert changed.run("SELECT * FROM of_deleted") == []


def test_a_compaction_writes_rows_in_the_sort_order_of_their_table(changed):
    changed.run("INSERT INTO sorted VALUES (4, 'Ottawa'), (5, NULL), (6, 'Riga')")
    changed.run("CREATE STREAM of_sorted ON TABLE sorted APPEND_ONLY = FALSE")
    changed.run("OPTIMIZE TABLE sorted COMPACT")
    [row] = changed.run("SELECT metadata_location FROM system.tables WHERE name = 'sorted'")
    stored = StaticTable.from_metadata(row["metadata_location"]).scan().to_arrow()
    assert stored["id"].to_pylist() == [5, 3, 4, 1, 6, 2]
    assert changed.run("SELECT * FROM of_sorted") == []


def test_a_partition_says_the_column_that_its_files_lack(changed):
    expected = [{"id": 1, "city": "Oslo"}, {"id": 2, "city": "Rome"}]
    assert changed.run("SELECT * FROM hive ORDER BY id") == expected
    assert changed.run("SELECT id FROM hive WHERE city = 'Rome'") == [{"id": 2}]
    assert changed.run("SELECT city FROM hive ORDER BY city DESC LIMIT 1") == [{"city": "Rome"}]
    assert changed.run("SELECT max(city) AS last, count(city) AS n FROM hive") == [{"last": "Rome", "n": 2}]
    changed.run("UPDATE hive SET id = id + 10")
    expected = [{"id": 11, "city": "Oslo"}, {"id": 12, "city": "Rome"}]
    assert changed.run("SELECT * FROM hive ORDER BY id") == expected == changed.seen("hive")


@pytest.mark.parametrize(("table", "p", "element"), [("reordered", "ba", "ba"), ("renamed", "xb", "ay")])
def test_fields_of_nested_columns_keep_their_values(changed, table, p, element):
    first = {"x": 10, "a": 10, "b": 20}
    in_list = {"a": 30, "b": 40, "y": 40}
    rows = [{"id": 1, "p": {name: first[name] for name in p}, "l": [{name: in_list[name] for name in element}]}]
    assert changed.run(f"SELECT * FROM {table}") == rows == changed.seen(table)
    changed.run(f"INSERT INTO {table} VALUES (2, (1, 2), [(3, 4)])")
    rows.append({"id": 2, "p": dict(zip(p, (1, 2), strict=True)), "l": [dict(zip(element, (3, 4), strict=True))]})
    assert changed.run(f"SELECT * FROM {table} ORDER BY id") == rows == changed.seen(table)
    changed.run(f"UPDATE {table} SET id = id + 10")
    rows = [row | {"id": row["id"] + 10} for row in rows]
    assert changed.run(f"SELECT * FROM {table} ORDER BY id") == rows == changed.seen(table)


def test_a_widened_partition_column_takes_rows_as_manifests_are_merged(changed):
    for n in range(2, 105):
        changed.run(f"INSERT INTO widened VALUES ({n}, {n % 3})")
    [row] = changed.run("SELECT count(*) AS n FROM widened WHERE k = 1")
    seen = changed.seen("widened")
    assert (row["n"], len(seen), sum(row["k"] == 1 for row in seen)) == (35, 104, 35)


def test_types_that_only_other_engines_create_are_written(changed):
    values = "'8f14e45f-ceea-467f-9d1e-0123456789ab', '10:11:12.5', 'abcd'::BINARY, '2024-01-01 10:00:00'"
    changed.run(f"INSERT INTO other_types VALUES (2, {values})")
    id_of_3 = "00000000-0000-0000-0000-000000000003"
    rows = [f'{{"id": 3, "u": "{id_of_3}", "t": "00:00:01", "at": "1969-12-31 23:59:59.5"}}', '{"id": 4, "u": "x"}']
    (changed.files / "rows.ndjson").write_text("\n".join(rows))
    load = "COPY INTO other_types FROM @files/rows.ndjson FILE_FORMAT = (TYPE = NDJSON MISSING_FIELD_AS = NULL)"
    [report] = changed.run(f"{load} ON_ERROR = CONTINUE")
    assert (report["Rows_loaded"], report["Errors_seen"]) == (1, 1)
    assert "'x' is not a valid UUID" in report["First_error"]
    changed.run("UPDATE other_types SET t = '23:59:59' WHERE id = 1")
    time, day = datetime.time, datetime.datetime
    expected = [
        (1, None, time(23, 59, 59), None, None),
        (2, uuid.UUID("8f14e45f-ceea-467f-9d1e-0123456789ab"), time(10, 11, 12, 500_000), b"abcd", day(2024, 1, 1, 10)),
        (3, uuid.UUID(int=3), time(0, 0, 1), None, day(1969, 12, 31, 23, 59, 59, 500_000)),
    ]
    assert [tuple(row.values()) for row in changed.seen("other_types")] == expected
    ours = changed.run(f"SELECT id, t, f FROM other_types WHERE u > '{id_of_3}'")
    assert ours == [{"id": 2, "t": "10:11:12.500", "f": b"abcd"}]
    assert "column 'u': 'x' is not a valid UUID" in changed.error("INSERT INTO other_types (id, u) VALUES (4, 'x')")
    assert "a value has 2 bytes" in changed.error("INSERT INTO other_types (id, f) VALUES (4, 'ab'::BINARY)")


EARLY = ["1969-12-30 23:59:59.5", "1969-12-31 00:00:00", "1969-12-31 23:59:59.999999", "1970-01-01 00:00:00"]


@pytest.mark.parametrize(
    ("ty", "transform", "values"),
    [("TIMESTAMP", transform, [f"'{time}'" for time in EARLY]) for transform in ["year", "month", "day", "hour"]]
    + [
        ("DOUBLE", "", ["1.5", "'nan'::DOUBLE", "'inf'::DOUBLE", "'-inf'::DOUBLE"]),
        ("FLOAT", "", ["100.1", "3.4e38", "'nan'::FLOAT", "'-inf'::FLOAT"]),
        ("BINARY", "truncate 2, ", ["'abcdef'::BINARY", "'a'::BINARY"]),
        ("INT", "truncate 10, ", ["-1", "-10", "2147483647"]),
    ],
)
def test_partitions_are_those_of_the_specification(server, connection, database, ty, transform, values):
    name, _, width = transform.partition(" ")
    by = f"{name}({width}c)" if name else "c"
    run(connection, f"CREATE TABLE parts (id INT, c {ty}) PARTITION BY ({by})")
    rows = ", ".join(f"({n}, {value})" for n, value in enumerate([*values, "NULL"]))
    run(connection, f"INSERT INTO parts VALUES {rows}")
    table = StaticTable.from_metadata(server.newest_metadata(database, "parts"))
    column = table.schema().find_field("c")
    expected_of = table.spec().fields[0].transform.transform(column.field_type)
    files = list(table.scan().plan_files())
    for task in files:
        for value in pq.read_table(task.file.file_path.removeprefix("file://"))["c"].to_pylist():
            if isinstance(value, datetime.datetime):
                value = (value - datetime.datetime(1970, 1, 1, tzinfo=UTC)) // datetime.timedelta(microseconds=1)
            found, expected = task.file.partition[0], expected_of(value)
            if isinstance(found, datetime.date):
                found = (found - datetime.date(1970, 1, 1)).days
            assert found == expected or (math.isnan(found) and math.isnan(expected)), value
    assert len({task.file.file_path for task in files}) > 1
    assert run(connection, "SELECT id FROM parts WHERE c IS NULL") == [{"id": len(values)}]
    assert table.scan(row_filter="c IS NULL").to_arrow()["id"].to_pylist() == [len(values)]


@pytest.mark.parametrize("codec", ["brotli", "lz4", "snappy", "gzip", "zstd", "none"])
def test_columns_are_stored_in_codecs_that_all_engines_read(server, connection, database, files, codec):
    source = pa.table({"id": pa.array(range(70_000), pa.int64()), "name": [f"name {n % 9}" for n in range(70_000)]})
    pq.write_table(source, files / "one.parquet", compression=codec)
    run(connection, "CREATE TABLE copied (id BIGINT, name VARCHAR) RECOMPRESS = FALSE")
    run(connection, f"COPY INTO copied FROM @{files.stage} FILE_FORMAT = (TYPE = PARQUET)")
    table = StaticTable.from_metadata(server.newest_metadata(database, "copied"))
    [task] = table.scan().plan_files()
    group = pq.ParquetFile(task.file.file_path.removeprefix("file://")).metadata.row_group(0)
    kept = codec.upper() if codec in ("snappy", "gzip", "zstd") else "ZSTD"
    assert {group.column(n).compression for n in range(2)} == {kept}
    assert table.scan().to_arrow().sort_by("id").to_pydict() == source.to_pydict()
