"""A copy of a data directory has the pipes and followers of its original."""

import shutil
import subprocess

import pytest

from laptop.conftest import Project
from stevedore_server import Server, binary, error_of, run
from support.coordinator_cluster import wait_for

pytestmark = pytest.mark.own_server
CODE = "copied_data_directory"


def problems(connection):
    return [problem for problem in run(connection, "SHOW PROBLEMS") if problem["code"] == CODE]


def ids(connection, table):
    return [row["id"] for row in run(connection, f"SELECT id FROM {table} ORDER BY id")]


def is_copy(project):
    return any(CODE in row for row in project.sql("SHOW PROBLEMS"))


def copied(project, name):
    return Project(shutil.copytree(project.path, project.path.with_name(name)))


def test_a_copy_loads_but_purges_nothing_until_an_administrator_allows_it(tmp_path):
    inbox = tmp_path.resolve() / "inbox"
    inbox.mkdir()
    load = f"COPY INTO t FROM 'fs://{inbox}/' FILE_FORMAT = (TYPE = CSV) PURGE = TRUE"
    with Server(tmp_path / "original", [inbox]) as server, server.connect() as original:
        run(original, "CREATE TABLE t (id INT)")
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    (inbox / "1.csv").write_text("1\n")
    with Server(tmp_path / "copy", [inbox]) as server, server.connect() as copy:
        run(copy, load)
        [warning] = run(copy, "SELECT message FROM system.load_warnings")
        assert "is a copy" in warning["message"]

    # Neither a move nor the loss of the original allows it.
    (tmp_path / "copy").rename(tmp_path / "moved")
    shutil.rmtree(tmp_path / "original")
    (inbox / "2.csv").write_text("2\n")
    with Server(tmp_path / "moved", [inbox]) as server, server.connect() as copy:
        run(copy, load)
        [problem] = problems(copy)
        assert (
            problem["severity"] == "warning" and "original" in problem["cause"] and "warehouse" not in problem["cause"]
        )
        status = subprocess.check_output([binary(), "status", "--addr", server.address], text=True)
        assert f"Warning for coordinator 'local': {problem['cause']} [{problem['remedy']}]" in status
        assert "only by its code" in error_of(copy, "ACKNOWLEDGE ALL ON COORDINATOR local")
        run(copy, problem["remedy"])

    (inbox / "3.csv").write_text("3\n")
    with Server(tmp_path / "moved", [inbox]) as server, server.connect() as copy:
        run(copy, load)
        assert ids(copy, "t") == [1, 2, 3] and not problems(copy)
    assert sorted(file.name for file in inbox.iterdir()) == ["1.csv", "2.csv"]


def test_a_copy_refreshes_no_external_table_until_it_is_allowed(tmp_path):
    tables = tmp_path.resolve() / "lake/warehouse"

    def start(name):
        return Server(tmp_path / name, [tables], allow_private_network=True)

    with Server(tmp_path / "lake") as catalog, catalog.connect() as lake:
        with start("original") as server, server.connect() as original:
            address = f"http://127.0.0.1:{catalog.http_port}/iceberg"
            run(original, f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (ADDRESS = '{address}')")
            run(original, "CREATE TABLE t AS SELECT 1 AS id")
            for follower in ("lake.default.shared", "own"):
                run(original, f"CREATE TABLE {follower} FROM CHANGES t MAX_DELAY = 0 SECOND")
                run(original, f"ALTER TABLE {follower} REFRESH")
        shutil.copytree(tmp_path / "original", tmp_path / "copy")

        with start("copy") as server, server.connect() as copy:
            run(copy, "INSERT INTO t VALUES (2)")
            wait_for(lambda: ids(copy, "own") == [1, 2])
            [problem] = run(copy, "SHOW PROBLEMS")
            assert (problem["code"], problem["severity"]) == (CODE, "error")
            assert problem["remedy"] in error_of(copy, "ALTER TABLE lake.default.shared REFRESH FULL")
            assert ids(lake, "shared") == [1]
            run(copy, problem["remedy"])
            wait_for(lambda: ids(lake, "shared") == [1, 2])


def test_only_a_directory_whose_original_is_still_there_is_a_copy(project):
    project.sql("CREATE TABLE t AS SELECT 1 AS id")
    moved = Project(project.path.rename(project.path.with_name("moved")))
    project.path.mkdir()
    project.sql("SELECT 'an unrelated directory takes its place'")
    assert not is_copy(moved)

    copy = copied(moved, "copy")
    assert is_copy(copy) and not is_copy(moved)
    copy.write("a.csv", "id\n2\n")
    assert "warning" not in copy.run("load", "a.csv", "--into", "t").stderr
    copy.sql(f"ACKNOWLEDGE {CODE} ON COORDINATOR local")
    assert not is_copy(copy) and is_copy(copied(copy, "second copy"))

    linked = moved.path.rename(moved.path.with_name("linked"))
    moved.path.symlink_to(linked)
    assert not is_copy(Project(linked))


def test_a_copy_from_before_the_upgrade_is_recognized_by_its_tables(project):
    project.sql("CREATE TABLE t AS SELECT 1 AS id")
    (project.path / "data/last-start").unlink()
    assert is_copy(copied(project, "copy")) and not is_copy(project)
