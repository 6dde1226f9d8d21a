"""`stevedore load --replace`, and what a load creates."""

import os
import random
import re

import pyarrow.parquet
import pytest

from formats.test_excel import workbook
from support.coordinator_cluster import wait_for
from support.load_fixture import Loads


def csv(ids):
    return "id,name\n" + "".join(f"{n},name {n}\n" for n in ids)


@pytest.mark.parametrize("uploads", [False, True])
def test_random_histories_agree_with_a_model(server, connection, database, folder, tmp_path, uploads):
    loads = Loads(server, connection, database, (tmp_path if uploads else folder) / database)
    generator = random.Random(f"{os.environ.get('STEVEDORE_SEED', '1')}{uploads}")
    ids = iter(range(1, 10_000))
    files, rows, loaded = {}, {}, {}

    def deliver(name):
        files[name] = [next(ids) for _ in range(generator.randint(1, 3))]
        loads.write({name: csv(files[name])})

    deliver("a.csv")
    steps = ["replace", *generator.choices(["deliver", "withdraw", "load", "replace", "delete", "insert"], k=30)]
    for step in steps:
        name = generator.choice(["a.csv", "b.csv", "c.csv"])
        if step == "deliver":
            deliver(name)
        elif step == "withdraw" and len(files) > 1 and files.pop(name, None):
            (loads.folder / name).unlink()
        elif step == "load":
            loads.loaded("--on-change", "skip")
            rows |= {n: name for name in files if name not in loaded for n in files[name]}
            loaded = files | loaded
        elif step == "replace":
            assert "warning[" not in loads.loaded("--replace")
            rows, loaded = {n: name for name in files for n in files[name]}, dict(files)
            assert uploads or {row[1] for row in loads.sql(f"VERIFY t FROM {loads.location}")} == {"ok"}
        elif step == "delete" and rows:
            loads.sql(f"DELETE FROM t WHERE id = {min(rows)}")
            del rows[min(rows)]
        elif step == "insert":
            rows[inserted := next(ids)] = None
            loads.sql(f"INSERT INTO t VALUES ({inserted}, 'by hand')")
        assert [row[0] for row in loads.rows()] == sorted(rows), steps


def test_a_replacement_is_one_commit_or_none(loads):
    loads.write({"a.csv": csv([1, 2])})
    loads.loaded()
    for content, cause in [(csv([3]) + "x,y\n", "invalid value"), (csv([]), "")]:
        loads.write({"a.csv": content})
        assert cause in loads.failed("--replace")
        assert len(loads.rows()) == 2
    loads.write({"a.csv": csv([3])})
    assert "replaced: 2 rows" in loads.load("--replace").stdout
    for (time,) in loads.sql("SELECT timestamp::VARCHAR FROM system.snapshots('t')"):
        assert loads.sql(f"SELECT id FROM t AT (TIMESTAMP => '{time}') ORDER BY id") in ([(1,), (2,)], [(3,)])
    assert loads.sql("SELECT count(*) FROM system.transactions WHERE phase = 'open'") == [(0,)]


@pytest.mark.parametrize("uploads", [False, True])
def test_a_replacement_refuses_a_copy(server, connection, database, folder, tmp_path, uploads):
    loads = Loads(server, connection, database, (tmp_path if uploads else folder) / database)
    loads.write({"a.csv": csv([1, 2]), "a (1).csv": csv([1, 2])})
    assert "in the same load" in loads.failed("--replace")
    loads.loaded(path="a.csv")
    error = loads.failed("--replace")
    assert "in the same load" in error
    assert "held for duplicate_content" in loads.load("--replace", "--dry-run").stdout
    assert "--replace loads them again" not in error
    loads.loaded("--replace", "--exclude", "a.csv")
    assert len(loads.rows()) == 2
    loads.sql("TRUNCATE TABLE t")
    assert "in the same load" in loads.failed("--replace")


