"""A merge-on-read table behaves like a copy-on-write one, and its delete files are those that Iceberg specifies."""

import os
import random
from pathlib import Path

import pytest
from pyiceberg.manifest import DataFileContent

from catalog import test_catalog_engines
from catalog.test_catalog_engines import Database, as_lists
from stevedore_server import error_of

db = test_catalog_engines.db
SEED = int(os.environ.get("STEVEDORE_SEED", "1"))
PATH_FIELD = 2147483546
MERGE_ON_READ = "AUTO_OPTIMIZE = FALSE WRITE_MODE = MERGE_ON_READ"
ALWAYS = f"{MERGE_ON_READ} DEFER_REWRITES = TRUE"


def delete_files(db: Database) -> list:
    """The live delete files of `t`, each checked against its data file."""
    table = db.table()
    snapshot = table.current_snapshot()
    manifests = snapshot.manifests(table.io)
    files = [(m.partition_spec_id, entry.data_file) for m in manifests for entry in m.fetch_manifest_entry(table.io)]
    data = {file.file_path: (spec, file.partition) for spec, file in files if file.content == DataFileContent.DATA}
    deletes = [(spec, file) for spec, file in files if file.content != DataFileContent.DATA]
    for spec, file in deletes:
        assert file.lower_bounds == file.upper_bounds
        assert data.pop(file.lower_bounds[PATH_FIELD].decode()) == (spec, file.partition)
    assert int(snapshot.summary["total-position-deletes"]) == sum(file.record_count for _, file in deletes)
    return [file for _, file in deletes]


def deleted(db: Database) -> list[int]:
    return sorted(file.record_count for file in delete_files(db))


def row_change(draw: random.Random, step: int) -> str:
    ids = draw.sample(range(80), draw.randint(1, 8))
    rows = ", ".join(f"({id}, {draw.randrange(3)}, {step})" for id in ids)
    where = draw.choice([f"id % 7 = {step % 7}", f"id BETWEEN {ids[0]} AND {ids[0] + 5}", f"v = {step - 1}"])
    return draw.choice(
        [
            f"DELETE FROM $t WHERE {where}",
            f"UPDATE $t SET v = {step}, p = (p + id) % 3 WHERE {where}",
            f"INSERT INTO $t VALUES {rows}",
            f"REPLACE INTO $t ON (id) VALUES {rows}",
            f"MERGE INTO $t USING (SELECT * FROM (VALUES {rows}) AS r (id, p, v)) s ON $t.id = s.id "
            "WHEN MATCHED AND s.p = 0 THEN DELETE WHEN MATCHED THEN UPDATE * WHEN NOT MATCHED THEN INSERT *",
        ]
    )


def test_random_statements_give_the_rows_and_changes_of_copy_on_write(db: Database) -> None:
    def both(sql: str) -> list:
        ours, expected = (db.rows(sql.replace("$t", name)) for name in ("t", "copied"))
        assert ours == expected, sql
        return ours

    draw = random.Random(SEED)
    both("CREATE TABLE $t (id INT, p INT, v INT) PARTITION BY (p)")
    db.rows(f"ALTER TABLE t SET OPTIONS ({ALWAYS})")
    both("INSERT INTO $t SELECT number, number % 3, 0 FROM numbers(60)")
    streams = {"changes": "FALSE", "inserts": "TRUE"}
    for name, append_only in streams.items():
        both(f"CREATE STREAM $t_{name} ON TABLE $t APPEND_ONLY = {append_only}")
    history, delete_count = {}, 0
    for step in range(1, 13):
        if draw.random() < 0.2:
            db.rows("BEGIN")
            both(row_change(draw, step))
            both(row_change(draw, step))
            db.rows(draw.choice(["COMMIT", "COMMIT", "ROLLBACK"]))
        else:
            both(row_change(draw, step))
        if step == 3:
            both("ALTER TABLE $t MODIFY COLUMN p BIGINT")
        elif step == 6:
            with db.table().update_spec() as spec:
                spec.remove_field("p")
        elif step == 9:
            db.rows("OPTIMIZE TABLE t COMPACT")
            assert not deleted(db)
        delete_count += len(deleted(db))
        for name in streams:
            if draw.random() < 0.4 or step == 12:
                both(f"SELECT id, p, v, change$action, change$is_update FROM $t_{name} WITH CONSUME")
        if step % 4 == 0:
            rows = history[db.snapshot()] = both("SELECT * FROM $t")
            assert as_lists(db.table().scan().to_arrow().to_pylist()) == rows
            both("SELECT count(*), min(id), max(v) FROM $t")
            both("SELECT row_count FROM system.snapshots('$t') WHERE is_current")
            both(f"SELECT num_rows FROM system.tables WHERE database = '{db.name}' AND name = '$t'")
    assert delete_count > 0
    for snapshot, rows in history.items():
        assert db.rows(f"SELECT * FROM t AT (SNAPSHOT => '{snapshot}')") == rows


