"""How fast COPY INTO loads the standard sets, end to end, commit included.

    cargo build --release
    STEVEDORE_BIN=target/release/stevedore python integration-tests/python/load_benchmark.py [SET …]

Run it with the Python of the tests' virtual environment (integration-tests/python/run makes it). The sets
(those of gigabytes, `many` and `year` only when named) are made once, in STEVEDORE_BENCHMARK_DIR (default:
~/.cache/stevedore-benchmark), and read once before, so that no engine pays for a cold page cache. Each set is loaded
three times (--runs says otherwise) into a new table of a new server. The output is a Markdown table: median seconds,
megabytes written, the server's largest resident memory (VmHWM), and the seconds that the same COPY takes again (it finds
every file loaded). The time of `stevedore load` includes the start and the end of its process.

    python -m venv peers && peers/bin/pip install chdb duckdb polars
    python integration-tests/python/load_benchmark.py --peers chdb duckdb polars --peers-python peers/bin/python

loads the same files by other engines too (load_peers.py says how), each run in a process of its own, in turn with ours.
All engines must load the same number of rows and, for the loads of benchmarks/load_statements.py and
benchmarks/pipeline_steps.py, the same values. The SET `pipelines` stands for all of the latter.
"""

import argparse
import gzip
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import duckdb
import fastavro
import numpy
import pyarrow as pa
import pyarrow.compute
import pyarrow.orc
import pyarrow.parquet

from benchmarks import load_shapes, load_statements
from benchmarks.load_statements import DIMENSIONS, Statement, checksums
from benchmarks.pipeline_steps import PIPELINE_STEPS
from load_peers import COLUMNS
from stevedore_server import Server, binary, run

STATEMENTS = load_statements.STATEMENTS | PIPELINE_STEPS
ROWS = 200_000
BIG = 15_000_000
CACHE = Path(os.environ.get("STEVEDORE_BENCHMARK_DIR", Path.home() / ".cache" / "stevedore-benchmark")).resolve()
PEER_NAMES = {"chdb": "chDB", "databend": "Databend", "duckdb": "DuckDB", "polars": "Polars"}
QUICK_HELP = "repeat only the peers whose first run took at most a quarter longer than the fastest peer's"
WORDS = ["lane", "change", "slow", "truck", "wet", "road", "left", "merge", "night", "tunnel", "crossing", "stop"]


