"""Measures many old feeds on three coordinators and one worker: idle, partly busy, and when the leader is killed.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.fleet_benchmark --feeds 1000 --busy 50
    integration-tests/python/run module benchmarks.fleet_benchmark --feeds 10 --busy 1 --snapshots 1 --commits 500

A feed is a table, and a pipe that lists its own directory with MAX_DELAY = 0. Every fifth also has a keyed table and a
daily task. Half a million commits would take hours, so each table first gets a history of copies of its first
snapshot. The fleet then ages by real commits, between which the coordinators' clock skips ahead.

Each busy feed receives a file at a fixed interval. Latency runs from writing a file until system.pipes counts it as
loaded, and the polling is included in the costs. At the end, each table must have each of its rows once.
Both buckets are fakes in this process, without added latency. They hold everything in memory.
"""

import argparse
import contextlib
import json
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import adbc_driver_manager

from benchmarks.pipe_benchmark import ROWS_PER_FILE, cpu_seconds, memory_mb
from support.coordinator_cluster import Cluster, in_background
from support.mocks.fake_bucket import FakeBucket
from support.mocks.slow_s3 import BUCKET
from support.recorded_warehouse import RecordedWarehouse, recorded_warehouse

KEYED_EVERY = 5
POLL_SECONDS = 0.25
# After this long without files, pipes list at their longest interval.
QUIET_SECONDS = 3_600
SETTLED_SECONDS = 10
# A quiet pipe whose last listing was slow may wait five minutes for the next.
STALL_SECONDS = 420


