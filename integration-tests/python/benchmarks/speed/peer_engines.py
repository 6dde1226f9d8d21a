"""Times one load by DuckDB, chDB, Polars or delta-rs. Imports and connecting are not timed.

They write zstd Parquet and do not sync it. Only `DuckDbMerge` writes a database file, which is durable.
"""

from __future__ import annotations

import importlib
import sys
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.speed.measurement import Measurement, Stopwatch, Workspace, measure_command

if TYPE_CHECKING:
    import duckdb
    import polars

ONE_PARQUET_FILE = "FORMAT parquet, COMPRESSION zstd"
# DuckDB's fastest way to write, but it does not keep the order of the rows.
PARQUET_PER_THREAD = f"{ONE_PARQUET_FILE}, PER_THREAD_OUTPUT"
CSV_PER_THREAD = "FORMAT csv, PER_THREAD_OUTPUT"
JSON_PER_THREAD = "FORMAT json, PER_THREAD_OUTPUT"
CHDB_SETTINGS = (
    "session_timezone = 'UTC'",
    "output_format_parquet_compression_method = 'zstd'",
    "schema_inference_use_cache_for_file = 0",
)


def connect_duckdb(database: Path | str = ":memory:") -> duckdb.DuckDBPyConnection:
    import duckdb

    connection = duckdb.connect(database, config={"autoinstall_known_extensions": False})
    return connection.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")


def by_table(queries: str | dict[str, str]) -> dict[str, str]:
    return {"t": queries} if isinstance(queries, str) else queries


class Peer:
    def set_up(self, workspace: Workspace) -> None:
        """Writes the state from which every run starts."""

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        """If the run is checked, it must leave its rows in the workspace's output."""
        raise NotImplementedError


@dataclass
class DuckDb(Peer):
    queries: str | dict[str, str]
    options: str = PARQUET_PER_THREAD
    # DuckDB cannot read a ZIP archive, so this one is first extracted into the working directory.
    archive: Path | None = None

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        db = connect_duckdb()
        stopwatch = Stopwatch()
        if self.archive:
            with zipfile.ZipFile(self.archive) as archive:
                archive.extractall()
        for table, query in by_table(self.queries).items():
            destination = workspace.create_table_output(table)
            if self.options == ONE_PARQUET_FILE:
                destination /= "rows.parquet"
            db.execute(f"COPY ({query}) TO '{destination}' ({self.options})")
        return stopwatch.stop()


@dataclass
class DuckDbMerge(Peer):
    setup: list[str]
    merges: list[str]

    def set_up(self, workspace: Workspace) -> None:
        with connect_duckdb(workspace.state / "tables.duckdb") as db:
            db.execute(";".join(self.setup))

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        with connect_duckdb(workspace.state / "tables.duckdb") as db:
            stopwatch = Stopwatch()
            for statement in [*self.merges, "CHECKPOINT"]:
                db.execute(statement)
            measurement = stopwatch.stop()
            if is_checked:
                db.table("t").write_parquet(str(workspace.create_table_output() / "rows.parquet"))
        return measurement


@dataclass
class DuckDbFetch(Peer):
    query: str

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        import pyarrow.parquet

        db = connect_duckdb()
        # The first conversion to Arrow imports modules.
        pyarrow.table(db.sql("VALUES (0)"))
        stopwatch = Stopwatch()
        rows = pyarrow.table(db.sql(self.query))
        measurement = stopwatch.stop()
        if is_checked:
            pyarrow.parquet.write_table(rows, workspace.create_table_output() / "rows.parquet")
        return measurement


@dataclass
class DuckDbFrame(Peer):
    """Writes a pandas frame, which it has read from a Parquet file."""

    file: Path

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        import pandas

        db = connect_duckdb().register("frame", pandas.read_parquet(self.file))
        stopwatch = Stopwatch()
        db.execute(f"COPY frame TO '{workspace.create_table_output()}' ({PARQUET_PER_THREAD})")
        return stopwatch.stop()


@dataclass
class DeltaUpdate(Peer):
    """An UPDATE of a Delta Lake table, which also consists of Parquet files."""

    file: Path
    assignments: dict[str, str]
    condition: str

    def set_up(self, workspace: Workspace) -> None:
        import deltalake
        import pyarrow.parquet

        zstd = deltalake.WriterProperties(compression="ZSTD")
        deltalake.write_deltalake(workspace.state / "t", pyarrow.parquet.read_table(self.file), writer_properties=zstd)

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        import deltalake

        table = deltalake.DeltaTable(workspace.state / "t")
        zstd = deltalake.WriterProperties(compression="ZSTD")
        stopwatch = Stopwatch()
        table.update(self.assignments, predicate=self.condition, writer_properties=zstd)
        measurement = stopwatch.stop()
        if is_checked:
            for file in map(Path, table.file_uris()):
                (workspace.create_table_output() / file.name).hardlink_to(file)
        return measurement


@dataclass
class DuckDbProcess(Peer):
    """Times a whole Python process, with its import of DuckDB."""

    query: str
    writes_result: bool

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        statement = self.query
        if self.writes_result:
            statement = f"COPY ({statement}) TO '{workspace.create_table_output()}/rows.parquet' ({ONE_PARQUET_FILE})"
        return measure_command([sys.executable, "-c", f"import duckdb; duckdb.execute({statement!r}).fetchall()"])


@dataclass
class ChDb(Peer):
    sources: str | dict[str, str]
    settings: tuple[str, ...] = ()
    writes_csv: bool = False

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        import chdb.session

        name, file_format = ("rows.csv", "CSVWithNames") if self.writes_csv else ("rows.parquet", "Parquet")
        with chdb.session.Session() as session:
            session.query("SET " + ", ".join(CHDB_SETTINGS + self.settings))
            stopwatch = Stopwatch()
            for table, source in by_table(self.sources).items():
                destination = f"file('{workspace.create_table_output(table) / name}', {file_format})"
                session.query(f"INSERT INTO FUNCTION {destination} SELECT * FROM {source}")
            return stopwatch.stop()


@dataclass
class Polars(Peer):
    read: Callable[[], polars.LazyFrame | dict[str, polars.LazyFrame]]
    # Modules that `read` would otherwise import while it is timed.
    imports: tuple[str, ...] = ()
    writes_csv: bool = False

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        import polars

        for module in self.imports:
            importlib.import_module(module)
        stopwatch = Stopwatch()
        frames = self.read()
        sinks = []
        for table, frame in (frames if isinstance(frames, dict) else {"t": frames}).items():
            directory = workspace.create_table_output(table)
            if self.writes_csv:
                sinks.append(frame.sink_csv(directory / "rows.csv", lazy=True))
            else:
                sinks.append(frame.sink_parquet(directory / "rows.parquet", compression="zstd", lazy=True))
        polars.collect_all(sinks, engine="streaming")
        return stopwatch.stop()
