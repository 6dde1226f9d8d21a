"""A data directory is moved and copied."""

import os
import shutil
import subprocess
import time

import pytest
from pyiceberg.catalog import load_catalog

from laptop.conftest import Project
from stevedore_server import Server, binary

pytestmark = pytest.mark.own_server
IDS = "SELECT id FROM t ORDER BY id"


@pytest.fixture
def filled(project):
    """`t` has the ids 1, 3 and 4."""
    project.write("in/a.csv", "id,name\n1,Ada\n2,Grace\n3,Edith\n")
    project.run("load", "in/", "--into", "t")
    project.write("in/b.csv", "id,name\n4,Mary\n")
    project.run("load", "in/", "--into", "t")
    project.sql(
        "CREATE STREAM s ON TABLE t APPEND_ONLY = FALSE;"
        "DELETE FROM t WHERE id = 2; ALTER TABLE t MODIFY COLUMN id NOT NULL;"
        "ALTER TABLE t MODIFY COLUMN name NOT NULL;"
        "CREATE TABLE k FROM CHANGES t ON (id) SEQUENCE BY (name);"
        "CREATE TABLE gone AS SELECT 7 AS n; DROP TABLE gone; CREATE STAGE own; COPY INTO @own FROM t"
    )
    return project


def moved(project, name):
    return Project(project.path.rename(project.path.with_name(name)))


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def check_everything_works(project):
    assert project.sql(IDS) == project.sql("SELECT id FROM k ORDER BY id") == [(1,), (3,), (4,)]
    [(first,)] = project.sql("SELECT snapshot_id FROM system.snapshots('t') ORDER BY timestamp LIMIT 1")
    assert project.sql(f"SELECT count(*) FROM t AT (SNAPSHOT => '{first}')") == [(3,)]
    assert project.sql("SELECT id FROM s; SELECT count(*) FROM @own") == [(2,), (3,)]
    assert project.sql("UNDROP TABLE gone; FROM gone") == [(7,)]
    project.write("c.csv", "id,name\n5,Joan\n")
    project.run("load", "c.csv", "--into", "t")
    project.sql("REVERT FILE 'b.csv' IN t; OPTIMIZE TABLE t ALL; DROP TABLE gone; VACUUM DROP TABLE")
    assert project.sql(IDS) == [(1,), (3,), (5,)]


def test_a_moved_directory_works_also_in_other_engines(filled):
    # Only a large data file gets a position delete file.
    filled.sql(
        "CREATE TABLE big (id BIGINT, hash VARCHAR) WRITE_MODE = MERGE_ON_READ;"
        "INSERT INTO big SELECT number, sha2(number::VARCHAR, 256) FROM numbers(60000); DELETE FROM big WHERE id = 5"
    )
    project = moved(filled, "new place é")
    with Server(project.path / "data") as server:
        table = load_catalog("moved", uri=f"http://127.0.0.1:{server.http_port}/iceberg").load_table("default.big")
        assert table.inspect.delete_files().num_rows == 1
        assert table.scan(row_filter="id < 7").to_arrow()["id"].to_pylist() == [0, 1, 2, 3, 4, 6]
    assert project.sql("DELETE FROM big WHERE id = 6; SELECT count(*) FROM big")[-1] == (59998,)
    check_everything_works(project)


def test_a_move_deletes_the_checksums_of_the_files_that_it_rewrites(filled):
    before = {
        path.relative_to(filled.path): content for path, content in contents(filled.path / "data/warehouse").items()
    }
    for path in before:
        (filled.path / path).with_name(f".{path.name}.crc").touch()
    project = moved(filled, "second")
    project.sql("SELECT 1")
    of_tables = [path for path in before if path.suffix in (".avro", ".parquet")]
    changed = {path for path in of_tables if (project.path / path).read_bytes() != before[path]}
    unchecked = {path for path in of_tables if not (project.path / path).with_name(f".{path.name}.crc").exists()}
    assert changed and unchecked == changed


def test_a_copy_leaves_the_original_alone(filled):
    copy = Project(shutil.copytree(filled.path, filled.path.with_name("copy")))
    before = contents(filled.path)
    check_everything_works(copy)
    copy.sql("DROP TABLE k; DROP STREAM s; DROP TABLE t; VACUUM DROP TABLE; REMOVE @own")
    assert contents(filled.path) == before
    check_everything_works(filled)


def test_a_kill_during_the_first_start_loses_nothing_even_if_the_directory_moves_again(filled, tmp_path):
    project = moved(filled, "second")
    (tmp_path / "relocated-files").touch()
    command = [binary(), "sql", "--data-dir", project.path / "data", "-e", "SELECT 1"]
    with subprocess.Popen(command, env=os.environ | {"STEVEDORE_TEST_PAUSE_DIR": str(tmp_path)}) as process:
        while not any(b"/second/" in content for content in contents(project.path / "data/warehouse").values()):
            assert process.poll() is None
            time.sleep(0.05)
        process.kill()
    check_everything_works(moved(project, "third"))


def test_sources_that_have_moved_do_not_load_twice_unnoticed(filled):
    project = moved(filled, "second")
    assert "--replace" in project.error("load", "in/", "--into", "t")
    project.run("load", "in/", "--into", "t", "--replace")
    assert "nothing new" in project.run("load", "in/", "--into", "t").stdout
    assert project.sql(IDS) == [(1,), (2,), (3,), (4,)]


def test_a_data_directory_can_be_in_the_parent(filled):
    command = [binary(), "sql", "--data-dir", "../data", "--format", "csv", "-e", "SELECT count(*) AS n FROM t"]
    assert subprocess.check_output(command, cwd=filled.path / "in", text=True).split() == ["n", "3"]


def test_a_copy_that_shares_a_separate_warehouse_gets_a_warning(project, tmp_path):
    def query(project, warehouse):
        return project.run("sql", "-e", "FROM t", "--warehouse", str(tmp_path / warehouse))

    project.run("sql", "-e", "CREATE TABLE t AS SELECT 41 AS n", "--warehouse", str(tmp_path / "tables"))
    project = moved(project, "moved")
    assert "warning" not in query(project, "tables").stderr
    copy = Project(shutil.copytree(project.path, tmp_path / "copy"))
    assert all("is a copy of" in query(copy, "tables").stderr for _ in range(2))
    shutil.copytree(tmp_path / "tables", tmp_path / "copied-tables")
    separate = query(copy, "copied-tables")
    assert "warning" not in separate.stderr and "41" in separate.stdout