@pytest.mark.parametrize("uploads", [False, True])
@pytest.mark.parametrize("directory", ["month=2/", ""])
def test_an_accepted_overwritten_directory_is_reported_with_its_revert(
    server, connection, database, folder, tmp_path, uploads, directory
):
    loads = Loads(server, connection, database, (tmp_path if uploads else folder) / database)
    loads.write({f"{directory}part-a.csv": csv([1]), "_SUCCESS": ""})
    loads.loaded()
    loads.write({f"{directory}part-b.csv": csv([2])})
    assert "overwritten_directory" not in loads.loaded()
    for path in loads.folder.rglob("*.csv"):
        path.unlink()
    loads.write({f"{directory}part-c.csv": csv([3])})
    assert "seems rewritten" in loads.failed()
    loads.sql("ACKNOWLEDGE ALL ON TABLE t")
    assert "warning[overwritten_directory]" in loads.loaded("--on-warning", "abort except (overwritten_directory)")
    [(message,)] = loads.sql(
        "SELECT message FROM system.load_warnings WHERE database = current_database() "
        "AND code = 'overwritten_directory' ORDER BY time DESC LIMIT 1"
    )
    problems = "SELECT 1 FROM system.problems WHERE database = current_database() AND code = 'overwritten_directory'"
    assert loads.sql(problems)
    for statement in message.split(", run ")[1].split("; "):
        loads.sql(statement)
    wait_for(lambda: not loads.sql(problems))
    assert [row[0] for row in loads.rows()] == [3]


@pytest.mark.parametrize("uploads", [False, True])
@pytest.mark.parametrize("directory", ["month=2/", "2/"])
def test_an_overwritten_directory_is_held_until_it_is_replaced(
    server, connection, database, folder, tmp_path, uploads, directory
):
    loads = Loads(server, connection, database, (tmp_path if uploads else folder) / database)
    other = directory.replace("2", "1")
    loads.write({f"{directory}part-a.csv": csv([1]), f"{directory}part-b.csv": csv([2]), f"{directory}_SUCCESS": ""})
    loads.write({f"{other}part-a.csv": csv([9]), f"{other}_SUCCESS": ""})
    loads.loaded()
    for path in loads.folder.rglob("*.csv"):
        path.unlink()
    loads.write({f"{directory}part-c.csv": csv([1]), f"{directory}part-d.csv": csv([3])})
    assert "held for overwritten_directory" in loads.load("--dry-run").stdout
    assert "--on-change replace" in loads.failed()
    assert [row[0] for row in loads.rows()] == [1, 2, 9]
    loads.loaded("--on-change", "replace")
    assert [row[0] for row in loads.rows()] == [1, 3, 9]


def test_a_replacement_can_add_columns(loads):
    loads.write({"a.csv": csv([1])})
    loads.loaded()
    loads.write({"a.csv": "id,name,city\n2,Ada,London\n"})
    loads.loaded("--replace")
    assert loads.rows() == [(2, "Ada", "London")]


def test_the_hint_for_a_keyed_table_refreshes_it(loads):
    loads.write({"a.csv": csv([1, 2])})
    loads.loaded("--key", "id")
    loads.write({"a.csv": csv([3])})
    loads.sql(re.search(r"TRUNCATE TABLE \S+", loads.failed("--replace"))[0])
    loads.loaded()
    assert [row[0] for row in loads.rows()] == [3]


def test_python_replaces_rows_with_a_frame(module, server, database):
    with module.connect(server.address) as connection:
        for rows in ([{"id": 1}, {"id": 2}], [{"id": 3}]):
            loaded = connection.load(rows, f"{database}.t", replace=True)
        assert (loaded.replaced_rows, connection.sql(f"FROM {database}.t").fetchall()) == (2, [(3,)])


@pytest.mark.own_server
def test_a_load_creates_its_database(project):
    project.write("a.csv", csv([1]))
    assert "CREATE DATABASE" in project.run("load", "a.csv", "--into", "raw.t", "--dry-run").stdout
    assert "created database" not in project.error("load", "b.csv", "--into", "raw.t")
    assert "created database raw" in project.run("load", "a.csv", "--into", "raw.t").stderr


def test_the_remedy_for_a_new_field_has_its_declared_type(loads):
    pyarrow.parquet.write_table(pyarrow.table({"id": [1], "quantity": [5]}), loads.folder / "a.parquet")
    loads.sql("CREATE TABLE t (id BIGINT)")
    assert "ADD COLUMN IF NOT EXISTS quantity BIGINT" in loads.copy_error("TYPE = PARQUET")


def test_a_replacement_that_would_leave_out_data_is_refused(loads):
    loads.write({"a.xlsx": workbook(N=[("id", "n"), (1, 7)], S=[("id", "n"), (2, 8)])})
    loads.loaded("--format-options", "SHEET_PATTERN = '.*'")
    assert "SHEET_PATTERN" in loads.failed("--replace")
    loads.write({"a.xlsx": workbook(N=[("id", "renamed"), (3, 9)])})
    assert "renamed" in loads.failed("--replace")
    assert loads.rows() == [(1, 7), (2, 8)]
    loads.loaded("--replace", "--on-warning", "continue")
    assert loads.rows() == [(3, None, 9)]