class Fleet:
    def __init__(self, cluster: Cluster, bucket: FakeBucket, clock_file: Path, feeds: int) -> None:
        self.cluster = cluster
        self.bucket = bucket
        self.clock_file = clock_file
        self.skipped_seconds = 0
        self.feeds = range(feeds)
        self.sql = cluster.follower().sql
        # For each feed, when each of its files was written, and when it was seen to be loaded.
        self.written: list[list[float]] = [[] for _ in self.feeds]
        self.loaded: list[list[float]] = [[] for _ in self.feeds]

    def for_each_feed(self, action: Callable[[int], None]) -> None:
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(action, self.feeds))

    def create(self) -> None:
        keys = "REGION = 'us-east-1' ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret'"
        self.sql(f"CREATE CONNECTION c STORAGE_TYPE = 's3' ENDPOINT_URL = '{self.bucket.endpoint}' {keys}")
        options = "CONNECTION = (CONNECTION_NAME = 'c') FILE_FORMAT = (TYPE = CSV)"
        self.sql(f"CREATE STAGE s URL = 's3://{BUCKET}/landing/' {options}")
        self.for_each_feed(self.create_feed)

    def create_feed(self, feed: int) -> None:
        self.sql(f"CREATE TABLE t{feed} (id BIGINT NOT NULL, feed BIGINT NOT NULL)")
        self.sql(f"CREATE PIPE p{feed} AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO t{feed} FROM @s/{feed}/")

    def create_consumers(self, feed: int) -> None:
        if feed % KEYED_EVERY == 0:
            self.sql(f"CREATE TABLE keyed{feed} FROM CHANGES t{feed} ON (id) SEQUENCE BY (feed)")
            self.sql(f"CREATE TASK task{feed} SCHEDULE = 24 HOUR AS SELECT count(*) FROM t{feed}")
            self.sql(f"ALTER TASK task{feed} RESUME")

    def skip(self, seconds: int) -> None:
        self.skipped_seconds += seconds
        self.clock_file.write_text(str(self.skipped_seconds * 1000))

    def deliver(self, feed: int) -> None:
        number = len(self.written[feed])
        ids = range(number * ROWS_PER_FILE, (number + 1) * ROWS_PER_FILE)
        self.written[feed].append(time.monotonic())
        self.bucket.put(f"landing/{feed}/{number:08}.csv", "".join(f"{row},{feed}\n" for row in ids).encode())

    def waiting(self) -> list[int]:
        return [feed for feed in self.feeds if len(self.loaded[feed]) < len(self.written[feed])]

    def poll(self) -> None:
        time.sleep(POLL_SECONDS)
        if names := ", ".join(f"'p{feed}'" for feed in self.waiting()):
            # Queries fail during an election.
            with contextlib.suppress(adbc_driver_manager.OperationalError):
                for pipe in self.sql(f"SELECT name, loaded_files FROM system.pipes WHERE name IN ({names})"):
                    times = self.loaded[int(pipe["name"][1:])]
                    times += [time.monotonic()] * (pipe["loaded_files"] - len(times))

    def wait_until_loaded(self) -> None:
        started = time.monotonic()
        while self.waiting():
            self.poll()
            progressed = max([started, *(times[-1] for times in self.loaded if times)])
            if time.monotonic() > progressed + STALL_SECONDS:
                raise SystemExit(f"feeds {self.waiting()} make no progress: {self.sql('SHOW PROBLEMS')}")

    def commit_once(self, feeds: range, skip_seconds: int) -> None:
        for feed in feeds:
            self.deliver(feed)
        self.skip(skip_seconds)
        self.wait_until_loaded()

    def keep_busy(
        self, feeds: range, seconds: float, interval: float, halfway: Callable[[], None] | None = None
    ) -> None:
        started = time.monotonic()
        files = round(len(feeds) * seconds / interval)

        def produce() -> None:
            for number in range(files):
                time.sleep(max(0, started + seconds * number / files - time.monotonic()))
                if halfway and number == files // 2:
                    halfway()
                self.deliver(feeds[number % len(feeds)])

        wait_for_producer = in_background(produce)
        while time.monotonic() < started + seconds:
            self.poll()
        wait_for_producer()
        self.wait_until_loaded()
        latencies = sorted(loaded - written for feed in feeds for written, loaded in self.files_since(feed, started))
        p90 = latencies[files * 9 // 10]
        summary = f"median {statistics.median(latencies):.1f} s, 90th percentile {p90:.1f} s"
        print(f"  latency of {files} files: {summary}, maximum {latencies[-1]:.1f} s")

    def files_since(self, feed: int, since: float) -> list[tuple[float, float]]:
        """When each file was written and loaded."""
        return [times for times in zip(self.written[feed], self.loaded[feed], strict=True) if times[0] >= since]

    def check_rows(self, feed: int) -> None:
        """The expected number of distinct ids within the expected range can only be the expected ids."""
        rows = len(self.written[feed]) * ROWS_PER_FILE
        tables = [f"t{feed}"]
        if feed % KEYED_EVERY == 0:
            self.sql(f"ALTER TABLE keyed{feed} REFRESH")
            tables.append(f"keyed{feed}")
        for table in tables:
            [found] = self.sql(
                f"SELECT count(*), count(DISTINCT id), min(id), max(id), min(feed), max(feed) FROM {table}"
            )
            if list(found.values()) != [rows, rows, 0, rows - 1, feed, feed]:
                raise SystemExit(f"expected {rows} distinct rows in {table}, found {found}")


def with_history(metadata_file: bytes, snapshots: int, interval_seconds: int) -> bytes:
    """Gives the only snapshot of a table ancestors that have the same files."""
    metadata = json.loads(metadata_file)
    [current] = metadata["snapshots"]
    history = []
    for age in reversed(range(snapshots)):
        snapshot = current | {
            "snapshot-id": current["snapshot-id"] - age,
            "parent-snapshot-id": current["snapshot-id"] - age - 1,
            "sequence-number": snapshots - age,
            "timestamp-ms": current["timestamp-ms"] - age * interval_seconds * 1000,
        }
        history.append(snapshot)
    del history[0]["parent-snapshot-id"]
    metadata["snapshots"] = history
    metadata["snapshot-log"] = [{key: entry[key] for key in ("snapshot-id", "timestamp-ms")} for entry in history]
    metadata["last-sequence-number"] = snapshots
    return json.dumps(metadata, separators=(",", ":")).encode()


def write_histories(fleet: Fleet, warehouse: RecordedWarehouse, snapshots: int, interval_seconds: int) -> None:
    """Restarts the cluster, because it caches metadata files."""
    tables = fleet.sql("SELECT metadata_location FROM system.tables WHERE num_rows > 0")
    processes = [*fleet.cluster.coordinators, fleet.cluster.worker]
    for process in processes:
        process.kill()
    objects = warehouse.store.objects
    for table in tables:
        key = table["metadata_location"].removeprefix(f"s3://{BUCKET}/")
        objects[key] = with_history(objects[key], snapshots, interval_seconds)
    for process in processes:
        process.start()
    fleet.cluster.wait_until_ready()


@contextlib.contextmanager
def measured(title: str, fleet: Fleet, warehouse: RecordedWarehouse) -> Iterator[None]:
    print(title, flush=True)
    processes = [*fleet.cluster.coordinators, fleet.cluster.worker]
    cpu_before = [cpu_seconds(process.process.pid) for process in processes]
    listings_before = fleet.bucket.listings.total()
    warehouse.take_requests()
    started = time.monotonic()
    yield
    seconds = time.monotonic() - started
    listings = fleet.bucket.listings.total() - listings_before
    requests = Counter(f"{request.method} {request.kind}" for request in warehouse.take_requests())
    print(f"  in {seconds:.0f} s: {listings} source listings, {requests.total()} warehouse requests")
    for name, count in requests.most_common():
        print(f"    {count:>8} {name}")
    for process, before in zip(processes, cpu_before, strict=True):
        if process.process.poll() is None:
            pid = process.process.pid
            memory = f"{memory_mb(pid, 'VmRSS'):.0f} MB, peak {memory_mb(pid, 'VmHWM'):.0f} MB"
            print(f"  {process.folder.name}: {(cpu_seconds(pid) - before) / seconds:.3f} cores, {memory}")
    [leader] = fleet.sql("SELECT name FROM system.members WHERE role = 'leader'")
    print(f"  the leader is {leader['name']}", flush=True)


def wait_for_maintenance(fleet: Fleet, warehouse: RecordedWarehouse) -> None:
    """Work that follows a skip has waits of its own, so the clock skips twice."""
    for _ in range(2):
        fleet.skip(QUIET_SECONDS)
        deadline = time.monotonic() + STALL_SECONDS + len(fleet.feeds)
        while time.monotonic() < deadline:
            warehouse.take_requests()
            time.sleep(SETTLED_SECONDS)
            if all(request.kind in ("checkpoint", "other") for request in warehouse.take_requests()):
                break


def measure_failover(fleet: Fleet, busy: range, seconds: float, interval: float) -> None:
    leader = fleet.cluster.leader()
    fleet.sql = fleet.cluster.follower().sql
    killed = 0.0

    def kill_leader() -> None:
        nonlocal killed
        leader.kill()
        killed = time.monotonic()

    fleet.keep_busy(busy, seconds, interval, kill_leader)
    resumed = [fleet.files_since(feed, killed)[0][1] - killed for feed in busy]
    print(
        f"  from the kill until a later file is loaded: {min(resumed):.1f} s; in all busy feeds: {max(resumed):.1f} s"
    )


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--feeds", type=int, default=1_000)
    parser.add_argument("--busy", type=int, default=50)
    parser.add_argument("--snapshots", type=int, default=500, help="that each table has before it ages")
    parser.add_argument("--commits", type=int, default=1, help="by which each feed ages")
    parser.add_argument("--commit-minutes", type=int, default=10, help="by which the clock skips for each of them")
    parser.add_argument("--seconds", type=float, default=120, help="of each measurement")
    parser.add_argument("--file-seconds", type=float, default=5, help="between the files of a busy feed")
    arguments = parser.parse_args()
    if not 0 < arguments.busy <= arguments.feeds:
        parser.error("--busy must be from 1 to --feeds")
    if arguments.snapshots < 1:
        parser.error("--snapshots must be positive")
    if not 0 < 2 * arguments.file_seconds <= arguments.seconds:
        parser.error("--file-seconds must be positive, and at most half of --seconds")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    busy = range(arguments.busy)
    skip_seconds = 60 * arguments.commit_minutes
    with (
        tempfile.TemporaryDirectory() as home,
        FakeBucket() as bucket,
        recorded_warehouse() as warehouse,
        warehouse.cluster(Path(home), 3, STEVEDORE_TEST_CLOCK_FILE=f"{home}/clock") as cluster,
    ):
        fleet = Fleet(cluster, bucket, Path(home, "clock"), arguments.feeds)
        fleet.create()
        fleet.commit_once(fleet.feeds, skip_seconds)
        write_histories(fleet, warehouse, arguments.snapshots, skip_seconds)
        fleet.for_each_feed(fleet.create_consumers)
        with measured(f"ageing {arguments.feeds} feeds by {arguments.commits} commits", fleet, warehouse):
            for _ in range(arguments.commits):
                fleet.commit_once(fleet.feeds, skip_seconds)
        wait_for_maintenance(fleet, warehouse)
        [last_table] = fleet.sql(f"SELECT count(*) AS snapshots FROM system.snapshots('t{fleet.feeds[-1]}')")
        with measured(f"idle, with {last_table['snapshots']} snapshots in a table", fleet, warehouse):
            time.sleep(arguments.seconds)
        with measured("the first file of a quiet feed", fleet, warehouse):
            fleet.keep_busy(busy, arguments.file_seconds, arguments.file_seconds)
        with measured(f"{arguments.busy} busy feeds", fleet, warehouse):
            fleet.keep_busy(busy, arguments.seconds, arguments.file_seconds)
        with measured("the leader is killed", fleet, warehouse):
            measure_failover(fleet, busy, arguments.seconds, arguments.file_seconds)
        # The quiet feeds must have survived too.
        fleet.commit_once(fleet.feeds, skip_seconds)
        fleet.for_each_feed(fleet.check_rows)
        print(f"each row of {sum(map(len, fleet.written))} files appears once")


if __name__ == "__main__":
    main()
