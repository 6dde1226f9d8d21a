"""How a load speeds up with more workers, simulated on two cores.

    pip install tpchgen-cli
    STEVEDORE_BIN=target/release/stevedore integration-tests/python/run module benchmarks.scale_out_benchmark [INPUT …]

Each worker is pinned to one core and runs for 4 ms of every 40 ms, so 16 workers use 1.6 cores. A round trip between
workers takes up to 40 ms. The input is TPC-H lineitem at scale factor 1, generated once into the cache of
load_benchmark.py. Use an idle machine: one worker needs seven minutes for `tenfold`.
"""

import argparse
import contextlib
import gzip
import itertools
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import fastavro
import pyarrow.parquet

from benchmarks.scaling_benchmark import ALLOW_COPIES, CORES, Load, connect, link, start_cluster
from load_benchmark import CACHE, create_table, peak_memory
from stevedore_server import run

ROWS = 6_001_215
TURN_SECONDS, TURNS = 0.004, 10
LINEITEM = {
    **dict.fromkeys("l_orderkey l_partkey l_suppkey".split(), "BIGINT"),
    "l_linenumber": "INT",
    **dict.fromkeys("l_quantity l_extendedprice l_discount l_tax".split(), "DECIMAL(15, 2)"),
    **dict.fromkeys("l_returnflag l_linestatus".split(), "VARCHAR"),
    **dict.fromkeys("l_shipdate l_commitdate l_receiptdate".split(), "DATE"),
    **dict.fromkeys("l_shipinstruct l_shipmode l_comment".split(), "VARCHAR"),
}


@dataclass
class Input:
    kind: str
    files: int
    copies: int = 1
    partition: str | None = None
    options: str = ""


FORMATS = {
    "csv": "CSV SKIP_HEADER = 1",
    "gzip": "CSV SKIP_HEADER = 1",
    "footer": "CSV SKIP_HEADER = 1 SKIP_FOOTER = 1",
    "parquet": "PARQUET",
    "avro": "AVRO",
}
AVRO_TYPES = {
    "BIGINT": "long",
    "INT": "int",
    "DECIMAL(15, 2)": {"type": "bytes", "logicalType": "decimal", "precision": 15, "scale": 2},
    "VARCHAR": "string",
    "DATE": {"type": "int", "logicalType": "date"},
}
INPUTS = {
    "one-file": Input("csv", 1),
    "skip-file": Input("csv", 1, options="ON_ERROR = SKIP_FILE ON_CHANGE = REPLACE"),
    "footer": Input("footer", 1),
    "avro": Input("avro", 1),
    "files": Input("csv", 64),
    "gzip": Input("gzip", 64),
    "parquet": Input("parquet", 8),
    "partitioned": Input("csv", 64, partition="month(l_shipdate)"),
    "tenfold": Input("csv", 64, copies=10),
}


def write_avro(parquet: Path, target: Path) -> None:
    fields = [{"name": name, "type": AVRO_TYPES[sql]} for name, sql in LINEITEM.items()]
    files = map(pyarrow.parquet.ParquetFile, sorted(parquet.iterdir()))
    rows = (row for file in files for batch in file.iter_batches() for row in batch.to_pylist())
    with target.open("wb") as out:
        schema = {"type": "record", "name": "lineitem", "fields": fields}
        fastavro.writer(out, schema, rows, codec="deflate", codec_compression_level=1, sync_interval=64_000)


def generated(kind: str, files: int) -> Path:
    folder = CACHE / f"lineitem-{kind}-{files}"
    if not folder.is_dir():
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            done = Path(work, "done")
            done.mkdir()
            if kind == "gzip":
                for path in generated("csv", files).iterdir():
                    (done / f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), 1))
            elif kind == "footer":
                (path,) = generated("csv", files).iterdir()
                with open(shutil.copy(path, done), "a") as out:
                    out.write(f"TRAILER,{ROWS}\n")
            elif kind == "avro":
                write_avro(generated("parquet", 8), done / "lineitem.avro")
            else:
                options = ["--scale-factor=1", "--tables=lineitem", f"--parts={files}", f"--output-dir={work}/raw"]
                subprocess.run(["tpchgen-cli", kind, *options], check=True, capture_output=True)
                for path in Path(work, "raw").rglob(f"*.{kind}"):
                    path.rename(done / path.name)
            done.rename(folder)
    return folder


@contextlib.contextmanager
def throttled(workers: list[int]) -> Iterator[None]:
    """Lets the workers run in turns, one on each core at a time."""
    stop = threading.Event()

    def send(pids: list[int], number: signal.Signals) -> None:
        for pid in pids:
            os.kill(pid, number)

    def rotate() -> None:
        send(workers, signal.SIGSTOP)
        deadline = time.monotonic()
        for turn in itertools.takewhile(lambda _: not stop.is_set(), itertools.cycle(range(TURNS))):
            awake = workers[len(CORES) * turn :][: len(CORES)]
            deadline = max(deadline + TURN_SECONDS, time.monotonic())
            send(awake, signal.SIGCONT)
            time.sleep(max(0, deadline - time.monotonic()))
            send(awake, signal.SIGSTOP)
        send(workers, signal.SIGCONT)

    rotation = threading.Thread(target=rotate)
    rotation.start()
    try:
        yield
    finally:
        stop.set()
        rotation.join()


def cpu_seconds(pids: list[int]) -> float:
    ticks = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13] for pid in pids)
    return sum(int(user) + int(system) for user, system in ticks) / os.sysconf("SC_CLK_TCK")


def measure(load: Input, workers: int, folder: Path) -> tuple[float, str]:
    """Returns the seconds, and the other figures as text."""
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
        address, (_, *pids) = start_cluster(stack, home, Load(workers=workers, cores_each=1))
        connection = stack.enter_context(connect(address))
        run(connection, create_table("t", LINEITEM, load.partition))
        options = f"FILE_FORMAT = (TYPE = {FORMATS[load.kind]}) {load.options} {ALLOW_COPIES}"
        cpu = cpu_seconds(pids)
        with throttled(pids):
            started = time.monotonic()
            report = run(connection, f"COPY INTO t FROM 'fs://{folder}/in/' {options}")
            seconds = time.monotonic() - started
        cpu, peak = cpu_seconds(pids) - cpu, max(map(peak_memory, pids))
        if sum(row["Rows_loaded"] for row in report) != ROWS * load.copies:
            raise SystemExit("rows are missing")
        sizes = [path.stat().st_size for path in home.rglob("*.parquet")]
        return seconds, f"{cpu:>6.1f} {len(sizes):>6} {sum(sizes) / 1e6:>7.0f} {peak / 1e6:>8.0f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("inputs", nargs="*", default=list(INPUTS), help=f"any of {', '.join(INPUTS)}; all by default")
    parser.add_argument("--workers", type=int, nargs="+", default=[1, 16])
    arguments = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    print(f"{'input':<12} workers seconds speedup  CPU s  files      MB  peak MB")
    for name in arguments.inputs:
        load, first = INPUTS[name], 0.0
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            originals = generated(load.kind, load.files)
            if load.copies > 1:
                link(originals, load.files * load.copies, Path(folder, "in"))
            else:
                shutil.copytree(originals, Path(folder, "in"), copy_function=os.link)
            for workers in arguments.workers:
                seconds, figures = measure(load, workers, Path(folder))
                first = first or seconds
                print(f"{name:<12} {workers:>7} {seconds:>7.1f} {first / seconds:>7.1f} {figures}", flush=True)


if __name__ == "__main__":
    main()
