"""Other engines use the Iceberg REST catalog on tables that Stevedore loads, changes and streams.

Each engine connects with the lines of its section in docs/how-to/other-engines.md.
"""

import datetime
import itertools
import re
from pathlib import Path

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from adbc_driver_manager import ProgrammingError
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import BadRequestError, CommitFailedException
from pyiceberg.table import StaticTable
from pyiceberg.transforms import BucketTransform, IdentityTransform
from pyiceberg.types import LongType

from operations import test_clouds
from stevedore_server import Server, error_of, run
from support.databend_clients import wait_until
from support.programs.engine_process import embedded_engine
from support.programs.spark_session import Spark
from support.programs.trino_server import Trino
from support.tiers import if_full
from test_docs import DOCS

moto = test_clouds.moto
ADA = {"username": "ada", "password": "a-long-password"}
PAGE = (DOCS / "how-to/other-engines.md").read_text("utf-8")
# The last columns of the table under "Sign in".
SIGN_INS = ["token", "password"]
SCHEMA = pa.schema({"id": pa.int64(), "city": pa.string()})
STRING = {"duckdb": "VARCHAR", "spark": "STRING", "trino": "VARCHAR"}
NO_LINEAGE = "does not preserve row lineage"
numbers = itertools.count()


def catalog_url(server):
    return f"http://127.0.0.1:{server.http_port}/iceberg"


def replace_all(text, replacements):
    for old, new in replacements.items():
        text = text.replace(old, new)
    return text


