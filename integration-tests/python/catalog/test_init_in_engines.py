"""Other engines read the tables of every kind that `init` creates, in our catalog and in Iceberg's Java catalog."""

import json

import pytest
from pyiceberg.catalog.rest import RestCatalog

from support.debezium_files import event, json_lines, postgres_source
from support.init_fixture import start_project
from support.programs.engine_process import embedded_engine
from support.programs.java_catalog import JavaCatalog
from support.programs.spark_session import Spark

EVENTS = [
    event("c", postgres_source(1), {"id": 1, "city": "Oslo"}),
    event("c", postgres_source(2), {"id": 2, "city": "Lima"}),
    event("c", postgres_source(3), {"id": 3, "city": "Rome"}),
    event("d", postgres_source(4), {"id": 3, "city": "Rome"}),
]
# The files' own columns have reserved names too.
CSV = "id,city,_file,_pos\n1,Oslo,a,1\n2,Lima,b,2\n"
KINDS = {
    "append": ({"append/1.csv": CSV}, []),
    "changes": ({"changes/1.json": json_lines(*EVENTS)}, ["--key", "id"]),
    "snapshots": ({"snapshots/2026-03-01.csv": CSV}, ["--key", "_pos", "--file-order", "YYYY-MM-DD"]),
}
EXPECTED = [(1, "Oslo"), (2, "Lima")]


@pytest.fixture(scope="module")
def catalogs(tmp_path_factory):
    """The URL of each catalog, once all tables have their rows."""
    with (
        start_project(tmp_path_factory.mktemp("init")) as project,
        JavaCatalog(project.directory / "warehouse") as java,
    ):
        project.sql(f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (ADDRESS = '{java.url}')")
        for kind, (files, flags) in KINDS.items():
            project.write(files)
            for database in ("shop", "lake.shop"):
                project.stevedore("init", f"export/{kind}", "--into", f"{database}.{kind}", "--kind", kind, *flags)
        assert "reserves" not in project.apply()
        for kind in KINDS:
            project.sql(f"ALTER TABLE lake.shop.{kind} SET MAX_DELAY = 1 SECOND")
            for database in ("shop", "lake.shop"):
                project.expect(f"SELECT id, city FROM {database}.{kind}", *EXPECTED)
        yield {"own": f"http://127.0.0.1:{project.server.http_port}/iceberg", "java": java.url}


@pytest.fixture(scope="module")
def spark(tmp_path_factory, catalogs):
    with Spark(tmp_path_factory.mktemp("spark")) as spark:
        for name, url in catalogs.items():
            spark.attach(name, url)
        yield spark


@pytest.fixture(scope="module")
def duckdb(tmp_path_factory, catalogs):
    with embedded_engine("duckdb", tmp_path_factory.mktemp("duckdb")) as duckdb:
        for name, url in catalogs.items():
            duckdb.rows(f"ATTACH '' AS {name} (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none')")
        yield duckdb


def as_text(rows):
    return sorted(json.dumps(list(row), default=str) for row in rows)


def read_everywhere(catalogs, spark, duckdb, catalog, table):
    """The rows, on which the three engines agree."""
    rows = RestCatalog(catalog, uri=catalogs[catalog]).load_table(table).scan().to_arrow().to_pylist()
    expected = as_text(row.values() for row in rows)
    assert as_text(row.values() for row in spark.query(f"SELECT * FROM {catalog}.{table}").to_pylist()) == expected
    assert as_text(duckdb.rows(f"SELECT * FROM {catalog}.{table}")) == expected
    return rows


@pytest.mark.parametrize("kind", KINDS)
def test_own_tables_are_read(catalogs, spark, duckdb, kind):
    rows = read_everywhere(catalogs, spark, duckdb, "own", f"shop.{kind}")
    assert sorted((row["id"], row["city"]) for row in rows) == EXPECTED
    if kind != "append":
        assert read_everywhere(catalogs, spark, duckdb, "own", f"shop.{kind}_{kind}")


@pytest.mark.parametrize("kind", KINDS)
def test_external_tables_are_read_and_compacted(catalogs, spark, duckdb, kind):
    rows = read_everywhere(catalogs, spark, duckdb, "java", f"shop.{kind}")
    assert sorted((row["id"], row["city"]) for row in rows) == EXPECTED
    assert spark.compact("java", f"shop.{kind}") > 0
    compacted = read_everywhere(catalogs, spark, duckdb, "java", f"shop.{kind}")
    assert as_text(map(dict.values, compacted)) == as_text(map(dict.values, rows))


def test_spark_cannot_upgrade_them(spark):
    with pytest.raises(Exception, match="ALLOW_FORMAT_UPGRADE"):
        spark.rows("ALTER TABLE own.shop.append SET TBLPROPERTIES ('format-version' = '3')")
