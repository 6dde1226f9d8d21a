"""REVERT, ON_CHANGE = REPLACE, REJECTS and VERIFY: the data files that they read, other engines, and privileges."""

import functools
import os
from pathlib import Path
from urllib.parse import urlsplit

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest

from stevedore_server import Server, run
from support.coordinator_cluster import fails, wait_for
from support.delivery_table import COPY_NEW, PRELOADED, REPLACE, REPLACED, REVERT, REVERTED, VERIFY, DeliveryTable

FILES = 1_000
ROWS_PER_FILE = int(os.environ.get("STEVEDORE_REVERT_ROWS", "10000")) // FILES
PASSWORD = "a long password"


@pytest.fixture
def table(server, connection, folder):
    return DeliveryTable(functools.partial(run, connection), server.http_port, folder)


def data_files(table):
    return {Path(urlsplit(task.file.file_path).path) for task in table.iceberg().scan().plan_files()}


def test_reverting_one_of_a_thousand_files_opens_only_its_data_files(table):
    ids = [range(file * ROWS_PER_FILE, (file + 1) * ROWS_PER_FILE) for file in range(FILES)]
    for file in range(FILES):
        table.put(f"{file:03}.csv", *ids[file])
    for _ in range(10):
        table.sql(f"COPY INTO {{t}} FROM @{{t}} MAX_FILES = {FILES // 10}")
    reverted, before = ids.pop(543), data_files(table)
    others = {path for path in before if not pq.read_table(path, filters=pc.field("id").isin(reverted))}
    assert len(others) >= 9

    # Opening any other data file would fail.
    for path in others:
        path.rename(path.with_suffix(".hidden"))
    assert table.sql("REVERT FILE '543.csv' IN {t}") == [("543.csv", ROWS_PER_FILE, 0, 0, 0)]
    for path in others:
        path.with_suffix(".hidden").rename(path)

    assert data_files(table) & before == others
    assert table.sql("SELECT source$file, count(*), sum(id) FROM {t} GROUP BY 1 ORDER BY 1") == [
        (f"{kept[0] // ROWS_PER_FILE:03}.csv", ROWS_PER_FILE, sum(kept)) for kept in ids
    ]
    assert [row[:2] for row in table.sql(VERIFY) if row[1] != "ok"] == [("543.csv", "reverted")]


@pytest.mark.parametrize("is_compacted", [False, True])
def test_rows_that_another_engine_rewrote_have_no_source(table, is_compacted):
    table.allow_external_rewrites()
    table.preload().iceberg().delete("id IN (2, 4)")
    table.put("c.csv", 6)
    table.sql(COPY_NEW)
    if is_compacted:
        table.sql("OPTIMIZE TABLE {t} COMPACT")
        assert len(data_files(table)) == 1
    assert table.sql("SELECT id, source$file FROM {t} ORDER BY id") == [(1, None), (3, None), (6, "c.csv")]
    assert [rows_in_table for *_, rows_in_table in table.sql(VERIFY)] == [None, None, 1]
    for statement in (REPLACE, REVERT):
        with fails("up to 2 rows of 'a.csv': the source is unknown"):
            table.sql(statement)
    assert table.sql("REVERT FILE 'c.csv' IN {t}") == [("c.csv", 1, 0, 0, 0)]
    assert table.contents() == ([1, 3], ["old", "other"])

    # The remedy that the error suggests.
    table.sql("DELETE FROM {t} WHERE id = 1")
    assert table.sql(f"{REVERT} FORGET ON_UNKNOWN = KEEP") == [("a.csv", 0, 0, 1, 1)]
    table.sql(REPLACE)
    assert table.contents() == ([3, 5], ["new", "other"])


def test_rows_that_another_engine_appended_are_no_obstacle(table):
    table.preload().iceberg().append(pa.table({"id": [9], "v": [0]}))
    table.sql(REPLACE)
    assert sorted(table.iceberg().scan().to_arrow()["id"].to_pylist()) == [3, 4, 5, 9]


def test_a_revert_that_another_engine_rolled_back_can_be_repeated(table):
    table.preload().sql(REPLACE)
    snapshot = table.iceberg().current_snapshot().snapshot_id
    table.sql(REVERT)
    table.iceberg().manage_snapshots().rollback_to_snapshot(snapshot).commit()
    assert table.sql(VERIFY)[0] == ("a.csv", "rows_differ", 0, 0, 1)
    table.sql(REVERT)
    assert table.contents() == REVERTED


@pytest.fixture
def notes_of(server, table):
    return lambda statement: server.sql_shell("-e", statement.format(t=table.name)).stderr


def test_loads_report_files_that_another_engine_rolled_back(table, notes_of):
    snapshot = table.preload().iceberg().current_snapshot().snapshot_id
    table.put("c.csv", 6)
    assert "rolled" not in notes_of(COPY_NEW)
    table.iceberg().manage_snapshots().rollback_to_snapshot(snapshot).commit()
    notes = notes_of(COPY_NEW)
    assert "rolled the load back" in notes and "'c.csv'" in notes
    table.sql("REVERT FILE 'c.csv' IN {t} FORGET")
    assert "rolled" not in notes_of(COPY_NEW)
    assert table.contents()[0] == [1, 2, 3, 4, 6]


