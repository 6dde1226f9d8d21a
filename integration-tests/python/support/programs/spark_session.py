"""Spark with Iceberg's runtime, in one JVM on loopback. `spark_driver.py` is the other end."""

import itertools
import os
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from support.programs.engine_process import EngineProcess
from support.programs.jvm import SHORT_RUN_OPTIONS


class Spark(EngineProcess):
    def __init__(self, folder: Path) -> None:
        venv = os.environ["STEVEDORE_SPARK_VENV"]
        environment = {name: value for name, value in os.environ.items() if "SPARK_" not in name} | {
            "JAVA_HOME": str(Path(os.environ["STEVEDORE_SPARK_JAVA"], "lib/jvm")),
            "PYSPARK_PYTHON": f"{venv}/bin/python",
            "SPARK_LOCAL_IP": "127.0.0.1",
            "SPARK_LOCAL_HOSTNAME": "localhost",
        }
        super().__init__(folder, venv, "spark_driver.py", environment, " ".join(SHORT_RUN_OPTIONS))
        self.numbers = itertools.count()

    def set(self, name: str, value: str) -> None:
        self.rows(f"SET `{name}`={value}")

    def attach(self, name: str, url: str) -> None:
        """Makes a REST catalog available under a name that was not used before."""
        settings = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "rest", ".uri": url}
        for suffix, value in (settings | {".cache-enabled": "false"}).items():
            self.set(f"spark.sql.catalog.{name}{suffix}", value)

    def compact(self, catalog: str, table: str) -> int:
        """Rewrites all data files, and returns their number."""
        options = "options => map('rewrite-all', 'true')"
        [[rewritten, *_]] = self.rows(f"CALL {catalog}.system.rewrite_data_files(table => '{table}', {options})")
        return int(rewritten)

    def register(self, metadata_location: str) -> str:
        """Registers one version of a table, and returns its name in Spark."""
        name = f"db.t{next(self.numbers)}"
        self.rows(f"CALL lake.system.register_table('{name}', '{metadata_location}')")
        return f"lake.{name}"

    def query(self, sql: str) -> pa.Table:
        output = str(self.folder / f"result{next(self.numbers)}")
        self.rows(sql, output=output)
        return pq.read_table(output)
