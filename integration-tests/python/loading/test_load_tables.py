"""`stevedore load --tables`."""

import json
import os
import signal
import subprocess
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from clients.conftest import module  # noqa: F401
from support.load_fixture import Loads

ONE = "id,v\n1,a\n"
TWO = "id,v\n2,b\n"
BAD = "id,v\n1,a\n2,b\n3,c,extra\n4,d\n"


class Export:
    """A directory, and the argument by which the command reaches it."""

    def __init__(self, loads: Loads, argument: str) -> None:
        self.loads = loads
        self.argument = argument
        self.database = loads.table.removesuffix(".t")

    def load(self, pattern: str, *flags: str) -> subprocess.CompletedProcess[str]:
        into = self.database + ".{table}"
        return self.loads.server.load(self.argument, "--tables", pattern, "--into", into, *flags)

    def loaded(self, pattern: str, *flags: str) -> dict[str, Any]:
        result = self.load(pattern, "--json", *flags)
        assert result.returncode == 0, result.stdout
        return json.loads(result.stdout)

    def ids(self) -> dict[str, list[int]]:
        names = [row[0] for row in self.loads.sql(f"SHOW TABLES FROM {self.database}")]
        select = f'SELECT id FROM {self.database}."{{}}" ORDER BY 1'
        return {name: [row[0] for row in self.loads.sql(select.format(name))] for name in names}


@pytest.fixture
def export(request: pytest.FixtureRequest, loads: Loads, database: str, tmp_path: Path) -> Export:
    route = getattr(request, "param", "in_place")
    if route == "uploaded":
        loads.folder = tmp_path / "export"
    if route == "stage":
        loads.sql(f"CREATE STAGE {database} URL = 'fs://{loads.folder.parent}/'")
        return Export(loads, f"@{database}/{loads.folder.name}")
    return Export(loads, f"fs://{loads.folder}/" if route == "url" else str(loads.folder))


every_route = pytest.mark.parametrize("export", ["in_place", "uploaded", "url", "stage"], indirect=True)


@every_route
def test_a_second_run_finishes_what_failed(export: Export, loads: Loads) -> None:
    loads.write({"a/1.csv": ONE, "a/2.csv": TWO, "a/_SUCCESS": "", "a_old/1.ndjson": '{"id": 7}\n'})
    loads.write({"b/1.csv": TWO, "b/2.csv": BAD, "c/1.csv": "id;x\n9;y\n", "README": "text"})
    result = export.load("{table}/")
    assert result.returncode == 1
    assert [line.split()[0] for line in result.stdout.splitlines()] == ["loaded", "loaded", "failed", "loaded"]
    assert "2.csv" in result.stdout
    assert "'README'" in result.stderr
    assert f"1 of 4 tables failed: {export.database}.b;" in result.stderr
    assert export.ids() == {"a": [1, 2], "a_old": [7], "c": [9]}

    loads.write({"b/2.csv": ONE, "d/1.csv": ONE})
    report = export.loaded("{table}/")
    assert [table["rows"] for table in report["tables"]] == [0, 0, 2, 0, 1]
    assert (report["rows"], report["skipped_files"]) == (3, {"already_loaded": 4})
    alone = loads.server.load(export.argument.rstrip("/") + "/a/", "--into", f"{export.database}.a")
    assert "nothing new" in alone.stdout
    assert export.ids() == {"a": [1, 2], "a_old": [7], "b": [1, 2], "c": [9], "d": [1]}
    assert not loads.sql("SELECT name FROM system.stages WHERE name LIKE 'load_%'")


@every_route
@pytest.mark.parametrize("pattern", ["{table}.csv", "{table}/", "*/{table}-*.csv"])
def test_odd_names_stay_text(export: Export, loads: Loads, pattern: str) -> None:
    names = {"a[1]*": "a_1", "a1": "a1", 'It\'s "${x}"; %41#?': "it_s_x_41", "select": "select", "2É": "2é"}
    path = pattern.replace("*", "1") + ("1.csv" if pattern.endswith("/") else "")
    loads.write({path.replace("{table}", name): f"id,v\n{n},a\n" for n, name in enumerate(names)})
    export.loaded(pattern)
    assert export.ids() == {table: [n] for n, table in enumerate(names.values())}


