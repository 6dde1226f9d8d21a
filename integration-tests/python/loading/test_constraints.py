"""CHECK constraints: their definition, and every way of writing rows."""

import json
from datetime import date, datetime, timezone
from decimal import Decimal

import adbc_driver_manager
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import BadRequestError

from stevedore_server import error_of, run

COLUMNS = "id INT, n INT DEFAULT -1 CONSTRAINT positive CHECK (n > 0)"
VIOLATED = "CHECK constraint 'positive' (n > 0) is violated by n = -1"
CSV = "FILE_FORMAT = (TYPE = CSV)"
# Row groups of this size are copied column by column.
GROUP_ROWS = 1 << 16


def definition(loads, table="t"):
    return loads.sql(f"SHOW CREATE TABLE {table}")[0][1]


def clauses(loads, table="t"):
    return [line.strip(" ,") for line in definition(loads, table).splitlines() if "CHECK" in line]


def test_every_statement_enforces_them_and_null_passes(loads):
    loads.create(COLUMNS)
    loads.sql("INSERT INTO t VALUES (1, 1), (2, NULL)")
    merge = "MERGE INTO t USING (VALUES (1), (3)) s (id) ON t.id = s.id WHEN"
    for statement in [
        "INSERT INTO t VALUES (3, 3), (4, -1)",
        "INSERT INTO t (id) VALUES (3)",
        "INSERT OVERWRITE t SELECT id, -n FROM t",
        "REPLACE INTO t ON (id) VALUES (1, -1)",
        "UPDATE t SET n = -n",
        f"{merge} MATCHED THEN UPDATE SET n = -1",
        f"{merge} NOT MATCHED THEN INSERT (id) VALUES (s.id)",
        f"CREATE OR REPLACE TABLE t ({COLUMNS}) AS SELECT 1, -1",
    ]:
        assert VIOLATED in loads.error(statement), statement
    with loads.connection.cursor() as cursor, pytest.raises(adbc_driver_manager.Error, match="n = -1"):
        cursor.adbc_ingest("t", pa.table({"id": [3], "n": [-1]}), mode="append")
    assert loads.rows() == [(1, 1), (2, None)]


def test_a_violation_is_a_bad_row_of_a_load(loads):
    loads.create(f"{COLUMNS}, CONSTRAINT ratio CHECK (n % id < 5)")
    loads.write({"a.csv": "1,1\nx,1\n2,-1\n0,1\n9,8\n3,2\n"})
    found = loads.sql(loads.copy(f"{CSV} VALIDATION_MODE = RETURN_ERRORS"))
    assert found[1] == ("a.csv", 3, 3, "n", "-1", VIOLATED)
    assert loads.copied("TYPE = CSV", "ON_ERROR = CONTINUE REJECTS = bad") == [(1, 1), (3, 2)]
    kept = loads.sql("SELECT line, raw_record, message FROM bad WHERE error_code = 'check_violation' ORDER BY 1")
    assert [row[:2] for row in kept] == [(3, "2,-1"), (4, "0,1"), (5, "9,8")]
    assert "cannot be evaluated for n = 1, id = 0" in kept[1][2] and "violated by n = 8, id = 9" in kept[2][2]
    loads.sql("ALTER TABLE bad ADD CHECK (line > 0)")
    assert "rejects table" in loads.copy_error("TYPE = CSV", "ON_ERROR = CONTINUE REJECTS = bad FORCE = TRUE")


def test_one_of_many_small_files_is_rejected_until_the_constraint_is_dropped(loads):
    loads.create(COLUMNS)
    loads.write({f"{i}.csv": f"{i},{-1 if i == 27 else 1}\n" for i in range(40)})
    error = loads.copy_error("TYPE = CSV")
    assert "27.csv" in error and "line 1" in error and VIOLATED in error
    assert len(loads.copied("TYPE = CSV", "ON_ERROR = CONTINUE")) == 39
    loads.sql("ALTER TABLE t DROP CONSTRAINT positive")
    assert len(loads.copied("TYPE = CSV", "ON_ERROR = CONTINUE")) == 40