@pytest.mark.parametrize("append_only", [False, True])
def test_removing_rows_warns_of_append_only_streams(table, notes_of, append_only):
    table.sql(f"CREATE STREAM {{t}}_changes ON TABLE {{t}} APPEND_ONLY = {append_only}")
    table.preload()
    for statement in (REPLACE, REVERT):
        assert ("_changes'" in notes_of(statement)) == append_only


class User:
    """Can read the stage of a table, and has an unrelated privilege that makes the table visible."""

    def __init__(self, server, table):
        self.server, self.table = server, table
        table.sql(f"CREATE USER {{t}} IDENTIFIED BY '{PASSWORD}'")
        self.grant("READ ON STAGE {t}", "UPDATE ON {t}", "UPDATE ON {t}_rejects")

    def grant(self, *privileges):
        for privilege in privileges:
            self.table.sql(f"GRANT {privilege} TO USER {{t}}")

    def sql(self, text):
        with self.server.connect({"username": self.table.name, "password": PASSWORD}) as connection:
            return run(connection, text.format(t=self.table.name))

    def audit_records(self, action, count):
        query = f"SELECT * FROM system.audit_log WHERE \"user\" = '{self.table.name}' AND action = '{action}'"
        wait_for(lambda: len(self.table.execute(query)) >= count)
        return self.table.execute(f"{query} ORDER BY time")


class TestPrivileges:
    @pytest.fixture(scope="class")
    @classmethod
    def server(cls, tmp_path_factory, folder):
        with Server(tmp_path_factory.mktemp("accounts") / "data", [folder]) as server:
            with server.connect() as connection:
                run(connection, f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
            yield server

    @pytest.fixture(scope="class")
    @classmethod
    def connection(cls, server):
        with server.connect({"username": "ada", "password": PASSWORD}) as connection:
            yield connection

    @pytest.fixture
    def user(self, server, table):
        return User(server, table.preload())

    @pytest.mark.parametrize(
        ("statement", "action", "privileges", "expected"),
        [
            (REVERT, "REVERT", ["DELETE ON {t}"], REVERTED),
            (f"{REVERT} DRY RUN", "REVERT", ["DELETE ON {t}"], PRELOADED),
            (REPLACE, "COPY INTO", ["INSERT ON {t}", "DELETE ON {t}", "INSERT ON {t}_rejects"], REPLACED),
            (VERIFY, "VERIFY", ["SELECT ON {t}", "READ ON STAGE {t}"], PRELOADED),
        ],
        ids=["revert", "dry-run", "replace", "verify"],
    )
    def test_each_privilege_is_required_and_audited(self, table, user, statement, action, privileges, expected):
        user.grant("DELETE ON {t}_rejects", "WRITE ON STAGE {t}", *privileges)
        for privilege in privileges:
            table.sql(f"REVOKE {privilege} FROM USER {{t}}")
            with fails(f"UNAUTHORIZED.*{privilege.split()[0]}"):
                user.sql(statement)
            user.grant(privilege)
        assert table.contents() == PRELOADED
        user.sql(statement)
        assert table.contents() == expected

        *refused, done = user.audit_records(action, len(privileges) + 1)
        assert [record["outcome"] for record in refused] == ["refused"] * len(privileges)
        assert (done["outcome"], done["statement"]) == ("done", statement.format(t=table.name))
        assert f"default.{table.name}" in done["objects"]
        if statement == REPLACE:
            assert f"default.{table.name}_rejects" in done["objects"]
        if expected != PRELOADED:
            assert done["job_id"] == table.jobs()[-1]["id"]

    def test_the_options_of_a_stage_need_the_same_privileges(self, table, user):
        options = "COPY_OPTIONS = (ON_CHANGE = REPLACE ON_ERROR = CONTINUE REJECTS = {t}_rejects)"
        table.sql(f"CREATE STAGE replacing URL = 'fs://{table.folder}/' FILE_FORMAT = (TYPE = CSV) {options}")
        user.grant("READ ON STAGE replacing", "INSERT ON {t}", "DELETE ON {t}_rejects")
        copy = "COPY INTO {t} FROM @replacing"
        with fails("REJECTS.*INSERT"):
            user.sql(f"{copy} ON_CHANGE = SKIP")
        user.grant("INSERT ON {t}_rejects")
        assert user.sql(f"{copy} ON_CHANGE = SKIP") == []
        with fails("COPY_OPTIONS.*DELETE"):
            user.sql(copy)
        user.grant("DELETE ON {t}")
        user.sql(copy)
        assert table.contents() == REPLACED
        assert [record["outcome"] for record in user.audit_records("COPY INTO", 4)] == ["refused", "done"] * 2

    def test_rejects_stay_without_delete_on_their_table(self, table, user):
        user.grant("DELETE ON {t}")
        assert user.sql(REVERT)[0]["rejects_deleted"] == 0
        assert table.contents() == ([3, 4], ["old", "other"])

    def test_a_new_rejects_table_needs_create(self, table, user):
        table.sql("DROP TABLE {t}_rejects")
        user.grant("INSERT, DELETE ON {t}")
        with fails("REJECTS.*CREATE"):
            user.sql(REPLACE)
        user.grant("CREATE ON default.*")
        user.sql(REPLACE)
        assert user.sql("SELECT raw_record FROM {t}_rejects") == [{"raw_record": "new,0"}]
