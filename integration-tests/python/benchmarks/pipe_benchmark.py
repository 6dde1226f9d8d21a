"""Measures a pipe that receives events from a queue.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.pipe_benchmark latency --files 100
    integration-tests/python/run module benchmarks.pipe_benchmark rate --files-per-second 1000 --seconds 600

`latency` sends one event at a time, with MAX_DELAY = 0, and measures until a query returns the file's rows.
`rate` writes files at a steady rate, and prints the backlog and the resources of the coordinator and the worker.
Both check the table's rows at the end. The queue and the bucket are fakes in this process, without added latency.
The warehouse and the coordinator's data are in the temporary directory.
"""

import argparse
import contextlib
import functools
import os
import random
import statistics
import tempfile
import time
from pathlib import Path

from stevedore_server import run
from support.coordinator_cluster import Cluster, in_background
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs
from support.pipe_fixture import BucketPipe, create_integration

ROWS_PER_FILE = 10
# The benchmark fails if no file is loaded for this long.
STALL_SECONDS = 120
COLUMNS = [
    *["seconds", "written", "loaded", "queued", "pending", "wait s"],
    *["coord MB", "worker MB", "coord %", "worker %", "fakes %", "state MB", "disk MB"],
]


def write_file(pipe: BucketPipe, number: int) -> str:
    """Names sort as if 16 writers each numbered their files."""
    name = f"writer-{number % 16:02}-{number:010}-{random.getrandbits(64):016x}.csv"
    return pipe.write(name, *range(number * ROWS_PER_FILE, (number + 1) * ROWS_PER_FILE))


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid: int, field: str) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition(f"{field}:")[2].split()[0]) * 1024 / 1e6


def disk_mb(folder: Path) -> float:
    blocks = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            blocks += path.stat().st_blocks
    return blocks * 512 / 1e6


def measure_latency(pipe: BucketPipe, queue: FakeSqs, files: int) -> None:
    seconds = []
    for number in range(files):
        # Events do not arrive in step with the server's timers.
        time.sleep(random.uniform(0, 0.5))
        started = time.monotonic()
        queue.send([write_file(pipe, number)])
        while not pipe.sql(f"SELECT id FROM {pipe.table} WHERE id = {number * ROWS_PER_FILE}"):
            check_progress(pipe, started)
            time.sleep(0.01)
        seconds.append(time.monotonic() - started)
    median, p90 = statistics.median(seconds), sorted(seconds)[files * 9 // 10]
    print(f"from event to rows: median {median:.3f} s, 90th percentile {p90:.3f} s, maximum {max(seconds):.3f} s")


def check_progress(pipe: BucketPipe, waiting_since: float) -> None:
    if time.monotonic() > waiting_since + STALL_SECONDS:
        raise SystemExit(f"the pipe makes no progress: {pipe.status()}")


def write_steadily(pipe: BucketPipe, queue: FakeSqs, files: int, per_second: int) -> None:
    started, written = time.monotonic(), 0
    while written < files:
        time.sleep(0.02)
        due = min(files, int((time.monotonic() - started) * per_second))
        queue.send([write_file(pipe, number) for number in range(written, due)])
        written = due


def report_until_loaded(cluster: Cluster, pipe: BucketPipe, queue: FakeSqs, files: int, interval: float) -> None:
    [coordinator] = cluster.coordinators
    data, servers = coordinator.folder / "data", [coordinator.process.pid, cluster.worker.process.pid]
    cpu = {pid: cpu_seconds(pid) for pid in [*servers, os.getpid()]}
    started = reported = progressed = time.monotonic()
    loaded = max_backlog = 0
    print("".join(f"{name:>10}" for name in COLUMNS))
    while loaded < files:
        time.sleep(1)
        status, now, written = pipe.status(), time.monotonic(), len(pipe.bucket.objects)
        if status["loaded_files"] > loaded:
            loaded, progressed = status["loaded_files"], now
        check_progress(pipe, progressed)
        max_backlog = max(max_backlog, written - loaded)
        if now < reported + interval and loaded < files:
            continue
        before, cpu = cpu, {pid: cpu_seconds(pid) for pid in cpu}
        row = [now - started, written, loaded, queue.backlog(), status["pending_files"]]
        row += [status["oldest_wait_seconds"] or 0, *(memory_mb(pid, "VmRSS") for pid in servers)]
        row += [100 * (cpu[pid] - before[pid]) / (now - reported) for pid in cpu]
        row += [disk_mb(data / "raft" / "state"), disk_mb(data)]
        print("".join(f"{value:>10.0f}" for value in row), flush=True)
        reported = now
    peaks = " and ".join(f"{memory_mb(pid, 'VmHWM'):.0f} MB" for pid in servers)
    print(f"largest backlog: {max_backlog} files; peak memory of the coordinator and the worker: {peaks}")
    [history] = pipe.sql("SELECT count(*) AS jobs FROM system.jobs WHERE statement LIKE 'COPY %'")
    [loads] = pipe.sql(f"SELECT count(DISTINCT source$job) AS jobs FROM {pipe.table}")
    print(f"job records remain for {history['jobs']} of {loads['jobs']} batches")


def check_rows(pipe: BucketPipe, files: int) -> None:
    """The expected number of distinct ids within the expected range can only be the expected ids."""
    rows = files * ROWS_PER_FILE
    [found] = pipe.sql(f"SELECT count(*), count(DISTINCT id), min(id), max(id) FROM {pipe.table}")
    if list(found.values()) != [rows, rows, 0, rows - 1]:
        raise SystemExit(f"expected {rows} distinct rows, found {found}")
    print(f"each of the {rows} rows of {files} files appears once; list requests: {pipe.listings()}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    modes = parser.add_subparsers(dest="mode", required=True)
    latency, rate = modes.add_parser("latency"), modes.add_parser("rate")
    latency.add_argument("--files", type=int, default=100)
    latency.set_defaults(options="MAX_DELAY = 0")
    rate.add_argument("--files-per-second", type=int, default=1_000)
    rate.add_argument("--seconds", type=int, default=600)
    rate.add_argument("--report-seconds", type=float, default=20)
    rate.add_argument("--options", default="", help="of the pipe, such as 'BATCH_SIZE = 10000'")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    with (
        tempfile.TemporaryDirectory() as home,
        FakeBucket() as bucket,
        FakeSqs() as queue,
        Cluster(Path(home), 1, Path(home), config="") as cluster,
        cluster.coordinators[0].connect() as connection,
    ):
        sql = functools.partial(run, connection)
        create_integration(sql, bucket, queue)
        pipe = BucketPipe(sql, bucket)
        pipe.create(f"AUTO_INGEST = TRUE INTEGRATION = 'events' {arguments.options}")
        pipe.wait_for_listing()
        if arguments.mode == "latency":
            files = arguments.files
            measure_latency(pipe, queue, files)
        else:
            files = arguments.files_per_second * arguments.seconds
            in_background(write_steadily, pipe, queue, files, arguments.files_per_second)
            report_until_loaded(cluster, pipe, queue, files, arguments.report_seconds)
        check_rows(pipe, files)


if __name__ == "__main__":
    main()
