"""Statements give the same rows with `enable_scan_optimizations` on and off, and these are the rows that DuckDB gives.

STEVEDORE_SCAN_CASES   random tables for each test (default 3)
STEVEDORE_SEED         the seed (default 1)
STEVEDORE_TEST_FULL    1: about three times as many statements for each table
"""

import os
import re
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import arrow, run
from support.data.random_queries import COLUMNS, condition, in_our_dialect, join_condition, random_query, random_rows
from support.random_sql.reference import connect, counted
from support.tiers import FULL

pytestmark = pytest.mark.usefixtures("database")
cases = pytest.mark.parametrize("case", range(int(os.environ.get("STEVEDORE_SCAN_CASES", "3"))))
SEED = os.environ.get("STEVEDORE_SEED", "1")
PARQUET = "FILE_FORMAT = (TYPE = PARQUET)"


class Tables:
    """The tables `t` and `u`, here and in DuckDB. Each part of a table is one source file and one data file."""

    def __init__(self, connection, files, parts, partition_by="", **parquet_options):
        self.connection, self.stage = connection, f"@{files.stage}"
        self.reference = connect()
        for name, tables in parts.items():
            self.reference.from_arrow(pa.concat_tables(tables)).create(name)
            for number, table in enumerate(tables):
                pq.write_table(table, files / f"{name}/{number}.parquet", **parquet_options)
        self.parts, self.partition_by = parts, partition_by
        for name in parts:
            self.load(name, name)

    def load(self, table, source):
        run(self.connection, f"CREATE OR REPLACE TABLE {table} ({COLUMNS}) {self.partition_by} AUTO_OPTIMIZE = FALSE")
        for number in range(len(self.parts[source])):
            run(self.connection, f"COPY INTO {table} FROM {self.stage}/{source}/{number}.parquet {PARQUET}")

    def expected(self, query):
        return counted(self.reference.sql(query).to_arrow_table(), float_digits=17)

    def result(self, enabled, sql):
        settings = f"SETTINGS (enable_scan_optimizations = {enabled})"
        return counted(arrow(self.connection, f"{settings} {in_our_dialect(sql)}"), float_digits=17)

    def check_query(self, query, reference_query=None):
        expected = self.expected(reference_query or query)
        for enabled in (0, 1):
            assert self.result(enabled, query) == expected, f"{enabled=}: {query}"

    def check_loads(self, where, summary):
        expected = self.expected(f"SELECT {summary} FROM t WHERE {where}")
        for enabled in (0, 1):
            for load in (
                f"COPY INTO loaded FROM (SELECT * FROM {self.stage}/t/ WHERE {where}) {PARQUET}",
                f"INSERT INTO loaded SELECT * FROM t WHERE {where}",
            ):
                run(self.connection, f"CREATE OR REPLACE TABLE loaded ({COLUMNS})")
                self.result(enabled, load)
                assert self.result(0, f"SELECT {summary} FROM loaded") == expected, f"{enabled=}: {load}"
        self.check_query(
            f"SELECT {summary} FROM {self.stage}/t/ WHERE {where}", f"SELECT {summary} FROM t WHERE {where}"
        )


@pytest.fixture
def random(request):
    return Random(f"{SEED}/{request.node.name}")


@pytest.fixture
def tables(connection, files, random):
    parts = {
        name: [random_rows(random, 100 * part, random.randint(1, 8)) for part in range(count)]
        for name, count in (("t", 5), ("u", 3))
    }
    partition_by = random.choice(["", "", "PARTITION BY (f)", "PARTITION BY (s)"])
    return Tables(connection, files, parts, partition_by, row_group_size=3)


@cases
def test_select(tables, random, case):
    for _ in range(60 if FULL else 20):
        tables.check_query(random_query(random))


@cases
def test_copy_and_insert(tables, random, case):
    for _ in range(6 if FULL else 2):
        tables.check_loads(condition(random), "*")


