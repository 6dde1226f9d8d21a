"""The types that prepared statements announce, on which JDBC depends."""

from datetime import datetime, timezone

import pyarrow
import pytest
from adbc_driver_flightsql import dbapi

from stevedore_server import Server, run
from support.flight_sql_client import FlightSqlClient, pack

SQL_TRANSACTIONS_SUPPORTED = 563
JUNE = datetime(2026, 6, 1, 12)
MARCH = datetime(2026, 3, 1)


@pytest.fixture
def jdbc(server: Server, connection: dbapi.Connection, database: str) -> FlightSqlClient:
    run(connection, "CREATE TABLE t (id INT, seen TIMESTAMP, name VARCHAR)")
    return FlightSqlClient(server.address, {"database": database})


def test_jdbc_values_arrive_unchanged(jdbc: FlightSqlClient) -> None:
    jdbc.execute("INSERT INTO t (id, seen) VALUES (?, ?), (?, ?)", 1, MARCH, 2, JUNE)
    assert jdbc.execute("SELECT id FROM t WHERE seen > ?", MARCH) == [(2,)]
    jdbc.execute("DELETE FROM t WHERE seen >= ?", JUNE)
    assert jdbc.execute("SELECT seen FROM t") == [(MARCH.replace(tzinfo=timezone.utc),)]
    with pytest.raises(pyarrow.ArrowException, match="5000000000"):
        jdbc.execute("INSERT INTO t (id) VALUES (?)", 5_000_000_000)


@pytest.mark.parametrize(
    ("sql", "values"),
    [
        ("UPDATE t SET name = ?, seen = ?, id = id + ? WHERE id = ?", ["a", JUNE, 1, 1]),
        ("UPDATE t SET seen = coalesce(?, seen), id = CASE WHEN ? THEN ? ELSE id END", [JUNE, True, 1]),
        ("DELETE FROM t WHERE id IN (?, ?) AND seen BETWEEN ? AND ?", [1, 2, MARCH, JUNE]),
        ("DELETE FROM t WHERE id IN (SELECT id FROM t WHERE name LIKE ? LIMIT ?)", ["a%", 1]),
        ("DELETE FROM t WHERE seen < ? - INTERVAL 1 DAY", [JUNE]),
        ("EXPLAIN DELETE FROM t WHERE id = ?", [1]),
        ("INSERT INTO t SELECT ?, ?, ?", [1, JUNE, "a"]),
        ("INSERT INTO t VALUES (? + 1, ?, upper(?))", [1, JUNE, "a"]),
        ("REPLACE INTO t ON (id) SELECT ?, ?, ?", [1, JUNE, "a"]),
        ("MERGE INTO t USING (SELECT ? id, ? ts) s ON t.id = s.id WHEN MATCHED THEN UPDATE SET seen = ts", [1, JUNE]),
        ("MERGE INTO t USING (VALUES (?)) s(id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET seen = ?", [1, JUNE]),
        ("CREATE TABLE u AS SELECT * FROM t WHERE seen > ?", [JUNE]),
        ("COPY INTO @~/out/ FROM (SELECT * FROM t WHERE id > ?)", [1]),
        ("SET VARIABLE since = ?::TIMESTAMP", [JUNE]),
        ("SELECT name FROM t GROUP BY name HAVING count(*) > ?", [1]),
        ("SELECT left(name, ?), ?::DOUBLE FROM t WHERE seen::DATE + ? > seen::DATE", [1, 1.5, 1]),
        ("SELECT substr(name, ?, ?) FROM t", [1, 1]),
        ("SELECT round(id / 3, ?) FROM t", [1]),
    ],
)
def test_every_statement_announces_its_types(jdbc: FlightSqlClient, sql: str, values: list[object]) -> None:
    names = {int: "int64", float: "double", str: "string", bool: "bool", datetime: "timestamp[ms, tz=UTC]"}
    _, schema = jdbc.prepare(sql)
    assert [str(announced) for announced in schema.types] == [names[type(value)] for value in values]
    jdbc.execute(sql, *values)


def test_a_call_announces_the_types_of_its_procedure(jdbc: FlightSqlClient) -> None:
    jdbc.execute(
        "CREATE PROCEDURE f(n INT, ts TIMESTAMP) RETURNS INT LANGUAGE SQL AS $$ BEGIN RETURN :n + month(:ts); END $$"
    )
    [(month,)] = jdbc.execute("CALL PROCEDURE f(?, ?)", 1, JUNE)
    assert int(month) == 7


@pytest.mark.usefixtures("jdbc")
def test_adbc_keeps_its_microseconds(connection: dbapi.Connection) -> None:
    insert = "INSERT INTO t (id, seen) VALUES (?, ?)"
    instant = JUNE.replace(microsecond=123456, tzinfo=timezone.utc)
    with connection.cursor() as cursor:
        assert cursor.adbc_prepare(insert).types == [pyarrow.int32(), pyarrow.timestamp("us", "UTC")]
        cursor.execute(insert, [1, instant])
    assert run(connection, "SELECT seen FROM t") == [{"seen": instant}]


def test_transactions_are_not_announced_to_jdbc(server: Server, jdbc: FlightSqlClient) -> None:
    for client, is_supported in ((jdbc, False), (FlightSqlClient(server.address, agent="plain"), True)):
        assert dict(client.fetch(pack("CommandGetSqlInfo", b"")))[SQL_TRANSACTIONS_SUPPORTED] is is_supported


def test_a_parameter_may_stand_where_its_value_decides_the_plan(connection: dbapi.Connection) -> None:
    run(connection, "CREATE TABLE t (day DATE, name VARCHAR)")
    run(connection, "INSERT INTO t VALUES ('2026-03-04', 'it''s'), ('2026-03-20', 'item')")
    by_month = "SELECT date_trunc(?, day)::VARCHAR, count(*) FROM t WHERE day < ? GROUP BY date_trunc(?, day)"
    by_start = "SELECT replace(left(name, ?), ?, ''), count(*) FROM t GROUP BY replace(left(name, ?), ?, '')"
    with connection.cursor() as cursor:
        cursor.execute(by_month, ["month", JUNE, "month"])
        assert cursor.fetchall() == [("2026-03-01", 2)]
        cursor.execute(by_start, [3, "'", 3, "'"])
        assert sorted(cursor.fetchall()) == [("it", 1), ("ite", 1)]
        with pytest.raises(dbapi.Error):
            cursor.execute(by_start, [3, "'", 2, "'"])
