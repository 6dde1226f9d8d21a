"""The default text exports of five databases load unchanged, without format flags or edits of the scripts.

Several tables cannot show their own dialect, which the other tables of their export must settle.
"""

import shutil
import subprocess
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timezone
from decimal import Decimal
from pathlib import Path

import pytest

from exports import databases
from exports.schema import TABLES
from stevedore_server import arrow
from support.coordinator_cluster import wait_for
from support.init_fixture import TIMEOUT_SECONDS, Project, start_project


@dataclass(frozen=True)
class Export:
    write: Callable[[Path], None]
    # Without a header, columns are compared by position, and a table without rows is an empty file.
    has_header: bool = True
    # The client prints the header with the first row, so a table without rows is an empty file.
    omits_lone_header: bool = False
    # The database stores booleans as the integers 1 and 0.
    has_integer_booleans: bool = False
    # Amounts lose their trailing zeros, so the text is that of a DOUBLE column.
    omits_scale: bool = False
    # The client prints NULL and the string 'NULL' alike.
    prints_null_as_word: bool = False


EXPORTS = {
    "psql-text": Export(databases.export_postgresql, has_header=False),
    "psql-csv": Export(databases.export_postgresql),
    "mariadb-batch": Export(
        databases.export_mariadb, omits_lone_header=True, has_integer_booleans=True, prints_null_as_word=True
    ),
    "sqlite-csv": Export(databases.export_sqlite, omits_lone_header=True, has_integer_booleans=True, omits_scale=True),
    "duckdb-csv": Export(databases.export_duckdb),
    "clickhouse-tsv": Export(databases.export_clickhouse, has_header=False, omits_scale=True),
    "clickhouse-tsv-names": Export(databases.export_clickhouse, omits_scale=True),
}
COMMAND_FLAGS = {"init": ["--kind", "snapshots"], "load": []}


@dataclass(frozen=True)
class Outcome:
    export: Export
    command: str
    project: Project
    status: int
    output: str

    def tables(self):
        return {row[0] for row in self.project.sql("SHOW TABLES FROM shop")}

    def expects_table(self, table):
        """A table without rows is created only from a header."""
        shows_columns = self.export.has_header and not self.export.omits_lone_header
        return bool(TABLES[table].rows) or shows_columns

    def expected_value(self, value):
        if isinstance(value, bool) and self.export.has_integer_booleans:
            return int(value)
        if isinstance(value, Decimal) and self.export.omits_scale:
            return float(value)
        if isinstance(value, datetime):
            # Stevedore's TIMESTAMP is always in UTC.
            return value.replace(tzinfo=timezone.utc)
        if value == "NULL" and self.export.prints_null_as_word:
            return None
        return value

    def file_of(self, table):
        [file] = (self.project.directory / "export").glob(f"{table}.*")
        return file

    def describe(self, table):
        """What a failure needs: the file, the command's output and the script."""
        file = self.file_of(table)
        script = self.project.scripts().get(table)
        return f"{file.name}: {file.read_bytes()!r}\n{self.output}\n{script.read_text() if script else ''}"


def wait_for_pipes(project):
    """Waits until every file is loaded or held, and every table has caught up with its snapshots."""
    busy_pipes = "SELECT name FROM system.pipes WHERE last_listing_on IS NULL OR pending_files > 0"
    wait_for(lambda: not project.sql(busy_pipes))
    for table in project.scripts():
        project.sql(f"ALTER TABLE shop.{table} REFRESH")


@pytest.fixture(scope="module")
def exports_root(tmp_path_factory):
    return tmp_path_factory.mktemp("exports")


@pytest.fixture(scope="module", params=[(name, command) for name in EXPORTS for command in COMMAND_FLAGS], ids="-".join)
def outcome(request, exports_root, tmp_path_factory):
    """Continues after a table fails, so that the other tables are still compared."""
    name, command = request.param
    if not (exports_root / name).exists():
        EXPORTS[name].write(exports_root)
    [extension] = {file.suffix for file in (exports_root / name).iterdir()}
    with start_project(tmp_path_factory.mktemp(name)) as project:
        shutil.copytree(exports_root / name, project.directory / "export")
        flags = ["--tables", "{table}" + extension, "--into", "shop", *COMMAND_FLAGS[command]]
        result = subprocess.run(
            project.command(command, "export", *flags),
            cwd=project.directory,
            env=project.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        output = result.stderr + result.stdout
        if command == "init":
            assert project.scripts(), output
            output += project.apply()
            wait_for_pipes(project)
        yield Outcome(EXPORTS[name], command, project, result.returncode, output)


def count_rows(rows):
    """Keeps the type of each value, because Python equates True, 1, 1.0 and Decimal(1)."""
    return Counter(tuple((type(value), value) for value in row) for row in rows)


def list_rows(counts):
    return [tuple(value for _, value in row) for row in counts.elements()]


def test_the_command_succeeds_and_no_file_is_held(outcome):
    assert outcome.status == 0, outcome.output
    assert outcome.project.sql("SELECT file, reason FROM system.pipe_files WHERE state = 'failed'") == []


@pytest.mark.parametrize("table", TABLES)
def test_a_table_equals_its_source(outcome, table):
    print(outcome.describe(table))
    if not outcome.expects_table(table):
        assert table not in outcome.tables()
        assert any(table in line and "skipped" in line for line in outcome.output.splitlines())
        return
    source = TABLES[table]
    loaded = arrow(outcome.project.connection, f"SELECT * FROM shop.{table}")
    actual = count_rows(row.values() for row in loaded.to_pylist())
    rows = source.rows
    if outcome.command == "load" and table == "products" and b"t\n" in outcome.file_of(table).read_bytes():
        # Only `init` takes a column of only `t` for BOOLEAN.
        rows = [(*row[:-1], "t") for row in rows]
    expected = count_rows(map(outcome.expected_value, row) for row in rows)
    assert actual == expected, f"missing {list_rows(expected - actual)}, unexpected {list_rows(actual - expected)}"
    if outcome.export.has_header:
        marks_empty = outcome.command == "init" and not source.rows
        assert loaded.column_names == [*source.columns, *(["_empty"] if marks_empty else [])]
