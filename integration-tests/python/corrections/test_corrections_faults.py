"""REVERT and ON_CHANGE = REPLACE remove exactly their rows, whatever happens between their plan and their commit."""

import contextlib
import types
from pathlib import Path

import pytest

from stevedore_server import run
from support.coordinator_cluster import Cluster, fails, in_background, wait_for
from support.delivery_table import COPY, COPY_NEW, PRELOADED, REPLACE, REPLACED, REVERT, REVERTED, VERIFY, DeliveryTable

both_statements = pytest.mark.parametrize(
    ("statement", "expected"), [(REPLACE, REPLACED), (REVERT, REVERTED)], ids=["replace", "revert"]
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, folder):
    with Cluster(tmp_path_factory.mktemp("cluster"), 1, folder) as cluster:
        yield cluster


@pytest.fixture
def leader(cluster):
    return cluster.leader()


def preloaded(coordinator, folder):
    return DeliveryTable(coordinator.sql, coordinator.http_port, folder).preload()


@pytest.fixture
def table(leader, folder):
    return preloaded(leader, folder)


@contextlib.contextmanager
def planned(leader, table, statement):
    """Holds a statement that has chosen the rows to remove. Yields a function that waits for its result."""
    with leader.pause("remove-loads") as wait_for_arrival:
        result = in_background(table.sql, statement)
        wait_for_arrival()
        yield result


def start_second(table, statement):
    """Returns once the statement has claimed its files."""
    earlier = len(table.jobs())
    result = in_background(table.sql, statement)
    wait_for(lambda: any(job["phase"] != "claiming" for job in table.jobs()[earlier:]))
    return result


def commit_transaction(leader, table, statement):
    """Unlike a single statement, a transaction does not wait for the removal."""
    with leader.connect() as connection:
        for sql in ("BEGIN", statement.format(t=table.name), "COMMIT"):
            run(connection, sql)


def test_a_new_leader_completes_the_statements(tmp_path, folder):
    with Cluster(tmp_path, 3, folder) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        replaced, reverted = preloaded(follower, folder), preloaded(follower, folder)
        with planned(leader, replaced, REPLACE) as replace:
            revert = start_second(reverted, REVERT)
            leader.kill()
        assert [row[:3] for row in replace()] == [("a.csv", 1, 1)]
        assert revert() == [("a.csv", 2, 0, 0, 1)]
        assert (replaced.contents(), reverted.contents()) == (REPLACED, REVERTED)
        assert replaced.sql(REPLACE) == []


@both_statements
def test_a_cancelled_statement_changes_nothing(leader, table, statement, expected):
    with planned(leader, table, statement) as result:
        assert table.contents() == PRELOADED
        table.sql(f"KILL '{table.jobs()[-1]['id']}'")
    with fails("cancel"):
        result()
    assert table.contents() == PRELOADED
    assert table.sql(VERIFY)[0] == ("a.csv", "changed", 2, 1, 2)
    table.sql(statement)
    assert table.contents() == expected


@both_statements
def test_an_update_in_the_same_data_file_is_kept(leader, table, statement, expected):
    with planned(leader, table, statement) as result:
        commit_transaction(leader, table, "UPDATE {t} SET v = 9 WHERE id = 3")
    result()
    assert table.contents() == expected
    assert table.sql("SELECT id, source$file, source$row FROM {t} WHERE v = 9") == [(3, "b.csv", 1)]


def test_revert_notices_an_update_of_its_own_rows(leader, table):
    with planned(leader, table, REVERT) as result:
        commit_transaction(leader, table, "UPDATE {t} SET v = 9 WHERE id = 1")
    with fails("cannot revert 1 row of 'a.csv': updated"):
        result()
    assert table.contents() == PRELOADED


@both_statements
def test_deleted_rejects_do_not_return(leader, table, statement, expected):
    with planned(leader, table, statement) as result:
        table.sql("DELETE FROM {t}_rejects WHERE file = 'b.csv'")
    result()
    ids, rejected = expected
    assert table.contents() == (ids, [id for id in rejected if id != "other"])


@pytest.mark.parametrize("statement", [REPLACE, REVERT], ids=["replace", "revert"])
def test_a_rewrite_by_another_engine_fails_the_statement(leader, table, statement):
    table.allow_external_rewrites()
    with planned(leader, table, statement) as result:
        table.iceberg().delete("id = 1")
    with fails("source is unknown"):
        result()
    assert table.contents() == ([2, 3, 4], ["old", "other"])


@both_statements
def test_a_new_column_and_new_rows_are_kept(leader, table, statement, expected):
    with planned(leader, table, statement) as result:
        table.sql("ALTER TABLE {t} ADD COLUMN note STRING")
        table.sql("INSERT INTO {t} VALUES (9, 0, 'kept')")
    result()
    ids, rejected = expected
    assert table.contents() == ([*ids, 9], rejected)
    assert table.sql("SELECT id FROM {t} WHERE note = 'kept'") == [(9,)]


