"""Loads from SFTP servers give every row once, or a clear error."""

import contextlib
import functools
import gzip
import itertools
import os

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import Server, run
from support.coordinator_cluster import Cluster, Process, fails, in_background, wait_for
from support.init_fixture import start_project
from support.pipe_fixture import Pipe, csv
from support.programs.sftp_servers import AsyncSsh, OpenSsh
from test_docs import DOCS, run_page

POLLING = "AUTO_INGEST = TRUE LIST_INTERVAL = 1 SECOND"
LARGE_ROWS = 2_000_000


class Feed(Pipe):
    """A connection, a stage and a table of one name."""

    def __init__(self, sql, remote, **options):
        super().__init__(sql, "", "")
        endpoint = f"STORAGE_TYPE = 'sftp' ENDPOINT_URL = '{remote.endpoint}'"
        sql(f"CREATE CONNECTION {self.name} {endpoint} {remote.options(**options)}")
        connection = f"CONNECTION = (CONNECTION_NAME = '{self.name}')"
        sql(f"CREATE STAGE {self.name} URL = '{remote.url}' {connection} FILE_FORMAT = (TYPE = CSV)")

    def copy(self, options=""):
        return self.sql(self.copy_statement(f"SETTLE_TIME = 0 {options}"))

    def names(self, prefix=""):
        return [row["name"] for row in self.sql(f"LIST @{self.name}/{prefix}")]

    def set(self, options):
        self.sql(f"ALTER CONNECTION {self.name} SET {options}")

    def has_range(self, count):
        totals = self.sql(f"SELECT count(*) AS n, coalesce(sum(id), 0) AS total FROM {self.table}")
        return totals == [{"n": count, "total": sum(range(count))}]


@pytest.fixture
def openssh():
    with contextlib.closing(OpenSsh()) as remote:
        yield remote


@pytest.fixture
def asyncssh():
    with contextlib.closing(AsyncSsh()) as remote:
        yield remote


@pytest.fixture
def sql(connection):
    yield functools.partial(run, connection)
    for pipe in run(connection, "SHOW PIPES"):
        run(connection, f"DROP PIPE {pipe['name']}")


def start_held_copy(feed, openssh, options=""):
    """Returns in the middle of a large file."""
    (openssh.files / "large.csv").write_bytes(csv(range(LARGE_ROWS)))
    openssh.link.hold_after(3 << 20)
    result = in_background(feed.copy, options)
    wait_for(openssh.link.is_holding)
    return result


def test_list_query_copy_verify_and_revert(sql, openssh):
    (openssh.files / "b").mkdir()
    (openssh.files / "a.csv").write_bytes(csv([1]))
    (openssh.files / "b/é x.csv.gz").write_bytes(gzip.compress(csv([2])))
    (openssh.directory / "target").write_bytes(csv([3]))
    (openssh.files / "b.csv").symlink_to("../target")
    (openssh.files / "loop").symlink_to(".")
    (openssh.files / "broken").symlink_to("missing")
    os.mkfifo(openssh.files / "fifo")
    feed = Feed(sql, openssh)
    assert feed.names() == ["a.csv", "b.csv", "b/é x.csv.gz"]
    assert feed.names("b") == ["b.csv", "b/é x.csv.gz"]
    assert feed.names("missing/") == []
    assert sql(f"SELECT sum($1::INT) AS total FROM @{feed.name}") == [{"total": 6}]
    feed.copy()
    location = f"'{openssh.url}' CONNECTION = ({openssh.options()})"
    sql(f"COPY INTO {feed.table} FROM {location} FILE_FORMAT = (TYPE = CSV) SETTLE_TIME = 0")
    assert feed.ids() == [1, 2, 3]
    (openssh.files / "new.csv").write_bytes(csv([4]))
    assert "new.csv" in str(sql(f"VERIFY {feed.table} FROM @{feed.name}"))
    sql(f"REVERT FILE '{openssh.url}a.csv' IN {feed.table}")
    assert feed.ids() == [2, 3]


def test_parquet_is_read_in_ranges(sql, openssh):
    pq.write_table(pa.table({"id": range(LARGE_ROWS)}), openssh.files / "a.parquet", row_group_size=300_000)
    feed = Feed(sql, openssh)
    feed.copy("FILE_FORMAT = (TYPE = PARQUET)")
    assert feed.has_range(LARGE_ROWS)


