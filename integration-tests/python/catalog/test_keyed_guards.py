"""What other engines and bulk ingestion may do with a keyed table and its change table."""

import subprocess
from pathlib import Path

import pyarrow as pa
import pytest
from pyiceberg.types import LongType

from catalog.test_catalog import Rest, ids
from stevedore_server import binary, run
from support.coordinator_cluster import fails

ROWS = pa.table({"id": [1, 1, 2]}, pa.schema([pa.field("id", pa.int64(), nullable=False)]))


@pytest.fixture
def load(server, connection, database):
    run(connection, "CREATE TABLE c (id BIGINT NOT NULL) AUTO_OPTIMIZE = FALSE")
    run(connection, "CREATE TABLE k FROM CHANGES c ON (id) MAX_DELAY = 1 DAY AUTO_OPTIMIZE = FALSE")
    return lambda name: Rest(server).client().load_table(f"{database}.{name}")


def test_only_refreshes_change_a_keyed_table(connection, load):
    assert load("k").schema().identifier_field_names() == {"id"}
    with pytest.raises(Exception, match="is a keyed table"):
        load("k").append(ROWS)
    with pytest.raises(Exception, match="is a keyed table"):
        load("k").update_schema().add_column("n", LongType()).commit()
    with fails("is a keyed table"), connection.cursor() as cursor:
        cursor.adbc_ingest("k", ROWS, mode="append")
    load("k").transaction().set_properties(team="sales").commit_transaction()


def test_other_engines_only_add_to_a_change_table(connection, load):
    load("c").append(ROWS)
    load("c").update_schema().add_column("n", LongType()).commit()
    load("c").append(ROWS)
    table = load("c")
    for change, error in [
        (lambda: table.delete("id = 1"), "can only append"),
        (table.manage_snapshots().rollback_to_snapshot(table.history()[0].snapshot_id).commit, "can only append"),
        (table.update_schema().rename_column("id", "key").commit, "uses column 'id'"),
        (lambda: table.catalog.purge_table(table.name()), "cannot be dropped"),
    ]:
        with pytest.raises(Exception, match=error):
            change()
    run(connection, "ALTER TABLE k REFRESH")
    assert ids(connection, "k WHERE n IS NULL") == [1, 2]


def test_a_keyed_table_is_rebuilt_after_files_are_lost(connection, load):
    def lose_files(table):
        for task in load(table).scan().plan_files():
            Path(task.file.file_path.removeprefix("file://")).unlink()

    def apply(*keys):
        run(connection, f"INSERT INTO c SELECT unnest({list(keys)})")
        run(connection, "ALTER TABLE k REFRESH")
        return ids(connection, "k")

    apply(1, 2)
    lose_files("k")
    assert apply(2, 3) == [1, 2, 3]
    lose_files("c")
    run(connection, "ALTER TABLE c DROP MISSING FILES")
    assert apply(4) == [4]


@pytest.mark.parametrize(("warehouse", "rows"), [("default", [1]), ("without_workers", [])])
def test_detach_applies_pending_changes_or_says_why_not(server, connection, database, load, warehouse, rows):
    run(connection, f"ALTER TABLE k SET WAREHOUSE = '{warehouse}'")
    run(connection, "INSERT INTO c VALUES (1)")
    command = [binary(), "sql", "--addr", server.address]
    detach = f"ALTER TABLE {database}.k DETACH CHANGES"
    notes = subprocess.run(command, input=detach, text=True, capture_output=True, timeout=120, check=True).stderr
    assert ("may lack changes" in notes) == (not rows)
    assert ids(connection, "k") == rows
    assert not load("k").schema().identifier_field_names()
