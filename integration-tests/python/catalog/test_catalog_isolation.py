"""What one user of the Iceberg REST catalog cannot do to another's rows and directories."""

import copy
import os
import random
import time
import uuid
from pathlib import Path

import pyarrow as pa
import pytest
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    ManifestEntry,
    ManifestFile,
    write_manifest,
    write_manifest_list,
)

from catalog.test_catalog import PASSWORD, SCHEMA, Rest, setting, with_users
from stevedore_server import Server
from support.databend_clients import Http, wait_until
from support.programs.engine_process import embedded_engine


@pytest.fixture(scope="module")
def users(server):
    """The administrator's SQL client and catalog, and bob's catalog."""
    sql, bob = with_users(server)
    form = {"grant_type": "client_credentials", "client_id": "ada", "client_secret": PASSWORD}
    return sql, Rest(server, Rest(server).ok("POST", "/oauth/tokens", data=form)["access_token"]), bob


class Shared:
    """A partitioned table with the rows 1 and 2 in two snapshots, on which bob has only INSERT."""

    def __init__(self, users):
        self.sql, self.ada, self.bob = users
        self.name = f"t_{uuid.uuid4().hex}"
        self.route = f"/namespaces/default/tables/{self.name}"
        self.sql.data(f"CREATE TABLE {self.name} (id BIGINT) PARTITION BY (id)")
        for row in (1, 2):
            self.sql.data(f"INSERT INTO {self.name} VALUES ({row})")
        self.sql.data(f"GRANT INSERT ON TABLE {self.name} TO bob")
        self.table = self.bob.client().load_table(f"default.{self.name}")
        self.first, self.head = self.table.snapshots()

    def ids(self):
        return [int(id) for [id] in self.sql.data(f"SELECT id FROM {self.name} ORDER BY id")]

    def new_file(self):
        return self.table.io.new_output(f"{self.table.location()}/metadata/{uuid.uuid4()}.avro")

    def manifests(self):
        return self.head.manifests(self.table.io)

    def entries(self):
        return [entry for manifest in self.manifests() for entry in manifest.fetch_manifest_entry(self.table.io)]

    def manifest(self, entries):
        with write_manifest(2, self.table.spec(), self.table.schema(), self.new_file(), 1, "null") as writer:
            for entry in entries:
                writer.existing(entry)
        return writer.to_manifest_file()

    def child(self, manifests, operation="append"):
        """A child of the second snapshot."""
        with write_manifest_list(2, file := self.new_file(), 1, None, 3, "null") as writer:
            writer.add_manifests(manifests)
        return snapshot(self.head.snapshot_id, file.location, operation=operation)


@pytest.fixture
def t(users):
    return Shared(users)


def snapshot(parent, manifest_list, sequence=3, operation="append"):
    return {
        "snapshot-id": random.getrandbits(62),
        "parent-snapshot-id": parent,
        "sequence-number": sequence,
        "timestamp-ms": int(time.time() * 1000),
        "manifest-list": manifest_list,
        "summary": {"operation": operation},
    }


def set_ref(id, name="main", **more):
    return {"action": "set-snapshot-ref", "ref-name": name, "type": "branch", "snapshot-id": id} | more


def commit(t, *snapshots, **ref):
    updates = [{"action": "add-snapshot", "snapshot": snapshot} for snapshot in snapshots]
    requirement = {"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": t.head.snapshot_id}
    return {"requirements": [requirement], "updates": [*updates, set_ref(snapshots[-1]["snapshot-id"], **ref)]}


def changed(record, **fields):
    """A copy of an entry of a manifest or manifest list, or of a data file."""
    kind = next(kind for kind in (DataFile, ManifestEntry, ManifestFile) if isinstance(record, kind))
    names = [name for name, member in vars(kind).items() if isinstance(member, property) and name != "spec_id"]
    return kind.from_args(**{name: getattr(record, name) for name in names} | fields)


def test_insert_alone_cannot_roll_a_table_back(t):
    head, old_list = t.head.snapshot_id, t.first.manifest_list
    shrunk, fork = snapshot(head, old_list), snapshot(t.first.snapshot_id, old_list)
    empty = snapshot(head, t.head.manifest_list)
    for snapshots, reason in [
        ([shrunk], "is an append, but it lacks its parent's file"),
        ([shrunk, snapshot(shrunk["snapshot-id"], old_list, 4)], "lacks its parent's file"),
        ([empty, snapshot(empty["snapshot-id"], old_list, 4)], "lacks its parent's file"),
        ([fork], "has no DELETE"),
        ([snapshot(None, old_list)], "has no DELETE"),
        ([snapshot(12345, old_list)], "the parent 12345"),
        ([snapshot(head, old_list, operation="replace")], "has no DELETE"),
    ]:
        assert reason in t.bob.error("POST", t.route, commit(t, *snapshots))
    staged = commit(t, fork)
    t.bob.ok("POST", t.route, {"updates": [staged["updates"].pop(0)]})
    for published in (staged, commit(t, snapshot(fork["snapshot-id"], old_list, 4))):
        assert "has no DELETE" in t.bob.error("POST", t.route, published)
    assert t.ids() == [1, 2]


