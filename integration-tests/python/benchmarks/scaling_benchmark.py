"""How the time of a COPY grows with cores, workers, bytes, files, columns, partitions, ledger and a store's delay.

    STEVEDORE_BIN=target/release/stevedore integration-tests/python/run module benchmarks.scaling_benchmark [SERIES …]

It loads the sets of load_benchmark.py. Each load has a new coordinator and new workers, which are pinned to
cores by `taskset`. Printed are the median seconds, the largest resident memory of a worker, and the data files.
"""

import argparse
import base64
import contextlib
import os
import re
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import adbc_driver_flightsql.dbapi
import adbc_driver_manager

from benchmarks import load_shapes
from load_benchmark import CACHE, create_table, peak_memory, prepare
from load_peers import COLUMNS
from stevedore_server import READY_WITHIN_SECONDS, binary, free_port, run

CORES = sorted(os.sched_getaffinity(0))
VALUES = 20_000_000
# Large inputs repeat the same files.
ALLOW_COPIES = "ON_WARNING = ABORT EXCEPT (duplicate_content)"


@dataclass
class Load:
    """The files of a set, over and over where more are asked for than it has."""

    of_set: str = "csv"
    files: int = 8
    # In place of a set: VALUES values in so many columns.
    columns: int = 0
    workers: int = 1
    cores_each: int = len(CORES)
    partitions: int = 0
    # Files that the table has loaded before.
    ledger: int = 0
    # The files come over HTTP, each answer so late.
    delay_ms: int | None = None


SERIES = {
    "cores": {n: Load(files=32, cores_each=n) for n in (1, 2, 4, 8) if n <= len(CORES)},
    "workers": {n: Load(files=32, workers=n, cores_each=1) for n in (1, 2, 4)},
    "megabytes": {215 * n: Load(files=8 * n) for n in (1, 10, 47)},
    "files": {n: Load("small", files=n) for n in (100, 1_000, 10_000)},
    "columns": {n: Load(columns=n) for n in (8, 200, 1_000)},
    "partitions": {n: Load(partitions=n) for n in (10, 100, 1_000)},
    "wide_parts": {n: Load(columns=200, partitions=n) for n in (10, 1_000)},
    "ledger": {n: Load("small", files=1_000, ledger=n) for n in (1_000, 50_000)},
    "delay_ms": {n: Load(files=32, delay_ms=n) for n in (0, 30)},
}


def link(originals: Path, count: int, folder: Path) -> Path:
    folder.mkdir()
    paths = sorted(originals.iterdir())
    for number in range(count):
        os.link(paths[number % len(paths)], folder / f"{number}.csv")
    return folder


