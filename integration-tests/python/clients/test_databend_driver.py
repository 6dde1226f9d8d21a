"""Databend's Python driver and its SQLAlchemy dialect, unchanged."""

import asyncio
import re
import subprocess
from datetime import date
from decimal import Decimal

import databend_driver
import pandas
import pytest
import sqlalchemy

from stevedore_server import Server, binary, run
from support.databend_clients import ENDLESS, Http, connect, dsn, rows, wait_until
from test_docs import DOCS


@pytest.fixture
def driver(server, database):
    """Connected to a database with the table t, as a user with a stage of its own."""
    driver = connect(server, database, account=f"{database}:")
    driver.exec("CREATE TABLE t (id INT, name VARCHAR)")
    yield driver
    driver.close()


@pytest.mark.parametrize("options", [{}, {"query_result_format": "arrow", "wait_time_secs": 0}, {"login": "disable"}])
def test_changes_are_counted_and_rows_come_in_pages(server, database, options):
    driver = connect(server, database, max_rows_per_page=700, **options)
    driver.exec("CREATE TABLE t (id INT)")
    assert driver.exec("INSERT INTO t SELECT number FROM numbers(10000)") == 10000
    assert driver.exec("DELETE FROM t WHERE id >= ?", [9000]) == 1000
    assert rows(driver, "SELECT id FROM t ORDER BY id") == [(n,) for n in range(9000)]
    assert [field.name for field in driver.query_iter("SELECT id FROM t WHERE false").schema().fields()] == ["id"]


def test_a_session_keeps_what_it_sets_while_an_older_result_is_read(server, database):
    driver = connect(server, max_rows_per_page=10, max_threads=4)
    older = driver.query_iter("SELECT * FROM numbers(100)")
    for sql in (f"USE {database}", "SET timezone = 'Asia/Tokyo'", "SET VARIABLE x = 'é'"):
        driver.exec(sql)
    assert len(list(older)) == 100
    assert rows(driver, "SELECT currentDatabase(), timezone(), $x") == [(database, "Asia/Tokyo", "é")]
    assert rows(connect(server), "SELECT currentDatabase(), timezone()") == [("default", "UTC")]


@pytest.mark.parametrize("option", ["database", "role", "warehouse", "timezone"])
def test_a_mistake_in_the_dsn_shows_on_connecting(server, option):
    with pytest.raises(databend_driver.Error, match="'nowhere'"):
        connect(server, **{option: "nowhere"})


def test_parameters_stay_values(driver):
    text = "it's \\' ? :a -- \\"
    assert rows(driver, "SELECT ?, '?' /* ? */, 1-?, ?, ?, ?", [text, -2, None, True, 0.5]) == [
        (text, "?", 3, None, True, 0.5)
    ]
    assert rows(driver, "SELECT ?, ?", [1, 1]) == [(1, 1)]
    assert rows(
        driver, "SELECT v:a::INT + :a FROM (SELECT parse_json(:v) AS v) LIMIT :a", {"a": 2, "v": '{"a":5}'}
    ) == [(7,)]
    for sql, values, message in [
        ("INSERT INTO t VALUES (?, ?)", [1, "a", 2], "2 parameters, got 3"),
        ("INSERT INTO t VALUES (?, ?)", [1], "parameter 2"),
        ("INSERT INTO t VALUES (:id, :name)", {"id": 1}, "name"),
    ]:
        with pytest.raises(databend_driver.Error, match=message):
            driver.exec(sql, values)
    assert rows(driver, "SELECT * FROM t") == []


def test_errors_have_their_class_place_and_hint(driver):
    for sql, kind, message in [
        ("SELECT * FROM tt", databend_driver.ProgrammingError, r"1025.*does not exist \(line 1, column 15\); "),
        ("USE nowhere", databend_driver.ProgrammingError, "1003"),
        ("SELEC 1", databend_driver.ProgrammingError, "1005"),
        ("CREATE SEQUENCE s", databend_driver.NotSupportedError, "CREATE SEQUENCE"),
    ]:
        with pytest.raises(kind, match=message):
            driver.exec(sql)