@every_route
def test_a_table_without_rows_is_created_only_from_a_header(export: Export, loads: Loads) -> None:
    loads.write({"header.csv": "id,v\n", "nothing.csv": "", "words.csv": "id,v\nx,y\n"})
    assert "2 of 3 tables failed" in export.load("{table}.csv").stderr
    assert "empty_file" in export.loaded("{table}.csv", "--header")["warning_codes"]
    assert export.ids() == {"header": [], "words": ["x"]}
    assert f"{export.database}.nothing;" in export.load("{table}.csv", "--on-warning", "abort(empty_file)").stderr
    loads.write({"header.csv": ONE, "nothing.csv": TWO})
    export.loaded("{table}.csv")
    assert export.ids() == {"header": [1], "nothing": [2], "words": ["x"]}


def test_only_a_real_run_creates_the_database(export: Export, loads: Loads) -> None:
    loads.write({"a.csv": ONE, "b.csv": TWO})
    export.database += "_new"
    report = export.loaded("{table}.csv", "--dry-run")["report"]
    assert (report.count("CREATE DATABASE"), report.count("CREATE TABLE")) == (1, 2)
    assert f"database '{export.database}' does not exist" in export.load("{table}.csv", "--no-create").stderr
    export.loaded("{table}.csv")
    assert export.ids() == {"a": [1], "b": [2]}


@pytest.mark.parametrize(
    ("other", "flags", "message"),
    [
        ("A.csv", [], "would both load into table a"),
        ("a_changes.csv", ["--key", "id"], "change table of a"),
        ("b.txt", ["--on-warning", "abort(unselected_files)"], "'b.txt'"),
        ("b.csv", ["--max-tables", "1"], "--max-tables 2"),
        ("b.csv", ["--types", "id=INT"], "--types"),
        ("b.csv", ["--idempotency-key", "k"], "--idempotency-key"),
        ("b.csv", ["--watch"], "--watch"),
        ("b.csv", ["more/"], "exactly one directory"),
    ],
)
def test_a_refusal_loads_nothing(export: Export, loads: Loads, other: str, flags: list[str], message: str) -> None:
    loads.write({"a.csv": ONE, other: TWO})
    result = export.load("{table}.csv", *flags)
    assert result.returncode != 0
    assert message in result.stderr
    assert not export.ids()


@every_route
def test_every_table_gets_the_key_and_the_exclusions(export: Export, loads: Loads) -> None:
    loads.write({"a/1.csv": ONE, "a/2.csv": "id,v\n1,new\n", "a/old.csv": TWO, "b/1.csv": TWO, "B/1.csv": ONE})
    flags = ["--exclude", "old.csv", "--exclude", "B/**"]
    assert len(export.loaded("{table}/", "--key", "id", *flags)["report"].splitlines()) == 2
    assert loads.sql("SELECT * FROM a") == [(1, "new")]
    loads.write({"b_changes/1.csv": ONE})
    assert "would both load into the change table" in export.load("{table}/", *flags).stdout
    assert export.ids() == {"a": [1], "a_changes": [1, 1], "b": [2], "b_changes": [2]}


def test_the_file_of_rejected_rows_is_not_a_table(export: Export, loads: Loads) -> None:
    loads.write({"a.csv": BAD, "b.csv": BAD})
    rejects = loads.folder / "rejects.csv"
    assert export.loaded("{table}.csv", "--rejects", str(rejects))["rejected_rows"] == 2
    loads.write({"a.csv": TWO})
    assert export.loaded("{table}.csv", "--rejects", str(rejects), "--on-change", "replace")["replaced_rows"] == 3
    assert rejects.read_text().count("3,c,extra") == 2
    assert export.ids() == {"a": [2], "b": [1, 2, 4]}


