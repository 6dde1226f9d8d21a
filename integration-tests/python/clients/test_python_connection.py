"""The Python module's connection, as pandas, Polars and users of DuckDB use it."""

import gc
import re
import socket
from pathlib import Path

import pandas
import polars
import pytest

from stevedore_server import Server, run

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


def test_a_result_describes_its_columns_and_counts_changed_rows(mine):
    created = mine.execute("CREATE TABLE t (id INT, name VARCHAR)")
    assert (created.description, created.rowcount) == (None, -1)
    assert mine.execute("INSERT INTO t VALUES (1, 'a'), (2, 'b')").rowcount == 2
    assert mine.execute("DELETE FROM t WHERE id = 3").rowcount == 0
    merge = """MERGE INTO t USING (SELECT number AS id FROM numbers(3)) s ON t.id = s.id
        WHEN MATCHED THEN UPDATE SET name = 'c' WHEN NOT MATCHED THEN INSERT (id) VALUES (s.id)"""
    assert mine.execute(merge).rowcount == 3
    assert mine.execute("SELECT count(*)::BIGINT UNSIGNED FROM t").rowcount == -1
    with mine.cursor() as cursor:
        cursor.execute("SELECT * FROM t")
        assert mine.execute("SELECT * FROM t").description == cursor.description


def test_executemany_applies_all_rows_or_none(module, mine):
    mine.execute("CREATE TABLE t (id INT, name VARCHAR)")
    insert = "INSERT INTO t VALUES (?, ?)"
    assert mine.executemany(insert, ((id, None) for id in (1, 2))).rowcount == 2
    assert mine.executemany(insert, pandas.DataFrame({"id": [3], "name": ["c"]})).rowcount == 1
    assert mine.executemany(insert, iter([])).rowcount == 0
    assert mine.executemany("UPDATE t SET name = ? WHERE id = ?", [("a", 1), ("z", 9)]).rowcount == 1
    with pytest.raises(module.StevedoreError, match="out of range"):
        mine.executemany(insert, [(4, "d"), (2**40, "e")])
    with pytest.raises(ValueError, match="row 2 of the parameters has 3 values"):
        mine.executemany(insert, [(4, "d"), (5, "e", "f")])
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == [(1, "a"), (2, None), (3, "c")]


def test_table_takes_a_name_and_no_other_sql(module, mine, server, database, monkeypatch):
    mine.sql("CREATE TABLE orders AS SELECT 1 AS id")
    mine.sql('CREATE VIEW "Ada\'s orders" AS SELECT 2 AS id')
    assert mine.table("Orders").rows() == [{"id": 1}]
    assert mine.table('"Ada\'s orders"').rows() == [{"id": 2}]
    with pytest.raises(module.StevedoreError, match="not a valid name"):
        mine.table("orders WHERE id = 2")
    monkeypatch.setenv("STEVEDORE_ADDR", server.address)
    assert module.table(f"{database}.orders").rows() == [{"id": 1}]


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
    (tmp_path / "orders.csv").touch()


@pytest.mark.parametrize(
    ("address", "kind"),
    [
        ("mydata", "unavailable"),
        ("my.duckdb", "unavailable"),
        ("local", "invalid_input"),
        ("sales", "invalid_input"),
        ("./orders.csv", "invalid_input"),
        (":memory:", "invalid_input"),
    ],
)
def test_what_is_neither_a_host_nor_a_directory_gets_a_hint(module, hosts, address, kind):
    with pytest.raises(module.StevedoreError) as refused:
        module.connect(address)
    assert refused.value.kind == kind and "connect('./" in refused.value.hint


def test_a_host_stays_an_address(module, hosts, monkeypatch):
    for address in ("known", "mydata:8900", "grpc://local", "a,b"):
        assert module._address.parse_target(address) == address
    monkeypatch.setattr(module._address, "answers", lambda address: True)
    assert module._address.parse_target("sales") == "sales"


@pytest.mark.parametrize("path", ["./local", "data/new", ".", "../a:b", "/lake/a,b", "~/lake", Path("known")])
def test_a_path_is_a_data_directory(module, hosts, path):
    assert module._address.parse_target(path) == Path(path).expanduser()


def test_a_path_leads_to_the_server_of_its_directory(module, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with module.connect("./lake") as first, module.connect(data_dir=tmp_path / "lake") as second:
        first.sql("CREATE TABLE t AS SELECT 7 AS id")
        assert second.table("t").fetchall() == [(7,)]


def test_the_server_that_has_the_directory_is_used_with_its_sign_in(module, tmp_path):
    (tmp_path / "password").write_text("password of admin")
    (tmp_path / "a.csv").write_text("id\n7\n")
    arguments = ["--admin-password-file", tmp_path / "password"]
    with Server(tmp_path / "data", arguments=arguments) as server:
        with pytest.raises(module.StevedoreError, match=r"use connect\(user="):
            module.connect(server.data_dir).sql("SELECT 1")
        with module.connect(server.data_dir, user="admin", password="password of admin") as admin:
            admin.load(tmp_path / "a.csv", "t")
            assert admin.sql(f"SELECT id FROM t JOIN '{tmp_path}/a.csv' USING (id)").fetchall() == [(7,)]


def test_a_leftover_address_does_not_lead_to_another_server(module, server, database, tmp_path):
    (tmp_path / "copy").mkdir()
    (tmp_path / "copy/server.address").write_text(server.address)
    with module.connect(tmp_path / "copy") as copy:
        assert copy.sql(f"SHOW DATABASES LIKE '{database}'").rows() == []


@pytest.mark.parametrize(
    ("statement", "hint"),
    [
        ("FROM 'fs:///elsewhere/a.csv'", "with STEVEDORE_ALLOW_FS"),
        ("FROM 'a.csv'", "with connect(data_dir=…)"),
    ],
)
def test_a_hint_of_the_server_names_no_flag(module, mine, statement, hint):
    with pytest.raises(module.StevedoreError, match=re.escape(hint)) as refused:
        mine.sql(statement)
    assert "--" not in str(refused.value)


def test_load_takes_a_time_zone_before_that_of_the_session(mine, load, tmp_path):
    (tmp_path / "a.csv").write_text("id,sold\n1,2026-07-01 09:00:00\n")
    mine.sql("SET timezone = 'Asia/Tokyo'")
    load(tmp_path / "a.csv", timezone="America/New_York", use_session=True)
    mine.sql("UNSET timezone")
    assert mine.sql("SELECT hour(sold) FROM t").fetchall() == [(13,)]
