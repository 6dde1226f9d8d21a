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

    def register(self, metadata_location: str) -> str:
        """Registers a table as the manual says, and returns its name in Spark."""
        name = f"db.t{next(self.numbers)}"
        self.rows(f"CALL lake.system.register_table('{name}', '{metadata_location}')")
        return f"lake.{name}"

    def query(self, sql: str) -> pa.Table:
        output = str(self.folder / f"result{next(self.numbers)}")
        self.rows(sql, output=output)
        return pq.read_table(output)