def test_flattened_rows_defaults_and_evolved_columns_are_checked(loads):
    loads.sql(f"CREATE TABLE t ({COLUMNS}) ENABLE_SCHEMA_EVOLUTION = TRUE")
    loads.write({"a.ndjson": '{"id": 1, "n": 1, "tag": "a"}\n{"id": 2, "tag": "a"}\n'})
    assert loads.copied("TYPE = NDJSON", "ON_ERROR = CONTINUE") == [(1, 1, "a")]
    loads.sql("ALTER TABLE t ADD CHECK (tag <> 'b')")
    loads.write({"b.ndjson": json.dumps({"tags": ["a", "b"]})})
    select = f"SELECT 1, 1, f.value::VARCHAR FROM {loads.location}, LATERAL FLATTEN(INPUT => $1:tags) f"
    assert "tag = 'b'" in loads.error(f"COPY INTO t FROM ({select}) FILE_FORMAT = (TYPE = NDJSON)")


@pytest.mark.parametrize(
    "sql_type, condition, good, bad",
    [
        ("BIGINT", "v BETWEEN 1 AND 9", 5, 10),
        ("BIGINT", "v IS NOT NULL", 5, None),
        ("INT", "v <= id", 0, 1 << 20),
        ("DOUBLE", "v < 10", 1.5, float("nan")),
        ("DOUBLE", "v < 0", -1.5, -0.0),
        ("DECIMAL(3, 2)", "v > 1.5", Decimal("1.51"), Decimal("1.50")),
        ("DATE", "v > '2020-01-01'", date(2020, 1, 2), date(2020, 1, 1)),
        ("TIMESTAMP", "v < '2021-01-01'", *(datetime(year, 1, 1, tzinfo=timezone.utc) for year in (2020, 2021))),
        ("VARCHAR", "v IN ('a', 'c')", "a", "b"),
        ("VARCHAR", "coalesce(length(v), 0) > 0", "a", None),
        ("ARRAY(BIGINT)", "v[1] > 0", [1], [0]),
    ],
)
def test_copied_parquet_row_groups_are_checked(loads, sql_type, condition, good, bad):
    loads.create(f"id BIGINT, v {sql_type} CHECK ({condition})")
    rows = 2 * GROUP_ROWS
    table = pa.table({"id": range(rows), "v": [good] * (rows - 1) + [bad]})
    pq.write_table(table, loads.folder / "a.parquet", row_group_size=GROUP_ROWS)
    loads.sql(loads.copy("FILE_FORMAT = (TYPE = PARQUET) ON_ERROR = CONTINUE"))
    assert loads.sql("SELECT count(*), max(id) FROM t") == [(rows - 1, rows - 2)]


def test_definitions_are_shown_copied_and_follow_their_columns(loads):
    loads.create(
        "gone INT CHECK (gone > 0), day DATE CHECK (date_trunc(day, Day) = day -- always\n), v VARIANT, n INT, "
        "CHECK (v:n <> n), CHECK (n < 10), CHECK (n::VARCHAR <> '7.0')"
    )
    for change in ["DROP COLUMN gone", 'RENAME COLUMN day TO "order"', "RENAME COLUMN n TO amount"]:
        loads.sql(f"ALTER TABLE t {change}")
    assert "DROP CONSTRAINT t_v_n_check" in loads.error("ALTER TABLE t DROP COLUMN v")
    loads.sql("INSERT INTO t (amount) VALUES (7)")
    assert "amount = 7.0" in loads.error("ALTER TABLE t MODIFY COLUMN amount DECIMAL(12, 1)")
    loads.sql("ALTER TABLE t MODIFY COLUMN amount DECIMAL(12, 2)")
    loads.sql("CREATE TABLE alike LIKE t")
    loads.sql(definition(loads).replace("TABLE t", "TABLE parsed"))
    for table in ["t", "alike", "parsed"]:
        assert clauses(loads, table) == [
            'CONSTRAINT t_day_check CHECK (date_trunc(day, "order") = "order")',
            "CONSTRAINT t_n_check CHECK (amount < 10)",
            "CONSTRAINT t_n_check1 CHECK (amount::VARCHAR <> '7.0')",
            "CONSTRAINT t_v_n_check CHECK (v:n <> amount)",
        ]
        assert "(amount < 10) is violated" in loads.error(f"INSERT INTO {table} (amount) VALUES (10)")


