"""The examples of `docs/guide/clients.md`, as they stand there."""

import re
import subprocess
from pathlib import Path

import pytest
import sqlalchemy

from stevedore_server import Server, binary, run

PAGE = Path(__file__).parents[3] / "docs" / "guide" / "clients.md"
EXAMPLE = re.compile(r"^## ([^\n]+)\n(?:(?!^## ).)*?^```python\n(.*?)^```", re.MULTILINE | re.DOTALL)
EXAMPLES = dict(EXAMPLE.findall(PAGE.read_text("utf-8")))


@pytest.fixture(scope="module")
def orders(server):
    with server.connect() as connection:
        run(connection, "CREATE OR REPLACE TABLE orders (id BIGINT NOT NULL, price DECIMAL(10, 2), note VARCHAR)")
        run(connection, "INSERT INTO orders VALUES (1, 2.50, 'first'), (2, NULL, NULL)")
        yield connection
        run(connection, "DROP TABLE orders")


def play(server, example, ca="ca.crt"):
    """What an example has defined in the end."""
    names = {}
    text = EXAMPLES[example].replace(":8900", f":{server.port}").replace("ca.crt", str(ca))
    exec(compile(text, example, "exec"), names)
    return names


def test_adbc(server, orders):
    assert play(server, "ADBC (Python)")["result"].column("note").to_pylist() == ["first"]


@pytest.mark.parametrize(("example", "copy"), [("pandas", "orders_of_pandas"), ("Polars", "orders_of_polars")])
def test_frames_are_read_and_written(server, orders, example, copy):
    assert list(play(server, example)["result"]["id"]) == [1, 2]
    rows = run(orders, f"SELECT id, CAST(price AS DECIMAL(10, 2)) AS price, note FROM {copy} ORDER BY id")
    assert rows == run(orders, "SELECT * FROM orders ORDER BY id")
    run(orders, f"DROP TABLE {copy}")


def test_sqlalchemy(server, orders):
    names = play(server, "SQLAlchemy")
    assert "orders" in names["tables"]
    assert [row.note for row in names["result"]] == ["first"]
    types = [type(column.type) for column in names["orders"].columns]
    assert types == [sqlalchemy.BigInteger, sqlalchemy.Numeric, sqlalchemy.String]


def test_tls(tmp_path):
    certificates = tmp_path / "certs"
    command = [binary(), "certs", "--out", certificates, "--coordinator", "here"]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    pair = ["--tls-cert", certificates / "here/tls.crt", "--tls-key", certificates / "here/tls.key"]
    with Server(tmp_path / "data", arguments=pair) as server:
        made = server.sql_shell("--tls-ca", certificates / "ca.crt", "-e", "CREATE TABLE orders AS SELECT 7 AS id")
        assert made.returncode == 0, made.stderr
        assert list(play(server, "TLS", certificates / "ca.crt")["result"]["id"]) == [7]
