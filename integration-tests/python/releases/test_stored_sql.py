"""Pipes, tasks and views keep the meaning that they had in the release that stored them."""

import pytest

from stevedore_server import run
from support.coordinator_cluster import wait_for
from support.releases.binaries import LATEST
from support.releases.results import Result, outcome
from support.releases.servers import execute_task, local_server, values

TABLES = [
    """CREATE TABLE orders AS
       SELECT 1 AS id, 5 AS flags, 2.50::DECIMAL(10, 2) AS price, '2024-03-01 20:00:00'::TIMESTAMP AS ts""",
    "CREATE TABLE customers AS SELECT 'Oslo' AS city, 1 AS id",
    "CREATE TABLE marks AS SELECT 1 AS id, 9 AS mark",
    "CREATE VIEW tokyo AS SELECT ts AT TIME ZONE 'Asia/Tokyo' AS here FROM orders",
]
TOKYO = "AT TIME ZONE 'Asia/Tokyo'"
# Each is stored as a view, and as a task that fills a table by position.
QUERIES = [
    "SELECT flags ^ 2, flags + 1 ^ 2 AS total, flags & 1 << 2 AS shifted FROM orders",
    "SELECT * FROM orders JOIN customers USING (id)",
    "SELECT * FROM marks NATURAL JOIN orders LEFT JOIN customers USING (id)",
    "WITH j AS (SELECT * FROM marks JOIN customers USING (id)) SELECT * FROM j AS renamed (a, b, c)",
    "SELECT city SIMILAR TO 'O.l' AS a, city NOT SIMILAR TO 'sl' AS b FROM customers",
    f"SELECT to_unix_timestamp(ts {TOKYO}) AS a, extract(hour FROM ts {TOKYO}) AS b FROM orders",
    f"SELECT '2024-03-01' {TOKYO} AS a, here, extract(day FROM here) AS b, to_local_time(here) AS c FROM tokyo",
    """SELECT md5(concat(ifnull(price, 0))) AS a, 'EUR ' || (price/1.25) AS b, truncate(price, 1) AS c,
       coalesce(price, id / 2) AS d, floor(sum(id)) AS e FROM orders GROUP BY 1, 2, 3, coalesce(price, id / 2)""",
    "SELECT id, price * 0.25 AS a, ifnull(price, 0) AS b, round(id) AS c, nvl(ts::DATE, '2000-01-01') AS d FROM orders",
]
PIPE = """PIPE p AUTO_INGEST = TRUE MAX_DELAY = 1 SECOND
          AS COPY INTO piped FROM (SELECT nvl($1, 0), $2::INT ^ 2 FROM @inbox)"""


def deliver(connection, directory, number):
    (directory / "draft").write_text(f"{number},5\n")
    (directory / "draft").rename(directory / f"in/{number}.csv")
    return wait_for(lambda: values(connection, f"SELECT flags FROM piped WHERE id = {number}"))[0][0]


def results(connection, numbers):
    found = []
    for number in numbers:
        assert execute_task(connection, f"k{number}") == ("SUCCEEDED", None)
        found += [outcome(connection, f"SELECT * FROM {kind}{number}") for kind in "vt"]
    assert all(isinstance(result, Result) for result in found), found
    return found


@pytest.mark.parametrize(("version", "flags"), [("0.3.0", 7), (LATEST, 25)])
def test_results_are_the_same_after_an_upgrade(tmp_path, version, flags):
    with local_server(tmp_path, version) as server, server.connect() as connection:
        for statement in TABLES:
            run(connection, statement)
        for number, query in enumerate(QUERIES):
            run(connection, f"CREATE VIEW v{number} AS {query}")
            run(connection, f"CREATE TABLE t{number} AS {query}")
            run(connection, f"CREATE TASK k{number} WHEN 5 ^ 2 = {flags} AS INSERT OVERWRITE t{number} {query}")
        run(connection, "CREATE TABLE piped (id INT, flags INT)")
        run(connection, f"CREATE STAGE inbox URL = 'fs://{tmp_path}/in/' FILE_FORMAT = (TYPE = CSV)")
        run(connection, f"CREATE {PIPE}")
        assert deliver(connection, tmp_path, 1) == flags
        before = results(connection, range(len(QUERIES)))

    with local_server(tmp_path) as server, server.connect() as connection:
        run(connection, "ALTER TASK k0 SET COMMENT = 'other options can change'")
        run(connection, f"CREATE OR ALTER {PIPE.replace('1 SECOND', '2 SECOND').replace(' ^ ', '^')}")
        for number in (0, 1):
            run(connection, f"CREATE OR ALTER VIEW v{number} AS {QUERIES[number]}")
        changes = run(connection, f"EXPLAIN CREATE OR ALTER VIEW v0 AS {QUERIES[0]} LIMIT 1")
        assert ("unset the SQL rules of version 0.3" in str(changes)) == (version == "0.3.0")
        assert results(connection, range(len(QUERIES))) == before
        assert deliver(connection, tmp_path, 2) == flags
        run(connection, f"CREATE OR REPLACE {PIPE}")
        assert deliver(connection, tmp_path, 3) == 25

        for name in ("VIEW v0", "TASK k0", "TASK k1"):
            [(_, statement, *_)] = values(connection, f"SHOW CREATE {name}")
            run(connection, statement.replace("CREATE", "CREATE OR REPLACE", 1))
        assert results(connection, (0, 1)) == before[:4]


def test_a_script_runs_although_its_sql_is_now_rejected(tmp_path):
    body = "BEGIN UPDATE orders SET flags = nvl(flags, 0) * 2 ^ 3; DELETE FROM marks WHERE mark ^ 1 = 8; END"
    with local_server(tmp_path, "0.3.0") as server, server.connect() as connection:
        for statement in TABLES:
            run(connection, statement)
        run(connection, f"CREATE TASK changes AS {body}")

    with local_server(tmp_path) as server, server.connect() as connection:
        run(connection, "ALTER TASK changes SET COMMENT = 'its SQL is no longer valid'")
        assert execute_task(connection, "changes") == ("SUCCEEDED", None)
        assert values(connection, "SELECT flags, (SELECT count(*) FROM marks) FROM orders") == [(9, 0)]


def test_integer_columns_of_padded_directories_keep_loading(tmp_path):
    for number, version in [(1, "0.3.0"), (2, None)]:
        directory = tmp_path / f"in/doy=00{number}/part=0000{number}"
        directory.mkdir(parents=True)
        (directory / "a.csv").write_text(f"id,v\n{number},2\n")
        with local_server(tmp_path, version) as server, server.connect() as connection:
            loaded = server.load(tmp_path / "in", "--into", "t")
            assert loaded.returncode == 0, loaded.stderr
            assert values(connection, f"SELECT doy, part FROM t WHERE id = {number}") == [(number, number)]


def test_an_edit_that_drops_the_old_rules_is_reported(tmp_path):
    with local_server(tmp_path) as server:
        for statement, warns in [
            ("CREATE VIEW v AS SELECT /*+ 0.3 */ round(1) AS x", False),
            ("CREATE OR REPLACE VIEW v AS SELECT /*+ 0.3 */ round(2) AS x", False),
            ("CREATE OR REPLACE VIEW v AS SELECT round(2) AS x", True),
            ("CREATE TASK k AS SELECT /*+ 0.3 */ round(1)", False),
            ("ALTER TASK k MODIFY AS SELECT round(2)", True),
        ]:
            done = server.sql_shell("-e", statement)
            assert done.returncode == 0, done.stderr
            assert ("no longer has the SQL rules of version 0.3" in done.stderr) == warns, statement
