"""A directory of files, and the commands `stevedore init` and `stevedore apply` for it."""

import contextlib
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from adbc_driver_flightsql.dbapi import Connection

from stevedore_server import Server, run
from support.coordinator_cluster import wait_for

TIMEOUT_SECONDS = 180


class Project:
    """The files are in `export`, and the scripts in `feeds`. The commands inherit no credentials."""

    def __init__(self, server: Server, connection: Connection, directory: Path) -> None:
        self.server = server
        self.connection = connection
        self.directory = directory
        self.environment: dict[str, str] = {}

    def write(self, files: Mapping[str, str | bytes]) -> None:
        for name, content in files.items():
            path = self.directory / "export" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)

    def command(self, *arguments: str) -> list[str]:
        return [self.server.program, *arguments, "--addr", self.server.address]

    def stevedore(self, *arguments: str, status: int = 0) -> str:
        result = subprocess.run(
            self.command(*arguments),
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        assert result.returncode == status, result.stderr + result.stdout
        return result.stderr + result.stdout

    def init(self, *flags: str, source: str = "export", tables: str = "{table}/", status: int = 0) -> str:
        return self.stevedore("init", source, "--tables", tables, "--into", "shop", *flags, status=status)

    def apply(self) -> str:
        return self.stevedore("apply", "feeds")

    def scripts(self) -> dict[str, Path]:
        return {path.stem: path for path in self.directory.glob("feeds/*/tables/*.sql")}

    def sql(self, statement: str) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for row in run(self.connection, statement)]

    def expect(self, query: str, *rows: tuple[Any, ...]) -> None:
        """Waits until the query returns these rows."""
        try:
            wait_for(lambda: self.sql(f"{query} ORDER BY 1") == list(rows))
        except AssertionError as error:
            files = self.sql("SELECT file, state, reason FROM system.pipe_files")
            pipes = self.sql("SELECT name, state_reason FROM system.pipes")
            raise AssertionError(f"{query}: {self.sql(query)}\n{files}\n{pipes}") from error

    def expect_held(self, *files: str) -> None:
        self.expect("SELECT file FROM system.pipe_files WHERE state = 'failed'", *((file,) for file in files))


@contextlib.contextmanager
def start_project(directory: Path) -> Iterator[Project]:
    """With a server of its own, because the names of pipes are global."""
    files = directory.resolve() / "project"
    files.mkdir()
    with (
        Server(directory / "data", allow_fs=[files], allow_private_network=True) as server,
        server.connect() as connection,
    ):
        yield Project(server, connection, files)