@contextlib.contextmanager
def slow_store(folder: Path, delay_ms: int) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            time.sleep(delay_ms / 1000)
            path = folder / Path(self.path).name
            size = path.stat().st_size
            asked = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", ""))
            first, last = map(int, asked.groups()) if asked else (0, size - 1)
            self.send_response_only(206 if asked else 200)
            self.send_header("ETag", '"1"')
            self.send_header("Accept-Ranges", "bytes")
            self.send_header("Content-Range", f"bytes {first}-{last}/{size}")
            self.send_header("Content-Length", str(last + 1 - first))
            self.end_headers()
            if self.command == "GET":
                with open(path, "rb") as file:
                    self.connection.sendfile(file, first, last + 1 - first)

        do_HEAD = do_GET

    class Server(ThreadingHTTPServer):
        request_queue_size = 256

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def start_cluster(stack: contextlib.ExitStack, home: Path, load: Load) -> tuple[str, list[int]]:
    """The address for clients, and the processes: the coordinator, then the workers."""

    def address() -> str:
        return f"127.0.0.1:{free_port()}"

    def start(*command: str) -> int:
        arguments = [*command, "--http=127.0.0.1:0", "--log=error"]
        process = stack.enter_context(subprocess.Popen(arguments, stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        return process.pid

    clients, cluster, workers = address(), address(), []
    coordinator = start(
        *(binary(), "coordinator", "--bootstrap", f"--data-dir={home}/coordinator", f"--warehouse={home}/warehouse"),
        *(f"--listen={clients}", f"--cluster-listen={cluster}", f"--allow-fs={home.parent}/in"),
        *("--allow-private-network", f"--sealing-key={base64.b64encode(os.urandom(32)).decode()}"),
    )
    for n in range(load.workers):
        cores = ",".join(str(CORES[(n * load.cores_each + core) % len(CORES)]) for core in range(load.cores_each))
        options = [f"--data-dir={home}/w{n}", f"--coordinator=http://{cluster}", "--flight-listen=127.0.0.1:0"]
        workers.append(start("taskset", "-c", cores, binary(), "worker", f"--id=w{n}", *options))
    deadline = time.monotonic() + READY_WITHIN_SECONDS
    while time.monotonic() < deadline:
        time.sleep(0.3)
        with contextlib.suppress(adbc_driver_manager.Error), connect(clients) as connection:
            if len(run(connection, "SELECT * FROM system.workers")) == load.workers:
                return clients, [coordinator, *workers]
    raise SystemExit("the cluster did not start")


def connect(address: str) -> adbc_driver_flightsql.dbapi.Connection:
    return adbc_driver_flightsql.dbapi.connect(f"grpc://{address}", autocommit=True)


def measure(load: Load, folder: Path, runs: int) -> Iterator[tuple[float, int, int]]:
    inputs, columns = folder / "in", COLUMNS
    inputs.mkdir()
    originals = prepare(CACHE, load.of_set)
    if load.columns:
        shape, originals = load_shapes.wide(load.columns), inputs / "shaped"
        originals.mkdir()
        load_shapes.write(originals / "rows.csv", shape, 0, VALUES // load.columns // load.files)
        columns = load_shapes.types_of(shape)
    new, old = link(originals, load.files, inputs / "new"), link(originals, load.ledger, inputs / "old")
    for _ in range(runs):
        with contextlib.ExitStack() as stack:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
            address, (_, *workers) = start_cluster(stack, home, load)
            connection = stack.enter_context(connect(address))
            buckets = f"bucket({load.partitions}, {next(iter(columns))})"
            run(connection, create_table("t", columns, buckets if load.partitions else None))
            if load.ledger:
                run(connection, f"COPY INTO t FROM 'fs://{old}/' FILE_FORMAT = (TYPE = CSV) {ALLOW_COPIES}")
                # Its entries in the ledger are written after its commit.
                time.sleep(load.ledger / 10_000)
            source = f"fs://{new}/"
            if load.delay_ms is not None:
                source = f"{stack.enter_context(slow_store(new, load.delay_ms))}/[0-{load.files - 1}].csv"
            started = time.monotonic()
            report = run(connection, f"COPY INTO t FROM '{source}' FILE_FORMAT = (TYPE = CSV) {ALLOW_COPIES}")
            seconds = time.monotonic() - started
            if len(report) != load.files:
                raise SystemExit(f"{len(report)} of {load.files} files were loaded")
            yield seconds, max(map(peak_memory, workers)), len(list(home.rglob("*.parquet")))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("series", nargs="*", default=list(SERIES), help=f"any of {', '.join(SERIES)}; all by default")
    parser.add_argument("--runs", type=int, default=3)
    arguments = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    print(f"{'':<18} {'seconds':>8} {'peak MB':>8} {'files':>6}")
    for name in arguments.series:
        for value, load in SERIES[name].items():
            with tempfile.TemporaryDirectory(dir=CACHE) as folder:
                seconds, peaks, files = zip(*measure(load, Path(folder), arguments.runs), strict=True)
            figures = f"{statistics.median(seconds):>8.2f} {max(peaks) / 1e6:>8.0f} {max(files):>6}"
            print(f"{name:<10} {value:>7} {figures}", flush=True)


if __name__ == "__main__":
    main()