@cases
def test_delete_update_and_merge(tables, random, case):
    for enabled in (0, 1):
        tables.load(f"changed_{enabled}", "t")
    for step in range(1, 10 if FULL else 5):
        on = join_condition(random, "t", "u")
        # Each row of the table matches one row of the source at most.
        source = f"(SELECT * FROM u WHERE id = {random.choice([0, 100, 200])}) u"
        change = random.choice(
            [
                f"DELETE FROM TARGET WHERE {condition(random)} AND id % 3 = {step % 3}",
                f"UPDATE TARGET SET id = id + 1000 WHERE {condition(random)}",
                f"MERGE INTO TARGET USING {source} ON {on} WHEN MATCHED THEN UPDATE SET id = t.id + 1000 "
                f"WHEN NOT MATCHED THEN INSERT VALUES (-{step}, u.i, u.f, u.r, u.s, u.b)",
            ]
        )
        tables.reference.execute(change.replace("TARGET", "t"))
        for enabled in (0, 1):
            tables.result(enabled, change.replace("TARGET", f"changed_{enabled} AS t"))
            rows = tables.result(0, f"SELECT * FROM changed_{enabled}")
            assert rows == tables.expected("SELECT * FROM t"), f"{enabled=}: {change}"


def test_files_with_page_indexes_and_columns_that_are_copied(connection, files, random):
    runs = [random_rows(random, 5000 * number, 5000) for number in range(16)]
    options = {"row_group_size": 40_000, "write_page_index": True, "data_page_size": 4096, "compression": "none"}
    tables = Tables(connection, files, {"t": [pa.concat_tables(runs)]}, **options)
    for where in ["starts_with(s, 'a_')", "f > 1", *(condition(random) for _ in range(4))]:
        tables.check_loads(where, "count(*), sum(id)::BIGINT, count(f), min(r), max(s)")


def test_lookups_and_joined_strings_give_the_rows_of_the_general_path(connection, files, random):
    parts = {"t": [random_rows(random, 3000 * part, 3000) for part in range(2)], "u": [random_rows(random, 0, 40)]}
    tables = Tables(connection, files, parts, row_group_size=1000)
    queries = [
        ("SELECT * FROM t WHERE id = 3007", "pushdown_rows_matched=1,"),
        ("SELECT * FROM t WHERE id IN (5, 77, 4000) AND s IS NOT NULL", "pushdown_rows_pruned=[1-9]"),
        ("SELECT u.s, t.b, count(*) FROM t JOIN u ON t.id % 50 = u.id GROUP BY 1, 2", "__code_of_string"),
        ("SELECT u.s, count(*) FROM t LEFT JOIN u ON t.i = u.i GROUP BY 1", "__code_of_string"),
    ]
    for query, optimization in queries:
        tables.check_query(query)
        for enabled in (0, 1):
            [row] = run(connection, f"SETTINGS (enable_scan_optimizations = {enabled}) EXPLAIN ANALYZE {query}")
            assert bool(re.search(optimization, row["plan"])) == bool(enabled), row["plan"]
    [row] = run(connection, "EXPLAIN ANALYZE SELECT * FROM t WHERE b = true AND i = 1")
    assert not re.search("pushdown_rows_pruned=[1-9]", row["plan"]), "many rows have these values"
    run(connection, "ALTER TABLE t SET OPTIONS (WRITE_MODE = MERGE_ON_READ)")
    run(connection, "DELETE FROM t WHERE id IN (2, 3001)")
    tables.reference.execute("DELETE FROM t WHERE id IN (2, 3001)")
    lookup = "SELECT * FROM t WHERE id IN (1, 2, 3, 4, 5, 3001, 3002)"
    for _ in range(10):
        tables.check_query(f"{lookup} AND ({condition(random)})")
    tables.check_query(f"{lookup} ORDER BY id DESC LIMIT 2")
    tables.check_query(f"SELECT u.id, l.s FROM ({lookup}) l JOIN u USING (id)")


def test_the_setting_makes_scans_read_everything(connection):
    run(connection, "CREATE TABLE t (n INT) AUTO_OPTIMIZE = FALSE")
    for n in (1, 2):
        run(connection, f"INSERT INTO t VALUES ({n})")
    for query, optimization in [
        ("SELECT * FROM t WHERE n = 1", "predicate="),
        ("SELECT * FROM t WHERE n = 3", "EmptyExec"),
        ("SELECT * FROM t LIMIT 1", "limit=1"),
        ("SELECT max(n) FROM t", "PlaceholderRowExec"),
        ("SELECT * FROM t ORDER BY n LIMIT 1", "DynamicFilter"),
        ("SELECT * FROM t JOIN t u USING (n)", "DynamicFilter"),
    ]:
        for enabled in (0, 1):
            plan = run(connection, f"SETTINGS (enable_scan_optimizations = {enabled}) EXPLAIN {query}")[-1]["plan"]
            assert (optimization in plan) == bool(enabled), plan
