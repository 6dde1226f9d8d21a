"""Other engines write through the Iceberg REST catalog while Stevedore loads and streams the same table.

The leader is killed in the middle. Every row must appear once, in the table and in the stream's target.
"""

import contextlib
import itertools
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed

import adbc_driver_manager
import pyarrow as pa
import pytest
import requests
from pyiceberg import exceptions
from pyiceberg.catalog import load_catalog
from pyiceberg.transforms import BucketTransform
from pyiceberg.types import LongType

from support.coordinator_cluster import Cluster, Coordinator, wait_for
from support.databend_clients import wait_until
from support.programs.engine_process import embedded_engine
from support.programs.spark_session import Spark

BATCH_ROWS = 5
MAX_ATTEMPTS = 100
# A commit that ends with one of these was certainly not applied.
CONFLICTS = (exceptions.CommitFailedException, exceptions.ValidationException)
REFUSALS = (exceptions.ServiceUnavailableError, exceptions.TooManyRequestsError)
# These are accepted only after the leader was killed.
OUTAGES = (
    *REFUSALS,
    exceptions.CommitStateUnknownException,
    requests.ConnectionError,
    adbc_driver_manager.Error,
    RuntimeError,
)
CONFLICT_MESSAGE = re.compile("CommitFailedException|ValidationException|was consumed by another statement")


def catalog_url(coordinator):
    return f"http://127.0.0.1:{coordinator.http_port}/iceberg"


def load_table(coordinator):
    return load_catalog("stevedore", uri=catalog_url(coordinator)).load_table("default.t")


@pytest.fixture
def coordinators(tmp_path):
    (tmp_path / "files").mkdir()
    with Cluster(tmp_path, 3, tmp_path / "files", config="") as cluster:
        yield cluster.coordinators


def is_conflict(error):
    return isinstance(error, CONFLICTS) or CONFLICT_MESSAGE.search(str(error))