def examples(engine):
    """The code blocks that open an engine's section of the page."""
    section = re.search(rf"^## {engine}\n(.*?)^##", PAGE, re.MULTILINE | re.DOTALL | re.IGNORECASE)[1]
    return re.findall(r"^```[^\n]+\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


def read_and_write_example(engine, database="shop"):
    return examples(engine)[-1].replace("shop", database)


def add_credentials(engine, example, settings):
    """Puts the settings where the table under "Sign in" says."""
    if engine == "duckdb":
        return example.replace("AUTHORIZATION_TYPE 'none'", *settings)
    if engine in ("spark", "trino"):
        return example + "".join(f"{setting}\n" for setting in settings)
    return f"{example[:-2]}, {settings[0]}{example[-2:]}"


def connect_examples(engine, server, replacements=None):
    """The example that connects, without credentials and with each kind of them."""
    anonymous = examples("pyiceberg" if engine == "polars" else engine)[0]
    row = re.search(rf"^\| (?:\w+, )?{engine}\b.*", PAGE, re.MULTILINE | re.IGNORECASE)[0]
    scripts = {"anonymous": anonymous}
    for name, cell in zip(SIGN_INS, row.split(" | ")[2:], strict=True):
        scripts[name] = add_credentials(engine, anonymous, re.findall(r"`(.*?)`", cell))
    values = {"http://127.0.0.1:8902/iceberg": catalog_url(server)} | (replacements or {})
    return {name: replace_all(script, values) for name, script in scripts.items()}


def run_script(execute, script):
    """Returns the rows of the last statement."""
    return [execute(sql) for sql in script.split(";\n") if sql.strip()][-1]


def create_user(server):
    """Returns the values of the page's placeholders."""
    with server.connect() as connection:
        run(connection, f"CREATE USER ada IDENTIFIED BY '{ADA['password']}' WITH DEFAULT_ROLE = 'account_admin'")
    with server.connect(ADA) as connection:
        [row] = run(connection, "CREATE TOKEN engines")
    return {"<token>": row["token_secret"], "<user>": "ada", "<password>": ADA["password"]}


def cities(*ids):
    return [[id, f"c{id}"] for id in ids]


def values(*ids):
    return "VALUES " + ", ".join(f"({id}, '{city}')" for id, city in cities(*ids))


def frame(*ids):
    return pa.table([ids, [city for _, city in cities(*ids)]], SCHEMA)


def as_lists(rows):
    return sorted(list(row.values()) for row in rows)


class Database:
    """One database, as Stevedore's SQL and PyIceberg see it."""

    def __init__(self, connection, name, catalog, files=None):
        self.connection, self.name, self.catalog, self.files = connection, name, catalog, files

    def rows(self, sql):
        return as_lists(run(self.connection, sql))

    def table(self, name="t"):
        return self.catalog.load_table((self.name, name))

    def copy(self, *ids, table="t", options=""):
        """Adds a file with these rows, if any, and loads the directory. Returns the number of rows loaded."""
        if ids:
            pq.write_table(frame(*ids), self.files / f"{next(numbers)}.parquet")
        options = f"FILE_FORMAT = (TYPE = PARQUET MISSING_FIELD_AS = FIELD_DEFAULT) {options}"
        loaded = run(self.connection, f"COPY INTO {table} FROM 'fs://{self.files}/' {options}")
        return sum(row["Rows_loaded"] for row in loaded)

    def snapshot(self):
        [[snapshot]] = self.rows("SELECT snapshot_id FROM system.snapshots('t') WHERE is_current")
        return int(snapshot)

    def check(self, expected, engine=None, table="t"):
        assert self.rows(f"SELECT * FROM {table}") == expected
        assert as_lists(self.table(table).scan().to_arrow().to_pylist()) == expected
        if engine:
            assert sorted(engine.rows(f"SELECT * FROM {table}")) == expected

    def compress_metadata(self):
        self.rows("ALTER TABLE t SET OPTIONS (COMPRESS_METADATA = TRUE)")
        assert self.table().metadata_location.endswith(".gz.metadata.json")

    def create_with_delete_files(self):
        """Returns the rows of a new table `t`, in which a delete file has superseded another."""
        options = "WRITE_MODE = MERGE_ON_READ DEFER_REWRITES = TRUE AUTO_OPTIMIZE = FALSE"
        self.rows(f"CREATE TABLE t (id BIGINT, city VARCHAR) {options}")
        self.copy(1, 2, 3, 4, 5)
        self.rows("DELETE FROM t WHERE id = 4")
        self.rows("UPDATE t SET id = 6, city = 'c6' WHERE id = 1")
        assert self.table().current_snapshot().summary["total-position-deletes"] == "2"
        return cities(2, 3, 5, 6)

    def directory(self):
        """The table's local directory, once its version hint is current."""
        table = self.table()
        hint = Path(table.location().removeprefix("file://"), "metadata/version-hint.text")
        wait_until(lambda: hint.exists() and hint.read_text() in table.metadata_location)
        return table.location()

    def rows_at(self, ref):
        return as_lists(self.table().scan().use_ref(ref).to_arrow().to_pylist())

    def consume(self, stream):
        return self.rows(f"SELECT id, city FROM {stream} WITH CONSUME")


@pytest.fixture
def db(server, connection, database, folder):
    (files := folder / database).mkdir()
    return Database(connection, database, load_catalog("stevedore", uri=catalog_url(server)), files)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """A server that has users, and the credentials of one."""
    with Server(tmp_path_factory.mktemp("secured") / "data") as server:
        yield server, create_user(server)


@pytest.fixture(scope="module")
def duckdb(tmp_path_factory, server, secured):
    with embedded_engine("duckdb", tmp_path_factory.mktemp("duckdb")) as duckdb:
        run_script(duckdb.rows, connect_examples("duckdb", server)["anonymous"])
        for name in SIGN_INS:
            script = connect_examples("duckdb", *secured)[name]
            run_script(duckdb.rows, script.replace("'stevedore'", f"'stevedore' AS with_{name}"))
        yield duckdb


def catalog_properties(engine, server, secured):
    """The properties of the catalogs `stevedore`, `with_token` and `with_password`."""
    blocks = connect_examples(engine, *secured)
    signed_in = {f"with_{name}": blocks[name] for name in SIGN_INS}
    return {"stevedore": connect_examples(engine, server)["anonymous"]} | signed_in


@pytest.fixture(scope="module")
def spark(tmp_path_factory, server, secured):
    with Spark(tmp_path_factory.mktemp("spark")) as spark:
        for name, properties in catalog_properties("spark", server, secured).items():
            extensions, *settings = properties.replace("catalog.stevedore", f"catalog.{name}").splitlines()
            assert spark.rows("SET spark.sql.extensions") == [extensions.split("=")]
            for setting in settings:
                spark.set(*setting.split("=", 1))
        yield spark


@pytest.fixture(scope="module")
def trino(tmp_path_factory, server, secured):
    catalogs = catalog_properties("trino", server, secured)
    catalogs["stevedore"] += "iceberg.expire_snapshots.min-retention=0s\n"
    with Trino(tmp_path_factory.mktemp("trino") / "server", catalogs) as trino:
        yield trino


@pytest.fixture
def engine(request, kind, database):
    """The SQL engine `kind`, whose current schema is the test's database."""
    engine = request.getfixturevalue(kind)
    engine.use("stevedore", database)
    return engine


def engines(*kinds):
    return pytest.mark.parametrize("kind", kinds)


sql_engines = engines("duckdb", "spark", "trino")
# Spark and Trino both use Iceberg's Java library.
duckdb_and_spark = engines("duckdb", "spark", *if_full("trino"))
duckdb_and_trino = engines("duckdb", *if_full("spark"), "trino")


def create_table(db, *ids):
    run(db.connection, "CREATE TABLE t (id BIGINT, city VARCHAR) AUTO_OPTIMIZE = FALSE")
    if ids:
        db.copy(*ids)


def allow_rewrites(db):
    run(db.connection, "ALTER TABLE t SET ALLOW_EXTERNAL_REWRITES = TRUE")


def create_streams(db):
    run(db.connection, "CREATE STREAM appended ON TABLE t")
    run(db.connection, "CREATE STREAM changed ON TABLE t APPEND_ONLY = FALSE")


@sql_engines
def test_the_page_of_a_sql_engine(db, kind, engine):
    script = read_and_write_example(kind, f"{db.name}_shop")
    assert run_script(engine.rows, script) == db.rows(f"SELECT * FROM {db.name}_shop.orders") == [[1, "Ada"]]


@sql_engines
@pytest.mark.parametrize("sign_in", SIGN_INS)
def test_a_sql_engine_signs_in(secured, kind, engine, sign_in):
    table = f"{kind}_{sign_in}"
    with secured[0].connect(ADA) as connection:
        run(connection, f"CREATE TABLE {table} AS SELECT 1::BIGINT AS id")
        engine.rows(f"INSERT INTO with_{sign_in}.default.{table} VALUES (2)")
        assert as_lists(run(connection, f"SELECT * FROM {table}")) == [[1], [2]]


@duckdb_and_spark
def test_compressed_metadata_through_the_catalog_and_by_path(db, kind, engine):
    create_table(db, 1)
    db.compress_metadata()
    engine.rows(f"INSERT INTO t {values(2)}")
    db.copy(3)
    db.check(cities(1, 2, 3), engine)
    if kind == "duckdb":
        by_path = f"iceberg_scan('{db.directory()}')"
    elif kind == "spark":
        by_path = engine.register(db.table().metadata_location)
    else:
        engine.use("iceberg", "s")
        engine.register(by_path := db.name, db.table().metadata_location)
    assert sorted(engine.rows(f"SELECT * FROM {by_path}")) == cities(1, 2, 3)


@engines("duckdb", "spark")
def test_floats_prune_files_and_row_groups(db, kind, engine):
    db.rows("CREATE TABLE t (x DOUBLE, y FLOAT) AUTO_OPTIMIZE = FALSE")
    db.rows("INSERT INTO t VALUES (7.5, 7.5), (8.5, 8.5)")
    [task] = db.table().scan().plan_files()
    db.rows("INSERT INTO t VALUES (1.5, 1.5)")
    # Without its pages, the file can only be skipped.
    path = Path(task.file.file_path.removeprefix("file://"))
    content = path.read_bytes()
    footer = pq.read_metadata(path).serialized_size + 8
    path.write_bytes(content[:4].ljust(len(content) - footer, b"\xff") + content[-footer:])
    alone = f"read_parquet('{path}')" if kind == "duckdb" else f"parquet.`{path}`"
    if kind == "spark":
        engine.rows("USE spark_catalog")
    for column in "xy":
        assert engine.rows(f"SELECT x FROM {alone} WHERE {column} < 5") == []
        with pytest.raises(RuntimeError):
            engine.rows(f"SELECT x FROM {alone} WHERE {column} < 8")
    path.unlink()
    for column in "xy":
        assert engine.rows(f"SELECT x FROM stevedore.{db.name}.t WHERE {column} < 5") == [[1.5]]


def test_python_libraries_read_compressed_metadata_and_the_option_turns_it_off(db):
    db.rows("CREATE TABLE t (id BIGINT, city VARCHAR) COMPRESS_METADATA = TRUE")
    db.copy(1)
    db.copy(2)
    assert ".gz." in db.table().metadata_location
    by_path = StaticTable.from_metadata(db.directory())
    assert as_lists(by_path.scan().to_arrow().to_pylist()) == cities(1, 2)
    assert as_lists(pl.scan_iceberg(db.table().metadata_location).collect().to_dicts()) == cities(1, 2)
    assert by_path.properties.keys() - db.table().properties.keys() == {"stevedore.loads.inline"}
    db.rows("ALTER TABLE t SET OPTIONS (COMPRESS_METADATA = FALSE)")
    assert ".gz." not in db.table().metadata_location


@duckdb_and_spark
def test_create_append_rename_and_drop(db, kind, engine):
    engine.rows(f"CREATE TABLE t (id BIGINT, city {STRING[kind]})")
    db.check([])
    create_streams(db)
    engine.rows(f"INSERT INTO t {values(1, 2)}")
    db.copy(3)
    engine.rows(f"INSERT INTO t {values(4)}")
    db.check(cities(1, 2, 3, 4), engine)
    assert db.consume("appended") == db.consume("changed") == cities(1, 2, 3, 4)

    engine.rows("CREATE TABLE selected AS SELECT * FROM t WHERE id > 2")
    db.check(cities(3, 4), table="selected")
    engine.rows("ALTER TABLE t RENAME TO renamed")
    assert db.copy(5, table="renamed") == 1
    db.check(cities(1, 2, 3, 4, 5), engine, "renamed")
    assert db.consume("appended") == cities(5)

    engine.rows("DROP TABLE selected PURGE" if kind == "spark" else "DROP TABLE selected")
    assert "does not exist" in error_of(db.connection, "SELECT * FROM selected")
    assert [name for row in engine.rows("SHOW TABLES") for name in row if name not in (db.name, False)] == ["renamed"]


@sql_engines
def test_row_changes_alternate_with_those_of_stevedore(db, kind, engine):
    create_table(db, 1, 2, 3, 4)
    if kind == "spark":
        # By default, only Spark rewrites data files to change rows.
        allow_rewrites(db)
    loaded = db.snapshot()
    engine.rows("DELETE FROM t WHERE id = 1")
    deleted = db.snapshot()
    run(db.connection, "UPDATE t SET city = 'ours' WHERE id <= 2")
    db.copy(5, 6)
    engine.rows("UPDATE t SET city = 'theirs' WHERE id = 3")
    engine.rows(
        """MERGE INTO t USING (SELECT 5 AS id, 'merged' AS city UNION ALL SELECT 7, 'c7') AS s ON t.id = s.id
           WHEN MATCHED THEN UPDATE SET city = s.city WHEN NOT MATCHED THEN INSERT (id, city) VALUES (s.id, s.city)"""
    )
    expected = [[2, "ours"], [3, "theirs"], [4, "c4"], [5, "merged"], *cities(6, 7)]
    db.check(expected)
    run(db.connection, "OPTIMIZE TABLE t")
    assert db.copy() == 0
    db.check(expected, engine)

    assert db.rows(f"SELECT * FROM t AT (SNAPSHOT => '{deleted}')") == cities(2, 3, 4)
    version = f"AT (VERSION => {loaded})" if kind == "duckdb" else f"FOR VERSION AS OF {loaded}"
    assert sorted(engine.rows(f"SELECT * FROM t {version}")) == cities(1, 2, 3, 4)


@duckdb_and_trino
def test_both_write_position_deletes_for_one_data_file(db, engine):
    db.check(db.create_with_delete_files(), engine)
    engine.rows("DELETE FROM t WHERE id = 2")
    db.rows("DELETE FROM t WHERE id = 5")
    db.check(cities(3, 6), engine)


@duckdb_and_trino
def test_delete_files_stop_only_the_standard_stream(db, kind, engine):
    create_table(db, 1, 2)
    if kind == "spark":
        for change in ("delete", "update"):
            engine.rows(f"ALTER TABLE t SET TBLPROPERTIES ('write.{change}.mode' = 'merge-on-read')")
    create_streams(db)
    db.copy(3, 9)
    engine.rows("DELETE FROM t WHERE id IN (1, 9)")
    db.copy(4)
    assert db.consume("appended") == cities(3, 4)
    assert NO_LINEAGE in error_of(db.connection, "SELECT * FROM changed")
    run(db.connection, "CREATE OR REPLACE STREAM changed ON TABLE t APPEND_ONLY = FALSE")
    run(db.connection, "DELETE FROM t WHERE id = 2")
    assert db.rows("SELECT id, change$action FROM changed") == [[2, "DELETE"]]

    engine.rows("UPDATE t SET city = 'theirs' WHERE id = 3")
    assert NO_LINEAGE in error_of(db.connection, "SELECT * FROM appended")


@engines("spark")
def test_a_copy_on_write_delete_stops_every_stream(db, engine):
    create_table(db, 1, 2)
    allow_rewrites(db)
    create_streams(db)
    engine.rows("DELETE FROM t WHERE id = 1")
    for stream in ("appended", "changed"):
        assert NO_LINEAGE in error_of(db.connection, f"SELECT * FROM {stream}")


@duckdb_and_spark
def test_schema_evolution(db, engine):
    run(db.connection, "CREATE TABLE t (id BIGINT, city VARCHAR, dropped INT)")
    db.copy(1)
    engine.rows("ALTER TABLE t ADD COLUMN theirs BIGINT")
    engine.rows("ALTER TABLE t DROP COLUMN dropped")
    run(db.connection, "ALTER TABLE t ADD COLUMN ours BIGINT")
    db.copy(2)
    engine.rows("ALTER TABLE t RENAME COLUMN city TO town")
    engine.rows("INSERT INTO t VALUES (3, 'c3', 30, 300)")
    run(db.connection, "UPDATE t SET theirs = 10 WHERE town = 'c1'")
    db.check([[1, "c1", 10, None], [2, "c2", None, None], [3, "c3", 30, 300]], engine)


PARTITIONING = {
    "duckdb": ("PARTITIONED BY (city)", "SET PARTITIONED BY (city, bucket(4, id))"),
    "spark": ("PARTITIONED BY (city)", "ADD PARTITION FIELD bucket(4, id)"),
    "trino": ("WITH (partitioning = ARRAY['city'])", "SET PROPERTIES partitioning = ARRAY['city', 'bucket(id, 4)']"),
}


@sql_engines
def test_partition_evolution(db, kind, engine):
    first, second = PARTITIONING[kind]
    engine.rows(f"CREATE TABLE t (id BIGINT, city {STRING[kind]}) {first}")
    engine.rows(f"INSERT INTO t {values(1, 2)}")
    db.copy(3, 4)
    engine.rows(f"ALTER TABLE t {second}")
    assert [str(field.transform) for field in db.table().spec().fields] == ["identity", "bucket[4]"]
    db.copy(5, 6)
    engine.rows(f"INSERT INTO t {values(7, 3)}")
    run(db.connection, "DELETE FROM t WHERE id IN (2, 6)")
    run(db.connection, "OPTIMIZE TABLE t")
    db.check(cities(1, 3, 3, 4, 5, 7))
    some = "SELECT * FROM t WHERE id IN (1, 5, 7) AND city <> 'c7'"
    assert sorted(engine.rows(some)) == db.rows(some) == cities(1, 5)


@duckdb_and_spark
def test_engines_read_a_table_that_is_repartitioned_and_clustered(db, engine):
    create_table(db, 4, 1)
    for layout, added in [("bucket(2, id)", 3), ("city, bucket(4, id)", 2), ("", 6), ("bucket(2, id)", 5)]:
        db.rows(f"ALTER TABLE t SET PARTITION BY ({layout})")
        db.copy(added)
    specs = db.table().specs().values()
    fields = [(field.field_id, field.name) for spec in specs for field in spec.fields]
    assert sorted(fields) == [(1000, "id_bucket"), (1001, "city"), (1002, "id_bucket_")]
    assert db.table().spec().spec_id == 1
    db.rows("ALTER TABLE t CLUSTER BY (id)")
    for _ in range(2):
        db.check(cities(1, 2, 3, 4, 5, 6), engine)
        assert sorted(engine.rows("SELECT * FROM t WHERE id IN (1, 2, 5) AND city <> 'c5'")) == cities(1, 2)
        db.rows("OPTIMIZE TABLE t COMPACT")
    assert {(task.file.spec_id, task.file.sort_order_id) for task in db.table().scan().plan_files()} == {(1, 1)}


@engines("duckdb")
def test_duckdb_inserts_into_a_clustered_table_only_with_a_setting(db, engine):
    create_table(db, 1)
    db.rows("ALTER TABLE t CLUSTER BY (id)")
    with pytest.raises(RuntimeError, match="sorted iceberg table"):
        engine.rows(f"INSERT INTO t {values(3, 2)}")
    engine.rows("SET unsafe_iceberg_ignore_sort_order = true")
    engine.rows(f"INSERT INTO t {values(3, 2)}")
    engine.rows("SET unsafe_iceberg_ignore_sort_order = false")
    db.check(cities(1, 2, 3), engine)


def test_a_point_query_reads_one_small_row_group_of_a_clustered_table(db):
    def data_file():
        [task] = db.table().scan().plan_files()
        return task.file

    db.rows("CREATE TABLE t (id BIGINT, n BIGINT) CLUSTER BY (id) AUTO_OPTIMIZE = FALSE")
    pq.write_table(pa.table({"id": [n * 48271 % 400009 for n in range(400_000)], "n": range(400_000)}), db.files / "a")
    db.copy()
    assert not any(task.file.sort_order_id for task in db.table().scan().plan_files())
    db.rows("OPTIMIZE TABLE t COMPACT")
    file = data_file()
    footer = pq.read_metadata(file.file_path.removeprefix("file://"))
    groups = [footer.row_group(index) for index in range(footer.num_row_groups)]
    # That is under 1 % of 10 million rows.
    assert max(group.num_rows for group in groups) < 100_000
    [row] = run(db.connection, "EXPLAIN ANALYZE SELECT * FROM t WHERE id = 48271")
    assert f"row_groups_pruned_statistics={len(groups)} total → 1 matched" in row["plan"]
    db.rows("OPTIMIZE TABLE t COMPACT")
    assert data_file().file_path == file.file_path


def test_optimize_moves_no_files_after_another_engine_has_repartitioned(db):
    create_table(db, 1, 2)
    with db.table().update_spec() as spec:
        spec.add_identity("city")
    assert db.rows("OPTIMIZE TABLE t COMPACT") == [["write files together", 0, 0]]


def test_a_definition_keeps_the_sort_order_of_another_engine(db):
    create_table(db, 1)
    with db.table().update_sort_order() as order:
        order.asc("id", IdentityTransform())
    [row] = run(db.connection, "CREATE OR ALTER TABLE t (id BIGINT, city VARCHAR) AUTO_OPTIMIZE = FALSE")
    assert row["action"] == "unchanged"
    db.rows("ALTER TABLE t DROP CLUSTER KEY")
    assert db.table().sort_order().is_unsorted


@engines("spark", "trino")
def test_replacing_a_table_clears_its_load_history(db, kind, engine):
    create_table(db, 1)
    replace = "CREATE OR REPLACE TABLE t {} AS SELECT id + 1 AS id, 'c2' AS city FROM t"
    location = db.table().location()
    if kind == "trino":
        # By default Trino moves the table to a new directory.
        with pytest.raises(RuntimeError, match=f"cannot be changed.*{re.escape(location)}"):
            engine.rows(replace.format(""))
        db.check(cities(1))
    engine.rows(replace.format(f"WITH (location = '{location}')" if kind == "trino" else ""))
    db.check(cities(2))
    assert db.copy() == 1
    db.check(cities(1, 2), engine)


@sql_engines
def test_row_sources_are_invisible_and_lost_only_in_rewritten_rows(db, kind, engine):
    create_table(db, 1, 2, 3)
    db.copy(4)
    db.check(cities(1, 2, 3, 4), engine)
    table = f"stevedore.{db.name}.t"
    metadata_tables = {
        "duckdb": [f"iceberg_metadata({table})", f"iceberg_column_stats({table})"],
        "spark": [f"{table}.{name}" for name in ["files", "entries", "partitions"]],
        "trino": [f'"t${name}"' for name in ["files", "partitions"]],
    }
    for name in metadata_tables[kind]:
        assert engine.rows(f"SELECT {'to_json(struct(*))' if kind == 'spark' else '*'} FROM {name}")
    assert len(db.table().inspect.files()) == len(db.table().inspect.entries()) == 2

    if kind == "spark":
        engine.rows("ALTER TABLE t SET TBLPROPERTIES ('write.update.mode' = 'merge-on-read')")
        engine.rows(f"CALL system.rewrite_manifests('{db.name}.t')")
    engine.rows("UPDATE t SET city = 'theirs' WHERE id = 2")
    [[job]] = db.rows("SELECT source$job FROM t WHERE id = 1")
    of_job = f"SELECT id, source$row FROM t WHERE source$job = '{job}'"
    assert "pruned=[1 files" in str(db.rows(f"EXPLAIN {of_job}"))
    assert db.rows(of_job) == [[1, 1], [3, 3]]
    run(db.connection, "OPTIMIZE TABLE t")
    assert db.rows(of_job) == [[1, 1], [3, 3]]
    assert db.rows("SELECT id, source$file FROM t WHERE source$foreign") == [[2, None]]


@duckdb_and_spark
def test_splits_skip_the_row_sources_between_row_groups(db, engine):
    create_table(db)
    ids = range(210_000)
    pq.write_table(frame(*ids), db.files / "groups.parquet", row_group_size=70_000, compression="zstd")
    db.copy()
    with db.table().transaction() as change:
        change.set_properties({"read.split.target-size": "1000"})
    assert max(len(task.file.split_offsets) for task in db.table().scan().plan_files()) > 1
    assert engine.rows("SELECT sum(id), max(city) FROM t") == [[sum(ids), "c99999"]]


@engines("spark", "trino")
def test_compaction_and_expiry_keep_streams_and_the_load_history(db, kind, engine):
    if kind == "spark":
        compact = f"CALL system.rewrite_data_files(table => '{db.name}.t', options => map('rewrite-all', 'true'))"
        expire = f"CALL system.expire_snapshots('{db.name}.t', TIMESTAMP '2999-01-01 00:00:00')"
        metadata = f"stevedore.{db.name}.t.{{}}"
    else:
        compact = "ALTER TABLE t EXECUTE optimize"
        expire = "ALTER TABLE t EXECUTE expire_snapshots(retention_threshold => '0s')"
        metadata = '"t${}"'
    create_table(db, 1)
    create_streams(db)
    db.copy(2)
    db.copy(3)
    with pytest.raises(RuntimeError, match="ALLOW_EXTERNAL_REWRITES"):
        engine.rows(compact)
    allow_rewrites(db)
    engine.rows(compact)
    assert engine.rows(f"SELECT record_count FROM {metadata.format('files')}") == [[3]]
    db.copy(4)
    with pytest.raises(RuntimeError, match=f"{db.name}.(appended|changed)"):
        engine.rows(expire)
    assert db.consume("appended") == db.consume("changed") == cities(2, 3, 4)

    engine.rows(expire)
    assert engine.rows(f"SELECT snapshot_id FROM {metadata.format('snapshots')}") == [[db.snapshot()]]
    assert db.copy(5) == 1
    assert db.consume("appended") == db.consume("changed") == cities(5)
    db.check(cities(1, 2, 3, 4, 5), engine)


@engines("spark")
def test_tags_and_branches_survive_loads_and_compaction(db, engine):
    create_table(db, 1)
    engine.rows("ALTER TABLE t CREATE TAG first")
    engine.rows("ALTER TABLE t CREATE BRANCH audit")
    engine.rows(f"INSERT INTO stevedore.{db.name}.t.branch_audit {values(9)}")
    db.copy(2)
    run(db.connection, "OPTIMIZE TABLE t")
    db.check(cities(1, 2))
    assert engine.rows("SELECT * FROM t VERSION AS OF 'first'") == cities(1)
    assert sorted(engine.rows("SELECT * FROM t VERSION AS OF 'audit'")) == cities(1, 9)


@engines("spark")
def test_format_version_3(db, engine):
    properties = "'format-version' = '3', 'write.delete.mode' = 'merge-on-read'"
    engine.rows(f"CREATE TABLE t (id BIGINT, city STRING) TBLPROPERTIES ({properties})")
    engine.rows(f"INSERT INTO t {values(1, 2, 3)}")
    db.copy(4, 5, 6)
    engine.rows("DELETE FROM t WHERE id IN (2, 5)")
    assert engine.rows(f"SELECT DISTINCT file_format FROM stevedore.{db.name}.t.delete_files") == [["PUFFIN"]]
    run(db.connection, f"INSERT INTO t {values(7)}")
    engine.rows(f"INSERT INTO t {values(8)}")
    row_ids = dict(engine.rows("SELECT id, _row_id FROM t"))
    assert len(set(row_ids.values()) - {None}) == 6

    for sql in [
        "DELETE FROM t WHERE id = 1",
        "UPDATE t SET city = 'x'",
        "MERGE INTO t USING (SELECT 1 AS id) AS s ON t.id = s.id WHEN MATCHED THEN DELETE",
    ]:
        assert re.search("version 3|v3", error_of(db.connection, sql))
    db.check(cities(1, 3, 4, 6, 7, 8), engine)
    db.copy(9)
    assert dict(engine.rows("SELECT id, _row_id FROM t WHERE id < 9")) == row_ids


@engines("duckdb")
def test_defaults_and_deletion_vectors_of_format_version_3(db, engine):
    engine.rows("CREATE TABLE t (id BIGINT, city VARCHAR, size INT DEFAULT 7) WITH ('format-version' = 3)")
    db.copy(1, 2)
    engine.rows("DELETE FROM t WHERE id = 1")
    engine.rows("ALTER TABLE t ADD COLUMN added INT DEFAULT 5")
    run(db.connection, "INSERT INTO t (id, size) VALUES (3, 30)")
    db.check([[2, "c2", 7, 5], [3, None, 30, 5]], engine)
    assert sorted(engine.rows("SELECT id, _row_id FROM t")) == [[2, 1], [3, 2]]


@engines("spark")
def test_rollback_and_truncate_keep_the_load_history(db, engine):
    create_table(db, 1)
    first = db.snapshot()
    db.copy(2)
    engine.rows(f"CALL system.rollback_to_snapshot('{db.name}.t', {first})")
    with pytest.raises(ProgrammingError, match="held for rolled_back"):
        db.copy()
    accepted = "ON_WARNING = ABORT EXCEPT (rolled_back)"
    assert db.copy(options=accepted) == 0
    db.check(cities(1))
    engine.rows("TRUNCATE TABLE t")
    assert db.copy(3, options=accepted) == 1
    db.check(cities(3))


@engines("duckdb")
def test_a_transaction_changes_two_tables_at_once(db, engine):
    create_table(db, 1, 2)
    run(db.connection, "CREATE TABLE archive LIKE t")
    engine.rows("BEGIN; INSERT INTO archive SELECT * FROM t WHERE id = 1; DELETE FROM t WHERE id = 1")
    db.check([], table="archive")
    engine.rows("COMMIT")
    db.check(cities(2))
    db.check(cities(1), table="archive")
    assert engine.rows(f"SELECT count(*) FROM iceberg_snapshots(stevedore.{db.name}.t)") == [[2]]


@pytest.mark.parametrize("library", ["pyiceberg", "polars"])
def test_the_page_of_a_python_library(server, db, library):
    script = read_and_write_example(library, f"{db.name}_shop")
    names = {}
    exec(connect_examples(library, server)["anonymous"] + script, names)
    assert pl.DataFrame(names["orders"]).rows() == [(1, "Ada")]
    assert db.rows(f"SELECT * FROM {db.name}_shop.orders") == [[1, "Ada"]]


@pytest.mark.parametrize("sign_in", SIGN_INS)
def test_pyiceberg_signs_in(secured, sign_in):
    names = {}
    exec(connect_examples("pyiceberg", *secured)[sign_in], names)
    names["catalog"].create_table(f"default.pyiceberg_{sign_in}", SCHEMA).append(frame(1))
    with secured[0].connect(ADA) as connection:
        assert as_lists(run(connection, f"SELECT * FROM pyiceberg_{sign_in}")) == cities(1)


def test_pyiceberg_creates_changes_and_evolves_a_table(db):
    with db.catalog.create_table_transaction((db.name, "t"), SCHEMA) as transaction:
        transaction.append(frame(1, 2))
        assert "does not exist" in error_of(db.connection, "SELECT * FROM t")
    created = db.snapshot()
    db.copy(3, 4)
    create_streams(db)
    with pytest.raises(BadRequestError, match="ALLOW_EXTERNAL_REWRITES"):
        db.table().delete("id = 3")
    allow_rewrites(db)
    db.table().delete("id = 3")
    assert NO_LINEAGE in error_of(db.connection, "SELECT * FROM appended")
    db.table().upsert(pa.table([[1, 5], ["merged", "c5"]], SCHEMA), join_cols=["id"])
    with db.table().update_spec() as spec:
        spec.add_field("id", BucketTransform(2))
    db.table().append(frame(6, 7))
    with db.table().update_schema() as schema:
        schema.add_column("size", LongType())
    assert db.copy(8) == 1
    run(db.connection, "UPDATE t SET size = id * 10")
    run(db.connection, "OPTIMIZE TABLE t")
    db.check([[id, city, id * 10] for id, city in [[1, "merged"], *cities(2, 4, 5, 6, 7, 8)]])
    assert db.rows(f"SELECT * FROM t AT (SNAPSHOT => '{created}')") == cities(1, 2)
    assert sum(db.table().inspect.files()["record_count"].to_pylist()) == 7


def test_pyiceberg_tags_and_expires_snapshots(db):
    create_table(db, 1)
    db.table().manage_snapshots().create_tag(db.snapshot(), "first").commit()
    db.copy(2)
    run(db.connection, "CREATE STREAM appended ON TABLE t")
    db.table().append(frame(3))
    db.copy(4)

    def expire():
        tomorrow = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
        db.table().maintenance.expire_snapshots().older_than(tomorrow).commit()

    with pytest.raises(CommitFailedException, match="appended"):
        expire()
    assert db.consume("appended") == cities(3, 4)
    expire()
    assert len(db.table().snapshots()) == 2
    assert db.copy(5) == 1
    assert db.consume("appended") == cities(5)
    db.check(cities(1, 2, 3, 4, 5))
    assert db.rows_at("first") == cities(1)


def test_pyiceberg_renames_drops_and_registers_a_table(db):
    create_table(db, 1)
    location = db.catalog.rename_table((db.name, "t"), (db.name, "renamed")).metadata_location
    db.check(cities(1), table="renamed")
    db.catalog.drop_table((db.name, "renamed"))
    assert db.catalog.list_tables(db.name) == []
    db.catalog.register_table((db.name, "t"), location).append(frame(2))
    run(db.connection, f"INSERT INTO t {values(3)}")
    db.check(cities(1, 2, 3))
    location = db.table().metadata_location
    db.catalog.drop_table((db.name, "t"))
    run(db.connection, f"CREATE TABLE t FROM ICEBERG '{location}'")
    db.table().append(frame(4))
    db.check(cities(1, 2, 3, 4))
    db.catalog.purge_table((db.name, "t"))
    assert db.rows("SHOW TABLES") == []


def test_polars_appends_overwrites_and_adds_a_column(db):
    def write(rows, **options):
        rows.lazy().sink_iceberg(db.table(), **options)

    run(db.connection, "CREATE TABLE t (id BIGINT, city VARCHAR) PARTITION BY (bucket(2, id))")
    create_streams(db)
    write(pl.DataFrame(frame(1, 2, 3)), mode="append")
    db.copy(4)
    assert db.consume("appended") == db.consume("changed") == cities(1, 2, 3, 4)
    allow_rewrites(db)
    write(pl.DataFrame(frame(5)), mode="overwrite", overwrite_filter=pl.col("id") == 1)
    assert NO_LINEAGE in error_of(db.connection, "SELECT * FROM appended")
    write(pl.DataFrame(frame(6)).with_columns(size=pl.col("id") * 10), mode="append", schema_mode="merge")
    run(db.connection, "DELETE FROM t WHERE id = 2")
    expected = [[3, "c3", None], [4, "c4", None], [5, "c5", None], [6, "c6", 60]]
    db.check(expected)
    assert as_lists(pl.scan_iceberg(db.table()).collect().to_dicts()) == expected


@pytest.fixture
def on_s3(tmp_path, moto):
    """ClickHouse, a server whose warehouse is in a bucket, and the values of the page's placeholders."""
    endpoint, bucket = moto.meta.endpoint_url, test_clouds.BUCKET
    options = f"endpoint_url={endpoint},region=eu-west-2,access_key_id=key,secret_access_key=secret"
    arguments = [f"--warehouse=s3://{bucket}/{tmp_path.name}/", f"--warehouse-option={options}"]
    placeholders = {
        "http://127.0.0.1:9000/tables": f"{endpoint}/{bucket}",
        "<access key>": "key",
        "<secret key>": "secret",
    }
    environment = {"AWS_EC2_METADATA_DISABLED": "true"}
    (files := tmp_path / "files").mkdir()
    with (
        Server(tmp_path / "server", allow_fs=[files], arguments=arguments, environment=environment) as server,
        embedded_engine("clickhouse", tmp_path, endpoint) as clickhouse,
    ):
        run_script(clickhouse.rows, connect_examples("clickhouse", server, placeholders)["anonymous"])
        yield clickhouse, server, placeholders


def test_the_page_of_clickhouse(on_s3):
    clickhouse, server, placeholders = on_s3
    script = read_and_write_example("clickhouse")
    assert run_script(clickhouse.rows, script) == [[1, "Ada"]]
    with server.connect() as connection:
        assert as_lists(run(connection, "SELECT * FROM shop.orders")) == [[1, "Ada"]]

    placeholders |= create_user(server)
    for sign_in in SIGN_INS:
        clickhouse.rows("DROP DATABASE stevedore")
        run_script(clickhouse.rows, connect_examples("clickhouse", server, placeholders)[sign_in])
        assert clickhouse.rows("SELECT * FROM stevedore.`shop.orders`") == [[1, "Ada"]]


def test_clickhouse_and_pyiceberg_change_a_table_on_s3(on_s3, moto, tmp_path):
    clickhouse, server, _ = on_s3
    keys = {"s3.access-key-id": "key", "s3.secret-access-key": "secret"}
    store = {"s3.endpoint": moto.meta.endpoint_url, "s3.region": "eu-west-2"}
    catalog = load_catalog("stevedore", uri=catalog_url(server), **keys, **store)
    name = "stevedore.`default.t`"
    with server.connect() as connection:
        db = Database(connection, "default", catalog, tmp_path / "files")
        run(connection, "CREATE TABLE t (id BIGINT, city VARCHAR) PARTITION BY (bucket(2, id)) AUTO_OPTIMIZE = FALSE")
        create_streams(db)
        db.copy(1, 2)
        clickhouse.rows("SET allow_insert_into_iceberg = 1")
        clickhouse.rows(f"INSERT INTO {name} {values(3, 4)}")
        db.table().append(frame(5))
        assert db.consume("appended") == db.consume("changed") == cities(1, 2, 3, 4, 5)
        clickhouse.rows(f"ALTER TABLE {name} DELETE WHERE id = 1")
        db.copy(6)
        db.check(cities(2, 3, 4, 5, 6))
        assert db.consume("appended") == cities(6)

        db.compress_metadata()
        clickhouse.rows(f"ALTER TABLE {name} UPDATE city = 'theirs' WHERE id = 2")
        clickhouse.rows(f"ALTER TABLE {name} ADD COLUMN size Nullable(Int64)")
        run(connection, "UPDATE t SET size = 30 WHERE id = 3")
        run(connection, "OPTIMIZE TABLE t")
        expected = [[2, "theirs", None], [3, "c3", 30], [4, "c4", None], [5, "c5", None], [6, "c6", None]]
        db.check(expected)
        assert clickhouse.rows(f"SELECT * FROM {name} ORDER BY id") == expected
        for row in expected:
            assert as_lists(db.table().scan(f"id = {row[0]}").to_arrow().to_pylist()) == [row]
        clickhouse.rows(f"DROP TABLE {name}")
        assert db.rows("SHOW TABLES") == []


@pytest.fixture(scope="module", autouse=True)
def tagged(server):
    """A table with a tag, a branch and an untagged snapshot.

    Stevedore keeps a superseded snapshot for 30 seconds, so this is set up before the first test and used by the last.
    """
    with server.connect() as connection:
        db = Database(connection, f"tagged_{next(numbers)}", load_catalog("stevedore", uri=catalog_url(server)))
        run_script(db.rows, f"CREATE DATABASE {db.name};\nUSE {db.name}")
        db.rows("CREATE TABLE t (id BIGINT, city VARCHAR) DATA_RETENTION_NUM_SNAPSHOTS_TO_KEEP = 1")
        db.rows(f"INSERT INTO t {values(1)}")
        db.table().manage_snapshots().create_tag(db.snapshot(), "first").create_branch(db.snapshot(), "audit").commit()
        db.table().append(frame(9), branch="audit")
        db.rows(f"INSERT OVERWRITE t {values(2)}")
        untagged = db.snapshot()
        db.rows(f"INSERT INTO t {values(3)}")
        yield db, untagged


def test_tags_and_branches_survive_expiry_by_stevedore(tagged):
    db, untagged = tagged

    def is_expired():
        run(db.connection, "OPTIMIZE TABLE t")
        return db.table().snapshot_by_id(untagged) is None

    wait_until(is_expired)
    db.check(cities(2, 3))
    assert db.rows_at("first") == cities(1)
    assert db.rows_at("audit") == cities(1, 9)
