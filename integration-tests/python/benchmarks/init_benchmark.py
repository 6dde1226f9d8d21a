"""The time in which `stevedore init` plans many tables from local CSV files. The goal is ten seconds for forty.

STEVEDORE_BIN=target/release/stevedore integration-tests/python/run module benchmarks.init_benchmark
"""

import argparse
import tempfile
import time
from pathlib import Path

from benchmarks.scale_out_benchmark import cpu_seconds
from support.init_fixture import start_project

KEYED = ["--key", "id", "--file-order", "YYYY-MM-DD"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tables", type=int, default=40)
    parser.add_argument("--rows", type=int, default=10_000, help="in each of a table's three files")
    arguments = parser.parse_args()
    rows = (f"{id},customer {id % 977},{id % 500}.25,2026-03-01 12:00:{id % 60:02}\n" for id in range(arguments.rows))
    content = "id,customer,amount,placed_at\n" + "".join(rows)
    with tempfile.TemporaryDirectory() as directory, start_project(Path(directory)) as project:
        for table in range(arguments.tables):
            project.write({f"t{table}/2026-03-0{day}.csv": content for day in (1, 2, 3)})
        print("kind       seconds  server CPU seconds")
        for kind, flags in {"append": [], "changes": KEYED, "snapshots": KEYED}.items():
            started = time.monotonic()
            cpu_before = cpu_seconds([project.server.process.pid])
            project.init("--kind", kind, "--output", kind, "--max-tables", str(arguments.tables), *flags)
            cpu = cpu_seconds([project.server.process.pid]) - cpu_before
            print(f"{kind:9} {time.monotonic() - started:8.1f} {cpu:19.1f}")


if __name__ == "__main__":
    main()
