"""Two pipes share a queue that drops, repeats and reorders events, while leaders are killed: every row appears once.

STEVEDORE_PIPE_KILLS  the number of killed leaders (default: 3)
STEVEDORE_PIPE_SEED   the seed of the faults
"""

import itertools
import os
import random
import threading

from support.coordinator_cluster import Cluster, in_background, wait_for
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs
from support.pipe_fixture import BucketPipe, create_integration

KILLS = int(os.environ.get("STEVEDORE_PIPE_KILLS", "3"))
SEED = os.environ.get("STEVEDORE_PIPE_SEED", "1")
FILES_PER_SECOND = 10
ROWS_PER_FILE = 3
# A leader is killed at one of these pause points, or wherever it happens to be.
POINTS = ["lease", "pipe-batch-ended", None, "job-step"]


def deliver(copies_by_pipe, queue, stop):
    """Writes files until `stop` is set, and returns the number of rows for each pipe."""
    chance, delayed, rows = random.Random(f"{SEED}/events"), [], 0
    while not stop.wait(1 / FILES_PER_SECOND):
        for pipe, copies in copies_by_pipe.items():
            event = pipe.write(f"{chance.getrandbits(32):x} a+b={rows}.csv", *range(rows, rows + ROWS_PER_FILE))
            delayed += [event] * chance.choice(copies)
        rows += ROWS_PER_FILE
        chance.shuffle(delayed)
        queue.send(delayed[15:])
        del delayed[15:]
    queue.send(delayed)
    return rows


def kill_leader(cluster, point):
    leader = cluster.leader()
    if point:
        with leader.pause(point) as wait_for_arrival:
            wait_for_arrival()
            leader.kill()
    else:
        leader.kill()
    leader.start()
    cluster.wait_until_ready()


def wait_for_more_files(pipe, count):
    target = pipe.status()["loaded_files"] + count
    pipe.wait(lambda: pipe.status()["loaded_files"] >= target)


def test_every_row_appears_once(tmp_path, folder):
    print(f"STEVEDORE_PIPE_SEED={SEED}")
    chance, stop = random.Random(f"{SEED}/kills"), threading.Event()
    with FakeBucket() as bucket, FakeSqs(visibility_seconds=2) as queue, Cluster(tmp_path, 3, folder) as cluster:
        sql = cluster.coordinators[0].sql
        create_integration(sql, bucket, queue)
        lossy, unlisted = BucketPipe(sql, bucket), BucketPipe(sql, bucket)
        options = "AUTO_INGEST = TRUE INTEGRATION = 'events' MAX_DELAY = 300 MILLISECOND"
        lossy.create(f"{options} LIST_INTERVAL = 2 SECOND")
        # No listing hides it if this pipe loses a message that it has acknowledged.
        unlisted.create(f"{options} LIST_INTERVAL = 30 DAY")
        unlisted.wait_for_listing()
        listings = unlisted.listings()

        delivered = in_background(deliver, {lossy: [0, 1, 1, 2], unlisted: [1, 1, 1, 3]}, queue, stop)
        try:
            for point in itertools.islice(itertools.cycle(POINTS), KILLS):
                wait_for_more_files(chance.choice([lossy, unlisted]), chance.randint(1, 10))
                kill_leader(cluster, point)
        finally:
            stop.set()
        rows = delivered()

        wait_for(lambda: queue.backlog() == 0)
        for pipe in (lossy, unlisted):
            pipe.wait_for_status(loaded_files=rows // ROWS_PER_FILE, loaded_rows=rows, pending_files=0, failed_files=0)
            pipe.expect(*range(rows))
        assert lossy.status()["missed_files"] > 0
        assert unlisted.listings() == listings
        print(f"{KILLS} leaders killed, {rows // ROWS_PER_FILE} files for each pipe")