class Workload:
    """Activities on the table `t`. Each call of one is an attempt on the given coordinator."""

    def __init__(self, coordinators, files, duckdb, spark):
        self.alive, self.files, self.duckdb, self.spark = list(coordinators), files, duckdb, spark
        self.is_leader_killed = False
        self.numbers = itertools.count()
        # PyIceberg 0.12 raises IndexError when it retries an append after the partition spec has changed.
        self.spec_lock = threading.Lock()
        # DuckDB 1.5 deletes the data files of a commit whose response is lost, so it has none in flight at the kill.
        # test_catalog.py covers that case.
        self.duckdb_lock = threading.Lock()
        # The ids that must be in the table, and the batches whose commit had an unknown outcome.
        self.committed, self.unknown = [], []

    def repeat(self, activity, times):
        """Continues until that many attempts have succeeded."""
        for _ in range(MAX_ATTEMPTS):
            alive = self.alive
            try:
                activity(alive[next(self.numbers) % len(alive)])
            except (*CONFLICTS, *OUTAGES) as error:
                if not (self.is_leader_killed or is_conflict(error)):
                    raise
                print(f"{activity.__name__}: {error!r}")
                time.sleep(0.3)
            else:
                if (times := times - 1) == 0:
                    return
        pytest.fail(f"{activity.__name__} keeps failing")

    def kill_leader(self):
        leader = wait_for(lambda: next(filter(Coordinator.is_leader, self.alive), None))
        with self.duckdb_lock:
            self.is_leader_killed = True
            leader.kill()
        self.alive = [coordinator for coordinator in self.alive if coordinator is not leader]

    def new_ids(self):
        first = next(self.numbers) * BATCH_ROWS
        return list(range(first, first + BATCH_ROWS))

    def stage_file(self, directory):
        ids = self.new_ids()
        draft = self.files / f"{ids[0]}.csv"
        draft.write_text("id\n" + "".join(f"{id}\n" for id in ids))
        draft.rename(self.files / directory / draft.name)
        self.committed.extend(ids)
        return ids

    @contextlib.contextmanager
    def appending(self):
        """Every attempt has new ids, which reveal a commit that was applied but reported as failed."""
        ids = self.new_ids()
        try:
            yield ids
        except OUTAGES as error:
            if not (is_conflict(error) or isinstance(error, REFUSALS)):
                self.unknown.append(ids)
            raise
        self.committed.extend(ids)

    def copy(self, coordinator):
        self.stage_file("copy")
        coordinator.sql("COPY INTO t FROM @files/copy/")

    def feed_task(self, coordinator):
        ids = self.stage_file("task")
        wait_until(lambda: coordinator.sql(f"SELECT id FROM t WHERE id = {ids[0]}"))

    def consume(self, coordinator):
        coordinator.sql("INSERT INTO target SELECT id FROM appended")

    def optimize(self, coordinator):
        coordinator.sql("OPTIMIZE TABLE t COMPACT")

    def append_with_pyiceberg(self, coordinator):
        with self.spec_lock:
            table = load_table(coordinator)
            with self.appending() as ids:
                table.append(pa.table({"id": ids}))

    def append_with_duckdb(self, coordinator):
        options = f"TYPE iceberg, ENDPOINT '{catalog_url(coordinator)}', AUTHORIZATION_TYPE 'none'"
        self.duckdb.rows(f"DETACH DATABASE IF EXISTS stevedore; ATTACH 'stevedore' ({options})")
        with self.duckdb_lock, self.appending() as ids:
            self.duckdb.rows(f"INSERT INTO stevedore.default.t (id) SELECT unnest({ids})")

    def add_column(self, coordinator):
        with load_table(coordinator).update_schema() as schema:
            schema.add_column(f"c{next(self.numbers)}", LongType())

    def partition(self, coordinator):
        table = load_table(coordinator)
        if table.spec().is_unpartitioned():
            with self.spec_lock, table.update_spec() as spec:
                spec.add_field("id", BucketTransform(2))

    def expire(self, coordinator):
        """Expires the older half of the snapshots, which is refused while the stream needs one of them."""
        self.consume(coordinator)
        table = load_table(coordinator)
        snapshots = sorted(table.snapshots(), key=lambda snapshot: snapshot.sequence_number)
        older = [snapshot.snapshot_id for snapshot in snapshots[: len(snapshots) // 2]]
        table.maintenance.expire_snapshots().by_ids(older).commit()

    def compact_with_spark(self, coordinator):
        catalog = coordinator.folder.name.replace("-", "_")
        self.spark.attach(catalog, catalog_url(coordinator))
        assert self.spark.compact(catalog, "default.t") > 0


# ADBC cannot close a cursor whose server was killed.
@pytest.mark.filterwarnings("ignore:.*Cursor.__del__:pytest.PytestUnraisableExceptionWarning")
def test_every_row_appears_once_when_the_leader_is_killed(coordinators, tmp_path, tmp_path_factory):
    files = tmp_path / "files"
    for directory in ("copy", "task"):
        (files / directory).mkdir()
    file_format = "TYPE = CSV PARSE_HEADER = TRUE MISSING_FIELD_AS = NULL"
    for sql in [
        f"CREATE STAGE files URL = 'fs://{files}/' FILE_FORMAT = ({file_format})",
        "CREATE TABLE t (id BIGINT) ALLOW_EXTERNAL_REWRITES = TRUE",
        "CREATE TABLE target (id BIGINT)",
        "CREATE STREAM appended ON TABLE t",
        "CREATE TASK load SCHEDULE = 500 MILLISECOND AS COPY INTO t FROM @files/task/",
        "ALTER TASK load RESUME",
    ]:
        coordinators[0].sql(sql)

    with (
        embedded_engine("duckdb", tmp_path_factory.mktemp("duckdb")) as duckdb,
        Spark(tmp_path_factory.mktemp("spark")) as spark,
        ThreadPoolExecutor(16) as pool,
    ):
        work = Workload(coordinators, files, duckdb, spark)
        work.repeat(work.copy, 2)
        first_snapshot = load_table(coordinators[0]).current_snapshot().snapshot_id
        writers = [work.copy, work.feed_task, work.consume, work.append_with_pyiceberg, work.append_with_duckdb]
        maintenance = [work.add_column, work.expire, work.compact_with_spark]

        def start_round(*others):
            writing = [pool.submit(work.repeat, activity, 4) for activity in writers]
            return writing + [pool.submit(work.repeat, activity, 1) for activity in [*maintenance, *others]]

        for future in start_round():
            future.result()
        for finished, future in enumerate(as_completed(start_round())):
            future.result()
            if finished == 0:
                work.kill_leader()
        for future in start_round(work.partition, work.optimize):
            future.result()
        work.repeat(work.consume, 1)

    survivor = work.alive[0]
    found = [row["id"] for row in survivor.sql("SELECT id FROM t ORDER BY id")]
    applied = [id for ids in work.unknown if ids[0] in found for id in ids]
    assert found == sorted(work.committed + applied)
    assert [row["id"] for row in survivor.sql("SELECT id FROM target ORDER BY id")] == found
    for coordinator in work.alive:
        table = load_table(coordinator)
        assert sorted(table.scan().to_arrow()["id"].to_pylist()) == found
        assert table.snapshot_by_id(first_snapshot) is None
        assert len(table.schema().fields) >= 4 and len(table.spec().fields) == 1
    assert survivor.sql("COPY INTO t FROM @files/copy/") == survivor.sql("COPY INTO t FROM @files/task/") == []
