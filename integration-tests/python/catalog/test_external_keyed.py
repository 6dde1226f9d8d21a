"""A keyed table in Iceberg's Java catalog has the right rows despite faults and other engines. PyIceberg reads them."""

import dataclasses
import json

import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.types import StringType

from catalog.test_external_faults import IN_DOUBT, Target, applied_or_not, is_commit, is_load
from support.coordinator_cluster import Cluster, fails
from support.mocks.catalog_proxy import CatalogProxy, error_response
from support.programs.java_catalog import JavaCatalog

COLUMNS = "id BIGINT NOT NULL, seq INT NOT NULL, note VARCHAR"
RULES = "ON (id) SEQUENCE BY (seq) DELETE WHEN note IS NULL MAX_DELAY = 1 HOUR"
DELETE_FILES = "WRITE_MODE = MERGE_ON_READ DEFER_REWRITES = TRUE"
STOPPED = "another engine has changed its rows(?s:.*)REFRESH FULL"
ONE_OF_EACH = {"rows_inserted": 1, "rows_updated": 1, "rows_deleted": 1}

pytestmark = pytest.mark.filterwarnings("ignore:Merge on read is not yet supported")


def is_refresh(request):
    return request.snapshot and "stevedore.commit.jobs" in request.snapshot["summary"]


class Keyed(Target):
    """A keyed table, and the notes that it must have by id."""

    def create(self):
        self.changes, self.notes, self.seq = f"{self.stage}_changes", {}, 0
        self.sql(f"CREATE TABLE {self.changes} ({COLUMNS})")
        self.insert({id: "first" for id in range(20)})

    def define(self, options=DELETE_FILES, verb="CREATE TABLE"):
        self.sql(f"{verb} {self.full_name} FROM CHANGES {self.changes} {RULES} {options}")
        return self

    def insert(self, notes):
        self.seq += 1
        rows = ", ".join(f"({id}, {self.seq}, {repr(note) if note else 'NULL'})" for id, note in notes.items())
        self.sql(f"INSERT INTO {self.changes} (id, seq, note) VALUES {rows}")
        self.notes = {id: note for id, note in (self.notes | notes).items() if note}

    def change(self):
        """Deletes, updates and inserts one key each."""
        first, second, *_, last = sorted(self.notes)
        self.insert({first: None, second: "updated", last + 1: "new"})

    def alter(self, action):
        return self.sql(f"ALTER TABLE {self.full_name} {action}")

    def refresh(self):
        return self.alter("REFRESH")[0]

    def differences(self):
        [row] = self.sql(f"VERIFY {self.full_name}")
        return row["missing"], row["extra"], row["different"]

    def delete_files(self):
        return int(self.table().current_snapshot().summary["total-delete-files"])

    def compact(self):
        """Moves every row. PyIceberg cannot compact, so its overwrite is relabeled."""
        with CatalogProxy(self.iceberg.uri) as proxy:

            def relabel(request):
                body = request.json()
                for update in body["updates"]:
                    if "snapshot" in update:
                        update["snapshot"]["summary"]["operation"] = "replace"
                request.body = json.dumps(body).encode()
                return proxy.forward(request)

            proxy.on(is_commit, relabel)
            table = RestCatalog("owner", uri=proxy.url).load_table(self.name)
            table.overwrite(table.scan().to_arrow().sort_by([("id", "descending")]))

    def repeat_a_key(self):
        self.table().append(self.table().scan(limit=1).to_arrow())

    def assert_current(self):
        rows = self.table().scan().to_arrow().to_pylist()
        assert sorted((row["id"], row["note"]) for row in rows) == sorted(self.notes.items())

    def check(self):
        """No request that was sent can still change the rows, and the next refresh applies only its own changes."""
        for request in self.sent(is_refresh):
            assert self.proxy.forward(request).status in (400, 404, 409)
        self.assert_current()
        self.change()
        assert self.refresh() == ONE_OF_EACH
        self.assert_current()


