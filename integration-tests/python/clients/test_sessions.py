"""USE, SET and connection options take effect in every client, or a statement fails."""

import contextlib
from pathlib import Path
from types import ModuleType

import pyarrow
import pytest
from adbc_driver_flightsql import dbapi

from stevedore_server import Server, error_of, run
from support.coordinator_cluster import wait_for
from support.flight_sql_client import FlightSqlClient

PASSWORD = "a long test password"
CURRENT_DATABASE = "SELECT current_database() AS name"
INSERT = "INSERT INTO t VALUES (?)"


def ids(connection: dbapi.Connection, table: str = "t") -> list[int]:
    return [row["id"] for row in run(connection, f"SELECT id FROM {table} ORDER BY id")]


def has_reconnected(connection: dbapi.Connection) -> bool:
    with contextlib.suppress(dbapi.OperationalError):
        return bool(connection.adbc_get_table_types())
    return False


def test_a_cursor_follows_its_connection(server: Server, connection: dbapi.Connection, database: str) -> None:
    run(connection, "CREATE TABLE t (id INT)")
    run(connection, "CREATE TABLE default.t (id INT)")
    with dbapi.connect(server.address) as client, client.cursor() as cursor:
        cursor.execute(f"USE {database}")
        for number, end in enumerate([client.commit, client.rollback, client.commit]):
            cursor.executemany(INSERT, [[number]])
            end()
        client.adbc_connection.set_autocommit(True)
        cursor.executemany(INSERT, [[3]])
        client.adbc_current_db_schema = "default"
        cursor.executemany(INSERT, [[4]])
    assert (ids(connection), ids(connection, "default.t")) == ([0, 2, 3], [4])


@pytest.mark.parametrize("autocommit", [False, True])
def test_connections_that_share_a_token_keep_their_transactions(
    server: Server, connection: dbapi.Connection, database: str, autocommit: bool
) -> None:
    run(connection, "CREATE TABLE t (id INT)")
    options = {"adbc.flight.sql.authorization_header": f"Bearer {database}"}
    with (
        dbapi.connect(server.address, options, autocommit=autocommit) as first,
        dbapi.connect(server.address, options) as second,
    ):
        run(first, f"INSERT INTO {database}.t VALUES (1)")
        run(second, f"INSERT INTO {database}.t VALUES (2)")
        second.rollback()
        if not autocommit:
            first.commit()
    assert ids(connection) == [1]


def test_a_client_that_drops_its_session_gets_an_error(server: Server, database: str) -> None:
    client = FlightSqlClient(server.address, agent="plain")
    for sql in ("USE default", "SET timezone = 'UTC'", f"USE {database}"):
        client.execute(sql)
    with pytest.raises(pyarrow.ArrowInvalid, match="the preceding USE or SET requires a session"):
        client.execute(CURRENT_DATABASE)


def test_adbc_without_a_session_cannot_change_it(server: Server, database: str) -> None:
    behind_proxy = {"adbc.flight.sql.authorization_header": "Basic YTpi"}
    with dbapi.connect(server.address, behind_proxy, autocommit=True) as client:
        for sql in (f"USE {database}", "SET timezone = 'Asia/Tokyo'"):
            assert "USE or SET requires a session" in error_of(client, sql)
            assert run(client, CURRENT_DATABASE) == [{"name": "default"}]


@pytest.mark.parametrize("header", ["database", "schema"])
def test_headers_apply_until_a_statement_overrides_them(server: Server, database: str, header: str) -> None:
    client = FlightSqlClient(
        server.address, {"authorization": f"Bearer {database}", header: database, "timezone": "Asia/Tokyo"}
    )
    query = "SELECT current_database(), hour('2026-01-01T00:00:00Z'::TIMESTAMP)"
    prepared, _ = client.prepare(query)
    assert client.fetch(prepared) == [(database, 9)]
    client.execute("USE default")
    client.execute("SET timezone = 'UTC'")
    assert client.execute(query) == [("default", 0)]
    assert client.fetch(prepared) == [(database, 0)]


