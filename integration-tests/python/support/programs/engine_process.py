"""A query engine in another Python environment. Requests and replies are JSON objects, one a line."""

import json
import os
import signal
import subprocess
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

Engine = TypeVar("Engine", bound="EngineProcess")


class EngineProcess:
    """Runs from entering a `with` block until leaving it.

    The driver script's arguments are `arguments`, the working directory, and the file descriptor for its replies.
    """

    def __init__(self, folder: Path, venv: str, driver: str, environment: dict[str, str], *arguments: str) -> None:
        self.folder = folder
        self.log = folder / "log"
        self.environment = environment
        self.command = [f"{venv}/bin/python", str(Path(__file__).with_name(driver)), *arguments, str(folder)]

    def __enter__(self: Engine) -> Engine:
        read_end, write_end = os.pipe()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*self.command, str(write_end)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                pass_fds=[write_end],
                text=True,
                cwd=self.folder,
                env=self.environment,
                start_new_session=True,
            )
        os.close(write_end)
        self.replies = os.fdopen(read_end)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # The group includes Spark's JVM.
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.replies.close()

    def use(self, catalog: str, schema: str) -> None:
        self.rows(f"USE {catalog}.{schema}")

    def rows(self, sql: str, **options: str) -> list[list[Any]]:
        """Runs a statement. Values that JSON lacks are returned as strings."""
        print(json.dumps({"sql": sql, **options}), file=self.process.stdin, flush=True)
        line = self.replies.readline()
        if not line:
            raise RuntimeError(f"the engine has stopped\n{sql}\n{self.log.read_text()[-4000:]}")
        reply = json.loads(line)
        if reply["error"]:
            causes = [line for line in reply["error"].splitlines() if not line.startswith("\t")]
            raise RuntimeError("\n".join([sql, *causes]))
        return list(reply["rows"])


def embedded_engine(name: str, folder: Path, s3_endpoint: str | None = None, *, lts: bool = False) -> EngineProcess:
    """`duckdb` or `clickhouse`. It inherits no credentials and does not query the instance metadata service."""
    environment = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
    if s3_endpoint:
        environment |= {"AWS_ENDPOINT_URL": s3_endpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT": s3_endpoint}
    venv = os.environ["STEVEDORE_LTS_ENGINES_VENV" if lts else "STEVEDORE_ENGINES_VENV"]
    return EngineProcess(folder, venv, "embedded_driver.py", environment, name)
