"""A statement stays within docs/guide/limits.md or fails with a clear error, and the server keeps running."""

import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from stevedore_server import Server, binary, error_of
from support.databend_clients import Http, wait_until
from support.tiers import FULL

BUDGET_MIB = 256


def joined(separator, count, item):
    return separator.join(item(index) for index in range(count))


def nested(count, call, inner):
    for _ in range(count):
        inner = call.format(inner)
    return inner


def with_chain(count, first, query):
    """WITH queries c0 to c<count>, each of which reads the one before it."""
    return f"WITH c0 AS ({first}), " + joined(", ", count, lambda n: f"c{n + 1} AS ({query.format(f'c{n}')})")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Server(tmp_path_factory.mktemp("limits") / "data", arguments=["--memory-budget", BUDGET_MIB << 20]) as server:
        client = Http(server)
        client.data("CREATE TABLE doc AS SELECT repeat('a', 200000) AS s")
        client.data("CREATE TABLE one AS SELECT 1::BIGINT AS a")
        client.data(f"CREATE TABLE wide AS SELECT {joined(', ', 200, lambda n: f'{n}::INT AS c{n}')}")
        yield server


@pytest.fixture
def client(server):
    """After each test, the server still answers and has stayed within four times its budget."""
    yield Http(server)
    assert Http(server).data("SELECT 1") == [["1"]]
    peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1])
    assert peak_kib >> 10 < 4 * BUDGET_MIB


ANSWERED = {
    "large value in a cross join": ("SELECT max(length(s || number::VARCHAR)) FROM doc, numbers(8192)", 200004),
    "large constant": (
        "SELECT max(length(s || number::VARCHAR)) FROM (SELECT repeat('a', 200000) s, number FROM numbers(8192))",
        200004,
    ),
    "large list": ("SELECT count(*) FROM (SELECT unnest(range(0, 30000)) FROM numbers(400))", 12_000_000),
    "large value beside a list": (
        "SELECT sum(octet_length(s) + u) FROM (SELECT s, unnest([0, number]) u FROM doc, numbers(4000))",
        8000 * 200000 + sum(range(4000)),
    ),
    "window over more rows than fit": (
        "SELECT sum(n + octet_length(s)) FROM (SELECT count(*) OVER (PARTITION BY k) n, s"
        " FROM (SELECT number DIV 1000 k, repeat(number::VARCHAR, 40) s FROM numbers(800000)))",
        800000 * 1000 + 40 * sum(len(str(number)) for number in range(800000)),
    ),
    "regexp_replace with few matches": (
        "SELECT length(regexp_replace(s || 'xx', 'x', repeat('b', 40000), 'g')) FROM doc",
        280000,
    ),
    "sum of 200 columns": (f"SELECT {joined(' + ', 200, lambda n: f'c{n}')} - 1 FROM wide", sum(range(200)) - 1),
}


def test_several_large_queries_at_once_spill(client, server):
    rows = "(SELECT number, 'key number ' || number AS key FROM numbers(1500000))"
    queries = [
        f"SELECT count(*) FROM (SELECT key, max(number) AS highest FROM {rows} GROUP BY key) WHERE highest >= 0",
        f"SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY key) AS n FROM {rows})",
    ]
    with ThreadPoolExecutor(4) as executor:
        results = list(executor.map(lambda query: Http(server).data(query), 2 * queries))
    assert results == 4 * [[["1500000"]]]


@pytest.mark.parametrize("name", ANSWERED)
def test_a_large_query_is_answered(client, name):
    sql, expected = ANSWERED[name]
    assert client.data(sql) == [[str(expected)]]