def test_the_cursor_and_the_async_client(server, database, driver):
    cursor = databend_driver.BlockingDatabendClient(dsn(server, database)).cursor()
    cursor.execute("INSERT INTO t VALUES (?, ?)", (1, "a"))
    cursor.executemany("INSERT INTO t VALUES", [(2, "b"), (3, "c")])
    cursor.execute("SELECT * FROM t ORDER BY id")
    assert [column[0] for column in cursor.description] == ["id", "name"]
    assert cursor.fetchone().values() == (1, "a")
    assert [row.values() for row in cursor.fetchall()] == [(2, "b"), (3, "c")]

    async def add_and_read():
        client = await databend_driver.AsyncDatabendClient(dsn(server, database)).get_conn()
        await asyncio.gather(*(client.exec("INSERT INTO t VALUES (4, 'd')") for _ in range(2)))
        return [row[0] async for row in await client.query_iter("SELECT id FROM t ORDER BY id")]

    assert asyncio.run(add_and_read()) == [1, 2, 3, 4, 4]


@pytest.mark.parametrize(("end", "kept"), [("COMMIT", 3), ("ROLLBACK", 0)])
def test_a_transaction_holds_inserts_and_loads(driver, connection, end, kept):
    driver.exec("BEGIN")
    driver.exec("INSERT INTO t VALUES (1, 'a')")
    for method in ("stage", "streaming"):
        driver.stream_load("INSERT INTO t VALUES", [["2", "b"]], method)
    assert len(rows(driver, "SELECT * FROM t")) == 3
    assert run(connection, "SELECT * FROM t") == []
    driver.exec(end)
    assert len(run(connection, "SELECT * FROM t")) == len(rows(driver, "SELECT * FROM t")) == kept


def test_a_failed_statement_and_a_closed_connection_roll_back(driver, database, connection):
    driver.exec("BEGIN")
    driver.exec("INSERT INTO t VALUES (1, 'a')")
    with pytest.raises(databend_driver.Error):
        driver.exec("INSERT INTO t VALUES (?, ?)", ["x", "a"])
    driver.exec("COMMIT")
    assert rows(driver, "SELECT * FROM t") == []
    driver.exec("BEGIN")

    def open_ones():
        return [
            row
            for row in run(connection, "SELECT * FROM system.transactions")
            if {database, "open"} <= set(row.values())
        ]

    assert open_ones()
    driver.close()
    assert not open_ones()


@pytest.mark.parametrize(("method", "presign"), [("stage", "off"), ("stage", "on"), ("streaming", "off")])
def test_files_and_rows_are_loaded_and_nothing_stays_in_the_stage(server, database, driver, tmp_path, method, presign):
    loader = connect(server, database, account=f"{database}:", presign=presign)
    path = tmp_path / "rows.csv"
    path.write_text("id;name\n" + "".join(f"{n};{'x' * 1000}\n" for n in range(6000)))
    sql = "INSERT INTO t FROM @_databend_load FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1 FIELD_DELIMITER = ';');"
    assert loader.load_file(sql, str(path), method).write_rows == 6000
    assert loader.stream_load("INSERT INTO t VALUES", [["-1", 'a,"b"\n']], method).write_rows == 1
    assert rows(driver, "LIST @~") == []
    with pytest.raises(databend_driver.Error, match="seven"):
        loader.stream_load("INSERT INTO t VALUES", [["6", "a"], ["seven", "b"]], method)
    assert rows(driver, "SELECT count(*), min(name) FROM t") == [(6001, 'a,"b"\n')]


def test_a_file_is_loaded_as_a_stage_attachment(driver, tmp_path):
    path = tmp_path / "rows.csv"
    path.write_text("name|id\na|1\n")
    options = {"type": "CSV", "skip_header": "1", "field_delimiter": "|"}
    assert (
        driver.load_file("INSERT INTO t (name, id) VALUES (?, ?); -- all", str(path), format_options=options).write_rows
        == 1
    )
    assert rows(driver, "SELECT * FROM t") == [(1, "a")]
    assert rows(driver, "LIST @~") == []


def test_a_query_that_is_killed_while_it_is_read_ends_with_an_error(driver):
    result = driver.query_iter(ENDLESS)
    next(result)
    driver.kill_query(driver.last_query_id())
    with pytest.raises(Exception, match="1043.*cancelled"):
        for _ in range(20000):
            next(result)


