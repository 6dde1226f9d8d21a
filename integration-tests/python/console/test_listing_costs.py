"""A question about one object reads only that object's metadata, among tables that exceed the metadata cache."""

import time
from collections.abc import Callable, Iterator

import pytest
import requests

from stevedore_server import run
from support.console_fixture import PASSWORD, TIMEOUT_SECONDS, Console
from support.coordinator_cluster import Coordinator
from support.recorded_warehouse import RecordedWarehouse, recorded_warehouse

TABLES = 30
COLUMNS = 100
# The cache evicts in batches, at most 0.3 s apart while it is in use.
EVICTION_SECONDS = 0.4


@pytest.fixture(scope="module")
def warehouse() -> Iterator[RecordedWarehouse]:
    with recorded_warehouse() as warehouse:
        yield warehouse


@pytest.fixture(scope="module")
def server(warehouse: RecordedWarehouse, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Coordinator]:
    columns = ", ".join(f"c{number} INT" for number in range(COLUMNS))
    with warehouse.cluster(tmp_path_factory.mktemp("costs"), 1, STEVEDORE_METADATA_CACHE_BYTES="1MiB") as cluster:
        [server] = cluster.coordinators
        for number in range(TABLES):
            server.sql(f"CREATE TABLE t{number} ({columns})")
            server.sql(f"CREATE STREAM s{number} ON TABLE t{number}")
            if number % 2:
                server.sql(f"INSERT INTO t{number} (c0) VALUES (1)")
        yield server


def metadata_reads(warehouse: RecordedWarehouse, action: Callable[[], object]) -> int:
    """The least of three runs, which excludes background work."""
    counts = []
    for _ in range(3):
        time.sleep(EVICTION_SECONDS)
        warehouse.take_requests()
        action()
        counts.append(sum(request[:2] == ("GET", "metadata") for request in warehouse.take_requests()))
    return min(counts)


def test_an_unfiltered_query_misses_the_cache(warehouse: RecordedWarehouse, server: Coordinator) -> None:
    assert metadata_reads(warehouse, lambda: server.sql("SELECT count(*) FROM system.columns")) > TABLES / 2


@pytest.mark.parametrize(
    ("source", "rows"),
    [
        ("information_schema.columns WHERE table_schema = 'default' AND table_name = 't7'", COLUMNS),
        ("information_schema.columns WHERE table_name = ?", COLUMNS),
        ("system.columns WHERE table_name IN ('t7', 't8')", 2 * COLUMNS),
        ("system.tables t JOIN system.columns c ON c.table_name = t.name WHERE c.table_name = 't7'", COLUMNS),
        ("system.table_health WHERE table_name = 't7'", 1),
    ],
)
def test_a_filter_by_name(warehouse: RecordedWarehouse, server: Coordinator, source: str, rows: int) -> None:
    def query() -> None:
        with server.connect() as connection:
            assert len(run(connection, f"SELECT 1 FROM {source}", ("t7",) if "?" in source else None)) == rows

    assert metadata_reads(warehouse, query) <= 5


@pytest.mark.parametrize("page", ["", "pipeline", "streams", "streams/default/s7", "tables"])
def test_a_refreshed_page_reads_no_metadata(warehouse: RecordedWarehouse, server: Coordinator, page: str) -> None:
    url = f"http://127.0.0.1:{server.http_port}/{page}"
    assert metadata_reads(warehouse, lambda: requests.get(url, timeout=TIMEOUT_SECONDS).raise_for_status()) == 0


def test_a_name_does_not_reveal_a_hidden_object(tmp_path_factory: pytest.TempPathFactory) -> None:
    with Console(tmp_path_factory.mktemp("hidden"), accounts=True) as console:
        (console.files / "a.csv").write_text("1\n")
        for sql in [
            "CREATE TABLE shown (id INT)",
            "CREATE TABLE t (id INT NOT NULL, v INT NOT NULL DEFAULT 0)",
            f"CREATE STAGE files URL = 'fs://{console.files}/' FILE_FORMAT = (TYPE = CSV)",
            "COPY INTO t (id) FROM @files",
            "CREATE TABLE keyed FROM CHANGES t ON (id) SEQUENCE BY (v)",
            "CREATE VIEW v AS SELECT * FROM t",
            "CREATE STREAM s ON TABLE t",
            "CREATE PIPE p AS COPY INTO t FROM @files",
            "CREATE TASK k AS SELECT 1",
            "EXECUTE TASK k",
            f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'",
            "GRANT SELECT ON default.shown TO bob",
        ]:
            console.sql(sql)
        job = console.sql("SELECT job_id FROM copy_history('t')")[0]["job_id"]
        named = ["tables", "keyed_tables", "views", "streams", "stages", "pipes", "tasks", "task_history"]
        sources = [f"{table} WHERE name IN ('t', 'keyed', 'v', 's', 'files', 'p', 'k')" for table in named]
        sources += [f"{table} WHERE table_name = 't'" for table in ["columns", "table_health", "load_history"]]
        with console.server.connect({"username": "bob", "password": PASSWORD}) as bob:
            assert run(bob, "SELECT 1 FROM system.tables WHERE name = 'shown'")
            for source in [*sources, f"jobs WHERE id = '{job}'"]:
                assert console.sql(f"SELECT 1 FROM system.{source}"), source
                assert not run(bob, f"SELECT 1 FROM system.{source}"), source
