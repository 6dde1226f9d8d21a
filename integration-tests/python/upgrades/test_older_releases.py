"""The data of an older release is migrated before it is served. Its processes get an error with the upgrade step."""

import contextlib
import os
import subprocess

import adbc_driver_manager
import pytest

from stevedore_server import binary, run
from support.coordinator_cluster import TIMEOUT_SECONDS, Cluster, fails, in_background, wait_for
from support.releases.binaries import COMMITS, LATEST, unpack_binary
from support.releases.servers import execute_task, local_server, values

pytestmark = pytest.mark.skipif("STEVEDORE_RELEASES" not in os.environ, reason="NOT RUN without STEVEDORE_RELEASES")

OLD = "0.3.0"
# The newest release from which a cluster cannot roll.
TOO_OLD = list(COMMITS)[-2]
COPY = "COPY INTO t FROM @inbox FILE_FORMAT = (TYPE = CSV)"


class Feed:
    """A cluster of a release, with a table that gets one row from each file."""

    def __init__(self, folder, version, size):
        self.inbox = folder / "in"
        self.inbox.mkdir()
        self.files = 0
        self.cluster = Cluster(folder / "cluster", size, self.inbox)
        self.coordinator = self.cluster.coordinators[0]
        self.processes = [*self.cluster.coordinators, self.cluster.worker]
        self.release = str(unpack_binary(version, folder))
        for process in self.processes:
            process.program = self.release

    def load_next(self):
        (self.inbox / f"{self.files}.csv").write_text(f"{self.files}\n")
        self.files += 1
        self.coordinator.sql(COPY)

    def assert_each_file_loads_once(self):
        wait_for(lambda: self.coordinator.voters() and not self.has_running_jobs())
        self.load_next()
        assert [row["n"] for row in self.coordinator.sql("SELECT n FROM t ORDER BY n")] == list(range(self.files))

    def has_running_jobs(self):
        return any(job["phase"] not in ("committed", "aborted") for job in self.coordinator.sql("SHOW JOBS"))

    def kill(self):
        for process in self.processes:
            process.kill()


@contextlib.contextmanager
def running_feed(folder, version, size=1):
    feed = Feed(folder, version, size)
    with feed.cluster:
        feed.coordinator.sql(f"CREATE STAGE inbox URL = 'fs://{feed.inbox}/'")
        feed.coordinator.sql("CREATE TABLE t (n INT)")
        feed.load_next()
        yield feed


def start(processes, program):
    for process in processes:
        process.program = program
        process.start()


@pytest.mark.parametrize("version", [OLD, LATEST])
def test_a_directory_that_was_killed_during_loads_opens(tmp_path, version):
    with running_feed(tmp_path, version) as feed:

        def load_until_killed():
            with contextlib.suppress(adbc_driver_manager.Error):
                while True:
                    feed.load_next()

        loads = in_background(load_until_killed)
        wait_for(lambda: feed.files > 10)
        feed.kill()
        loads()
        start(feed.processes, binary())
        feed.assert_each_file_loads_once()


@pytest.mark.parametrize("version", [OLD, LATEST])
def test_a_backup_is_restored_with_the_loads_after_it(tmp_path, version):
    with running_feed(tmp_path, version) as feed:
        feed.coordinator.back_up()
        feed.load_next()
        feed.coordinator.process.terminate()
        feed.coordinator.process.wait(TIMEOUT_SECONDS)
        for process in feed.processes:
            process.program = binary()
        feed.cluster.restore()
        feed.assert_each_file_loads_once()


def test_a_majority_migrates_the_data(tmp_path):
    with running_feed(tmp_path, OLD, size=3) as feed:
        feed.kill()
        start([*feed.cluster.coordinators[:2], feed.cluster.worker], binary())
        feed.assert_each_file_loads_once()


