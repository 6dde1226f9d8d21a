"""Accounts, as clients of other ecosystems sign in, and the page about them as its first administrator runs it."""

import pytest
import sqlalchemy

from stevedore_server import Server, error_of, run
from test_docs import DOCS, run_page

PAGE = DOCS / "guide" / "accounts.md"
ADA = {"username": "ada", "password": "a long password"}


@pytest.fixture
def shop(tmp_path):
    """A server whose administrator is ada."""
    with Server(tmp_path / "data") as server:
        with server.connect() as connection:
            run(connection, "CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
        yield server


def test_drivers_sign_in(shop):
    with shop.connect(ADA) as connection:
        run(connection, "CREATE TABLE orders AS SELECT 1 AS id")
        assert run(connection, "SELECT id FROM orders") == [{"id": 1}]
    url = f"adbc+flightsql://127.0.0.1:{shop.port}?tls=false&username=ada&password=a%20long%20password"
    with sqlalchemy.create_engine(url).connect() as connection:
        assert connection.execute(sqlalchemy.text("SELECT id FROM orders")).scalar() == 1


def test_drivers_show_access_tokens(shop):
    with shop.connect(ADA) as connection:
        token = run(connection, "CREATE TOKEN etl")[0]["token_secret"]
    for options in (ADA | {"password": token}, {"adbc.flight.sql.authorization_header": f"Bearer {token}"}):
        with shop.connect(options) as connection:
            run(connection, "USE system")
            assert run(connection, "SELECT count(*) AS n FROM members") == [{"n": 1}]
            assert "cannot create tokens" in error_of(connection, "CREATE TOKEN more")


def test_a_load_needs_no_privilege_beyond_its_table(shop, tmp_path, monkeypatch):
    with shop.connect(ADA) as connection:
        run(connection, "CREATE USER bob IDENTIFIED BY 'another long password'")
        run(connection, "GRANT CREATE, INSERT, SELECT ON default.* TO bob")
    monkeypatch.setenv("STEVEDORE_USER", "bob")
    monkeypatch.setenv("STEVEDORE_PASSWORD", "another long password")
    for day in ("monday", "tuesday"):
        files = [tmp_path / f"{day}-{n}.csv" for n in (1, 2)]
        for file in files:
            file.write_text(f"id,item\n1,cog of {file.stem}\n")
        done = shop.load(*files, "--into", "parts")
        assert done.returncode == 0 and "loaded 2 rows" in done.stdout, done.stderr


def test_who_does_not_sign_in_is_told_so(shop):
    for options in ({}, ADA | {"password": "a wrong password"}):
        told = pytest.raises(Exception, match="no credentials were provided|user 'ada': wrong user name or password")
        with told, shop.connect(options) as connection:
            run(connection, "SELECT 1")
    with shop.connect(ADA) as connection:
        run(connection, "CREATE USER bob IDENTIFIED BY 'another long password'")
        run(connection, "CREATE TABLE hidden (a INT)")
    with shop.connect({"username": "bob", "password": "another long password"}) as connection:
        assert "does not exist" in error_of(connection, "SELECT * FROM hidden")


def test_the_statements_of_the_page_run(shop):
    with shop.connect(ADA) as connection:
        for made in (
            "DROP USER IF EXISTS bob",
            "CREATE DATABASE shop",
            "CREATE TABLE shop.orders (id INT)",
            "CREATE STAGE landing",
            "CREATE CONNECTION lake STORAGE_TYPE = 's3'",
            "CREATE ROLE loader",
        ):
            run(connection, made)
        run_page(connection, PAGE, {"CREATE USER ada": "CREATE USER IF NOT EXISTS ada"}, ("no-run",))
