"""A Trino server on loopback: Iceberg's own Java library reads what the project writes."""

import json
import os
import subprocess
import time
import urllib.request
from pathlib import Path
from types import TracebackType
from typing import Any

from stevedore_server import free_port
from support.programs.jvm import SHORT_RUN_OPTIONS

READY_WITHIN_SECONDS = 180
CATALOG = """connector.name=iceberg
iceberg.catalog.type=TESTING_FILE_METASTORE
hive.metastore.catalog.dir=file://{metastore}
iceberg.register-table-procedure.enabled=true
"""
CONFIG = """coordinator=true
node-scheduler.include-coordinator=true
http-server.http.port={port}
discovery.uri=http://127.0.0.1:{port}
"""


class Trino:
    """Runs from entering a `with` block until leaving it; a session starts in the schema `s` of the catalog `iceberg`.

    `catalogs` maps the names of further catalogs to their properties files' content.
    """

    def __init__(self, folder: Path, catalogs: dict[str, str] | None = None) -> None:
        self.catalog, self.schema = "iceberg", "s"
        self.installed = Path(os.environ["STEVEDORE_TRINO"])
        self.port = free_port()
        self.log = folder / "log"
        for name in ("catalogs", "plugins", "metastore"):
            (folder / name).mkdir(parents=True)
        # One plugin of thirty: it starts in seconds.
        (folder / "plugins/iceberg").symlink_to(self.installed / "opt/trino-server/plugin/iceberg")
        (folder / "catalogs/iceberg.properties").write_text(CATALOG.format(metastore=folder / "metastore"))
        for name, properties in (catalogs or {}).items():
            (folder / f"catalogs/{name}.properties").write_text(properties)
        (folder / "config").write_text(CONFIG.format(port=self.port))
        settings = {
            "config": folder / "config",
            "catalog.config-dir": folder / "catalogs",
            "plugin.dir": folder / "plugins",
            "node.data-dir": folder / "data",
            "node.environment": "test",
            "node.id": "one",
            "node.bind-ip": "127.0.0.1",
            "node.internal-address": "127.0.0.1",
        }
        self.command = [
            str(self.installed / "lib/jvm/bin/java"),
            *("-Xms768M", "-Xmx768M", *SHORT_RUN_OPTIONS),
            *(f"-D{name}={value}" for name, value in settings.items()),
            *("-cp", str(self.installed / "opt/trino-server/lib/*"), "io.trino.server.TrinoServer"),
        ]

    def __enter__(self) -> "Trino":
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, cwd=self.log.parent)
        deadline = time.monotonic() + READY_WITHIN_SECONDS
        while not self.is_ready():
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.__exit__(None, None, None)
                raise RuntimeError(f"Trino did not start\n{self.log.read_text()[-4000:]}")
            time.sleep(0.2)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.process.kill()
        self.process.wait()

    def is_ready(self) -> bool:
        """Whether it runs queries: for a moment after its start it knows no node, not even itself."""
        try:
            if self._call("/v1/info")["starting"]:
                return False
            self.rows("CREATE SCHEMA IF NOT EXISTS s")
            self.rows("CREATE TABLE IF NOT EXISTS ready AS SELECT 1 AS a")
            return self.rows("SELECT a FROM ready") == [[1]]
        except (OSError, RuntimeError):
            return False

    def _call(self, path: str, body: bytes | None = None) -> dict[str, Any]:
        headers = {"X-Trino-User": "test", "X-Trino-Catalog": self.catalog, "X-Trino-Schema": self.schema}
        # Without it times come in milliseconds.
        headers["X-Trino-Client-Capabilities"] = "PARAMETRIC_DATETIME"
        url = path if path.startswith("http:") else f"http://127.0.0.1:{self.port}{path}"
        request = urllib.request.Request(url, data=body, headers=headers)
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)

    def rows(self, sql: str) -> list[list[Any]]:
        """Runs a statement; values are as Trino's JSON has them."""
        answer = self._call("/v1/statement", sql.encode())
        rows = []
        while True:
            if "error" in answer:
                raise RuntimeError(f"{answer['error']['message']}\n{sql}")
            rows += answer.get("data", [])
            if "nextUri" not in answer:
                return rows
            answer = self._call(answer["nextUri"])

    def use(self, catalog: str, schema: str) -> None:
        self.catalog, self.schema = catalog, schema

    def register(self, name: str, metadata_location: str) -> None:
        """Opens a table as the guide says."""
        folder, file = metadata_location.rsplit("/metadata/", 1)
        self.rows(f"CALL system.register_table('s', '{name}', '{folder}', '{file}')")
