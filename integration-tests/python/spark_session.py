"""Spark with Iceberg's runtime, in one JVM on loopback. `spark_driver.py` is the other end."""

import itertools
import json
import os
import signal
import subprocess
from pathlib import Path
from types import TracebackType

import pyarrow as pa
import pyarrow.parquet as pq


class Spark:
    """Runs from entering a `with` block until leaving it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.log = folder / "log"
        self.numbers = itertools.count()

    def __enter__(self) -> "Spark":
        python = Path(os.environ["STEVEDORE_SPARK_VENV"], "bin/python")
        environment = {name: value for name, value in os.environ.items() if "SPARK_" not in name} | {
            "JAVA_HOME": str(Path(os.environ["STEVEDORE_SPARK_JAVA"], "lib/jvm")),
            "PYSPARK_PYTHON": str(python),
            "SPARK_LOCAL_IP": "127.0.0.1",
            "SPARK_LOCAL_HOSTNAME": "localhost",
        }
        read_end, write_end = os.pipe()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [python, Path(__file__).with_name("spark_driver.py"), self.folder, str(write_end)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                pass_fds=[write_end],
                text=True,
                cwd=self.folder,
                env=environment,
                start_new_session=True,
            )
        os.close(write_end)
        self.replies = os.fdopen(read_end)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # The group includes the JVM.
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.replies.close()

    def register(self, metadata_location: str) -> str:
        """Registers a table as the manual says, and returns its name in Spark."""
        name = f"db.t{next(self.numbers)}"
        self._execute(f"CALL lake.system.register_table('{name}', '{metadata_location}')", None)
        return f"lake.{name}"

    def query(self, sql: str) -> pa.Table:
        output = str(self.folder / f"result{next(self.numbers)}")
        self._execute(sql, output)
        return pq.read_table(output)

    def _execute(self, sql: str, output: str | None) -> None:
        print(json.dumps({"sql": sql, "output": output}), file=self.process.stdin, flush=True)
        reply = self.replies.readline()
        if not reply:
            raise RuntimeError(f"Spark has stopped\n{self.log.read_text()[-4000:]}")
        if error := json.loads(reply)["error"]:
            causes = [line for line in error.splitlines() if not line.startswith("\t")]
            raise RuntimeError("\n".join([sql, *causes]))