def test_a_mistaken_rolling_upgrade_is_refused_and_can_be_undone(tmp_path):
    with running_feed(tmp_path, TOO_OLD, size=3) as feed:
        feed.coordinator.kill()
        start([feed.coordinator], binary())

        def is_refused():
            with fails() as failure:
                feed.coordinator.sql("SHOW TABLES")
            return "stop all processes, and start them with this version" in str(failure.value)

        wait_for(is_refused)
        feed.coordinator.kill()
        start([feed.coordinator], feed.release)
        feed.assert_each_file_loads_once()


def test_an_older_worker_is_refused(tmp_path):
    with running_feed(tmp_path, TOO_OLD) as feed:
        feed.kill()
        start([feed.coordinator], binary())
        start([feed.cluster.worker], feed.release)
        log = feed.cluster.worker.folder / "log"
        wait_for(lambda: f"is older than {LATEST}" in log.read_text())
        assert "start it with Stevedore" in log.read_text()


def test_clients_and_servers_that_are_too_far_apart_name_the_step(tmp_path):
    def error_of_fix(program, server):
        command = [program, "fix", "--addr", server.address]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False).stderr

    with local_server(tmp_path, TOO_OLD) as old:
        assert f"a server older than {LATEST}" in error_of_fix(binary(), old)
    with local_server(tmp_path) as new:
        assert "use a client of Stevedore" in error_of_fix(old.program, new)


def test_sql_that_meant_something_else_is_suspended_until_it_is_replaced(tmp_path):
    definitions = {
        "VIEW v": "AS SELECT 5 ^ 2 AS n",
        "TASK k": "SCHEDULE = 1 SECOND AS INSERT INTO t SELECT 5 ^ 2",
        "PIPE p": "AUTO_INGEST = TRUE MAX_DELAY = 1 SECOND AS COPY INTO piped FROM (SELECT $1::INT ^ 2 FROM @inbox)",
    }
    with local_server(tmp_path, OLD) as server, server.connect() as connection:
        run(connection, "CREATE TABLE t (n INT)")
        run(connection, "CREATE TABLE piped (n INT)")
        run(connection, f"CREATE STAGE inbox URL = 'fs://{tmp_path}/in/' FILE_FORMAT = (TYPE = CSV)")
        run(connection, "CREATE VIEW unaffected AS SELECT 5 + 2 AS n")
        for name, definition in definitions.items():
            run(connection, f"CREATE {name} {definition}")
        run(connection, "ALTER TASK k RESUME")
    (tmp_path / "in/1.csv").write_text("5\n")

    with local_server(tmp_path) as server, server.connect() as connection:
        problems = {row["name"]: row for row in run(connection, "SHOW PROBLEMS")}
        assert {name: row["code"] for name, row in problems.items()} == dict.fromkeys("vkp", "outdated_sql")
        assert all("^ was the exclusive or" in row["cause"] for row in problems.values())
        assert [row["state"] for row in run(connection, "SHOW TASKS")] == ["Suspended"]
        for statement in ("SELECT * FROM v", "ALTER TASK k RESUME"):
            with pytest.raises(adbc_driver_manager.Error, match="was the exclusive or"):
                run(connection, statement)
        state, error = execute_task(connection, "k")
        assert state == "FAILED" and "was the exclusive or" in error
        assert values(connection, "SELECT n FROM unaffected") == [(7,)]
        wait_for(lambda: "was the exclusive or" in str(run(connection, "SHOW PIPES")))
        assert values(connection, "SELECT n FROM piped UNION ALL SELECT n FROM t WHERE n <> 7") == []

        for name in definitions:
            [(_, statement, *_)] = values(connection, f"SHOW CREATE {name}")
            corrected = statement.replace("^ /*+ 0.3 */", "XOR").replace("CREATE", "CREATE OR REPLACE", 1)
            run(connection, corrected)
        run(connection, "ALTER TASK k RESUME")
        assert execute_task(connection, "k") == ("SUCCEEDED", None)
        assert wait_for(lambda: values(connection, "SELECT n FROM piped")) == [(7,)]
        assert values(connection, "SELECT n FROM v UNION SELECT n FROM t") == [(7,)]
        assert run(connection, "SHOW PROBLEMS") == []
