"""What a small commit costs in warehouse requests and bytes, and whether memory grows with the number of commits.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.commit_benchmark --commits-per-second 1 [--compress-metadata]
    integration-tests/python/run module benchmarks.commit_benchmark --commits 20000 --report-commits 1000 --snapshots 20

On `stevedore local`, a pipe with events commits one file at a time into a table with an unread stream.
Each line has the averages per commit since the previous line, including compaction, snapshot expiry and checkpoints.
The last table divides the last line by kind of file. The queue and the buckets are fakes in this process.
"""

import argparse
import functools
import tempfile
import time
from pathlib import Path

from benchmarks.pipe_benchmark import check_progress, check_rows, cpu_seconds, disk_mb, memory_mb, write_file
from stevedore_server import run
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs
from support.pipe_fixture import BucketPipe, create_integration
from support.recorded_warehouse import Request, recorded_warehouse

COSTS = ["PUT", "GET, HEAD", "LIST", "DELETE", "KB written"]
RESOURCES = ["CPU ms", "RSS MB", "heap MB", "disk MB", "objects"]


def costs(requests: list[Request], commits: int) -> list[float]:
    counts = [sum(request.method in column.split(", ") for request in requests) for column in COSTS[:-1]]
    return [total / commits for total in [*counts, sum(request.size for request in requests) / 1e3]]


def print_row(label: object, values: list[float] | list[str]) -> None:
    cells = (value if isinstance(value, str) else f"{value:.2f}" for value in values)
    print(f"{label!s:<14}" + "".join(f"{cell:>11}" for cell in cells), flush=True)


def commit_file(pipe: BucketPipe, queue: FakeSqs, number: int, min_seconds: float) -> None:
    started = time.monotonic()
    queue.send([write_file(pipe, number)])
    time.sleep(min_seconds)
    while pipe.status()["loaded_files"] <= number:
        check_progress(pipe, started)
        time.sleep(0.02)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commits", type=int, default=1_000)
    parser.add_argument("--commits-per-second", type=float, default=20, help="at most")
    parser.add_argument("--report-commits", type=int, default=200)
    parser.add_argument("--compress-metadata", action="store_true")
    parser.add_argument("--snapshots", type=int, help="keep only this many, and omit the stream, which holds more")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    with (
        tempfile.TemporaryDirectory() as home,
        FakeBucket() as bucket,
        FakeSqs() as queue,
        recorded_warehouse() as warehouse,
        warehouse.server(Path(home, "data")) as server,
        server.connect() as connection,
    ):
        sql, pid = functools.partial(run, connection), server.process.pid
        create_integration(sql, bucket, queue)
        pipe = BucketPipe(sql, bucket)
        if arguments.compress_metadata:
            sql(f"ALTER TABLE {pipe.table} SET OPTIONS (COMPRESS_METADATA = TRUE)")
        if arguments.snapshots:
            sql(f"ALTER TABLE {pipe.table} SET OPTIONS (DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = {arguments.snapshots})")
        else:
            sql(f"CREATE STREAM unread ON TABLE {pipe.table}")
        pipe.create("AUTO_INGEST = TRUE INTEGRATION = 'events' MAX_DELAY = 0")
        pipe.wait_for_listing()
        warehouse.take_requests()
        print_row("commits", ["seconds", *COSTS, *RESOURCES])
        started = time.monotonic()
        for first in range(0, arguments.commits, arguments.report_commits):
            numbers, cpu = range(first, min(first + arguments.report_commits, arguments.commits)), cpu_seconds(pid)
            for number in numbers:
                commit_file(pipe, queue, number, 1 / arguments.commits_per_second)
            requests = warehouse.take_requests()
            row = [time.monotonic() - started, *costs(requests, len(numbers))]
            row += [(cpu_seconds(pid) - cpu) * 1e3 / len(numbers), memory_mb(pid, "VmRSS"), memory_mb(pid, "RssAnon")]
            print_row(numbers.stop, [*row, disk_mb(server.data_dir), len(warehouse.store.objects)])
        print_row("file", COSTS)
        for kind in sorted({request.kind for request in requests}):
            print_row(kind, costs([request for request in requests if request.kind == kind], len(numbers)))
        check_rows(pipe, arguments.commits)


if __name__ == "__main__":
    main()
