"""Streams, time travel, other engines and restore on a table with more commits than it keeps snapshots."""

import os
import subprocess
import time

import pytest
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import BadRequestError

from catalog.test_catalog_engines import Database, as_lists, catalog_url, cities, frame, values
from stevedore_server import Server, binary, error_of, run
from support.databend_clients import wait_until

LIMIT = 108
CHANGES = "SELECT id, city, change$action, change$is_update, change$row_id FROM"
LAG = "SELECT name, lag_snapshots, lag_files, lag_rows, invalid_reason FROM system.streams"


def database(server, connection, files):
    return Database(connection, "default", load_catalog("stevedore", uri=catalog_url(server)), files)


def load(db):
    return db.rows(f"COPY INTO t FROM 'fs://{db.files}/' FILE_FORMAT = (TYPE = CSV) ON_CHANGE = REPLACE")


def write_history(db):
    """Commits changes of every kind, then enough inserts for those to be thinned. Returns their rows by snapshot."""
    versions = {}

    def note():
        versions[db.snapshot()] = db.rows("SELECT * FROM t")

    note()
    for n in range(1, 4):
        (db.files / "a.csv").write_text(f"{10 + n},{'x' * n}\n")
        load(db)
        note()
        db.table().append(frame(20 + n))
        note()
        for sql in [
            f"INSERT INTO t {values(30 + n, 40 + n)}",
            f"UPDATE t SET city = 'moved' WHERE id IN ({n}, {30 + n})",
            "OPTIMIZE TABLE t COMPACT",
            f"DELETE FROM t WHERE id IN ({3 + n}, {40 + n})",
            f"INSERT INTO t {values(50 + n)}",
        ]:
            db.rows(sql)
            note()
    for n in range(LIMIT):
        db.rows(f"INSERT INTO t {values(100 + n)}")
    return versions


def check_time_travel(db, versions, log):
    table = db.table()
    kept = [id for id in versions if table.snapshot_by_id(id)]
    assert log[0].snapshot_id in kept and len(kept) < len(versions)
    for entry, following in zip(log[: len(versions)], log[1:], strict=False):
        for time_ms in (entry.timestamp_ms, following.timestamp_ms - 1):
            query = f"SELECT * FROM t AT (TIMESTAMP => {time_ms}::TIMESTAMP)"
            if entry.snapshot_id in kept:
                assert db.rows(query) == versions[entry.snapshot_id]
            else:
                assert "has expired; the nearest are from" in error_of(db.connection, query)
                assert table.snapshot_as_of_timestamp(time_ms) is None
    for id in kept:
        assert as_lists(table.scan(snapshot_id=id).to_arrow().to_pylist()) == versions[id]
    assert set(table.refs()) == {"main", "stevedore-thinned"}
    with pytest.raises(BadRequestError, match="history is thinned"):
        table.maintenance.expire_snapshots().by_id(kept[0]).commit()


def test_a_thinned_history_returns_the_same_rows_also_after_a_restore(tmp_path):
    lost, new, warehouse = tmp_path / "lost", tmp_path / "new", ["--warehouse", tmp_path / "tables"]
    (files := tmp_path / "files").mkdir()
    queries = [f"{CHANGES} inserts", f"{CHANGES} changes", LAG]
    with Server(lost, [files], arguments=warehouse) as server, server.connect() as connection:
        db = database(server, connection, files)
        options = f"AUTO_OPTIMIZE = FALSE DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = {LIMIT}"
        db.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {options}")
        db.rows(f"INSERT INTO t {values(*range(1, 8))}")
        db.rows("CREATE STREAM inserts ON TABLE t")
        db.rows("CREATE STREAM changes ON TABLE t APPEND_ONLY = FALSE")
        subprocess.run([binary(), "backup", "--addr", server.address], check=True)
        versions = write_history(db)
        rows, log, expected = db.rows("SELECT * FROM t"), db.table().history(), [db.rows(sql) for sql in queries]
        assert [row[:2] for row in expected[0]] == [row for row in rows if row[0] > 7]

        def is_thinned():
            time.sleep(0.5)
            db.rows("OPTIMIZE TABLE t PURGE")
            # Of 21 changes, streams hold at most 5 and time travel 7.
            return len(db.table().snapshots()) <= len(log) - 9

        wait_until(is_thinned)
        # This statement waits for a checkpoint, so the restore has the thinned version.
        db.rows("CREATE OR REPLACE STREAM inserts ON TABLE t AT (STREAM => changes)")

    restore = [binary(), "restore", "--cluster-id", "local", "--data-dir", new, *warehouse]
    subprocess.run(restore, check=True, env=os.environ | {"STEVEDORE_SEALING_KEY": (lost / "sealing.key").read_text()})
    with Server(new, [files], arguments=warehouse) as server, server.connect() as connection:
        db = database(server, connection, files)
        load(db)
        db.check(rows)
        assert [db.rows(sql) for sql in queries] == expected
        mirror = cities(*range(1, 8))
        for limit in (1, 1, 1, 1, 1_000):
            for change in run(connection, f"{CHANGES} changes WITH (CONSUME = TRUE, MAX_BATCH_SIZE = {limit})"):
                apply = mirror.append if change["change$action"] == "INSERT" else mirror.remove
                apply([change["id"], change["city"]])
            assert sorted(mirror) in (versions.values() if limit == 1 else [rows])
        db.rows("DROP STREAM inserts")
        check_time_travel(db, versions, log)
