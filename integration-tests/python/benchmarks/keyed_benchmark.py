"""The cost of building a keyed table and of applying batches of changes to it, beside MERGE in delta-rs.

    pip install deltalake
    STEVEDORE_BIN=target/release/stevedore integration-tests/python/run module benchmarks.keyed_benchmark

A batch is a Parquet file of changes to random keys: 80% updates, 10% inserts, 5% deletes and 5% that arrive too late.
Stevedore runs COPY and REFRESH, so its figures cover both tables and their maintenance. delta-rs merges each key's
last change, and keeps deleted keys as flagged rows. DuckDB computes the expected rows from the files.

The first file has ascending integer keys, or UUIDs with --random-keys. To see how a build grows with the table, run
`--random-keys --batches 0` with `--rows 10000000` and `--rows 100000000`. To time small batches in
steady state, run `--random-keys --batch-rows 100 --batches 23 --skip-batches 3 --peer-batches 0`.

Figures are means per batch. `MB written` is the kernel's count for the processes, with the coordinator's state and
temporary files (0 on tmpfs); `MB added` is the growth of the tables' directory. Memory is the peak resident size of the
largest process, which for delta-rs includes Python. The batches run in a new process, except with --workers.
"""

import argparse
import contextlib
import multiprocessing
import os
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from adbc_driver_flightsql.dbapi import Connection

from benchmarks.scale_out_benchmark import cpu_seconds
from benchmarks.scaling_benchmark import CORES, Load, connect, start_cluster
from load_benchmark import CACHE, create_table, peak_memory
from stevedore_server import Server, run

# Each column's type, and its value for a change.
COLUMNS = {
    "id": ("BIGINT NOT NULL", "id::BIGINT"),
    "seq": ("BIGINT NOT NULL", "seq::BIGINT"),
    "name": ("VARCHAR", "'customer ' || hash(id + seq, 'name') % 1000000000"),
    "city": ("VARCHAR", "'city ' || hash(id + seq, 'city') % 1000"),
    "balance": ("BIGINT", "(hash(id + seq, 'balance') % 1000000)::BIGINT"),
    "score": ("DOUBLE", "hash(id + seq, 'score') % 10000 / 100"),
    "joined": ("DATE", "DATE '2015-01-01' + (hash(id) % 4000)::INT"),
    "deleted": ("BOOLEAN", "deleted"),
}
RANDOM_KEY = ("VARCHAR NOT NULL", "md5(id::VARCHAR)::UUID::VARCHAR")
CHECKSUM = f"count(*), sum(hash(concat_ws(',', {', '.join(COLUMNS)})))"


def duck() -> duckdb.DuckDBPyConnection:
    return duckdb.connect(config={"autoinstall_known_extensions": False}).execute("SET enable_progress_bar = false")


def generate(folder: Path, rows: int, batches: int, batch_rows: int) -> list[Path]:
    """Returns the file of the first rows, whose sequence is 0, and then the batches."""
    queries = [f"SELECT range AS id, 0 AS seq, false AS deleted FROM range({rows})"]
    for first in range(1, batches * batch_rows + 1, batch_rows):
        queries.append(f"""
            SELECT if(n % 10 = 0, {rows} + n, (hash(n) % {rows})::BIGINT) AS id,
                if(n % 20 = 1, -n, n) AS seq, n % 20 = 2 AS deleted
            FROM range({first}, {first + batch_rows}) AS numbers(n)""")
    folder.mkdir()
    files = [folder / f"{number:05}.parquet" for number in range(len(queries))]
    values = ", ".join(f"{value} AS {name}" for name, (_, value) in COLUMNS.items())
    with duck() as db:
        for query, file in zip(queries, files, strict=True):
            db.sql(f"SELECT {values} FROM ({query})").write_parquet(str(file), compression="zstd")
    return files


def check(rows: pa.RecordBatchReader, files: list[Path]) -> None:
    with duck() as db:
        db.register("found", rows)
        db.read_parquet(list(map(str, files))).create_view("changes")
        expected = """changes AS c ANTI JOIN (FROM changes WHERE seq > 0) AS newer
            ON c.id = newer.id AND c.seq < newer.seq WHERE seq >= 0 AND NOT deleted"""
        sums = [db.execute(f"SELECT {CHECKSUM} FROM {source}").fetchall() for source in ("found", expected)]
    if sums[0] != sums[1]:
        raise SystemExit(f"the rows differ: found {sums[0]}, expected {sums[1]}")
    print(f"  {sums[0][0][0]:,} rows, as expected", flush=True)


def written_bytes(pid: int) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["write_bytes"])


def stored_bytes(folder: Path) -> int:
    total = 0
    for directory, _, names in os.walk(folder):
        for name in names:
            # Maintenance deletes files meanwhile.
            with contextlib.suppress(FileNotFoundError):
                total += Path(directory, name).stat().st_size
    return total


class Meter:
    """Measures processes from its creation."""

    def __init__(self, pids: list[int], tables: Path) -> None:
        self.pids, self.tables = pids, tables
        for pid in pids:
            # Resets the peak resident size.
            Path(f"/proc/{pid}/clear_refs").write_text("5")
        self.start = self.read()

    def read(self) -> list[float]:
        megabytes = sum(map(written_bytes, self.pids)) / 1e6, stored_bytes(self.tables) / 1e6
        return [time.monotonic(), *megabytes, *(cpu_seconds([pid]) for pid in self.pids)]

    def report(self, step: str, batches: int = 1) -> None:
        seconds, written, added, *cpu = (
            (now - then) / batches for now, then in zip(self.read(), self.start, strict=True)
        )
        peak = max(map(peak_memory, self.pids)) / 1e6
        workers = "  CPU s by worker: " + " ".join(f"{each:.2f}" for each in cpu[1:]) if cpu[1:] else ""
        figures = f"{seconds:>8.2f} {sum(cpu):>8.2f} {written:>10.2f} {added:>8.2f} {peak:>8.0f}"
        print(f"{step:<26} {figures}{workers}", flush=True)