def test_only_large_files_with_few_deletes_get_a_delete_file(db: Database) -> None:
    db.rows(f"CREATE TABLE t {MERGE_ON_READ} AS SELECT number::BIGINT AS id, random() AS r FROM numbers(200000)")
    db.rows("INSERT INTO t SELECT number + 200000, 0 FROM numbers(1000)")
    db.rows("DELETE FROM t WHERE id % 1000 = 0")
    assert deleted(db) == [200]
    db.rows("DELETE FROM t WHERE id % 10 = 0")
    assert deleted(db) == [20000]
    assert db.rows("SELECT id FROM t WHERE id BETWEEN 150009 AND 150011") == [[150009], [150011]]
    assert db.rows("SELECT count(*), min(id % 10) FROM (SELECT id FROM t WHERE id >= 0 LIMIT 5000)") == [[5000, 1]]
    db.rows("CREATE TABLE copied AS SELECT * FROM t")
    assert db.rows("SELECT count(*), min(id % 10) FROM copied") == [[180900, 1]]
    db.rows("DELETE FROM t WHERE id = 1")
    assert not deleted(db)
    assert db.rows("SELECT count(*) FROM t") == [[180899]]


def test_a_statement_mode_overrides_the_write_mode(db: Database) -> None:
    db.rows("CREATE TABLE t (id BIGINT, city VARCHAR) UPDATE_MODE = 'copy-on-write'")
    assert "allowed: COPY_ON_WRITE, MERGE_ON_READ" in error_of(
        db.connection, "ALTER TABLE t SET OPTIONS (WRITE_MODE = x)"
    )
    db.rows(f"ALTER TABLE t SET OPTIONS ({ALWAYS})")
    modes = [db.table().properties[f"write.{name}.mode"] for name in ("delete", "update", "merge")]
    assert modes == ["merge-on-read", "copy-on-write", "merge-on-read"]
    db.copy(1, 2, 3)
    db.rows("CREATE STREAM changes ON TABLE t APPEND_ONLY = FALSE")
    db.rows("DELETE FROM t WHERE id = 1")
    assert deleted(db) == [1]
    assert db.rows("SELECT has_data FROM stream_status('changes')") == [[True]]
    db.rows("UPDATE t SET city = 'new' WHERE id = 2")
    assert not deleted(db)
    db.check([[2, "new"], [3, "c3"]])


def test_corrections_apply_delete_files(db: Database) -> None:
    db.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {ALWAYS}")
    source = f"FROM 'fs://{db.files}/'"
    copy = f"COPY INTO t {source} FILE_FORMAT = (TYPE = CSV) ON_CHANGE = REPLACE"
    (db.files / "a.csv").write_text("1,a\n2,a\n3,a\n")
    (db.files / "b.csv").write_text("4,b\n5,b\n6,b\n")
    db.rows(copy)
    db.rows("DELETE FROM t WHERE id IN (1, 4)")
    db.rows("UPDATE t SET city = 'new' WHERE id = 2")
    assert db.rows("SELECT id, source$row FROM t") == [[2, 2], [3, 3], [5, 2], [6, 3]]
    assert [row[2:] for row in db.rows(f"VERIFY t {source}")] == [[3, 0, 2], [3, 0, 2]]
    (db.files / "a.csv").write_text("7,a\n8,a\n")
    assert "undone_delete" in error_of(db.connection, copy)
    db.rows(f"{copy} ON_WARNING = ABORT EXCEPT (undone_delete)")
    db.rows("DELETE FROM t WHERE id IN (5, 7)")
    db.check([[6, "b"], [8, "a"]])
    db.rows("REVERT FILE 'b.csv' IN t")
    db.check([[8, "a"]])
    assert deleted(db) == [1]


def test_manifests_and_superseded_delete_files_do_not_accumulate(db: Database) -> None:
    db.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {ALWAYS}")
    for id in range(10):
        db.rows(f"INSERT INTO t VALUES ({id}, 'a'), ({id}, 'b'), ({id}, 'c')")
        db.rows(f"DELETE FROM t WHERE id = {id} AND city = 'a'")
    assert len(db.table().current_snapshot().manifests(db.table().io)) < 10
    db.rows("DELETE FROM t WHERE city = 'b' OR id > 1")
    assert deleted(db) == [2, 2]
    db.check([[0, "c"], [1, "c"]])


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_bytes(bytes(path.stat().st_size))])
def test_a_damaged_delete_file_fails_the_scan(db: Database, damage) -> None:
    db.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {ALWAYS}")
    db.copy(1, 2, 3)
    db.rows("DELETE FROM t WHERE id = 2")
    [file] = delete_files(db)
    damage(Path(file.file_path.removeprefix("file://")))
    assert db.rows("SELECT count(*) FROM t") == [[2]]
    assert "reading the delete file" in error_of(db.connection, "SELECT * FROM t")
