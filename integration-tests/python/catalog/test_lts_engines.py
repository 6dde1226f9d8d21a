"""The long-term releases of ClickHouse and DuckDB share tables with Stevedore."""

import itertools

import pytest
from pyiceberg.catalog import load_catalog
from pyiceberg.table.name_mapping import create_mapping_from_schema

from catalog.test_catalog_engines import Database, catalog_url, cities, connect_examples, run_script, values
from operations import test_clouds
from stevedore_server import Server
from support.programs.engine_process import embedded_engine

moto = test_clouds.moto
numbers = itertools.count()
pytestmark = pytest.mark.parametrize("kind", ["clickhouse", "duckdb"])


@pytest.fixture(scope="module")
def on_s3(tmp_path_factory, moto):
    """A server whose warehouse is in a bucket, as ClickHouse requires."""
    options = f"endpoint_url={moto.meta.endpoint_url},region=eu-west-2,access_key_id=key,secret_access_key=secret"
    with Server(
        tmp_path_factory.mktemp("lts") / "server",
        allow_fs=[tmp_path_factory.getbasetemp()],
        arguments=[f"--warehouse=s3://{test_clouds.BUCKET}/lts/", f"--warehouse-option={options}"],
        environment={"AWS_EC2_METADATA_DISABLED": "true"},
    ) as server:
        yield server


@pytest.fixture(scope="module")
def clickhouse(tmp_path_factory, on_s3, moto):
    endpoint = moto.meta.endpoint_url
    placeholders = {
        "http://127.0.0.1:9000/tables": f"{endpoint}/{test_clouds.BUCKET}",
        "<access key>": "key",
        "<secret key>": "secret",
    }
    with embedded_engine("clickhouse", tmp_path_factory.mktemp("clickhouse"), endpoint, lts=True) as engine:
        run_script(engine.rows, connect_examples("clickhouse", on_s3, placeholders)["anonymous"])
        engine.rows("SET allow_insert_into_iceberg = 1, write_full_path_in_iceberg_metadata = 1")
        yield engine


@pytest.fixture(scope="module")
def duckdb(tmp_path_factory, server):
    with embedded_engine("duckdb", tmp_path_factory.mktemp("duckdb"), lts=True) as engine:
        run_script(engine.rows, connect_examples("duckdb", server)["anonymous"])
        yield engine


class SharedDatabase(Database):
    def __init__(self, engine, table_name, *arguments):
        super().__init__(*arguments)
        self.engine, self.table_name = engine, table_name

    def theirs(self, sql):
        """Runs a statement in the other engine, with `{t}` for the table."""
        return sorted(self.engine.rows(sql.format(t=self.table_name)))

    def check_both(self, expected):
        self.check(expected)
        assert self.theirs("SELECT * FROM {t}") == expected
        assert self.theirs("SELECT * FROM {t} WHERE id >= 3") == [row for row in expected if row[0] >= 3]


@pytest.fixture
def db(request, kind, moto, folder):
    server = request.getfixturevalue("on_s3" if kind == "clickhouse" else "server")
    keys = {"s3.access-key-id": "key", "s3.secret-access-key": "secret"}
    store = {"s3.endpoint": moto.meta.endpoint_url, "s3.region": "eu-west-2"}
    catalog = load_catalog("stevedore", uri=catalog_url(server), **keys, **store)
    name = f"lts_{next(numbers)}"
    table_name = f"stevedore.`{name}.t`" if kind == "clickhouse" else f"stevedore.{name}.t"
    (files := folder / name).mkdir()
    with server.connect() as connection:
        db = SharedDatabase(request.getfixturevalue(kind), table_name, connection, name, catalog, files)
        run_script(db.rows, f"CREATE DATABASE {name};\nUSE {name}")
        yield db


@pytest.mark.parametrize("partitioning", ["", "PARTITION BY (bucket(2, id))"], ids=["plain", "partitioned"])
def test_reads_after_loads_row_changes_and_compaction(db, partitioning):
    db.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {partitioning} AUTO_OPTIMIZE = FALSE")
    db.copy(1, 2, 3)
    db.copy(4)
    db.check_both(cities(1, 2, 3, 4))
    db.rows("UPDATE t SET city = 'ours' WHERE id = 2")
    db.rows("DELETE FROM t WHERE id = 1")
    expected = [[2, "ours"], *cities(3, 4)]
    db.check_both(expected)
    db.rows("OPTIMIZE TABLE t")
    db.check_both(expected)
    assert db.rows("SELECT id, source$row, source$updated FROM t") == [[2, 2, True], [3, 3, False], [4, 1, False]]


def test_a_name_mapping_finds_no_source_column_in_large_files(db):
    db.rows("CREATE TABLE t (id BIGINT, city VARCHAR)")
    db.copy(*range(70_000))
    db.rows("ALTER TABLE t ADD COLUMN _row_source BIGINT")
    with db.table().transaction() as change:
        mapping = create_mapping_from_schema(db.table().schema())
        change.set_properties({"schema.name-mapping.default": mapping.model_dump_json()})
    assert db.theirs("SELECT max(id), max(_row_source) FROM {t}") == [[69_999, None]]
    assert db.rows("SELECT count(city), count(_row_source) FROM t WHERE source$row = id + 1") == [[70_000, 0]]


def test_compressed_metadata_through_the_catalog_and_by_path(db, kind, moto):
    db.rows("CREATE TABLE t (id BIGINT, city VARCHAR)")
    db.copy(1)
    db.compress_metadata()
    db.copy(2)
    url = db.table().location().replace("s3:/", moto.meta.endpoint_url)
    by_path = f"iceberg_scan('{db.directory()}')" if kind == "duckdb" else f"icebergS3('{url}', 'key', 'secret')"
    assert db.theirs(f"SELECT * FROM {by_path}") == cities(1, 2)
    # Last, because ClickHouse 26.3 leaves a metadata file whose name it rejects when it reads by path.
    db.theirs(f"INSERT INTO {{t}} {values(3)}")
    db.copy(4)
    db.check_both(cities(1, 2, 3, 4))


def test_position_deletes_are_applied(db):
    db.check_both(db.create_with_delete_files())
    assert db.theirs("SELECT count(*) FROM {t}") == [[4]]


def test_writes_between_loads(db, kind):
    db.rows("CREATE TABLE t (id BIGINT, city VARCHAR) AUTO_OPTIMIZE = FALSE")
    db.rows("CREATE STREAM appended ON TABLE t")
    db.theirs(f"INSERT INTO {{t}} {values(1)}")
    db.copy(2)
    db.theirs(f"INSERT INTO {{t}} {values(3, 4)}")
    db.copy(5)
    db.check_both(cities(1, 2, 3, 4, 5))
    assert db.consume("appended") == cities(1, 2, 3, 4, 5)
    db.rows("ALTER TABLE t RENAME COLUMN city TO town")
    db.check(cities(1, 2, 3, 4, 5))
    db.rows("ALTER TABLE t RENAME COLUMN town TO city")
    if kind == "duckdb":
        db.theirs("DELETE FROM {t} WHERE id = 1")
    else:
        # ClickHouse 26.3 can only insert into a table of a catalog.
        db.rows("DELETE FROM t WHERE id = 1")
    db.rows("UPDATE t SET city = 'ours' WHERE id = 3")
    db.rows("OPTIMIZE TABLE t")
    db.check_both([*cities(2), [3, "ours"], *cities(4, 5)])