def test_conditions_that_depend_on_more_than_the_row_are_refused(loads):
    loads.create("n INT")
    loads.sql("SET VARIABLE x = 1")
    for condition, reason in [
        ("n > random()", "not deterministic"),
        ("n < year(now())", "not deterministic"),
        ("n < year(current_date)", "not deterministic"),
        ("n IN (SELECT 1)", "a subquery"),
        ("sum(n) > 0", "aggregate"),
        ("n > $x", "the variable $x"),
        ("n > length(current_user())", "depends on the session"),
        ("m > 0", "unknown column 'm'"),
        ("1 > 0", "no column"),
        ("n > 'abc'", "invalid value 'abc'"),
        ("n + 1", "BOOLEAN"),
        ("no_such(n)", "no_such"),
    ]:
        assert reason in loads.error(f"CREATE TABLE u (n INT CHECK ({condition}))"), condition
        assert reason in loads.error(f"ALTER TABLE t ADD CHECK ({condition})"), condition


def test_the_time_zone_is_utc_for_every_writer(loads):
    loads.sql("SET timezone = 'Asia/Tokyo'")
    loads.create("ts TIMESTAMP CHECK (hour(ts) < 12) CHECK (ts >= '2024-01-01')")
    loads.sql("INSERT INTO t VALUES ('2024-01-01 20:00:00')")
    assert "violated" in loads.error("INSERT INTO t VALUES ('2024-01-02 08:00:00')")


def test_a_new_constraint_covers_existing_rows_and_open_transactions(loads, server):
    loads.create("n INT")
    loads.sql("INSERT INTO t VALUES (1), (-1)")
    add = "ALTER TABLE t ADD CONSTRAINT positive CHECK (n > 0)"
    assert VIOLATED in loads.error(add)
    assert "m = NULL" in loads.error("ALTER TABLE t ADD COLUMN m INT CHECK (m IS NOT NULL)")
    loads.sql("DELETE FROM t WHERE n < 0")
    with server.connect() as other:
        run(other, "BEGIN")
        run(other, f"INSERT INTO {loads.table} VALUES (-1)")
        loads.sql(add)
        assert "'positive' was added" in error_of(other, "COMMIT")
    assert "already exists" in loads.error(add)
    for _ in range(2):
        loads.sql("ALTER TABLE t ADD COLUMN IF NOT EXISTS m INT CHECK (m > n)")
        loads.sql("ALTER TABLE t DROP CONSTRAINT IF EXISTS positive")
    assert "does not exist" in loads.error("ALTER TABLE t DROP CONSTRAINT positive")
    assert (loads.rows(), clauses(loads)) == ([(1, None)], ["CONSTRAINT t_m_n_check CHECK (m > n)"])


def test_violating_rows_of_another_engine_can_be_moved_and_removed(loads, server):
    loads.create("id BIGINT, n BIGINT, other INT, CHECK (n > id)")
    loads.write({"a.csv": "1,2,0\n"})
    loads.copied("TYPE = CSV")
    table = RestCatalog("own", uri=f"http://127.0.0.1:{server.http_port}/iceberg").load_table(loads.table)
    table.append(pa.table({"id": [2, 3, 4], "n": [0, 0, 0]}))
    table.update_schema().rename_column("n", "m").commit()
    with pytest.raises(BadRequestError, match="t_n_id_check"):
        table.update_schema().delete_column("m").commit()
    for statement in [
        "OPTIMIZE TABLE t COMPACT",
        "REVERT FILE 'a.csv' IN t",
        "DELETE FROM t WHERE id = 2",
        "UPDATE t SET m = 9 WHERE id = 3",
        "ALTER TABLE t MODIFY COLUMN other VARCHAR",
        "ALTER TABLE t ADD CHECK (id > 0)",
    ]:
        loads.sql(statement)
    assert loads.rows() == [(3, 9, None), (4, 0, None)]
    assert "(m > id) is violated" in loads.error("UPDATE t SET id = 5")