def test_insert_alone_cannot_hide_rows_in_rewritten_manifests(t):
    (one, other), (listed, other_listed) = t.entries(), t.manifests()

    def with_file(**fields):
        return changed(one, data_file=changed(one.data_file, **fields))

    deletes = with_file(content=DataFileContent.EQUALITY_DELETES, equality_ids=[1])
    for manifests, reason in [
        ([t.manifest([one])], "lacks its parent's file"),
        ([listed, other_listed, t.manifest([deletes])], "delete file"),
        ([t.manifest([with_file(record_count=0), other])], "has no DELETE"),
        ([t.manifest([with_file(lower_bounds=other.data_file.lower_bounds), other])], "has no DELETE"),
        ([t.manifest([with_file(partition=other.data_file.partition), other])], "has no DELETE"),
        ([t.manifest([changed(one, sequence_number=3), other])], "has no DELETE"),
        ([changed(t.manifest([one, other]), partitions=listed.partitions)], "has no DELETE"),
        ([changed(listed, partitions=other_listed.partitions), other_listed], "has no DELETE"),
        ([changed(listed, added_files_count=0), other_listed], "has no DELETE"),
    ]:
        assert reason in t.bob.error("POST", t.route, commit(t, t.child(manifests)))
    t.bob.ok("POST", t.route, commit(t, t.child([t.manifest([with_file(), other])])))
    assert t.ids() == [1, 2]


def test_delete_alone_adds_no_rows(t):
    t.sql.data(f"GRANT DELETE ON TABLE {t.name} TO bob")
    t.sql.data(f"REVOKE INSERT ON TABLE {t.name} FROM bob")
    doubled = t.child([*t.manifests(), t.manifest(t.entries())], "delete")
    assert "has no INSERT" in t.bob.error("POST", t.route, commit(t, doubled))
    t.table.delete("id = 2")
    assert t.ids() == [1]


def test_insert_extends_branches_and_changes_no_other_ref(t):
    head, retention = t.head.snapshot_id, {"min-snapshots-to-keep": 7}
    refs = [set_ref(head, "tag", type="tag"), set_ref(t.first.snapshot_id, "old"), set_ref(head, "audit", **retention)]
    t.ada.ok("POST", t.route, {"updates": refs})
    empty = snapshot(head, t.head.manifest_list)
    for ref in ({"name": "tag", "type": "tag"}, {"name": "tag"}, {"name": "old"}, {"name": "new"}, retention):
        assert "has no ALTER" in t.bob.error("POST", t.route, commit(t, empty, **ref))
    statistics = {"snapshot-id": head, "statistics-path": t.entries()[0].data_file.file_path, "file-size-in-bytes": 1}
    update = {"action": "set-partition-statistics", "partition-statistics": statistics}
    assert "has no ALTER" in t.bob.error("POST", t.route, {"updates": [update]})
    t.table.refresh().append(pa.table({"id": [3]}), branch="audit")
    assert t.table.refs()["audit"].min_snapshots_to_keep == 7


def test_engines_append_with_insert_alone(t, tmp_path):
    merging = {"commit.manifest-merge.enabled": "true", "commit.manifest.min-count-to-merge": "2"}
    t.ada.ok("POST", t.route, setting(**merging))
    with embedded_engine("duckdb", tmp_path) as duckdb:
        duckdb.rows(f"ATTACH 's' (TYPE iceberg, ENDPOINT '{t.bob.url}', TOKEN '{t.bob.token}')")
        duckdb.rows(f"INSERT INTO s.default.{t.name} VALUES (3)")
    with t.table.refresh().transaction() as transaction:
        for row in (4, 5):
            transaction.append(pa.table({"id": [row]}))
    assert len(t.table.current_snapshot().manifests(t.table.io)) == 1 and t.ids() == [1, 2, 3, 4, 5]


def test_an_append_reads_no_manifest_that_it_keeps(t):
    t.table.append(pa.table({"id": [3]}))
    append = t.bob.append_of(f"default.{t.name}", 4)
    for manifest in t.table.current_snapshot().manifests(t.table.io):
        t.table.io.delete(manifest.manifest_path)
    t.bob.ok("POST", t.route, append)


