"""The table `orders`, which a pipe fills from change files. Several feeds can share a server."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from adbc_driver_flightsql.dbapi import Connection

from stevedore_server import Server
from support.coordinator_cluster import wait_for
from support.init_fixture import Project


def without_delays(pipe: str) -> str:
    """By default, each delivery would wait several seconds."""
    pipe = pipe.replace("AUTO_INGEST = TRUE", "AUTO_INGEST = TRUE MAX_DELAY = 0 SECOND")
    return pipe.replace("ON_WARNING =", "SETTLE_TIME = 0 ON_WARNING =")


class ChangeFeed(Project):
    """Its database is named after its directory."""

    def __init__(self, server: Server, connection: Connection, directory: Path) -> None:
        super().__init__(server, connection, directory)
        self.database = directory.name
        self.pipe = f"{self.database}_orders"
        (directory / "export/orders").mkdir(parents=True, exist_ok=True)

    def put(self, files: Mapping[str, str | bytes]) -> None:
        """Each file appears atomically, as in a bucket."""
        draft = self.directory / "draft"
        for name, content in files.items():
            draft.write_bytes(content.encode() if isinstance(content, str) else content)
            draft.rename(self.directory / "export/orders" / name)

    def init_changes(self, *flags: str, status: int = 0) -> str:
        target = ["--tables", "{table}/", "--into", self.database]
        return self.stevedore("init", "export", *target, "--kind", "changes", "--key", "id", *flags, status=status)

    def start(self, files: Mapping[str, str | bytes], *flags: str) -> None:
        """Sets up the feed from its first files, and loads them."""
        self.put(files)
        self.init_changes(*flags)
        script = self.scripts()["orders"]
        script.write_text(without_delays(script.read_text()))
        self.apply()
        self.deliver({})

    def load(self) -> dict[str, str]:
        """Waits for the pipe, and refreshes the keyed table. Returns the reason for each held file."""
        self.sql(f"ALTER PIPE {self.pipe} REFRESH")
        files = f"FROM system.pipe_files WHERE pipe = '{self.pipe}'"
        wait_for(lambda: not self.sql(f"SELECT file {files} AND state NOT IN ('failed', 'skipped')"))
        self.sql(f"ALTER TABLE {self.database}.orders REFRESH")
        return {Path(file).name: reason for file, reason in self.sql(f"SELECT file, reason {files}")}

    def deliver(self, files: Mapping[str, str | bytes]) -> None:
        self.put(files)
        held = self.load()
        assert not held, held

    def deliver_held(self, name: str, content: str | bytes) -> str:
        """Returns why the file is held."""
        self.put({name: content})
        held = self.load()
        assert list(held) == [name], held
        return held[name]

    def rows(self, columns: str) -> list[tuple[Any, ...]]:
        return self.sql(f"SELECT {columns} FROM {self.database}.orders ORDER BY id")

    def types(self) -> dict[str, str]:
        """Of the source's columns."""
        described = self.sql(f"DESCRIBE {self.database}.orders")
        return {name: kind for name, kind, *_ in described if not name.startswith("_")}

    def warnings(self) -> dict[str, str]:
        """The latest message of each code."""
        return dict(
            self.sql(f"SELECT code, message FROM system.load_warnings WHERE database = '{self.database}' ORDER BY time")
        )