@pytest.fixture(scope="module")
def catalog(tmp_path_factory):
    with JavaCatalog(tmp_path_factory.mktemp("lake") / "warehouse") as catalog:
        catalog.client().create_namespace("db")
        yield catalog


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, catalog):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), 1, allow_fs=catalog.folder.parent)
    # One test connects the cluster to its own catalog.
    cluster.warehouse.mkdir()
    cluster.coordinators[0].arguments.append(f"--allow-fs={cluster.warehouse}")
    with cluster:
        yield cluster


@pytest.fixture
def undefined(catalog, cluster):
    with CatalogProxy(catalog.url) as proxy:
        yield Keyed(catalog, proxy, cluster.leader())


@pytest.fixture
def keyed(undefined):
    """A table with pending changes."""
    undefined.define().change()
    return undefined


def test_refreshes_follow_the_write_mode_and_reverts(undefined):
    keyed = undefined.define("PARTITION BY (bucket(2, id)) DEFER_REWRITES = TRUE")
    assert keyed.table().schema().identifier_field_names() == {"id"}
    keyed.check()
    assert keyed.delete_files() == 0
    keyed.table().transaction().set_properties({"write.merge.mode": "merge-on-read"}).commit_transaction()
    keyed.path_of("bad").write_text("5,99,bad\n6,99,\\N\n")
    keyed.sql(f"COPY INTO {keyed.changes} FROM @{keyed.stage}")
    assert keyed.refresh() == ONE_OF_EACH | {"rows_inserted": 0}
    assert keyed.delete_files() > 0
    keyed.sql(f"REVERT FILE 'bad.csv' IN {keyed.changes}")
    keyed.refresh()
    keyed.assert_current()
    assert keyed.differences() == (0, 0, 0)


def test_columns_follow_the_change_table(keyed):
    keyed.sql(f"ALTER TABLE {keyed.changes} ADD COLUMN tags ARRAY(INT)")
    keyed.sql(f"ALTER TABLE {keyed.changes} MODIFY COLUMN seq BIGINT NOT NULL")
    keyed.sql(f"INSERT INTO {keyed.changes} VALUES (9, 5000000000, 'first', [1, 2])")
    keyed.lose(is_commit, is_applied=True)
    assert keyed.refresh() == ONE_OF_EACH | {"rows_updated": 2}
    assert keyed.table().scan("seq > 99").to_arrow()["tags"].to_pylist() == [[1, 2]]
    keyed.table().update_schema().delete_column("note").commit()
    keyed.table().update_schema().add_column("note", StringType()).commit()
    keyed.refresh()
    keyed.assert_current()


@applied_or_not
def test_the_owner_compacts_after_a_lost_response(keyed, is_applied):
    keyed.lose(is_refresh, is_applied, then=keyed.compact)
    assert keyed.refresh() == ONE_OF_EACH
    keyed.check()


def test_a_foreign_row_change_stops_refreshes_until_a_rebuild(keyed):
    first = keyed.table().current_snapshot().snapshot_id
    keyed.table().delete("id = 10")
    keyed.compact()
    with fails(STOPPED):
        keyed.refresh()
    assert keyed.differences() == (1, 0, 0)
    keyed.alter("REFRESH FULL")
    keyed.assert_current()

    keyed.change()
    keyed.lose(is_refresh, is_applied=False, then=keyed.repeat_a_key)
    with fails(STOPPED):
        keyed.refresh()
    keyed.alter("REFRESH FULL")
    keyed.check()

    keyed.table().manage_snapshots().rollback_to_snapshot(first).commit()
    with fails(STOPPED):
        keyed.refresh()


def test_a_gap_in_the_history_causes_a_rebuild(keyed):
    keyed.table().delete("id = 10")
    keyed.compact()
    table = keyed.table()
    older = [snapshot.snapshot_id for snapshot in table.snapshots() if snapshot != table.current_snapshot()]
    table.maintenance.expire_snapshots().by_ids(older).commit()
    keyed.refresh()
    keyed.assert_current()