def test_the_catalog_option_selects_a_catalog(connection: dbapi.Connection, database: str, tmp_path: Path) -> None:
    with Server(tmp_path / "lake") as lake:
        run(
            connection,
            f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (TYPE = 'rest' ADDRESS = 'http://127.0.0.1:{lake.http_port}/iceberg')",
        )
        query = "SELECT current_catalog() || '/' || current_database() AS name"
        connection.adbc_current_catalog = "lake"
        connection.adbc_current_db_schema = database
        assert run(connection, query) == [{"name": f"lake/{database}"}]
        assert (connection.adbc_current_catalog, connection.adbc_current_db_schema) == ("lake", database)
        connection.adbc_current_catalog = "stevedore"
        assert run(connection, query) == [{"name": f"stevedore/{database}"}]
        with pytest.raises(dbapi.Error, match="invalid value"):
            connection.adbc_current_catalog = "pond"
        run(connection, "DROP CATALOG lake")


def test_a_drop_with_autocommit_off_has_a_note(server: Server, database: str) -> None:
    with dbapi.connect(server.address) as client:
        for sql in (f"CREATE OR REPLACE TABLE {database}.t (id INT)", f"DROP TABLE {database}.t"):
            run(client, sql)
            assert "rollback() cannot undo it" in client.adbc_connection.get_option(
                "adbc.flight.sql.session.option.last_notes"
            )


def test_a_load_follows_the_session_or_warns(
    module: ModuleType, server: Server, connection: dbapi.Connection, database: str, tmp_path: Path
) -> None:
    file = tmp_path / "a.csv"
    file.write_text("id,seen\n1,2026-01-01 12:00:00\n")
    with module.connect(server.address) as client:
        client.sql(f"USE {database}")
        client.sql("SET timezone = 'Asia/Tokyo'")
        assert client.load(file, "followed", use_session=True).notes == ()
        assert client.load(file, f"{database}.ignored", use_session=False).notes == ()
        with pytest.warns(module.StevedoreWarning, match="SET timezone does not apply"):
            client.load(file, f"{database}.warned")
    for table, hour in {"followed": 3, "ignored": 12, "warned": 12}.items():
        assert run(connection, f"SELECT hour(seen) AS h FROM {table}") == [{"h": hour}]


@pytest.mark.own_server
def test_the_sessions_of_users_survive_a_restart_or_fail(module: ModuleType, tmp_path: Path) -> None:
    server = Server(tmp_path / "data")
    with server:
        first = dbapi.connect(server.address, autocommit=True)
        for sql in (
            "CREATE DATABASE dev",
            "USE dev",
            f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'",
            "CREATE TABLE t (id INT)",
            "CREATE ROLE reader",
            "GRANT SELECT ON dev.t TO ROLE reader",
            "GRANT ROLE reader TO USER ada",
        ):
            run(first, sql)
        token = run(first, "CREATE TOKEN etl")[0]["token_secret"]
        by_token = dbapi.connect(
            server.address, {"adbc.flight.sql.authorization_header": f"Bearer {token}"}, autocommit=True
        )
        run(by_token, "USE dev")
        reader = module.connect(server.address, user="ada", password=PASSWORD)
        for sql in ("USE dev", "SET ROLE reader", "SET SECONDARY ROLES NONE"):
            reader.sql(sql)
        oversized = server.connect({"username": "ada", "password": PASSWORD})
        run(oversized, "SET VARIABLE large = repeat('x', 60000)")
        assert run(oversized, "SELECT length($large) AS n") == [{"n": 60000}]
    with server, first, by_token, reader, oversized:
        wait_for(lambda: all(map(has_reconnected, (first, by_token, reader.adbc, oversized))))
        for client in (first, by_token, reader.adbc):
            assert run(client, CURRENT_DATABASE) == [{"name": "dev"}]
        assert "INSERT" in error_of(reader.adbc, "INSERT INTO t VALUES (1)")
        with pytest.raises(module.StevedoreError, match="INSERT"):
            reader.load(pyarrow.table({"id": [1]}), "t", use_session=True)
        for _ in range(2):
            assert "the session has expired" in error_of(oversized, "SELECT 1")