def test_revert_keeps_values_in_a_column_that_is_newer_than_its_plan(leader, table):
    with planned(leader, table, REVERT) as result:
        table.sql("ALTER TABLE {t} ADD COLUMN note STRING")
        commit_transaction(leader, table, "UPDATE {t} SET note = 'kept' WHERE id = 3")
    result()
    assert table.sql("SELECT id, note FROM {t} ORDER BY id") == [(3, "kept"), (4, None)]


def test_truncated_rows_do_not_return(leader, table):
    with planned(leader, table, REPLACE) as result:
        table.sql("TRUNCATE TABLE {t}")
    with fails("(?i)truncate"):
        result()
    assert table.contents() == ([], ["old", "other"])


@pytest.mark.parametrize(
    ("first", "second", "counts", "expected"),
    [
        pytest.param(REPLACE, REPLACE, [], REPLACED, id="replace-replace"),
        pytest.param(REPLACE, REVERT, [("a.csv", 1)], REVERTED, id="replace-revert"),
        pytest.param(REVERT, REPLACE, [("a.csv", 1)], REPLACED, id="revert-replace"),
        pytest.param(REVERT, REVERT, [("a.csv", 0)], REVERTED, id="revert-revert"),
        pytest.param(REPLACE, "REVERT FILE 'b.csv' IN {t}", [("b.csv", 2)], ([5], ["new"]), id="two-files"),
    ],
)
def test_concurrent_statements_take_effect_in_order(leader, table, first, second, counts, expected):
    with planned(leader, table, first) as first_result:
        second_result = start_second(table, second)
    first_result()
    assert [row[:2] for row in second_result()] == counts
    assert table.contents() == expected


def test_a_concurrent_reload_does_not_undo_a_revert(leader, table):
    table.sql(REPLACE)
    with planned(leader, table, REVERT) as revert:
        reload = start_second(table, f"{REPLACE} FORCE = TRUE")
    revert()
    with fails("reverted"):
        reload()
    assert table.contents() == REVERTED


class TestRestore:
    @pytest.fixture(scope="class")
    @classmethod
    def tables(cls, cluster, folder):
        """Tables that were changed after the backup from which the cluster is restored."""
        leader = cluster.leader()
        names = ["reverted", "overwritten", "truncated", "failed"]
        tables = types.SimpleNamespace(**{name: preloaded(leader, folder) for name in names})
        tables.truncated.sql("TRUNCATE TABLE {t}")
        leader.back_up()
        tables.truncated.sql(COPY)
        tables.reverted.sql(REPLACE)
        tables.reverted.sql(REVERT)
        tables.overwritten.sql("INSERT OVERWRITE {t} SELECT * FROM {t}")
        tables.failed.put("c.csv", "bad")
        tables.failed.sql(COPY_NEW)
        tables.failed.lose_and_restore(cluster)
        return tables

    def test_a_reverted_version_stays_excluded(self, tables):
        tables.reverted.put("a.csv", 5, "new")
        assert tables.reverted.sql(COPY) == []
        assert tables.reverted.contents() == REVERTED

    def test_overwritten_rows_still_have_unknown_sources(self, tables):
        with fails("source is unknown"):
            tables.overwritten.sql(REPLACE)

    def test_rows_loaded_after_a_truncate_still_have_known_sources(self, tables):
        tables.truncated.sql("INSERT INTO {t} VALUES (9, 0)")
        tables.truncated.sql("DELETE FROM {t} WHERE id = 5")
        assert tables.truncated.sql(VERIFY)[0] == ("a.csv", "rows_differ", 1, 1, 0)

    def test_the_rejects_of_a_failed_file_are_not_repeated(self, tables):
        tables.failed.sql(COPY_NEW)
        assert tables.failed.contents() == ([1, 2, 3, 4], ["bad", "old", "other"])


def test_change_retention_waits_for_a_revert_that_began_before_the_seal(cluster: Cluster, folder: Path) -> None:
    leader, files = cluster.leader(), folder / "sealed"
    sql = leader.sql
    files.mkdir()
    sql("CREATE TABLE history (id INT NOT NULL, n INT NOT NULL)")
    for name, rows in ("a.csv", "1,1\n1,2\n"), ("b.csv", "1,3\n"):
        (files / name).write_text(rows)
        sql(f"COPY INTO history FROM 'fs://{files}/' FILE_FORMAT = (TYPE = CSV)")
    sql("CREATE TABLE latest FROM CHANGES history ON (id) SEQUENCE BY (n) MAX_DELAY = 1 HOUR")
    with planned(leader, leader, "REVERT FILE 'b.csv' IN history") as reverted:
        sql("ALTER TABLE latest SET CHANGE_RETENTION = 0")
        wait_for(lambda: sql("SELECT sealed_through FROM system.keyed_tables")[0]["sealed_through"])
    reverted()
    wait_for(lambda: sql("SELECT n FROM history") == [{"n": 2}])
    sql("ALTER TABLE latest REFRESH")
    assert sql("SELECT n FROM latest") == [{"n": 2}]
    sql("DROP TABLE latest")
