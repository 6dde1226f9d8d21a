"""Upper bounds for the requests and trips of everyday jobs, with the source and the warehouse in an object store.

The bounds for trips leave room for requests that a busy machine sends late. docs/speed.md has the usual figures.
"""

import io
import subprocess

import numpy
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import requests

from stevedore_server import Server, run
from support.coordinator_cluster import wait_for
from support.gated_store import gated_store
from support.mocks.fake_sqs import object_created
from support.mocks.slow_s3 import BUCKET
from support.recorded_warehouse import WAREHOUSE, store_environment

COLUMNS = "id BIGINT, city VARCHAR, amount DECIMAL(18, 2)"
ROWS_PER_FILE = 10
TOKEN = "token-of-the-events"


class Lake:
    """The stage `s` is the directory `source`."""

    def __init__(self, gate, server, connection):
        self.gate = gate
        self.server = server
        self.connection = connection

    def sql(self, statement):
        return run(self.connection, statement)

    def cost_of(self, statement):
        return self.gate.measure(lambda: self.sql(statement))

    def put(self, name, data):
        self.gate.store.objects[f"source/{name}"] = data

    def put_orders(self, directory, numbers):
        for number in numbers:
            ids = range(number * ROWS_PER_FILE, (number + 1) * ROWS_PER_FILE)
            lines = "".join(f"{1_000_000 + id},city {id % 7},10.{id % 90 + 10}\n" for id in ids)
            self.put(f"{directory}/{number:06}.csv", f"id,city,amount\n{lines}".encode())

    def count(self, table):
        return self.sql(f"SELECT count(*) AS n FROM {table}")[0]["n"]

    def create_pipe_with_events(self):
        self.sql(f"CREATE NOTIFICATION INTEGRATION events TYPE = HTTP ENABLED = TRUE HTTP = (TOKEN = '{TOKEN}')")
        self.sql("CREATE PIPE p AUTO_INGEST = TRUE INTEGRATION = 'events' MAX_DELAY = 0 AS COPY INTO t FROM @s/t/")

    def cost_of_event(self, name, table, rows):
        """Waits by a statement that sends no requests."""

        def announce_and_wait():
            url = f"http://127.0.0.1:{self.server.http_port}/v1/events/events?token={TOKEN}"
            requests.post(url, data=object_created(BUCKET, f"source/{name}"), timeout=60).raise_for_status()
            wait_for(lambda: self.sql(f"SELECT 1 FROM system.tables WHERE name = '{table}' AND num_rows = {rows}"))

        return self.gate.measure(announce_and_wait)

    def fill_by_commits(self, commits):
        self.sql(f"CREATE TABLE t ({COLUMNS}) AUTO_OPTIMIZE = FALSE")
        for number in range(commits):
            self.put_orders("t", [number])
            self.sql("COPY INTO t FROM @s/t/")


@pytest.fixture
def lake(tmp_path):
    with gated_store() as gate:
        environment = store_environment(gate.store)
        arguments = [f"--warehouse={WAREHOUSE}"]
        server = Server(tmp_path / "data", allow_private_network=True, arguments=arguments, environment=environment)
        with server, server.connect() as connection:
            gate.client_pids.add(server.process.pid)
            lake = Lake(gate, server, connection)
            keys = "ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret' REGION = 'us-east-1'"
            connection = f"CONNECTION = (ENDPOINT_URL = '{gate.store.endpoint}' {keys})"
            lake.sql(f"CREATE STAGE s URL = 's3://{BUCKET}/source/' {connection} FILE_FORMAT = (TYPE = CSV)")
            yield lake


@pytest.mark.parametrize(
    ("etag_format", "files", "trips"), [('"{:032x}"', 2_000, 20), ('"0x8D{:013X}"', 200, 10)], ids=["md5", "azure"]
)
def test_a_backlog_of_small_files_is_fetched_once_and_together(lake, etag_format, files, trips):
    lake.gate.store.etag_format = etag_format
    lake.put_orders("t", range(files))
    lake.sql(f"CREATE TABLE t ({COLUMNS})")
    lake.cost_of("COPY INTO t FROM @s/t/").assert_within(requests=files + 20, trips=trips)
    assert lake.count("t") == files * ROWS_PER_FILE


def test_a_load_reads_only_the_parquet_columns_that_it_needs(lake):
    numbers = numpy.random.default_rng(1)
    columns = {f"c{column}": numbers.integers(1 << 62, size=500_000) for column in range(40)}
    file = io.BytesIO()
    pq.write_table(pa.table(columns), file, use_dictionary=False, row_group_size=50_000)
    lake.put("t/wide.parquet", file.getvalue())
    lake.sql("CREATE TABLE t (c3 BIGINT, c27 BIGINT)")
    cost = lake.cost_of("COPY INTO t FROM (SELECT c3, c27 FROM @s/t/) FILE_FORMAT = (TYPE = PARQUET)")
    cost.assert_within(requests=40, trips=20)
    assert 8e6 < cost.read_bytes < 12e6
    assert lake.count("t") == 500_000


def test_loaded_files_are_listed_in_concurrent_ranges(lake):
    for number in range(100_000):
        lake.put(f"t/{number:06}.csv", b"%d\n" % number)
    lake.sql("CREATE TABLE t (id BIGINT)")
    assert lake.server.sql_shell("-e", "COPY INTO t FROM @s/t/ RETURN_FAILED_ONLY = TRUE", timeout=600).returncode == 0
    lake.cost_of("COPY INTO t FROM @s/t/").assert_within(requests=110, trips=10)
    assert lake.count("t") == 100_000


