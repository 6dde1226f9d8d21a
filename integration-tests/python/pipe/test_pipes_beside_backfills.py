"""Pipes and small loads on a worker whose slots are all taken by jobs that cannot finish."""

import functools

from support.coordinator_cluster import Cluster, in_background, wait_for
from support.mocks.fake_bucket import FakeBucket
from support.pipe_fixture import BucketPipe, LocalPipe

# More than the extra slots of a worker with one slot.
STALLED_LOADS = 8


class StalledBucket(FakeBucket):
    """Lists its files, but delivers none until `resume`."""

    def __init__(self):
        super().__init__()
        self.requested, self.held, self.is_stalled = set(), [], True

    def handle(self, target, headers, body, reply):
        respond = functools.partial(super().handle, target, headers, body, reply)
        if self.is_stalled and "range" in headers:
            self.requested.add(target)
            self.held.append(respond)
        else:
            respond()

    def resume(self):
        self.is_stalled = False
        self.loop.call_soon_threadsafe(lambda: [respond() for respond in self.held])


def test_pipes_load_beside_a_backfill_and_stalled_small_loads(tmp_path):
    (files := tmp_path / "files").mkdir()
    # Each file is a slice, so a job of two files is not small.
    cluster = Cluster(tmp_path / "cluster", 1, files, config="slice_bytes = 1\n")
    cluster.worker.arguments.append("--slots=1")
    with StalledBucket() as bucket, cluster:
        sql = cluster.leader().sql
        keys = "ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret' REGION = 'us-east-1'"
        sql(f"CREATE CONNECTION lake STORAGE_TYPE = 's3' ENDPOINT_URL = '{bucket.endpoint}' {keys}")
        pipe, stalled = LocalPipe(sql, files), BucketPipe(sql, bucket)
        pipe.create("MAX_DELAY = 0")

        def deliver(*ids):
            for id in ids:
                pipe.write(f"{id}.csv", id)
            pipe.alter("REFRESH")

        def start_stalled(table, *ids):
            for id in ids:
                stalled.write(f"{ids[0]}/{id}.csv", id)
            return in_background(sql, f"COPY INTO {table} FROM @{stalled.name}/{ids[0]}/")

        loads = [start_stalled(pipe.table, 100, 101)]
        wait_for(lambda: bucket.requested)
        with cluster.leader().pause("lease") as wait_for_arrival:
            deliver(1, 2)
            wait_for_arrival()
            pipe.wait(lambda: "free worker slot in warehouse 'default'" in (pipe.status()["state_reason"] or ""))
        pipe.expect(1, 2)
        assert len(bucket.requested) == 1

        loads += [start_stalled(stalled.table, id) for id in range(STALLED_LOADS)]
        wait_for(lambda: len(bucket.requested) == 1 + STALLED_LOADS)
        deliver(3)
        pipe.expect(1, 2, 3)
        sql(f"INSERT INTO {pipe.table} VALUES (4)")

        bucket.resume()
        for wait_for_load in loads:
            wait_for_load()
        pipe.expect(1, 2, 3, 4, 100, 101)
        stalled.expect(*range(STALLED_LOADS))