def test_ctrl_c_starts_no_further_table(export: Export, loads: Loads, tmp_path: Path) -> None:
    loads.write({"a.csv": BAD, "b.csv": ONE})
    # The first table cannot finish until this pipe has a reader.
    rejects = tmp_path / "rejects"
    os.mkfifo(rejects)
    command = [loads.server.program, "load", "--addr", loads.server.address, export.argument, f"--rejects={rejects}"]
    command += ["--tables", "{table}.csv", "--into", "{table}", "--database", export.database]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert any(line.startswith("[1/2]") for line in process.stderr)
        process.send_signal(signal.SIGINT)
        assert any(line.startswith("interrupted") for line in process.stderr)
        with rejects.open("r+b", buffering=0):
            assert "failed b: not started" in process.communicate()[0]
    assert "b" not in export.ids()


def test_a_load_of_unrelated_files_names_the_flag(loads: Loads) -> None:
    loads.write({"a.csv": ONE, "b.csv": "x,y\n1,2\n"})
    assert "with --tables" in loads.refused()
    assert "without --tables" in loads.server.load(loads.folder, "--into", "{table}").stderr


def test_python_has_the_result_of_each_table(module: ModuleType, loads: Loads, database: str) -> None:  # noqa: F811
    loads.write({"a.csv": BAD, "b.csv": ONE})
    arguments = {"tables": "{table}.csv", "into": "{table}", "use_session": True}
    with module.connect(loads.server.address) as connection:
        connection.sql(f"USE {database}")
        with pytest.raises(module.StevedoreError, match="1 of 2 tables failed") as raised:
            connection.load(loads.folder, **arguments)
        assert raised.value.failed_tables["a"].line == 4
        assert raised.value.tables["b"].rows == 1
        loads.write({"a.csv": TWO})
        loaded = connection.load(loads.folder, **arguments)
        assert (loaded.rows, loaded.tables["a"].rows, loaded.tables["b"].rows) == (1, 1, 0)
        connection.sql("BEGIN")
        with pytest.raises(module.StevedoreError, match="in a transaction"):
            connection.load(loads.folder, **arguments)
    assert loads.sql("SELECT * FROM a") == [(2, "b")]


@pytest.mark.parametrize("export", ["in_place", "uploaded"], indirect=True)
def test_change_files_need_only_a_key(export: Export, loads: Loads) -> None:
    def event(op: str, lsn: int, key: int, value: str) -> str:
        source = {"connector": "postgresql", "lsn": lsn, "sequence": f'["{lsn}","{lsn}"]', "snapshot": "false"}
        images = {"before": None, "after": None} | {"before" if op == "d" else "after": {"id": key, "v": value}}
        return json.dumps({**images, "source": source, "op": op}) + "\n"

    loads.write({"a/1.ndjson": event("u", 10, 1, "new") + event("c", 9, 1, "old") + event("c", 11, 2, "gone")})
    assert "CHANGE_FORMAT = DEBEZIUM" in export.load("{table}/", "--key", "id").stdout
    flags = ["--key", "id", "--format-options", "CHANGE_FORMAT = DEBEZIUM"]
    export.loaded("{table}/", *flags)
    loads.write({"a/2.ndjson": event("d", 12, 2, "gone") + event("u", 13, 1, "__debezium_unavailable_value")})
    export.loaded("{table}/")
    assert loads.sql("SELECT id, v FROM a") == [(1, "new")]


def test_into_may_name_only_the_database(export: Export, loads: Loads) -> None:
    loads.write({"a.csv": ONE, "b.csv": TWO})
    result = loads.server.load(export.argument, "--tables", "{table}.csv", "--into", export.database)
    assert result.returncode == 0, result.stderr
    assert export.ids() == {"a": [1], "b": [2]}