@pytest.mark.parametrize("key_options", ["-t ed25519 -a 1", "-t ecdsa -m PKCS8", "-t rsa -b 2048 -m PEM"])
def test_a_key_with_a_passphrase(sql, openssh, key_options):
    key = openssh.authorize("protected", "-N", "open sesame", *key_options.split())
    feed = Feed(sql, openssh, private_key=key.read_text(), passphrase="wrong")
    with fails("PASSPHRASE is wrong"):
        feed.names()
    feed.set("PASSPHRASE = 'open sesame'")
    assert feed.names() == []
    feed.set(f"PRIVATE_KEY = '{openssh.generate_key('unknown').read_text()}' PASSPHRASE = ''")
    with fails("rejected the key"):
        feed.names()


def test_an_unknown_host_key_is_shown_and_any_type_can_be_trusted(sql, openssh):
    feed = Feed(sql, openssh, host_key=None)
    with fails("host key .* is unknown") as error:
        feed.names()
    assert f"HOST_KEY = '{openssh.fingerprint()}, {openssh.fingerprint('host_ecdsa')}'" in str(error.value)
    assert openssh.user not in openssh.log()
    feed.set(f"HOST_KEY = '{openssh.fingerprint('host_ecdsa')}'")
    assert feed.names() == []


def test_a_changed_host_key_stalls_a_pipe_until_it_is_trusted(sql, openssh):
    (openssh.files / "a.csv").write_bytes(csv([1]))
    feed = Feed(sql, openssh)
    feed.create(POLLING, "SETTLE_TIME = 0")
    feed.expect(1)
    old = openssh.fingerprint()
    openssh.stop()
    openssh.generate_key("host_ed25519")
    (openssh.files / "b.csv").write_bytes(csv([2]))
    openssh.start()
    feed.wait_for_status(state="STALLED_LISTING_ERROR")
    with fails("does not match HOST_KEY"):
        feed.copy()
    assert "Accepted" not in openssh.log()
    feed.set(f"HOST_KEY = '{old}, {openssh.fingerprint()}'")
    feed.expect(1, 2)


def test_a_pipe_waits_for_a_slow_upload(sql, openssh):
    feed = Feed(sql, openssh)
    feed.create(POLLING)
    with open(openssh.files / "a.csv", "wb", buffering=0) as upload:
        upload.write(b"1\n2")
        feed.wait_for_files({"a.csv": "settling"})
        upload.write(b"2\n3\n")
    assert feed.ids() == []
    # The default is a minute, which is also the longest wait of one call.
    with contextlib.suppress(AssertionError):
        feed.wait(feed.ids)
    feed.expect(1, 3, 22)


def test_copy_neither_loads_nor_purges_a_paused_upload(sql, openssh):
    feed = Feed(sql, openssh)
    copy = feed.copy_statement("PURGE = TRUE")
    with open(openssh.files / "a.csv", "wb", buffering=0) as upload:
        upload.write(b"1\n2")
        sql(copy)
        assert feed.ids() == []
        upload.write(b"2\n")
    os.utime(openssh.files / "a.csv", (1000, 1000))
    sql(copy)
    assert feed.ids() == [1, 22]
    assert os.listdir(openssh.files) == []


def test_a_read_resumes_after_the_connection_is_cut(sql, openssh):
    feed = Feed(sql, openssh)
    result = start_held_copy(feed, openssh)
    openssh.link.cut()
    result()
    assert feed.has_range(LARGE_ROWS)


@pytest.mark.parametrize("rows", [10, LARGE_ROWS, LARGE_ROWS + 1])
def test_a_file_that_changes_during_a_read_is_not_committed(sql, openssh, rows):
    feed = Feed(sql, openssh)
    result = start_held_copy(feed, openssh, "PURGE = TRUE")
    path = openssh.files / "large.csv"
    modified = path.stat().st_mtime + (rows == LARGE_ROWS)
    path.write_bytes(csv(reversed(range(rows))))
    os.utime(path, (modified, modified))
    openssh.link.release()
    with fails("changed while it was read"):
        result()
    assert feed.has_range(0)
    feed.copy()
    assert feed.has_range(rows)