def test_a_result_that_is_closed_frees_its_worker(server, connection):
    driver = connect(server, http_handler_result_timeout_secs=3600)
    result = driver.query_iter(f"{ENDLESS} AS closed_early")
    assert run(connection, "SHOW PROCESSLIST LIKE '%closed_early%'")
    result.close()
    wait_until(lambda: not run(connection, "SHOW PROCESSLIST LIKE '%closed_early%'"))


def test_only_the_drivers_own_file_is_removed_by_an_insert(server, database, driver):
    http = Http(server, (database, ""))
    http.send("PUT", "/v1/upload_to_stage", headers={"X-DATABEND-STAGE-NAME": "~"}, files={"upload": ("a", b"1,a")})
    assert driver.exec("INSERT INTO t /* not @~/client/load/1 */ FROM @~/a FILE_FORMAT = (TYPE = CSV)") == 1
    assert [row[:2] for row in rows(driver, "LIST @~")] == [("a", 3)]


def test_tls(tmp_path):
    subprocess.run(
        [binary(), "certs", "--out", tmp_path / "c", "--coordinator", "here"], check=True, capture_output=True
    )
    pair = ["--tls-cert", tmp_path / "c/here/tls.crt", "--tls-key", tmp_path / "c/here/tls.key"]
    with Server(tmp_path / "data", arguments=pair) as server:
        driver = connect(server, sslmode="require", tls_ca_file=tmp_path / "c/ca.crt")
        assert rows(driver, "PRESIGN @~/a")[0][2].startswith(f"https://127.0.0.1:{server.http_port}/")
        with pytest.raises(databend_driver.Error, match="takes TLS only"):
            connect(server)


def test_sqlalchemy_creates_inspects_and_reflects(server, database):
    engine = sqlalchemy.create_engine(dsn(server, database))
    types = {"id": sqlalchemy.Integer(), "total": sqlalchemy.DECIMAL(10, 2), "day": sqlalchemy.Date()}
    columns = [sqlalchemy.Column(name, kind, nullable=name != "id") for name, kind in types.items()]
    sqlalchemy.Table("orders", sqlalchemy.MetaData(), *columns).create(engine, checkfirst=True)
    orders = sqlalchemy.Table("orders", sqlalchemy.MetaData(), autoload_with=engine)
    assert [(c.name, c.type.python_type, c.nullable) for c in orders.c] == [
        ("id", int, False),
        ("total", Decimal, True),
        ("day", date, True),
    ]
    with engine.begin() as connection:
        connection.execute(orders.insert(), [{"id": n, "total": n, "day": date(2024, 1, n)} for n in (1, 2, 3)])
        assert connection.execute(orders.update().where(orders.c.id > 1).values(total=Decimal("9.5"))).rowcount == 2
        assert connection.execute(orders.delete().where(orders.c.id == 3)).rowcount == 1
        found = connection.execute(orders.select().order_by(orders.c.id)).all()
        assert found == [(1, Decimal("1.00"), date(2024, 1, 1)), (2, Decimal("9.50"), date(2024, 1, 2))]
        connection.exec_driver_sql("CREATE VIEW ids AS SELECT id FROM orders")
    inspector = sqlalchemy.inspect(engine)
    assert database in inspector.get_schema_names()
    assert (inspector.get_table_names(), inspector.get_view_names()) == (["orders"], ["ids"])
    assert "orders" in inspector.get_view_definition("ids")
    assert inspector.has_table("orders") and not inspector.has_table("nothing")


def test_pandas_writes_and_reads(server, database):
    engine = sqlalchemy.create_engine(dsn(server, database))
    frame = pandas.DataFrame({"id": [1, 2], "name": ["it's", None], "share": [0.5, None], "paid": [True, False]})
    for _ in range(2):
        frame.to_sql("frame", engine, index=False, if_exists="replace")
    for source in ("SELECT * FROM frame", "frame"):
        pandas.testing.assert_frame_equal(pandas.read_sql(source, engine).sort_values("id", ignore_index=True), frame)


def test_the_example_of_the_guide(server, database, capsys):
    page = (DOCS / "guide/from-databend.md").read_text(encoding="utf-8")
    code = re.search(r"```python\n(.*?)```", page, re.DOTALL).group(1)
    assert ":8902/default" in code
    exec(code.replace(":8902/default", f":{server.http_port}/{database}"), {})
    assert capsys.readouterr().out == "(2, 'Grace')\n"