def test_a_wrongly_resolved_refresh_is_not_lost(keyed):
    keyed.lose(is_refresh, is_applied=False, then=lambda: keyed.fail(is_load, error_response(403)))
    with fails(IN_DOUBT):
        keyed.refresh()
    [job] = [job for job in keyed.sql("SHOW JOBS") if job["phase"] == "in_doubt"]
    keyed.sql(f"RESOLVE JOB '{job['id']}' AS COMMITTED")
    keyed.repair()
    keyed.sql(f"RESOLVE TABLE {keyed.full_name}")
    with fails("before its next refresh"):
        keyed.differences()
    keyed.refresh()
    keyed.check()


def test_guards_renaming_and_dropping(keyed):
    assert "FROM CHANGES" in str(keyed.sql(f"SHOW CREATE TABLE {keyed.full_name}"))
    keyed.define(verb="CREATE TABLE IF NOT EXISTS")
    for statement, message in [
        (f"INSERT INTO {keyed.full_name} VALUES (1, 1, '')", keyed.changes),
        (f"ALTER TABLE {keyed.full_name} ADD COLUMN more INT", keyed.changes),
        (f"CREATE TABLE {keyed.full_name} FROM CHANGES {keyed.changes} {RULES}", "already exists"),
        (f"CREATE TABLE other FROM CHANGES {keyed.full_name} {RULES}", "change table in an external catalog"),
        (f"DROP TABLE {keyed.changes}", "DETACH CHANGES"),
        (f"DROP CATALOG {keyed.catalog}", "DETACH CHANGES"),
    ]:
        with fails(message):
            keyed.sql(statement)
    keyed.rename()
    keyed.name += "_renamed"
    assert keyed.refresh() == ONE_OF_EACH

    upgrade = {"requirements": [], "updates": [{"action": "upgrade-format-version", "format-version": 3}]}
    request = dataclasses.replace(keyed.sent(is_commit)[-1], body=json.dumps(upgrade).encode())
    assert keyed.proxy.forward(request).status == 200
    with fails("format version 3"):
        keyed.refresh()

    keyed.iceberg.drop_table(keyed.name)
    with fails("still defined"):
        keyed.define()
    keyed.alter("DETACH CHANGES")
    keyed.sql(f"DROP CATALOG {keyed.catalog}")


def test_the_catalog_of_a_stevedore_cluster_accepts_refreshes(undefined):
    keyed, url = undefined, f"http://127.0.0.1:{undefined.coordinator.http_port}/iceberg"
    keyed.sql(f"CREATE OR REPLACE CATALOG {keyed.catalog} TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}')")
    keyed.sql("CREATE DATABASE db")
    keyed.iceberg = RestCatalog("own", uri=url)
    keyed.define().check()
    keyed.sql(f"OPTIMIZE TABLE {keyed.name} COMPACT")
    keyed.check()


def kill_leader_during_refresh(keyed, is_applied):
    attempt = keyed.hold(is_refresh)
    keyed.alter("SET MAX_DELAY = 1 SECOND")
    attempt.wait()
    keyed.alter("SET MAX_DELAY = 1 HOUR")
    keyed.coordinator.kill()
    if is_applied:
        assert attempt.deliver().status == 200


@applied_or_not
def test_a_killed_leader(cluster, keyed, is_applied):
    kill_leader_during_refresh(keyed, is_applied)
    keyed.coordinator.start()
    cluster.wait_until_ready()
    assert not any(keyed.refresh().values())
    assert len(keyed.table().snapshots()) == 2
    keyed.check()


def test_a_restore_with_a_refresh_in_flight(cluster, keyed):
    keyed.coordinator.back_up()
    kill_leader_during_refresh(keyed, is_applied=True)
    cluster.restore()
    keyed.alter("SET MAX_DELAY = 1 HOUR")
    keyed.refresh()
    keyed.check()
