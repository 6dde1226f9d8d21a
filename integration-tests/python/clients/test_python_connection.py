"""The Python module's connection, as pandas, Polars and users of DuckDB use it."""

import gc
import socket
from pathlib import Path

import pandas
import polars
import pytest

from stevedore_server import run

# pandas warns about a connection that it does not recognize.
pytestmark = pytest.mark.filterwarnings("error::UserWarning")


def test_pandas_reads_and_writes_in_the_session(mine, connection, database):
    frame = pandas.DataFrame({"id": [1, 2], "city": ["Oslo", "Rome"]})
    frame.to_sql("cities", mine, index=False)
    assert run(connection, f"SELECT count(*) AS n FROM {database}.cities") == [{"n": 2}]
    assert pandas.read_sql("SELECT * FROM cities ORDER BY id", mine).equals(frame)
    assert mine.sql("SELECT * FROM cities ORDER BY id").df().equals(frame)


def test_polars_gets_the_types_of_the_columns(mine):
    late_value = "SELECT number::INT AS id, CASE WHEN number > 500 THEN 'x' END AS late FROM numbers(600) ORDER BY id"
    frame = polars.read_database(late_value, mine)
    assert frame.schema == {"id": polars.Int32, "late": polars.String}
    assert mine.sql(late_value).pl().equals(frame)
    frame.write_database("copied", mine)
    assert polars.read_database("SELECT * FROM copied WHERE id < 0", mine).schema == frame.schema


def test_execute_returns_rows_to_fetch(module, mine):
    result = mine.execute("SELECT number AS n, 'x' AS n2 FROM numbers(4) WHERE number >= ? ORDER BY 1", [0])
    assert (result.fetchone(), result.fetchmany(2), result.fetchall()) == ((0, "x"), [(1, "x"), (2, "x")], [(3, "x")])
    assert (result.fetchone(), result.fetchall(), len(result.df())) == (None, [], 4)
    with pytest.raises(module.StevedoreError, match="division by zero"):
        mine.execute("SELECT 1 / (number - 900000) FROM numbers(1000000)")
    with mine.cursor() as cursor:
        cursor.execute("SELECT 7")
        assert cursor.fetchall() == [(7,)]


def test_commit_and_rollback_end_the_transaction(mine, connection):
    mine.execute("CREATE TABLE t (id INT)")
    for id, end in enumerate((mine.rollback, mine.commit)):
        mine.execute("BEGIN")
        mine.execute("INSERT INTO t VALUES (?)", [id])
        end()
        end()
    assert run(connection, "SELECT id FROM t") == [{"id": 1}]


def test_the_adbc_connection_outlives_its_wrapper(module, server):
    wrapper = module.connect(server.address)
    assert isinstance(wrapper, module.Connection) and not hasattr(wrapper, "_missing")
    with wrapper.adbc as adbc:
        del wrapper
        gc.collect()
        assert run(adbc, "SELECT 1 AS n") == [{"n": 1}]


@pytest.fixture
def hosts(monkeypatch, tmp_path):
    """Only `known` and `sales` resolve, and nothing accepts connections. `sales` and `local` are directories."""

    def resolve(host, *_):
        if host not in ("known", "sales"):
            raise socket.gaierror("unknown host")
        return []

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "sales").mkdir()
    (tmp_path / "local").mkdir()


@pytest.mark.parametrize(
    ("address", "kind"),
    [
        ("mydata", "unavailable"),
        ("my.duckdb", "unavailable"),
        ("local", "invalid_input"),
        ("sales", "invalid_input"),
        ("data/new", "invalid_input"),
        (Path("known"), "invalid_input"),
        (":memory:", "invalid_input"),
    ],
)
def test_a_directory_as_the_address_points_to_data_dir(module, hosts, address, kind):
    with pytest.raises(module.StevedoreError) as refused:
        module.connect(address)
    assert refused.value.kind == kind and "connect(data_dir=" in refused.value.hint


def test_a_host_stays_an_address(module, hosts, monkeypatch):
    for address in ("known", "mydata:8900", "grpc://local", "a,b"):
        module._address.reject_directory(address)
    monkeypatch.setattr(module._address, "answers", lambda address: True)
    module._address.reject_directory("sales")


def test_load_takes_a_time_zone_before_that_of_the_session(mine, load, tmp_path):
    (tmp_path / "a.csv").write_text("id,sold\n1,2026-07-01 09:00:00\n")
    mine.sql("SET timezone = 'Asia/Tokyo'")
    load(tmp_path / "a.csv", timezone="America/New_York", use_session=True)
    mine.sql("UNSET timezone")
    assert mine.sql("SELECT hour(sold) FROM t").fetchall() == [(13,)]
