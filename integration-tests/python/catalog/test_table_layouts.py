"""Partition specs, schemas and manifests as other engines leave them, in our catalog and as external tables."""

import decimal
import json
import uuid

import fastavro
import pyarrow as pa
import pytest
from pyiceberg.exceptions import BadRequestError
from pyiceberg.io.pyarrow import _dataframe_to_data_files

from catalog.test_catalog import Rest, ids
from stevedore_server import Server, error_of, run

KEY = uuid.UUID("f79c3e09-677c-4bbd-a479-3f349cb785e7")


@pytest.fixture(scope="module")
def peer(server, folder, tmp_path_factory):
    """A connection to a second server, which has the first as its external catalog `peer`."""
    data_dir = tmp_path_factory.mktemp("peer") / "data"
    with Server(data_dir, [folder, server.data_dir / "warehouse"], True) as second, second.connect() as connection:
        run(connection, f"CREATE CATALOG peer TYPE = ICEBERG CONNECTION = (ADDRESS = '{Rest(server).url}')")
        yield connection


def field(number, name, kind, required=False, **more):
    return {"id": number, "name": name, "type": kind, "required": required, **more}


def struct(*fields, **more):
    return {"type": "struct", "fields": list(fields), **more}


def spec(**transforms):
    """Partition fields of the second column."""
    return {"fields": [{"source-id": 2, "name": name, "transform": kind} for name, kind in transforms.items()]}


def new_spec(**transforms):
    return [{"action": "add-spec", "spec": spec(**transforms)}, {"action": "set-default-spec", "spec-id": -1}]


class Table:
    """The table `t`."""

    def __init__(self, rest, database):
        self.rest, self.name, self.tables = rest, f"{database}.t", f"/namespaces/{database}/tables"

    def definition(self, kind, **more):
        return {"name": "t", "schema": struct(field(1, "id", "long"), field(2, "c", kind))} | more

    def create(self, kind, partition_spec=None, **more):
        self.rest.ok("POST", self.tables, self.definition(kind, **more) | {"partition-spec": partition_spec})

    def update(self, *updates):
        self.rest.ok("POST", f"{self.tables}/t", {"requirements": [], "updates": updates})

    def metadata(self):
        return self.rest.ok("GET", f"{self.tables}/t")["metadata"]

    def client(self):
        return self.rest.client().load_table(self.name)


@pytest.fixture
def table(server, database):
    return Table(Rest(server), database)


def check_changes(connection, peer, table):
    """Every kind of commit works on a table that has the ids 1 and 2."""
    run(peer, f"INSERT INTO peer.{table.name} (id) VALUES (3)")
    assert ids(peer, f"peer.{table.name}") == [1, 2, 3]
    run(connection, "ALTER TABLE t ADD COLUMN added INT")
    run(connection, "INSERT INTO t (id) VALUES (4)")
    run(connection, "DELETE FROM t WHERE id = 1")
    run(connection, "UPDATE t SET id = 5 WHERE id = 3")
    run(connection, "OPTIMIZE TABLE t")
    assert ids(connection) == [2, 4, 5]


@pytest.mark.parametrize(
    "kind, value, transforms, partition",
    [
        ("timestamptz", "'1970-01-03 01:00:00'", {"d": "day", "h": "hour"}, [2, 49]),
        ("int", "7", {"c": "void"}, [None]),
        ("int", "7", {"c": "void", "again": "void", "t": "truncate[5]"}, [None, None, 5]),
        ("decimal(5, 0)", "-7", {"c": "identity", "t": "truncate[5]"}, [decimal.Decimal(-7), decimal.Decimal(-10)]),
        # The specification gives this UUID the hash 1488055340.
        ("uuid", f"'{KEY}'", {"c": "identity", "b": "bucket[1000]"}, [KEY, 340]),
    ],
)
def test_partition_specs(connection, peer, table, kind, value, transforms, partition):
    table.create(kind, spec(**transforms))
    run(connection, f"INSERT INTO t VALUES (1, {value}), (2, {value})")
    check_changes(connection, peer, table)
    assert ids(connection, f"t WHERE c = {value}") == [2]
    client = table.client()
    [task] = client.scan("id = 2").plan_files()
    assert [task.file.partition[n] for n in range(len(partition))] == partition
    for manifest in client.current_snapshot().manifests(client.io):
        assert read_avro(manifest.manifest_path)[0]
    run(connection, "CREATE TABLE alike LIKE t")


def read_avro(location):
    with open(location.removeprefix("file://"), "rb") as file:
        reader = fastavro.reader(file)
        return list(reader), dict(reader.metadata)


