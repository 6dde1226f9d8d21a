"""Pipes on local directories and on a bucket with a queue.

To show that a pipe does not load a file, a test waits until the pipe has loaded a later one.
"""

import functools
import gzip
import json
import threading

import pytest

from stevedore_server import Server, run
from support.coordinator_cluster import Cluster, in_background, wait_for
from support.mocks.cloud_mocks import serving
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs
from support.pipe_fixture import BucketPipe, LocalPipe, create_integration

MANUAL = "MAX_DELAY = 0"
POLLING = f"{MANUAL} AUTO_INGEST = TRUE LIST_INTERVAL = 200 MILLISECOND"
EVENTS = f"{MANUAL} AUTO_INGEST = TRUE INTEGRATION = 'events'"
ALERTS = "ERROR_INTEGRATION = alerts"
PASSWORD = "a long password"
YEAR_2001 = 1e9


@pytest.fixture(scope="module")
def instance(tmp_path_factory, folder):
    with Server(tmp_path_factory.mktemp("pipes") / "data", allow_fs=[folder], allow_private_network=True) as server:
        with server.connect() as connection:
            run(connection, f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        yield server


@pytest.fixture(scope="module")
def sql(instance):
    with instance.connect({"username": "ada", "password": PASSWORD}) as connection:
        yield functools.partial(run, connection)


@pytest.fixture(scope="module")
def bucket():
    with FakeBucket() as bucket:
        yield bucket


@pytest.fixture(scope="module")
def queue(sql, bucket):
    with FakeSqs() as queue:
        create_integration(sql, bucket, queue)
        yield queue


@pytest.fixture(scope="module")
def alerts(sql):
    """Returns the distinct problems of a pipe that the webhook `alerts` has received."""
    with serving(lambda _: (200, {}, b"")) as hook:
        sql(f"CREATE NOTIFICATION INTEGRATION alerts TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (url = '{hook.url}')")
        sql("ALTER NOTIFICATION INTEGRATION alerts SET GROUP_INTERVAL = 1 SECOND")

        def received(pipe):
            bodies = (json.loads(request.body) for request in hook.requests)
            opened = (body for body in bodies if body["messageType"] == "PROBLEM_OPENED")
            problems = {body["messageId"]: body["messages"][0] for body in opened}.values()
            return [found for found in problems if (found["objectType"], found["name"]) == ("pipe", pipe.name)]

        yield received


@pytest.fixture
def pipe(sql, folder):
    pipe = LocalPipe(sql, folder)
    yield pipe
    sql(f"DROP PIPE IF EXISTS {pipe.name}")


@pytest.fixture
def remote(sql, bucket, queue):
    pipe = BucketPipe(sql, bucket)
    yield pipe
    sql(f"DROP PIPE IF EXISTS {pipe.name}")


# These pipes start before the first test, so that their waits overlap with the other tests.


@pytest.fixture(scope="module", autouse=True)
def with_defaults(sql, folder):
    pipe = LocalPipe(sql, folder)
    sql(f"CREATE OR REPLACE STAGE {pipe.name} URL = 'fs://{pipe.folder}/' FILE_FORMAT = (TYPE = CSV)")
    pipe.create("AUTO_INGEST = TRUE")
    pipe.wait_for_listing()
    pipe.write("a.csv", 1)
    return pipe


@pytest.fixture(scope="module", autouse=True)
def with_bad_files(sql, folder, alerts):
    pipe = LocalPipe(sql, folder)
    pipe.write("corrected.csv", 2, "three")
    pipe.write("deleted.csv", "four")
    pipe.write("good.csv", 1)
    (pipe.folder / "truncated.csv.gz").write_bytes(gzip.compress(b"9\n")[:12])
    pipe.write("with-header.csv", "number", 5)
    pipe.create(f"{POLLING} {ALERTS}")
    return pipe


@pytest.fixture(scope="module", autouse=True)
def with_unreadable_files(sql, bucket, queue):
    pipe = BucketPipe(sql, bucket)
    bucket.denied |= {f"{pipe.name}/listed.csv", f"{pipe.name}/announced.csv"}
    pipe.write("listed.csv", 3)
    pipe.write("first.csv", 1)
    pipe.create(EVENTS)
    pipe.wait_for_listing()
    queue.send([pipe.event("missing.csv"), pipe.write("announced.csv", 4), pipe.write("second.csv", 2)])
    return pipe


@pytest.fixture(scope="module", autouse=True)
def without_events(sql, bucket, queue):
    """A pipe, and the number of its list requests after its first listing."""
    pipe = BucketPipe(sql, bucket)
    pipe.create(EVENTS, select="$1::BIGINT * 1")
    pipe.wait_for_listing()
    return pipe, pipe.listings()


def test_polling_loads_existing_and_new_files_that_match(instance, sql, pipe):
    pipe.write("b.csv", 1, 2)
    pipe.create(POLLING, "PATTERN = '.*[.]csv'")
    pipe.expect(1, 2)
    pipe.write("other.txt", 9)
    pipe.write("a=1/a b+c%20.csv", 3)
    pipe.expect(1, 2, 3)
    pipe.wait_for_status(
        state="RUNNING", loaded_files=2, loaded_rows=3, loaded_bytes=6, pending_files=0, missed_files=0
    )
    [row] = sql(f"SELECT SYSTEM$PIPE_STATUS('{pipe.name}') AS status")
    assert json.loads(row["status"])["lastIngestedFilePath"] == "a=1/a b+c%20.csv"
    assert sql(f"SELECT source$file AS file FROM {pipe.table} WHERE id = 3") == [{"file": "a=1/a b+c%20.csv"}]
    wait_for(lambda: f'stevedore_pipe_loaded_rows_total{{pipe="{pipe.name}"}} 3\n' in instance.http("/metrics"))


def test_start_with_new_loads_a_file_that_is_moved_in_with_an_old_time(pipe):
    pipe.write("existing.csv", 1)
    pipe.create(f"{POLLING} START_WITH = NEW")
    pipe.write("moved.csv", 2, modified=YEAR_2001)
    pipe.expect(2)

    # A file that arrives shortly before the pipe is replaced is still new.
    pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    pipe.write("meanwhile.csv", 3)
    pipe.create(f"{POLLING} START_WITH = NEW")
    pipe.expect(2, 3)
    pipe.alter("REFRESH")
    pipe.expect(1, 2, 3)


def test_a_half_written_file_is_loaded_when_it_has_settled(pipe):
    pipe.write("complete.csv", 1)
    with open(pipe.folder / "growing.csv", "wb", buffering=0) as file:
        file.write(b"2\n0")

        def grow_until(done):
            while not done.wait(0.05):
                file.write(b"0")

        done = threading.Event()
        finish = in_background(grow_until, done)
        pipe.create(POLLING, "SETTLE_TIME = 2 SECOND")
        pipe.expect(1)
        pipe.wait_for_files({"growing.csv": "settling"})
        done.set()
        finish()
        file.write(b"250\n")
    pipe.expect(1, 2, 250)


def test_files_wait_for_the_marker_of_their_directory(pipe):
    pipe.write("day=1/hour=0/a.csv", 1)
    pipe.write("day=2/a.csv", 2)
    pipe.write("day=2/READY", 9)
    pipe.create(POLLING, "MARKER_FILE = 'READY'")
    pipe.expect(2)
    pipe.wait_for_files({"day=1/hour=0/a.csv": "waiting"})
    assert "READY" in pipe.files()["day=1/hour=0/a.csv"]["reason"]
    pipe.write("day=1/READY")
    pipe.expect(1, 2)


def test_the_event_of_a_marker_releases_the_files(remote, queue):
    remote.create(EVENTS, "MARKER_FILE = '_SUCCESS'")
    queue.send([remote.write("a.csv", 1)])
    remote.wait_for_files({"a.csv": "waiting"})
    queue.send([remote.write("_SUCCESS")])
    remote.expect(1)
    remote.wait_for_files({})


def test_temporary_files_are_loaded_under_their_final_name(pipe):
    for name in ["a.csv.part", "b.tmp", "c.csv.filepart", ".d.csv", "_temporary/0/e.csv"]:
        pipe.write(name, 2)
    pipe.write("z.csv", 1)
    pipe.create(POLLING)
    pipe.expect(1)
    (pipe.folder / "a.csv.part").rename(pipe.folder / "a.csv")
    pipe.expect(1, 2)


def test_files_without_rows_do_not_stay_pending(sql, pipe):
    pipe.write("empty.csv")
    pipe.write("header.csv", "id")
    pipe.create(POLLING, "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)")
    pipe.wait_for_listing()
    pipe.wait_for_status(state="RUNNING", pending_files=0, failed_files=0)
    pipe.write("empty.csv", "id", 1)
    pipe.expect(1)
    assert len(sql(f"SELECT * FROM system.jobs WHERE statement LIKE 'COPY INTO {pipe.table} %'")) == 2


def test_a_paused_pipe_keeps_its_events(remote, queue):
    remote.create(EVENTS)
    remote.wait_for_listing()
    remote.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    queue.send([remote.write("a.csv", 1)])
    wait_for(lambda: queue.backlog() == 0)
    remote.wait_for_status(state="PAUSED", pending_files=1, oldest_pending_file="a.csv")
    assert remote.ids() == []
    remote.alter("SET PIPE_EXECUTION_PAUSED = FALSE")
    remote.expect(1)


def test_a_batch_starts_when_it_is_full_or_its_delay_is_over(pipe):
    for id in range(5):
        pipe.write(f"{id}.csv", id)
    pipe.create("AUTO_INGEST = TRUE MAX_DELAY = 1 HOUR BATCH_SIZE = 2")
    pipe.wait_for_status(loaded_files=4, pending_files=1, job_id=None)
    pipe.alter("SET MAX_DELAY = 0")
    pipe.expect(*range(5))
    batches = pipe.sql(f"SELECT count(*) AS n FROM {pipe.table} GROUP BY source$job ORDER BY n")
    assert [batch["n"] for batch in batches] == [1, 2, 2]


def test_refresh_queues_the_selected_files_that_are_not_loaded(pipe):
    pipe.write("a/new.csv", 1)
    pipe.write("a/old.csv", 2, modified=YEAR_2001)
    pipe.write("b/new.csv", 3)
    pipe.create(MANUAL)
    for count, options in enumerate(["PREFIX = 'a/' MODIFIED_AFTER = '2020-01-01T00:00:00Z'", "PREFIX = 'a/'", ""], 1):
        assert pipe.alter(f"REFRESH {options}") == [{"files_queued": 1}]
        pipe.expect(*range(1, count + 1))
    assert pipe.alter("REFRESH") == [{"files_queued": 0}]


def test_files_that_are_deleted_or_overwritten_while_pending(pipe):
    for id, name in enumerate(["deleted.csv", "kept.csv", "overwritten.csv"]):
        pipe.write(name, id)
    pipe.create("AUTO_INGEST = TRUE MAX_DELAY = 1 HOUR LIST_INTERVAL = 1 HOUR")
    pipe.wait_for_status(pending_files=3)
    (pipe.folder / "deleted.csv").unlink()
    pipe.write("overwritten.csv", 3, 4)
    pipe.alter("SET MAX_DELAY = 0")
    pipe.expect(1, 3, 4)


def test_pipes_and_manual_loads_share_the_ledger(sql, pipe):
    pipe.write("manual.csv", 1)
    sql(pipe.copy_statement())
    pipe.write("first.csv", 2)
    pipe.create(POLLING)
    pipe.expect(1, 2)
    pipe.create(POLLING, select="$1::BIGINT * 10")
    pipe.write("replaced.csv", 3)
    pipe.expect(1, 2, 30)
    sql(f"DROP PIPE {pipe.name}")
    pipe.write("dropped.csv", 4)
    assert [row["File"] for row in sql(pipe.copy_statement())] == ["dropped.csv"]

    pipe.create(POLLING)
    for id in range(5, 10):
        pipe.write(f"raced-{id}.csv", id)
        sql(pipe.copy_statement())
    pipe.wait_for_status(pending_files=0, failed_files=0)
    pipe.expect(1, 2, 30, *range(4, 10))


def test_transform_rejects_and_purge(sql, pipe):
    pipe.write("bad.csv", 1, "two")
    pipe.write("good.csv", 3)
    pipe.create(POLLING, f"ON_ERROR = CONTINUE REJECTS = {pipe.table}_rejects PURGE = TRUE", select="$1::BIGINT + 100")
    pipe.expect(101, 103)
    pipe.wait(lambda: not (pipe.folder / "good.csv").exists())
    pipe.write("good.csv", 4)
    pipe.expect(101, 103, 104)
    pipe.wait_for_status(loaded_files=3, rejected_rows=1, failed_files=0)
    assert sql(f"SELECT file, raw_record FROM {pipe.table}_rejects") == [{"file": "bad.csv", "raw_record": "two"}]


@pytest.mark.parametrize(
    ("on_change", "ids", "files"),
    [
        ("", [1], {"a.csv": "failed"}),
        ("ON_CHANGE = SKIP", [1], {"a.csv": "skipped"}),
        ("ON_CHANGE = APPEND", [1, 20], {}),
        ("ON_CHANGE = REPLACE", [20], {}),
    ],
)
def test_a_changed_file(pipe, on_change, ids, files):
    pipe.write("a.csv", 1)
    pipe.write("same.csv", 2)
    pipe.create(POLLING, on_change)
    pipe.expect(1, 2)
    pipe.write("a.csv", 20)
    if on_change != "ON_CHANGE = SKIP":
        pipe.write("same.csv", 2)
    pipe.write("z.csv", 3)
    pipe.expect(*ids, 2, 3)
    pipe.wait_for_files(files)


def test_a_reverted_file_is_loaded_only_when_it_is_corrected(sql, pipe):
    pipe.write("a.csv", 1)
    pipe.create(POLLING)
    pipe.expect(1)
    sql(f"REVERT FILE 'a.csv' IN {pipe.table}")
    pipe.write("b.csv", 2)
    pipe.expect(2)
    pipe.write("a.csv", 3)
    pipe.expect(2, 3)


def test_a_table_of_an_external_catalog(sql, pipe, folder):
    with Server(folder / "pipes-lake") as lake:
        address = f"http://127.0.0.1:{lake.http_port}/iceberg"
        sql(f"CREATE CATALOG far TYPE = ICEBERG CONNECTION = (ADDRESS = '{address}')")
        pipe.table = "far.default.t"
        pipe.create_table()
        pipe.write("a.csv", 1)
        pipe.create(POLLING)
        pipe.expect(1)
        pipe.write("b.csv", 2)
        pipe.wait_for_status(loaded_files=2)
        assert sql(pipe.copy_statement()) == []
        pipe.expect(1, 2)


@pytest.mark.parametrize(("kind", "state"), [("TABLE", "STOPPED_MISSING_TABLE"), ("STAGE", "STOPPED_STAGE_DROPPED")])
def test_a_pipe_waits_for_a_dropped_object(sql, remote, queue, alerts, kind, state):
    remote.write("a.csv", 1)
    remote.create(f"{EVENTS} {ALERTS}")
    remote.expect(1)
    sql(f"DROP {kind} {remote.name}")
    queue.send([remote.write("b.csv", 2)])
    remote.wait_for_status(state=state, pending_files=1, loaded_files=1)
    assert remote.name in remote.status()["state_reason"]
    [alert] = wait_for(lambda: alerts(remote))
    assert alert["code"] == "pipe_stalled"
    if kind == "TABLE":
        sql(f"UNDROP TABLE {remote.table}")
    else:
        remote.create_stage()
    remote.expect(1, 2)
    remote.wait_for_status(state="RUNNING", state_reason=None)


def test_a_pipe_waits_while_its_owner_lacks_a_privilege(instance, sql, pipe):
    privileges = [f"INSERT ON default.{pipe.table}", f"READ ON STAGE {pipe.name}"]
    sql(f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
    # Without any privilege, an object would appear not to exist.
    others = ["CREATE PIPE ON *.*", f"SELECT ON default.{pipe.table}", f"WRITE ON STAGE {pipe.name}"]
    for privilege in privileges + others:
        sql(f"GRANT {privilege} TO bob")
    with instance.connect({"username": "bob", "password": PASSWORD}) as bob:
        run(bob, f"CREATE PIPE {pipe.name} {POLLING} AS {pipe.copy_statement()}")
    for id, privilege in enumerate(privileges):
        sql(f"REVOKE {privilege} FROM bob")
        pipe.write(f"{id}.csv", id)
        pipe.wait_for_status(state="STALLED_COMPILATION_ERROR")
        assert privilege.split()[0] in pipe.status()["state_reason"]
        assert id not in pipe.ids()
        sql(f"GRANT {privilege} TO bob")
        pipe.expect(*range(id + 1))
    sql(f"REVOKE INSERT, SELECT ON default.{pipe.table} FROM bob")
    pipe.wait(lambda: "owner has no privilege on it" in (pipe.status()["state_reason"] or ""))


def test_a_location_that_denies_access_counts_against_no_file(remote, bucket, queue):
    remote.create(EVENTS)
    remote.wait_for_listing()
    bucket.denied.add(f"{remote.name}/")
    queue.send([remote.write("a.csv", 1)])
    remote.wait_for_status(state="STALLED_EXECUTION_ERROR")
    assert remote.files()["a.csv"]["attempts"] == 0
    bucket.denied.remove(f"{remote.name}/")
    remote.expect(1)
    remote.wait_for_status(state="RUNNING")


def test_a_truncated_table_is_loaded_again(sql, remote, queue):
    remote.write("a.csv", 1)
    remote.create(EVENTS)
    remote.expect(1)
    sql(f"TRUNCATE TABLE {remote.table}")
    queue.send([remote.write("b.csv", 2)])
    remote.expect(1, 2)
    remote.wait_for_status(loaded_files=3, missed_files=0)


def test_an_idle_pipe_is_reported(pipe, alerts):
    pipe.create(f"{POLLING} {ALERTS} IDLE_ALERT_AFTER = 1 SECOND")
    pipe.wait(lambda: alerts(pipe))
    assert pipe.status()["idle"]
    assert [alert["code"] for alert in alerts(pipe)] == ["pipe_idle"]


def test_a_listing_loads_and_counts_the_files_that_events_missed(remote, queue):
    remote.write("existing.csv", 1)
    remote.create(EVENTS)
    remote.expect(1)
    late = remote.write("missed.csv", 3)
    queue.send([remote.write("announced.csv", 2)])
    remote.expect(1, 2)
    remote.alter("SET LIST_INTERVAL = 200 MILLISECOND")
    remote.wait_for_status(loaded_files=3, missed_files=1)
    queue.send([late])
    wait_for(lambda: queue.backlog() == 0)
    remote.wait_for_files({})
    remote.expect(1, 2, 3)


def test_a_restart_and_a_restore_neither_lose_nor_repeat_files(tmp_path, folder, bucket):
    with Cluster(tmp_path, 1, folder) as cluster, FakeSqs(visibility_seconds=1) as queue:
        [coordinator] = cluster.coordinators
        create_integration(coordinator.sql, bucket, queue)
        pipe = BucketPipe(coordinator.sql, bucket)
        pipe.write("existing.csv", 0)
        pipe.create(f"{EVENTS} START_WITH = NEW")
        pipe.wait_for_listing()

        def kill_during_batch(id, before_kill):
            """One file is in the batch and another is pending. The queue has neither."""
            with coordinator.pause("lease") as wait_for_arrival:
                queue.send([pipe.write(f"{id}.csv", id)])
                wait_for_arrival()
                before_kill()
                queue.send([pipe.write(f"{id + 1}.csv", id + 1)])
                wait_for(lambda: queue.backlog() == 0)
                coordinator.kill()

        kill_during_batch(1, coordinator.back_up)
        coordinator.start()
        cluster.wait_until_ready()
        pipe.expect(1, 2)
        pipe.wait_for_status(loaded_files=2, missed_files=0)

        # This statement waits for a checkpoint. The restore would refuse a commit that nothing confirms.
        coordinator.sql(f"CREATE STREAM checkpointed ON TABLE {pipe.table}")
        kill_during_batch(3, lambda: None)
        cluster.restore()
        pipe.expect(1, 2, 3, 4)
        pipe.wait_for_status(state="RUNNING", pending_files=0, failed_files=0)


def test_default_options(with_defaults):
    with_defaults.expect(1)


def test_bad_files_fail_without_blocking_others(with_bad_files, alerts):
    pipe, bad = with_bad_files, ["corrected.csv", "deleted.csv", "truncated.csv.gz", "with-header.csv"]
    pipe.wait_for_files(dict.fromkeys(bad, "failed"))
    pipe.expect(1)
    file = pipe.files()["corrected.csv"]
    assert file["attempts"] == 3 and "three" in file["reason"]
    assert pipe.status()["rejected_rows"] == 0
    pipe.wait(lambda: [alert["code"] for alert in alerts(pipe)] == ["files_failed"])

    pipe.write("corrected.csv", 2, 3)
    pipe.expect(1, 2, 3)
    for name in ["deleted.csv", "truncated.csv.gz"]:
        (pipe.folder / name).unlink()
    pipe.create(POLLING, "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)")
    pipe.alter("RETRY")
    pipe.expect(1, 2, 3, 5)
    pipe.wait_for_files({})


def test_retry_loads_files_that_were_unreadable(with_unreadable_files, bucket):
    pipe = with_unreadable_files
    pipe.wait_for_files(dict.fromkeys(["announced.csv", "listed.csv", "missing.csv"], "failed"))
    pipe.expect(1, 2)
    bucket.denied.clear()
    assert pipe.alter("RETRY FILES = ('listed.csv')") == [{"files_queued": 1}]
    pipe.expect(1, 2, 3)
    assert pipe.alter("RETRY") == [{"files_queued": 2}]
    pipe.expect(1, 2, 3, 4)
    pipe.wait_for_files({})


def test_a_pipe_with_events_does_not_list_between_sweeps(without_events, with_defaults, queue):
    pipe, listings = without_events
    # A polling pipe has listed several times by then.
    with_defaults.expect(1)
    queue.send([pipe.write("a.csv", 1)])
    pipe.expect(1)
    assert pipe.listings() == listings > 0
