"""The cost of following an append into Iceberg's Java catalog, beside that of loading it.

    integration-tests/python/run install
    STEVEDORE_BIN=target/release/stevedore integration-tests/python/run module benchmarks.follower_benchmark

Each round loads the same CSV file again into a table, and refreshes its follower. Both tables have the
compatible encodings, as `stevedore init` writes them. The CPU seconds are those of `stevedore local`.
"""

import argparse
import os
import statistics
import tempfile
import time
from pathlib import Path

from adbc_driver_flightsql.dbapi import Connection

from benchmarks.keyed_benchmark import COLUMNS, duck
from benchmarks.scale_out_benchmark import cpu_seconds
from load_benchmark import CACHE, create_table
from stevedore_server import Server, run
from support.programs.java_catalog import JavaCatalog

COMPATIBLE = "STORAGE_SERIALIZATION_POLICY = COMPATIBLE"
BYTES_PER_ROW = 72
# The figures are medians of this many rounds.
MEASURED_ROUNDS = 3


def generate(file: Path, megabytes: int) -> int:
    """Returns the number of rows."""
    rows = megabytes * 1_000_000 // BYTES_PER_ROW
    values = ", ".join(f"{value} AS {name}" for name, (_, value) in COLUMNS.items())
    numbers = f"SELECT range AS id, range AS seq, false AS deleted FROM range({rows})"
    with duck() as db:
        db.sql(f"SELECT {values} FROM ({numbers})").write_csv(str(file))
    return rows


def measure(connection: Connection, pid: int, statement: str) -> tuple[float, float]:
    """Seconds and CPU seconds."""
    started, cpu = time.monotonic(), cpu_seconds([pid])
    run(connection, statement)
    return time.monotonic() - started, cpu_seconds([pid]) - cpu


def report(first_round: int, rounds: list[tuple[float, ...]]) -> None:
    load, load_cpu, follow, follow_cpu = map(statistics.median, zip(*rounds, strict=True))
    figures = f"{load:>8.2f} {load_cpu:>6.2f} {follow:>9.2f} {follow_cpu:>6.2f}"
    ratios = f"{follow / load:>6.2f} {follow_cpu / load_cpu:>6.2f}"
    print(f"{first_round:>3}-{first_round + len(rounds) - 1:<3}{figures} {ratios}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=100)
    arguments = parser.parse_args()
    # Where `run install` puts them.
    os.environ.setdefault("STEVEDORE_SPARK_JAVA", str(Path.home() / ".cache/stevedore-spark-java"))
    os.environ.setdefault("STEVEDORE_SPARK_VENV", str(Path.home() / ".cache/stevedore-spark-venv"))
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as name:
        files = Path(name, "files").resolve()
        files.mkdir()
        rows = generate(files / "rows.csv", arguments.megabytes)
        print(f"{rows:,} rows, {(files / 'rows.csv').stat().st_size / 1e6:.0f} MB")
        with (
            JavaCatalog(files / "lake") as catalog,
            Server(Path(name, "data"), allow_fs=[files], allow_private_network=True) as server,
            server.connect() as connection,
        ):
            table = create_table("t", {name: kind for name, (kind, _) in COLUMNS.items()}, None)
            run(connection, f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (ADDRESS = '{catalog.url}')")
            run(connection, "CREATE DATABASE lake.db")
            run(connection, f"{table} AUTO_OPTIMIZE = FALSE {COMPATIBLE}")
            run(connection, f"CREATE TABLE lake.db.t FROM CHANGES t MAX_DELAY = 1 HOUR {COMPATIBLE}")
            options = "FILE_FORMAT = (TYPE = CSV) FORCE = TRUE ON_CHANGE = APPEND"
            copy = f"COPY INTO t FROM 'fs://{files}/rows.csv' {options}"
            pid, rounds = server.process.pid, []
            # The first round warms up. The last ones have ten times as many rows before them as the next ones.
            for _ in range(10 * 2 + MEASURED_ROUNDS - 1):
                load = measure(connection, pid, copy)
                rounds.append(load + measure(connection, pid, "ALTER TABLE lake.db.t REFRESH"))
            print("rounds   load s  CPU s  follow s  CPU s  ratio of CPU")
            report(2, rounds[1 : 1 + MEASURED_ROUNDS])
            report(len(rounds) - MEASURED_ROUNDS + 1, rounds[-MEASURED_ROUNDS:])
            [verified] = run(connection, "VERIFY lake.db.t")
            if verified != {"rows": rows * len(rounds), "missing": 0, "extra": 0, "different": 0}:
                raise SystemExit(f"the follower differs: {verified}")


if __name__ == "__main__":
    main()