@contextlib.contextmanager
def started(home: Path, workers: int) -> Iterator[tuple[Connection, list[int]]]:
    """A connection and the process ids, the coordinator's first."""
    with contextlib.ExitStack() as stack:
        if workers:
            address, pids = start_cluster(stack, home, Load(workers=workers, cores_each=max(1, len(CORES) // workers)))
        else:
            server = stack.enter_context(Server(home, allow_fs=[home.parent / "in"]))
            address, pids = f"127.0.0.1:{server.port}", [server.process.pid]
        yield stack.enter_context(connect(address)), pids


def build(connection: Connection, pids: list[int], home: Path, file: Path) -> None:
    run(connection, f"CREATE STAGE feed URL = 'fs://{file.parent}/' FILE_FORMAT = (TYPE = PARQUET)")
    run(connection, create_table("changes", {name: kind for name, (kind, _) in COLUMNS.items()}, None))
    meter = Meter(pids, home / "warehouse")
    run(connection, f"COPY INTO changes FROM @feed FILES = ('{file.name}')")
    meter.report("Stevedore, COPY")
    meter = Meter(pids, home / "warehouse")
    run(connection, "CREATE TABLE t FROM CHANGES changes ON (id) SEQUENCE BY (seq) DELETE WHEN deleted")
    run(connection, "ALTER TABLE t REFRESH")
    meter.report("Stevedore, first build")


def run_stevedore(home: Path, files: list[Path], workers: int, peer_batches: int, skipped: int) -> None:
    with contextlib.ExitStack() as stack:
        connection, pids = stack.enter_context(started(home, workers))
        build(connection, pids, home, files[0])
        if not workers:
            stack.close()
            connection, pids = stack.enter_context(started(home, workers))
        meter = Meter(pids, home / "warehouse")
        for number, file in enumerate(files[1:], 1):
            run(connection, f"COPY INTO changes FROM @feed FILES = ('{file.name}')")
            run(connection, "ALTER TABLE t REFRESH")
            if number <= skipped:
                meter = Meter(pids, home / "warehouse")
            elif number in (peer_batches, len(files) - 1) or number % 50 == 0:
                meter.report(f"Stevedore, batches {skipped + 1}-{number}", number - skipped)
        with connection.cursor() as cursor:
            cursor.execute("SELECT * FROM t")
            check(cursor.fetch_record_batch(), files)
        for step, statement in (("REFRESH FULL", "ALTER TABLE t REFRESH FULL"), ("VERIFY", "VERIFY t")):
            meter = Meter(pids, home / "warehouse")
            run(connection, statement)
            meter.report(f"Stevedore, {step}")


def write_delta(home: Path, files: list[Path]) -> None:
    import deltalake

    first = pq.ParquetFile(files[0])
    rows = pa.RecordBatchReader.from_batches(first.schema_arrow, first.iter_batches())
    deltalake.write_deltalake(home, rows, writer_properties=deltalake.WriterProperties(compression="ZSTD"))


def merge_delta(home: Path, files: list[Path]) -> None:
    import deltalake

    # MERGE takes one change per key. Choosing it is not measured.
    with duck() as db:
        last = "SELECT DISTINCT ON (id) * FROM read_parquet(?) ORDER BY seq DESC"
        batches = [pa.table(db.sql(last, params=[str(file)])) for file in files[1:]]
    table, properties = deltalake.DeltaTable(home), deltalake.WriterProperties(compression="ZSTD")
    meter = Meter([os.getpid()], home)
    for batch in batches:
        merge = table.merge(batch, "s.id = t.id", source_alias="s", target_alias="t", writer_properties=properties)
        merge.when_matched_update_all("s.seq > t.seq").when_not_matched_insert_all().execute()
    meter.report(f"delta-rs, batches 1-{len(batches)}", len(batches))
    rows = deltalake.QueryBuilder().register("t", table).execute("SELECT * FROM t WHERE NOT deleted")
    check(pa.RecordBatchReader.from_stream(rows), files)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=10_000_000)
    parser.add_argument("--batches", type=int, default=200)
    parser.add_argument("--batch-rows", type=int, default=10_000)
    parser.add_argument("--skip-batches", type=int, default=0, help="how many Stevedore applies before it is measured")
    parser.add_argument("--peer-batches", type=int, default=5, help="how many delta-rs applies; 0 omits it")
    parser.add_argument("--workers", type=int, default=0, help="a cluster, in place of `stevedore local`")
    parser.add_argument("--random-keys", action="store_true", help="UUIDs, in place of ascending integers")
    arguments = parser.parse_args()
    if not 0 <= arguments.skip_batches < max(arguments.batches, 1):
        parser.error("--skip-batches must be at least 0, and less than --batches")
    if arguments.random_keys:
        COLUMNS["id"] = RANDOM_KEY
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        files = generate(Path(folder, "in"), arguments.rows, arguments.batches, arguments.batch_rows)
        print("MB in the first file and a batch:", *(f"{file.stat().st_size / 1e6:.2f}" for file in files[:2]))
        print(f"{'':<26}  seconds    CPU s MB written MB added  peak MB")
        run_stevedore(
            Path(folder, "stevedore"), files, arguments.workers, arguments.peer_batches, arguments.skip_batches
        )
        if arguments.batches and arguments.peer_batches:
            for step in (write_delta, merge_delta):
                with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
                    process.submit(step, Path(folder, "delta"), files[: arguments.peer_batches + 1]).result()


if __name__ == "__main__":
    main()