@pytest.mark.parametrize("denied", ["symlink", "rename", "remove"])
def test_purge_of_many_files(sql, openssh, denied):
    openssh.stop()
    openssh.start(f"-P {denied}")
    names = {f"{number}.csv": number for number in range(300)}
    for name, number in names.items():
        (openssh.files / name).write_bytes(csv([number]))
        os.chown(openssh.files / name, openssh.uid, -1)
    feed = Feed(sql, openssh)
    feed.copy("PURGE = TRUE")
    assert feed.has_range(len(names))
    wait_for(lambda: set(os.listdir(openssh.files)) == (set() if denied == "symlink" else set(names)))
    warnings = sql(f"SELECT code FROM system.load_warnings WHERE \"table\" = '{feed.table}'")
    assert {row["code"] for row in warnings} == (set() if denied == "symlink" else {"purge_refused"})
    feed.copy("PURGE = TRUE")
    assert feed.has_range(len(names))


def test_purge_to_creates_directories_and_replaces_no_file(sql, asyncssh):
    feed = Feed(sql, asyncssh)
    home = asyncssh.files / "acme"
    (home / "day").mkdir()
    for delivery in range(2):
        for number in range(20):
            (home / f"day/{number}.csv").write_bytes(csv([100 * delivery + number]))
        feed.copy(f"PURGE_TO = '@{feed.name}/_done/'")
        assert os.listdir(home / "day") == []
    assert sorted(int(path.read_text()) for path in (home / "_done/day").iterdir()) == feed.ids()
    assert len(feed.ids()) == 40


def test_purge_keeps_a_delivery_that_arrives_at_the_last_moment(sql, asyncssh):
    feed = Feed(sql, asyncssh)
    (asyncssh.files / "acme/a.csv").write_bytes(csv([1]))
    (asyncssh.directory / "late-delivery").write_bytes(csv([22]))
    feed.copy("PURGE = TRUE")
    assert feed.ids() == [1]
    assert {path.name: path.read_text() for path in (asyncssh.files / "acme").iterdir()} == {"a.csv": "22\n"}


def test_two_users_have_different_files_at_one_path(sql, asyncssh):
    first = Feed(sql, asyncssh)
    second = Feed(sql, asyncssh, user="interactive")
    second.table = first.table
    for start, user in enumerate(["acme", "interactive"]):
        (asyncssh.files / user / "a.csv").write_bytes(csv(range(start, 100_000, 2)))
        os.utime(asyncssh.files / user / "a.csv", (1000, 1000))
    first.copy()
    second.copy()
    assert first.has_range(100_000)


def test_handles_that_are_not_utf_8(sql, asyncssh):
    """AsyncSSH numbers its handles, and never reuses one."""
    feed = Feed(sql, asyncssh)
    for number in range(400):
        (asyncssh.files / f"acme/{number}.csv").write_bytes(csv([number]))
    feed.copy()
    assert feed.has_range(400)


def test_a_wrong_password_in_a_repeated_statement_is_sent_once(sql, openssh):
    feed = Feed(sql, openssh)
    options = openssh.options(private_key=None, password="wrong")
    for path in ("a", "b", "c"):
        with fails("rejected the password"):
            sql(f"COPY INTO {feed.table} FROM '{openssh.url}{path}' CONNECTION = ({options})")
    assert openssh.link.connections == 1


def test_no_process_retries_a_rejected_password(tmp_path, asyncssh):
    with Cluster(tmp_path, 3, tmp_path) as cluster:
        feed = Feed(cluster.follower().sql, asyncssh, password="early")
        (asyncssh.files / "acme/a.csv").write_bytes(csv([1]))

        def list_everywhere():
            for result in [in_background(node.sql, f"LIST @{feed.name}") for node in cluster.coordinators]:
                with fails("rejected the password"):
                    result()

        list_everywhere()
        feed.create(POLLING, "SETTLE_TIME = 0")
        feed.wait_for_status(state="STALLED_LISTING_ERROR")
        wait_for(lambda: "rejected the password" in str(feed.sql("SELECT * FROM system.problems")))
        for node in cluster.coordinators:
            node.kill()
            node.start()
        cluster.wait_until_ready()
        list_everywhere()
        assert asyncssh.log().count("Failed password") == 1
        asyncssh.set_password("early")
        feed.set("PASSWORD = 'early'")
        feed.expect(1)


