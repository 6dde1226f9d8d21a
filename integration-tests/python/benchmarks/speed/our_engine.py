"""Times one load by Stevedore, on a new server or as a whole process."""

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import pyarrow as pa
import pyarrow.parquet
from adbc_driver_flightsql.dbapi import Connection

from benchmarks.speed import measurement
from benchmarks.speed.measurement import Measurement, Stopwatch, Workspace, parse_measurement, run_command
from load_benchmark import peak_memory
from stevedore_server import Server, arrow, binary

MODULE_DIRECTORY = Path(__file__).parents[4] / "python"


@dataclass
class Session:
    workspace: Workspace
    server: Server
    connection: Connection
    last_result: pa.Table | None = None

    def sql(self, statement: str) -> None:
        self.last_result = arrow(self.connection, statement)

    def command(self, *arguments: str | Path) -> None:
        run_command([binary(), *arguments, "--addr", self.server.address])

    def export(self, query: str = "SELECT * FROM t", table: str = "t") -> None:
        self.sql(f"COPY INTO 'fs://{self.workspace.create_table_output(table)}/' FROM ({query})")

    def export_last_result(self) -> None:
        pyarrow.parquet.write_table(self.last_result, self.workspace.create_table_output() / "rows.parquet")


Step = Callable[[Session], None]


@contextlib.contextmanager
def open_session(workspace: Workspace) -> Iterator[Session]:
    server = Server(workspace.state / "data", allow_fs=[workspace.source, workspace.root])
    with server, server.connect() as connection:
        yield Session(workspace, server, connection)


@dataclass
class OnServer:
    """The setup has a server of its own, so that it does not count towards the peak memory."""

    timed: Step
    setup: Step | None = None
    warm_up: Step | None = None
    # None if the timed step writes the output.
    export: Step | None = Session.export

    def set_up(self, workspace: Workspace) -> None:
        if self.setup:
            with open_session(workspace) as session:
                self.setup(session)

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        with open_session(workspace) as session:
            assert session.server.process is not None
            pid = session.server.process.pid
            if self.warm_up:
                self.warm_up(session)
            stopwatch = Stopwatch(pid)
            self.timed(session)
            result = stopwatch.stop()._replace(peak_bytes=peak_memory(pid))
            if is_checked and self.export:
                self.export(session)
        return result


@dataclass
class FrameLoad:
    """Loads a pandas frame, which it has read from a Parquet file, with the Python module of this checkout."""

    file_name: str

    def set_up(self, workspace: Workspace) -> None:
        """The load creates its table."""

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        with mock.patch.object(sys, "path", [str(MODULE_DIRECTORY), *sys.path]):
            module = importlib.import_module("stevedore_load")
        frame = pyarrow.parquet.read_table(workspace.source / self.file_name).to_pandas()

        def load(session: Session) -> None:
            with module.connect(session.server.address) as connection:
                connection.load(frame, into="t")

        # The module runs the program that it finds on the path.
        with mock.patch.dict(os.environ, PATH=f"{Path(binary()).parent}{os.pathsep}{os.environ['PATH']}"):
            return OnServer(load).measure(workspace, is_checked)


@dataclass
class ColdStart:
    """A command without a server, on a data directory that exists."""

    # `{source}` stands for the directory of the files. None loads them.
    query: str | None

    def set_up(self, workspace: Workspace) -> None:
        run_command(serverless_command(workspace, "sql", "-e", "SELECT 1"))

    def measure(self, workspace: Workspace, is_checked: bool) -> Measurement:
        if self.query is None:
            command = serverless_command(workspace, "load", workspace.source, "--into", "t")
        else:
            command = serverless_command(workspace, "sql", "-e", self.query.format(source=workspace.source))
        result = parse_measurement(run_command([sys.executable, "-m", measurement.__name__, *command]))
        if is_checked and self.query is None:
            file = workspace.create_table_output() / "rows.parquet"
            run_command(serverless_command(workspace, "sql", "-e", "SELECT * FROM t", "--output", file))
        return result


def serverless_command(workspace: Workspace, *arguments: str | Path) -> list[str | Path]:
    return [binary(), *arguments, "--data-dir", workspace.state / "data"]
