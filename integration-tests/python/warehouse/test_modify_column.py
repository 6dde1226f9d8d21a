"""A MODIFY COLUMN that rewrites a table loses no value of a concurrent writer, and other engines can read it."""

import contextlib

import pyarrow as pa
import pytest

from stevedore_server import run
from support.coordinator_cluster import Cluster, fails, in_background
from support.delivery_table import COPY, DeliveryTable

WIDEN = "ALTER TABLE {t} MODIFY COLUMN id DOUBLE"


@pytest.fixture(scope="module")
def leader(tmp_path_factory, folder):
    # Each data file gets its own slice.
    with Cluster(tmp_path_factory.mktemp("widening"), 1, folder, "slice_bytes = 1\n") as cluster:
        yield cluster.leader()


@pytest.fixture
def table(leader, folder):
    return DeliveryTable(leader.sql, leader.http_port, folder, "PARTITION BY (v)").preload()


@contextlib.contextmanager
def before_commit(leader, table):
    """Runs the block after the files are rewritten, and then lets the ALTER TABLE finish."""
    with leader.pause("commit-column-rewrite") as wait_for_arrival:
        result = in_background(table.sql, WIDEN)
        wait_for_arrival()
        yield
    result()


def ids(table, snapshot=None):
    column = table.iceberg().scan(snapshot_id=snapshot).to_arrow()["id"]
    return column.type, sorted(column.to_pylist())


def test_rows_of_concurrent_writers_are_converted(leader, table):
    table.sql("UPDATE {t} SET v = id")
    earlier = table.iceberg().current_snapshot().snapshot_id
    table.put("c.csv", 6.5)
    with before_commit(leader, table):
        load = in_background(table.sql, f"{COPY} FILES = ('c.csv')")
        table.iceberg().append(pa.table({"id": [5], "v": [1]}))
    load()
    assert ids(table) == (pa.float64(), [1, 2, 3, 4, 5, 6.5])
    assert ids(table, earlier) == (pa.int64(), [1, 2, 3, 4])


def test_a_transaction_cannot_commit_rows_of_the_old_type(leader, table):
    with leader.connect() as connection:
        run(connection, "BEGIN")
        run(connection, f"INSERT INTO {table.name} VALUES (5, 0)")
        table.sql(WIDEN)
        with fails("the type of column 'id' changed"):
            run(connection, "COMMIT")
    assert ids(table) == (pa.float64(), [1, 2, 3, 4])


def test_a_concurrent_schema_change_wins(leader, table):
    with fails("another statement changed the table's columns"), before_commit(leader, table):
        table.sql("ALTER TABLE {t} ADD COLUMN note VARCHAR")
    assert ids(table) == (pa.int64(), [1, 2, 3, 4])


@pytest.mark.parametrize(
    ("statement", "pause", "left"),
    [(WIDEN, "commit-column-rewrite", [3, 4]), ("DELETE FROM {t} WHERE id = 3", "lease", [4])],
)
def test_concurrent_position_deletes_are_kept(leader, table, statement, pause, left):
    table.sql("UPDATE {t} SET v = 0")
    table.sql("OPTIMIZE TABLE {t} COMPACT")
    table.sql("ALTER TABLE {t} SET OPTIONS (WRITE_MODE = MERGE_ON_READ, DEFER_REWRITES = TRUE, AUTO_OPTIMIZE = FALSE)")
    table.sql("DELETE FROM {t} WHERE id = 1")
    with leader.connect() as connection:
        run(connection, "BEGIN")
        run(connection, f"DELETE FROM {table.name} WHERE id = 2")
        with leader.pause(pause) as wait_for_arrival:
            result = in_background(table.sql, statement)
            wait_for_arrival()
            run(connection, "COMMIT")
            assert table.iceberg().current_snapshot().summary["added-position-deletes"] == "2"
    result()
    assert ids(table)[1] == left


def test_writers_that_began_before_not_null_cannot_commit_null(leader, table):
    stale = table.iceberg()
    with leader.connect() as connection:
        run(connection, "BEGIN")
        run(connection, f"INSERT INTO {table.name} VALUES (NULL, 0)")
        table.sql("ALTER TABLE {t} ALTER COLUMN id SET NOT NULL")
        with fails("column 'id' was made NOT NULL"):
            run(connection, "COMMIT")
    with pytest.raises(Exception, match="has NULL in column 'id'"):
        stale.append(pa.table({"id": pa.array([None], pa.int64()), "v": [1]}))
    assert ids(table) == (pa.int64(), [1, 2, 3, 4])