def rows(first, count, seed):
    random = numpy.random.default_rng(seed)
    words = numpy.array(WORDS)
    notes = [" ".join(row) for row in words[random.integers(0, len(WORDS), (count, 6))]]
    # One note in twenty needs quotes in CSV.
    for at in range(0, count, 20):
        notes[at] = f'said "{notes[at]}", twice'
    seconds = 1_714_550_400 + numpy.arange(first, first + count)
    return pa.table({
        "id": pa.array(numpy.arange(first, first + count)),
        "vehicle": pa.array([f"vehicle-{n:05}" for n in random.integers(0, 5_000, count)]),
        "sensor": pa.array([f"camera_{n}" for n in random.integers(0, 12, count)]),
        "at": pa.array(seconds * 1_000_000 + random.integers(0, 1_000_000, count), pa.timestamp("us", tz="UTC")),
        "latitude": pa.array(numpy.round(random.uniform(30, 40, count), 6)),
        "longitude": pa.array(numpy.round(random.uniform(110, 120, count), 6)),
        "speed": pa.array(random.integers(0, 140, count, dtype=numpy.int32)),
        "braking": pa.array(random.integers(0, 10, count) == 0),
        "note": pa.array(notes),
        "day": pa.array((seconds // 86_400).astype("int32"), pa.date32()),
    })


def as_text(table):
    """Times as text that CSV and NDJSON hold: 2024-05-01 08:00:00.123456."""
    at = pyarrow.compute.cast(table["at"].cast(pa.timestamp("us")), pa.string())
    return table.set_column(3, "at", at)


def write_csv(path, table):
    duckdb.from_arrow(as_text(table)).write_csv(str(path), header=False)


def write_headed(path: Path, table: pa.Table) -> None:
    duckdb.from_arrow(as_text(table)).write_csv(str(path), header=True)


def with_bad_rows(percent: int) -> Callable[[Path, pa.Table], None]:
    def write(path: Path, table: pa.Table) -> None:
        is_bad = numpy.random.default_rng(table["id"][0].as_py()).random(len(table)) < percent / 100
        speed = table["speed"].cast(pa.string())
        with_unit = pyarrow.compute.binary_join_element_wise(speed, "km/h", " ")
        write_csv(path, table.set_column(6, "speed", pyarrow.compute.if_else(is_bad, with_unit, speed)))

    return write


def write_year(path, table):
    """The days of a year, in no order."""
    days = numpy.random.default_rng(table["id"][0].as_py()).integers(19_723, 19_723 + 365, len(table), dtype=numpy.int32)
    write_csv(path, table.set_column(9, "day", pa.array(days, pa.date32())))


def write_big_csv(path, table):
    """The rows over and over, under new ids: 2 GB."""
    piece = path.with_suffix(".piece")
    with open(path, "wb") as whole:
        for n in range(BIG // ROWS):
            ids = pyarrow.compute.add(table["id"], n * ROWS)
            write_csv(piece, table.set_column(0, "id", ids))
            whole.write(piece.read_bytes())
    piece.unlink()


def write_ndjson(path, table):
    table = as_text(table).set_column(9, "day", table["day"].cast(pa.string()))
    with open(path, "w", encoding="utf-8") as file:
        for batch in table.to_batches(max_chunksize=20_000):
            file.writelines(json.dumps(row) + "\n" for row in batch.to_pylist())


def write_parquet(path, table):
    pyarrow.parquet.write_table(table, path, compression="zstd")


def write_avro(path: Path, table: pa.Table) -> None:
    types = {"BIGINT": "long", "VARCHAR": "string", "DOUBLE": "double", "INTEGER": "int", "BOOLEAN": "boolean"}
    types |= {"TIMESTAMP": {"type": "long", "logicalType": "timestamp-micros"}, "DATE": {"type": "int", "logicalType": "date"}}
    fields = [{"name": name, "type": types[kind]} for name, kind in COLUMNS.items()]
    with open(path, "wb") as file:
        fastavro.writer(file, {"type": "record", "name": "row", "fields": fields}, table.to_pylist(), codec="deflate")


def write_embeddings(path: Path, table: pa.Table) -> None:
    vectors = numpy.random.default_rng(table["id"][0].as_py()).normal(size=(len(table), DIMENSIONS))
    pyarrow.parquet.write_table(pa.table({"id": table["id"], "embedding": list(vectors)}), path)


def gzipped(write):
    def write_gzip(path, table):
        write(path, table)
        Path(f"{path}.gz").write_bytes(gzip.compress(path.read_bytes(), 6))
        path.unlink()

    return write_gzip


def shaped(name, write=load_shapes.write):
    return lambda path, table: write(path, load_shapes.SHAPES[name], table["id"][0].as_py(), len(table))


def write_repeated(path, write, times, compress=lambda data: data):
    """A piece of text over and over: what counts is the size."""
    write(path, rows(0, ROWS, 0))
    piece = compress(path.read_bytes())
    with open(path, "wb") as whole:
        for _ in range(times):
            whole.write(piece)


def write_huge_parquet(path, _):
    table = pa.concat_tables([rows(n * ROWS, ROWS, n) for n in range(5)])
    with pyarrow.parquet.ParquetWriter(path, table.schema, compression="zstd") as writer:
        for _ in range(HUGE["parquet"] // 5):
            writer.write_table(table)


# Pieces of 200,000 rows that make 4 GB of text, or of compressed Parquet.
HUGE = {"csv": 150, "ndjson": 82, "parquet": 570}

# name: (files, rows a file, writer, FILE_FORMAT)
SETS = {
    "csv": (8, ROWS, write_csv, "(TYPE = CSV)"),
    "ndjson": (4, ROWS, write_ndjson, "(TYPE = NDJSON)"),
    "parquet": (8, ROWS, write_parquet, "(TYPE = PARQUET)"),
    "small": (1_000, 100, write_csv, "(TYPE = CSV)"),
    "small-parquet": (1_000, 100, write_parquet, "(TYPE = PARQUET)"),
    "csv-gzip": (8, ROWS, gzipped(write_csv), "(TYPE = CSV)"),
    "ndjson-gzip": (4, ROWS, gzipped(write_ndjson), "(TYPE = NDJSON)"),
    "snappy": (8, ROWS, lambda path, table: pyarrow.parquet.write_table(table, path), "(TYPE = PARQUET)"),
    "wide": (4, 25_000, shaped("wide"), "(TYPE = CSV)"),
    "sparse": (6, ROWS, shaped("sparse"), "(TYPE = CSV)"),
    "long-text": (4, 16_000, shaped("long-text"), "(TYPE = CSV)"),
    "nested": (6, ROWS, shaped("nested"), "(TYPE = NDJSON)"),
    "avro": (8, ROWS, write_avro, "(TYPE = AVRO)"),
    "orc": (8, ROWS, lambda path, table: pyarrow.orc.write_table(table, path, compression="snappy"), "(TYPE = ORC)"),
    "embeddings": (4, 20_000, write_embeddings, "(TYPE = PARQUET)"),
    "events": (4, 100_000, shaped("events"), "(TYPE = NDJSON)"),
    "bad-1": (8, ROWS, with_bad_rows(1), "(TYPE = CSV)"),
    "bad-50": (8, ROWS, with_bad_rows(50), "(TYPE = CSV)"),
    "headed": (8, ROWS, write_headed, "(TYPE = CSV SKIP_HEADER = 1)"),
    "small-headed": (2_000, 200, write_headed, "(TYPE = CSV SKIP_HEADER = 1)"),
    "debezium": (4, 150_000, shaped("debezium"), "(TYPE = NDJSON)"),
    "audit": (400, 1_000, shaped("audit", load_shapes.write_audit_log), "(TYPE = JSON RECORD_PATH = 'Records')"),
    "json-field": (4, 100_000, shaped("json-field"), "(TYPE = CSV)"),
    "documents": (4, 100_000, shaped("documents"), "(TYPE = PARQUET)"),
    "events-parquet": (4, 100_000, shaped("events"), "(TYPE = PARQUET)"),
    "european": (
        8, ROWS, shaped("european", load_shapes.write_european),
        "(TYPE = CSV ENCODING = 'latin1' FIELD_DELIMITER = ';' DECIMAL_SEPARATOR = ',' DATE_FORMAT = 'DD.MM.YYYY')",
    ),
    "changes": (8, ROWS, shaped("changes"), "(TYPE = PARQUET)"),
    "year": (8, ROWS, write_year, "(TYPE = CSV)"),
    "big": (1, BIG, write_big_csv, "(TYPE = CSV)"),
    "many": (20_000, 1, write_csv, "(TYPE = CSV)"),
    "huge-csv": (
        1, HUGE["csv"] * ROWS, lambda path, _: write_repeated(path, write_csv, HUGE["csv"]), "(TYPE = CSV)",
    ),
    "huge-ndjson": (
        1, HUGE["ndjson"] * ROWS, lambda path, _: write_repeated(path, write_ndjson, HUGE["ndjson"]),
        "(TYPE = NDJSON)",
    ),
    "huge-gzip": (
        1, HUGE["ndjson"] * ROWS,
        lambda path, _: write_repeated(path, write_ndjson, HUGE["ndjson"], gzip.compress),
        "(TYPE = NDJSON COMPRESSION = GZIP)",
    ),
    "huge-parquet": (1, HUGE["parquet"] * ROWS, write_huge_parquet, "(TYPE = PARQUET)"),
}
# name: (set, partition column, WHERE). With a WHERE it is an INSERT … SELECT from a table that has the set.
VARIANTS = {
    "partitioned": ("csv", "sensor", None),
    "by-day": ("year", "day", None),
    "parquet-parts": ("parquet", "sensor", None),
    "insert": ("parquet", None, "true"),
    "insert-where": ("parquet", None, "speed > 60"),
}
ONLY_FOR_STATEMENTS = {statement.of_set for statement in STATEMENTS.values()} - {"csv", "parquet"}
LOADS = [*(name for name in SETS if name not in ONLY_FOR_STATEMENTS), *VARIANTS, *STATEMENTS]
DEFAULT = [name for name in LOADS if not name.startswith(("big", "many", "huge", "year"))]


class Result(NamedTuple):
    seconds: float
    rows: int
    written_bytes: int
    peak_bytes: int = 0
    seconds_again: float = 0
    checksums: dict[str, int] | None = None


def columns_of(name):
    return load_shapes.types_of(load_shapes.SHAPES[name]) if name in load_shapes.SHAPES else COLUMNS


def create_table(name, columns, partition=None, checks=()):
    definitions = ", ".join([*map(" ".join, columns.items()), *(f"CHECK ({check})" for check in checks)])
    return f"CREATE TABLE {name} ({definitions})" + (f" PARTITION BY ({partition})" if partition else "")


def extension_of(name):
    return re.search(r"TYPE = (\w+)", SETS[name][3])[1].lower()


def prepare(folder, name):
    """The set's folder, written whole or not at all."""
    target = folder / name
    if not target.is_dir():
        count, size, write, _ = SETS[name]
        print(f"writing {target} …", file=sys.stderr)
        partial = folder / f"{name}.partial"
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        for n in range(count):
            write(partial / f"{name}-{n:05}.{extension_of(name)}", rows(n * size, min(size, ROWS), n))
        partial.rename(target)
    for path in target.iterdir():
        with open(path, "rb") as file:
            while file.read(1 << 24):
                pass
    return target


def peak_memory(pid):
    status = Path(f"/proc/{pid}/status").read_text()
    [line] = [line for line in status.splitlines() if line.startswith("VmHWM:")]
    return int(line.split()[1]) * 1024


def result_of(seconds: float, files: list[Path], statement: Statement | None, peak: int, again: float = 0) -> Result:
    sums = checksums(files, statement.columns if statement else {})
    return Result(seconds, sums["rows"], sum(path.stat().st_size for path in files), peak, again, statement and sums)


def load(folder: Path, name: str, partition: str | None, where: str | None, statement: Statement | None = None) -> Result:
    """Runs COPY, or the statement's CREATE TABLE, on a fresh server."""
    plan = statement or Statement(name, columns_of(name))
    with tempfile.TemporaryDirectory(prefix="stevedore-benchmark-") as temporary:
        with Server(Path(temporary) / "data", allow_fs=[folder]) as server, server.connect() as connection:
            run(connection, f"CREATE STAGE s URL = 'fs://{folder}/' FILE_FORMAT = {SETS[name][3]}")
            for setup in plan.setup:
                run(connection, setup)
            if plan.create:
                started = time.monotonic()
                run(connection, f"CREATE TABLE t {plan.create}")
                elapsed = time.monotonic() - started
                files = list(server.data_dir.rglob("t-*/data/*.parquet"))
                return result_of(elapsed, files, statement, peak_memory(server.process.pid))
            run(connection, create_table("t", plan.columns | plan.own_columns, partition, plan.checks))
            started = time.monotonic()
            report = run(connection, f"COPY INTO t FROM {plan.copy}")
            elapsed = time.monotonic() - started
            [count] = run(connection, "SELECT count(*) AS n FROM t")
            reported = sum(row["Rows_loaded"] for row in report)
            expected = reported if statement else SETS[name][0] * SETS[name][1]
            if not count["n"] == reported == expected:
                raise SystemExit(f"{name}: expected {expected} rows, the table has {count['n']}")
            started = time.monotonic()
            if again := run(connection, f"COPY INTO t FROM {plan.copy}"):
                raise SystemExit(f"{name}: loaded again: {again[:3]}")
            repeated, table = time.monotonic() - started, "u" if where else "t"
            if where:
                run(connection, create_table("u", plan.columns))
                started = time.monotonic()
                run(connection, "INSERT INTO u SELECT * FROM t" + ("" if where == "true" else f" WHERE {where}"))
                elapsed = time.monotonic() - started
            files = list(server.data_dir.rglob(f"{table}-*/data/*.parquet"))
            return result_of(elapsed, files, statement, peak_memory(server.process.pid), repeated)


def load_by_command(folder: Path, statement: Statement) -> Result:
    with tempfile.TemporaryDirectory(prefix="stevedore-benchmark-") as home:
        started = time.monotonic()
        ran = subprocess.run([binary(), "load", folder, "--into=t", f"--data-dir={home}"], capture_output=True, text=True)
        elapsed = time.monotonic() - started
        if ran.returncode != 0:
            raise SystemExit(f"stevedore failed to load {folder}: {ran.stderr}")
        return result_of(elapsed, list(Path(home).rglob("t-*/data/*.parquet")), statement, peak=0)


def load_by_peer(
    python: str, peer: str, folder: Path, name: str, partition: str | None, where: str | None,
    statement: Statement | None = None,
) -> Result:
    task = {"columns": columns_of(name), "partition": partition, "where": where or "true"}
    script = Path(__file__).resolve().with_name("load_peers.py")
    # Some engines leave files where they are started.
    with tempfile.TemporaryDirectory(prefix="stevedore-peers-") as started_in:
        if statement:
            needs_schema = extension_of(name) in ("csv", "ndjson") and not statement.detects
            task["columns"] = columns_of(name) | statement.read_as if needs_schema else None
            task |= {"query": statement.queries[peer], "skips_errors": "CONTINUE" in statement.copy, "target": started_in}
        command = [os.path.abspath(python), str(script), peer, str(folder), extension_of(name), json.dumps(task)]
        ran = subprocess.run(command, cwd=started_in, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if ran.returncode != 0:
            raise SystemExit(f"{peer} failed to load {name}: {ran.stderr.strip()[-500:]}")
        sums = statement and checksums(list(Path(started_in).rglob("*.parquet")), statement.columns)
    seconds, count, written = ran.stdout.split()[-3:]
    return Result(float(seconds), int(count), int(written), checksums=sums)


def compare(name: str, arguments: argparse.Namespace) -> tuple[Path, list[Result], dict[str, list[Result]]]:
    """Runs the engines in turn. Returns the input, our results, and those of the peers that can run the load."""
    statement = STATEMENTS.get(name)
    task = (*VARIANTS.get(name, (statement.of_set if statement else name, None, None)), statement)
    folder = prepare(CACHE, task[0])
    peers = [peer for peer in arguments.peers if not statement or peer in statement.queries]
    ours, theirs = [], {peer: [] for peer in peers}
    for _ in range(arguments.runs):
        ours.append(load_by_command(folder, statement) if statement and statement.detects else load(folder, *task))
        for peer in peers:
            result = load_by_peer(arguments.peers_python, peer, folder, *task)
            if (result.rows, result.checksums) != (ours[-1].rows, ours[-1].checksums):
                raise SystemExit(f"{name}: the results differ\nstevedore: {ours[-1]}\n{peer}: {result}")
            theirs[peer].append(result)
        if arguments.quick:
            peers = contenders({peer: theirs[peer][0].seconds for peer in peers})
    return folder, ours, theirs


def contenders(seconds: dict[str, float]) -> list[str]:
    return [peer for peer in seconds if seconds[peer] <= 1.25 * min(seconds.values())]


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_header(*titles: str) -> None:
    print_row(*titles)
    print("|---" * len(titles) + "|")


def figures(folder: Path, ours: list[Result], theirs: dict[str, list[Result]], peers: list[str]) -> list[str]:
    seconds = statistics.median(result.seconds for result in ours)
    medians = {peer: statistics.median(result.seconds for result in results) for peer, results in theirs.items()}
    peak, again = max(result.peak_bytes for result in ours), statistics.median(result.seconds_again for result in ours)
    by_duckdb = f" ({theirs['duckdb'][0].written_bytes / 1e6:.1f})" if "duckdb" in theirs else ""
    return [
        f"{sum(path.stat().st_size for path in folder.iterdir()) / 1e6:.0f}",
        f"{seconds:.2f}",
        *(f"{medians[peer]:.2f}" if peer in medians else "" for peer in peers),
        f"{min(medians.values()) / seconds:.1f}" if medians else "",
        f"{ours[0].written_bytes / 1e6:.1f}{by_duckdb}",
        f"{peak / 1e6:.0f}" if peak else "",
        f"{again:.2f}" if again else "",
    ]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sets", nargs="*", metavar="SET", help=f"pipelines, or any of {', '.join(LOADS)}")
    parser.add_argument("--runs", type=int, default=3, help="loads of each set by each engine; 3 by default")
    parser.add_argument("--quick", action="store_true", help=QUICK_HELP)
    parser.add_argument("--peers", nargs="+", choices=list(PEER_NAMES), default=[])
    parser.add_argument("--peers-python", default=sys.executable, help="the Python that has the peers; this one by default")
    arguments = parser.parse_args()
    chosen = [load for name in arguments.sets or DEFAULT for load in (PIPELINE_STEPS if name == "pipelines" else [name])]
    if unknown := set(chosen) - set(LOADS):
        parser.error(f"unknown sets: {', '.join(sorted(unknown))}")
    engines = ["Stevedore", *(PEER_NAMES[peer] for peer in arguments.peers)]
    print_header("Load", "MB read", *engines, "Speedup", "MB written (DuckDB)", "Peak memory, MB", "Again, s")
    for name in chosen:
        print_row(name, *figures(*compare(name, arguments), arguments.peers))


if __name__ == "__main__":
    main()