def test_a_killed_worker_loses_its_connection_to_the_next(tmp_path, openssh):
    with Cluster(tmp_path, 1, tmp_path) as cluster:
        feed = Feed(cluster.leader().sql, openssh, max_connections=1)
        result = start_held_copy(feed, openssh, "PURGE = TRUE")
        cluster.worker.kill()
        openssh.link.release()
        cluster.worker.start()
        result()
        assert feed.has_range(LARGE_ROWS)
        assert os.listdir(openssh.files) == []


@pytest.mark.parametrize("limit", [1, 2])
def test_the_limit_holds_across_coordinators_workers_and_pipes(tmp_path, openssh, limit):
    for number in range(20):
        (openssh.files / f"{number}.csv").write_bytes(csv(range(number, 400_000, 20)))
    with Cluster(tmp_path, 3, tmp_path) as cluster:
        second = Process(tmp_path / "second", ["worker", "--id=second", *cluster.worker.arguments[2:-1]])
        second.start()
        cluster.processes.callback(second.kill)
        nodes = itertools.cycle(cluster.coordinators)
        feeds = [Feed(next(nodes).sql, openssh, max_connections=limit) for _ in range(6)]
        for feed in feeds[:3]:
            feed.create(POLLING, "SETTLE_TIME = 0")
        for result in [in_background(call) for feed in feeds[3:] for call in (feed.copy, feed.names)]:
            result()
        wait_for(lambda: all(feed.has_range(400_000) for feed in feeds))
    assert openssh.link.peak_connections == limit


def test_the_egress_policy_applies_to_addresses_and_names(tmp_path, openssh):
    with Server(tmp_path / "data") as server, server.connect() as connection:
        for url in (openssh.url, openssh.url.replace("127.0.0.1", "localhost")):
            with fails("egress policy"):
                run(connection, f"CREATE STAGE s URL = '{url}' CONNECTION = ({openssh.options()})")
                run(connection, "LIST @s")
    assert openssh.link.connections == 0


def test_load_verify_and_init(tmp_path, openssh):
    (openssh.files / "orders").mkdir()
    (openssh.files / "orders/a.csv").write_text("id,name\n1,Ada\n")
    with start_project(tmp_path) as project:
        load = ["load", f"{openssh.url}orders/*.csv", "--into", "t"]
        assert "SFTP_USER" in project.stevedore(*load, status=1)
        project.environment = {
            "SFTP_USER": openssh.user,
            "SFTP_PRIVATE_KEY_FILE": str(openssh.key),
            "SFTP_HOST_KEY": openssh.fingerprint(),
        }
        assert "SETTLE_TIME has not passed" in project.stevedore(*load, status=1)
        os.utime(openssh.files / "orders/a.csv", (1000, 1000))
        project.stevedore(*load)
        project.stevedore(*load)
        assert project.sql("SELECT * FROM t") == [(1, "Ada")]
        project.stevedore("verify", "t", f"{openssh.url}orders/")
        project.init("--kind", "append", source=openssh.url)
        assert not any("PRIVATE KEY" in path.read_text() for path in project.directory.rglob("*.sql"))
        project.apply()
        project.expect("SELECT state FROM system.pipe_files", ("settling",))


def test_the_page_of_the_manual(sql, connection, openssh):
    (openssh.files / "a.csv").write_text("id,amount\n1,2.50\n")
    replaced = {
        "sftp://files.example.com/out/": openssh.url,
        "sftp://files.example.com": openssh.endpoint,
        "'acme'": f"'{openssh.user}'",
        "-----BEGIN OPENSSH PRIVATE KEY-----…": openssh.key.read_text(),
        "SHA256:…": openssh.fingerprint(),
    }
    os.utime(openssh.files / "a.csv", (1000, 1000))
    run_page(connection, DOCS / "guide/sftp.md", replaced, kinds=("sftp",))
    assert sql("SELECT id FROM payments") == [{"id": 1}]