def test_stored_text_and_columns_are_limited(t):
    large, tables = "x" * (2 << 20), "/namespaces/default/tables"
    wordy = snapshot(t.head.snapshot_id, t.head.manifest_list)
    wordy["summary"]["note"] = large[:70_000]
    fields = [{"id": id, "name": f"c{id}", "type": "int", "required": False} for id in range(2, 33_000)]
    wide, nested, documented = {"type": "struct", "fields": fields}, copy.deepcopy(SCHEMA), copy.deepcopy(SCHEMA)
    nested["fields"][0]["type"], documented["fields"][0]["doc"] = wide, large
    t.ada.ok("POST", t.route, setting(first=large[:600_000]))
    for route, body, reason in [
        (t.route, setting(second=large[:600_000]), "the table properties would take"),
        (t.route, setting(**{"stevedore.commit.x": large[:70_000]}), "the commit markers would take"),
        (t.route, commit(t, wordy), "its summary would take"),
        (t.route, {"updates": [{"action": "add-schema", "schema": nested}]}, "32998 columns"),
        (tables, {"name": "n", "schema": wide}, "32998 columns"),
        (tables, {"name": "n", "schema": documented}, "the schema would take"),
        (tables, {"name": "n", "schema": SCHEMA, "properties": {"note": large}}, "the table properties would take"),
    ]:
        error = t.ada.error("POST", route, body)
        assert error.startswith("400") and reason in error, error


def directory_of(rest, database):
    return rest.ok("GET", f"/namespaces/{database}")["properties"]["location"]


def test_every_new_database_has_its_own_directory(users):
    sql, ada, _ = users
    taken = {"stages", "_stevedore", "default"}
    for name in ["北京", "上海", "Default", "stages", "_stevedore", "n" * 70, "n" * 71, "again", "again"]:
        sql.data(f'DROP DATABASE IF EXISTS "{name}"')
        sql.data(f'CREATE DATABASE "{name}"')
        sql.data(f'CREATE TABLE "{name}".t (id INT)')
        directory = directory_of(ada, name)
        assert ada.ok("GET", f"/namespaces/{name}/tables/t")["metadata"]["location"].startswith(f"{directory}/t-")
        assert Path(directory).name.lower() not in taken
        taken.add(Path(directory).name.lower())


def staging(name, location):
    body = {"name": name, "schema": SCHEMA, "location": location, "stage-create": True}
    return "POST", "/namespaces/default/tables", body


def creating(name, staged):
    updates = [{"action": "assign-uuid", "uuid": staged["metadata"]["table-uuid"]}]
    body = {"requirements": [{"type": "assert-create"}], "updates": updates}
    return "POST", f"/namespaces/default/tables/{name}", body


def test_staging_reserves_a_directory_for_one_user_and_table(users):
    sql, ada, bob = users
    sql.data("GRANT CREATE ON default.* TO bob")
    location = f"{directory_of(ada, 'default')}/orders"
    bob.ok(*staging("orders", location))
    staged = bob.ok(*staging("orders", location))
    assert "overlaps" in ada.error(*staging("orders", location))
    assert "overlaps" in bob.error(*staging("other", location))
    assert "another user" in ada.error(*creating("orders", staged))
    bob.ok(*creating("orders", staged))


def test_only_abandoned_staged_tables_are_removed(tmp_path):
    warehouse = tmp_path / "data/warehouse"
    records = warehouse / "_stevedore/staged"
    with Server(tmp_path / "data") as server:
        rest = Rest(server)
        parent = directory_of(rest, "default")
        abandoned = rest.ok(*staging("abandoned", f"{parent}/abandoned"))
        # The first attempt leaves a record that names the directory of a live table.
        rest.ok(*staging("live", f"{parent}/live"))
        rest.ok(*creating("live", rest.ok(*staging("live", f"{parent}/live"))))
        Http(server).data("INSERT INTO live VALUES (1)")
        old = list(records.iterdir())
        recent = rest.ok(*staging("recent", f"{parent}/recent"))
        rest.ok(*staging("empty", f"{parent}/empty"))
        for name in ("abandoned", "recent"):
            (warehouse / f"default/{name}/data/rows.parquet").write_text("rows")
        for record in old:
            os.utime(record, (1e9, 1e9))
        assert "has expired" in rest.error(*creating("abandoned", abandoned))
    with Server(tmp_path / "data") as server:
        rest = Rest(server)
        wait_until(lambda: not any(record.exists() for record in old))
        assert [file.parts[-3] for file in warehouse.glob("default/*/data/rows.parquet")] == ["recent"]
        assert Http(server).data("SELECT id FROM live") == [["1"]]
        assert "overlaps" in rest.error(*staging("other", f"{parent}/empty"))
        rest.ok(*staging("other", f"{parent}/abandoned"))
        rest.ok(*creating("recent", recent))