REFUSED = {
    "window without partitions": (
        "SELECT max(s) FROM (SELECT sum(number) OVER () s FROM numbers(300000000))",
        "a partition of a window function needs more memory than the 128 MiB",
    ),
    "window that keeps its rows": (
        "SELECT max(s) FROM (SELECT lead(repeat('a', 1000) || number::VARCHAR, 100000000) OVER () s,"
        " repeat('b', 1000) || number::VARCHAR t FROM numbers(300000000)) WHERE length(t) > 0 OR s IS NULL",
        "queries exceeded the worker's memory_budget of 256 MiB",
    ),
    "large value beside a long list": (
        "SELECT max(s), count(u) FROM (SELECT s, unnest(range(0, 20000)) u FROM doc)",
        "UNNEST would repeat the other columns of a row 20000 times",
    ),
    "regexp_replace": (
        "SELECT regexp_replace(repeat('a', 40000), 'a', repeat('b', 40000), 'g')",
        "the result of regexp_replace would take more than 64 MiB",
    ),
    "regexp_replace with references": (
        "SELECT regexp_replace(s, '(.*)', repeat('$1', 1000)) FROM doc",
        "the result of regexp_replace would take more than 64 MiB",
    ),
    "doubled WITH queries": (
        with_chain(24, "SELECT 1 a", "SELECT a FROM {0} UNION ALL SELECT a FROM {0}") + " SELECT count(*) FROM c24",
        "reads more than 10000 tables",
    ),
    "nested coalesce": (f"SELECT {nested(26, 'coalesce({}, c1)', 'c0')} FROM wide", "nests COALESCE"),
    "nested decode": (f"SELECT {nested(22, 'decode({}, 1, 2, 3, 4)', 'c0')} FROM wide", "decode repeats"),
    "cube": (f"SELECT 1 FROM wide GROUP BY CUBE ({joined(', ', 30, lambda n: f'c{n}')})", "4096 grouping sets"),
    "joins": (f"SELECT 1 FROM {joined(', ', 3000, lambda n: f'numbers(1) t{n}')}", "2999 joins; at most 256"),
    "columns of a query": (f"SELECT {joined(',', 32769, lambda n: f'1 c{n}')}", "32769 columns; at most 32768"),
    "columns of a table": (f"CREATE TABLE t ({joined(',', 32769, lambda n: f'c{n} INT')})", "32769 columns"),
    "length": ("SELECT " + "1," * (7 << 20) + "1", "1048576"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_query_beyond_a_limit_gets_an_error_that_names_it(client, name):
    sql, expected = REFUSED[name]
    assert expected in client.pages_from(client.start(sql))[-1]["error"]["message"]


def test_flight_sql_refuses_a_long_statement(server, client):
    with server.connect() as connection:
        assert "at most 1048576 are allowed" in error_of(connection, REFUSED["length"][0])


def test_a_load_computes_a_deep_expression(client):
    client.data("COPY INTO @~/deep/ FROM (SELECT 1) FILE_FORMAT = (TYPE = CSV)")
    total = joined(" + ", 200, lambda _: "$1::INT")
    product = joined(" / ", 120 if FULL else 60, lambda _: "$1::INT")
    client.data(f"CREATE TABLE deep (a BIGINT, b DOUBLE, c DOUBLE DEFAULT {joined(' + ', 200, lambda _: '0.5')})")
    client.data(f"COPY INTO deep (a, b) FROM (SELECT {total}, {product} FROM @~/deep/) FILE_FORMAT = (TYPE = CSV)")
    assert client.data("SELECT a, b::INT, c::INT FROM deep") == [["200", "1", "100"]]


ENDLESS = {
    "planning": f"SELECT {joined(', ', 50, lambda _: joined(' / ', 900, lambda n: 'a'))} FROM one",
    "filter that doubles with each WITH query": with_chain(40, "SELECT a FROM one", "SELECT a + a AS a FROM {}")
    + " SELECT * FROM c40 WHERE a > 0",
    "slow function": "SELECT count(md5(repeat(number::VARCHAR, 100))) FROM numbers(1000000000000)",
}


@pytest.mark.parametrize("name", ENDLESS)
def test_an_endless_query_lets_others_run_and_stops_when_it_is_killed(server, client, name):
    running = [client.start(ENDLESS[name], pagination={"wait_time_secs": 1}) for _ in range(3)]
    assert client.data("SELECT a FROM one") == [["1"]]
    client.data("CREATE OR REPLACE TABLE loaded AS SELECT * FROM one")
    for page in running:
        assert page["next_uri"] and client.send("GET", page["kill_uri"]).ok
    wait_until(server.is_idle)


def test_the_statement_timeout_ends_planning(server, client):
    sql = f"SETTINGS (statement_timeout = 1) {ENDLESS['planning']}"
    assert "reached statement_timeout" in client.pages_from(client.start(sql))[-1]["error"]["message"]
    with server.connect() as connection:
        assert "reached statement_timeout" in error_of(connection, sql)
    wait_until(server.is_idle)


def test_ctrl_c_cancels_the_job_of_a_script_and_its_further_statements(server, client):
    script = f"CREATE TABLE never AS {ENDLESS['slow function']}; CREATE TABLE nor_this (a INT)"
    command = [binary(), "sql", "--addr", server.address, "-e", script]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as shell:
        wait_until(lambda: "never AS" in str(client.data("SELECT statement FROM system.jobs")))
        shell.send_signal(signal.SIGINT)
        assert "nothing was loaded" in shell.stderr.read()
    assert shell.returncode == 1
    wait_until(server.is_idle)
    assert not {"never", "nor_this"} & {name for name, *_ in client.data("SHOW TABLES")}