def test_a_file_is_committed_within_few_trips_of_its_event(lake):
    lake.sql(f"CREATE TABLE t ({COLUMNS}) AUTO_OPTIMIZE = FALSE")
    lake.create_pipe_with_events()
    for number in range(4):
        lake.put_orders("t", [number])
        cost = lake.cost_of_event(f"t/{number:06}.csv", "t", rows=(number + 1) * ROWS_PER_FILE)
    cost.assert_within(requests=8, trips=7)


def test_a_change_reaches_a_keyed_table_within_few_trips_of_its_event(lake):
    lake.sql("CREATE TABLE t (id BIGINT NOT NULL, version BIGINT NOT NULL) AUTO_OPTIMIZE = FALSE")
    lake.sql("CREATE TABLE keyed FROM CHANGES t ON (id) SEQUENCE BY (version) MAX_DELAY = 0 SECOND")
    lake.create_pipe_with_events()
    for version in range(4):
        lake.put(f"t/{version}.csv", f"id,version\n1,{version}\n{version + 2},{version}\n".encode())
        cost = lake.cost_of_event(f"t/{version}.csv", "keyed", rows=version + 2)
    cost.assert_within(requests=25, trips=14)
    assert lake.sql("SELECT count(*) AS n, sum(version) AS total FROM keyed") == [{"n": 5, "total": 9}]


def test_scans_fetch_small_files_together(lake):
    lake.fill_by_commits(12)
    query = "SELECT city, sum(amount) FROM t GROUP BY city"
    lake.sql(query)
    lake.cost_of(query).assert_within(requests=12, trips=3)
    lake.cost_of("VERIFY t FROM @s/t/").assert_within(requests=40, trips=8)


def test_a_stream_of_rewritten_files_reads_both_sides_ahead(lake):
    lake.sql("CREATE TABLE t (id BIGINT, part INT) PARTITION BY (part) AUTO_OPTIMIZE = FALSE")
    lake.sql("INSERT INTO t SELECT value, value % 300 FROM range(600)")
    lake.sql("CREATE STREAM changes ON TABLE t APPEND_ONLY = FALSE")
    lake.sql("UPDATE t SET id = -id WHERE id >= 300")
    query = "SELECT count(*) AS n, sum(id) AS total FROM changes"
    lake.cost_of(query).assert_within(requests=950, trips=50)
    assert lake.sql(query) == [{"n": 600, "total": 0}]


def test_a_footer_is_fetched_once_but_a_lost_file_is_noticed(lake):
    lake.sql("CREATE TABLE t AS SELECT value AS id, md5(value::VARCHAR) AS hash FROM range(100000)")
    query = "SELECT sum(id) FROM t"
    lake.sql(query)
    lake.cost_of(query).assert_within(requests=1, trips=1)
    [path] = [path for path in lake.gate.store.objects if path.endswith(".parquet")]
    del lake.gate.store.objects[path]
    with pytest.raises(Exception, match="DROP MISSING FILES"):
        lake.sql(query)


def test_automatic_refreshes_read_a_full_load_only_if_changes_may_concern_its_floor(lake):
    def append(rows, expected_ids):
        lake.sql(f"INSERT INTO changes VALUES {rows}")
        wait_for(lambda: lake.count("t") == len(expected_ids))
        assert [row["id"] for row in lake.sql("SELECT id FROM t ORDER BY id")] == expected_ids

    lake.sql("CREATE TABLE changes (id INT NOT NULL, version INT NOT NULL, loaded INT) AUTO_OPTIMIZE = FALSE")
    lake.sql(
        "CREATE TABLE t FROM CHANGES changes ON (id) SEQUENCE BY (version) RESYNC BY (loaded) MAX_DELAY = 0 SECOND"
    )
    append("(1, 10, 10), (2, 10, 10)", [1, 2])
    [full_load] = [path for path in lake.gate.store.objects if "/changes-" in path and path.endswith(".parquet")]
    append("(3, 11, NULL)", [1, 2, 3])
    cost = lake.gate.measure(lambda: append("(4, 12, NULL)", [1, 2, 3, 4]))
    assert cost.requests and not [request for request in cost.requests if full_load in request]
    append("(5, 9, NULL), (6, 13, NULL)", [1, 2, 3, 4, 6])
    append("(1, 20, 20)", [1])
    append("(7, 19, NULL), (8, 21, NULL)", [1, 8])


def test_init_profiles_each_file_once(lake, tmp_path):
    for table in range(40):
        lake.put_orders(f"export/t{table}", range(50))
    source = f"s3://{BUCKET}/source/export/"
    command = [lake.server.program, "init", source, "--tables", "{table}/", "--into", "shop", "--kind", "append"]

    def init():
        environment = store_environment(lake.gate.store)
        with subprocess.Popen([*command, "--addr", lake.server.address], cwd=tmp_path, env=environment) as process:
            lake.gate.client_pids.add(process.pid)
        assert process.returncode == 0

    lake.gate.measure(init).assert_within(requests=2_150, trips=30)
    assert len(list(tmp_path.glob("feeds/*/tables/*.sql"))) == 40