def append_with_header(table, schema):
    with table.client().transaction() as transaction:
        transaction.append(pa.table({"id": [1, 2], "c": [7, 8]}))
        [manifest] = transaction.table_metadata.current_snapshot().manifests(table.client().io)
        records, header = read_avro(manifest.manifest_path)
        with open(manifest.manifest_path.removeprefix("file://"), "wb") as file:
            metadata = header | {"schema": json.dumps(schema)}
            fastavro.writer(file, json.loads(header["avro.schema"]), records, metadata=metadata)


@pytest.mark.parametrize("kind", [{"type": "array", "items": "int"}, "double"], ids=["invalid", "misleading"])
def test_the_schema_in_a_manifest_header_is_not_trusted(connection, peer, table, kind):
    table.create("long", spec(c="identity"))
    append_with_header(table, struct(field(1, "snapshot_id", kind)))
    assert ids(connection, "t WHERE id = 2 AND c = 8") == [2]
    check_changes(connection, peer, table)


@pytest.mark.parametrize("transforms, forgets", [({}, False), ({"c": "void"}, False), ({"c": "void"}, True)])
def test_dropped_partition_source(connection, peer, table, transforms, forgets):
    table.create("long", spec(c="identity"), properties={"write.metadata.compression-codec": "gzip"})
    narrow = struct(field(1, "id", "long"))
    append_with_header(table, narrow)
    table.update(*new_spec(**transforms))
    specs = table.metadata()["partition-specs"]
    table.update({"action": "add-schema", "schema": narrow}, {"action": "set-current-schema", "schema-id": -1})
    if forgets:
        table.update({"action": "remove-schemas", "schema-ids": [0]})
    check_changes(connection, peer, table)
    assert table.metadata()["partition-specs"] == specs
    assert "partitioning has a field of that name" in error_of(connection, "ALTER TABLE t ADD COLUMN c INT")


@pytest.mark.parametrize("transform", ["bucket[0]", "truncate[0]", "bucket[-1]", "zorder"])
def test_invalid_transforms_are_refused_by_name(table, transform):
    key = {"source-id": 2, "transform": transform, "direction": "asc", "null-order": "nulls-first"}
    order = {"order-id": 1, "fields": [key]}
    parts = [{"partition-spec": spec(p=transform)}, {"write-order": order}]
    errors = [table.rest.error("POST", table.tables, table.definition("int") | part) for part in parts]
    table.create("int")
    for updates in [new_spec(p=transform), [{"action": "add-sort-order", "sort-order": order}]]:
        errors.append(table.rest.error("POST", f"{table.tables}/t", {"requirements": [], "updates": updates}))
    assert all(error.startswith("400") and transform in error for error in errors), errors


@pytest.mark.parametrize("catalog", ["", "peer."])
def test_schema_changes_keep_what_other_engines_set(connection, peer, table, catalog):
    count = field(4, "n", "int", doc="a count", **{"initial-default": 7, "write-default": 8})
    place, key = struct(field(5, "city", "string")), struct(field(6, "part", "int", True))
    columns = [field(1, "id", "long", True), field(2, "place", place), field(3, "k", key, True), count]
    by_city = {"fields": [{"source-id": 5, "name": "city", "transform": "identity"}]}
    metrics = "write.metadata.metrics.column."
    properties = {"format-version": "3", f"{metrics}k.part": "full"}
    table.create(None, by_city, schema=struct(*columns, **{"identifier-field-ids": [1, 6]}), properties=properties)
    connection, alter = peer if catalog else connection, f"ALTER TABLE {catalog}{table.name}"
    for change in ["ADD COLUMN x INT", "RENAME COLUMN k TO j", "MODIFY COLUMN n BIGINT", "DROP COLUMN x"]:
        run(connection, f"{alter} {change}")
    for change in ["DROP COLUMN id", "DROP COLUMN j", "MODIFY COLUMN id BIGINT NULL"]:
        assert "rows are identified by column" in error_of(connection, f"{alter} {change}")
    assert "partitioned by column 'place'" in error_of(connection, f"{alter} DROP COLUMN place")
    metadata = table.metadata()
    schema = metadata["schemas"][metadata["current-schema-id"]]
    assert sorted(schema["identifier-field-ids"]) == [1, 6] and schema["fields"][3] == count | {"type": "long"}
    assert [name for name in metadata["properties"] if name.startswith(metrics)] == [f"{metrics}j.part"]


def test_files_from_before_a_type_change_are_refused(connection, table):
    run(connection, "CREATE TABLE t AS SELECT 1::BIGINT AS id")
    client = table.client()
    files = list(_dataframe_to_data_files(client.metadata, pa.table({"id": [2]}), client.io))
    run(connection, "ALTER TABLE t MODIFY COLUMN id VARCHAR")
    with (
        pytest.raises(BadRequestError, match="before the type of column 'id' changed"),
        client.refresh().transaction() as transaction,
        transaction.update_snapshot().fast_append() as append,
    ):
        append.append_data_file(*files)
    client.append(pa.table({"id": ["3"]}))
    assert ids(connection) == ["1", "3"]
