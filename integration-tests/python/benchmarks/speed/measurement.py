"""The directories of a run, and its figures. As a program, measures the command in its arguments."""

import json
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple


@dataclass(frozen=True)
class Workspace:
    """The directories of one engine for one load."""

    source: Path
    root: Path

    @property
    def state(self) -> Path:
        """The engine's own files. Before each run, they are reset to what the setup left."""
        return self.root / "state"

    @property
    def landing(self) -> Path:
        """Where the files of a feed arrive one by one."""
        return self.root / "landing"

    @property
    def output(self) -> Path:
        """The rows that are compared between engines, in a directory for each table."""
        return self.root / "output"

    def create_table_output(self, table: str = "t") -> Path:
        directory = self.output / table
        directory.mkdir(parents=True, exist_ok=True)
        return directory


class Measurement(NamedTuple):
    seconds: float
    written_bytes: int
    peak_bytes: int = 0


class Stopwatch:
    """Counts the time since its creation, and the disk writes of a process and of its finished children."""

    def __init__(self, pid: int | str = "self") -> None:
        self.io_counters = Path(f"/proc/{pid}/io")
        self.bytes_at_start = self.read_written_bytes()
        self.started = time.perf_counter()

    def read_written_bytes(self) -> int:
        words = self.io_counters.read_text().split()
        return int(words[words.index("write_bytes:") + 1])

    def stop(self) -> Measurement:
        seconds = time.perf_counter() - self.started
        return Measurement(seconds, self.read_written_bytes() - self.bytes_at_start)


def run_command(command: Sequence[str | Path], directory: Path | None = None) -> str:
    """Returns the standard output, or raises an error with the end of the standard error."""
    process = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if process.returncode != 0:
        raise RuntimeError(f"{Path(command[0]).name} exited with {process.returncode}: {process.stderr[-800:].strip()}")
    return process.stdout


def measure_command(command: Sequence[str | Path]) -> Measurement:
    """Linux starts a child's peak memory at its parent's, so call this from a small process."""
    stopwatch = Stopwatch()
    run_command(command)
    return stopwatch.stop()._replace(peak_bytes=resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * 1024)


def print_measurement(measurement: Measurement) -> None:
    print(json.dumps(measurement), flush=True)


def parse_measurement(output: str) -> Measurement:
    return Measurement(*json.loads(output.splitlines()[-1]))


if __name__ == "__main__":
    print_measurement(measure_command(sys.argv[1:]))
